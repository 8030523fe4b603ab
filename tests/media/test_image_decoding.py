"""Training and restoring read every form of a picture as the pixels that were written, or refuse it by name."""

import contextlib
import io
import struct
import zlib
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import tifffile
from hypothesis import HealthCheck, given, settings
from hypothesis import strategies as st
from PIL import Image

from vsr.media.image_headers import HEADER_BYTES, read_header
from vsr.media.images import END_BYTES, encoded_size, image_size, read_image
from vsr.media.photo_files import Photo, photo_header, read_photo, write_photo

with_files = settings(suppress_health_check=[HealthCheck.function_scoped_fixture], max_examples=60)
sides = st.integers(1, 37)
# Exif 2.32, orientation: how to show the stored pixels
SHOWN = {
    1: lambda a: a, 2: np.fliplr, 3: lambda a: np.rot90(a, 2), 4: np.flipud, 5: lambda a: np.fliplr(np.rot90(a, -1)),
    6: lambda a: np.rot90(a, -1), 7: lambda a: np.flipud(np.rot90(a, -1)), 8: np.rot90,
}  # fmt: skip


def noise(shape: tuple[int, ...], most: int = 255) -> np.ndarray:
    return np.random.default_rng(0).integers(0, most + 1, shape, dtype=np.uint8 if most < 256 else np.uint16)


def assert_read_as(path: Path, pixels: np.ndarray, *, within: int = 0) -> None:
    """Check both readers, and the sizes from the header; ``pixels``: (h, w, c) as a viewer shows them."""
    found = read_photo(path).pixels
    assert (found.dtype, photo_header(path).size) == (pixels.dtype, pixels.shape[:2])
    np.testing.assert_allclose(found, pixels, atol=within, rtol=0)
    if found.shape[2] % 2 == 0 and found[..., -1].min() < np.iinfo(found.dtype).max:
        with pytest.raises(ValueError, match="got an alpha channel"):
            read_image(path, most_bits=16)
        return
    colours = found[..., :3] if found.shape[2] > 2 else found[..., :1].repeat(3, 2)
    np.testing.assert_array_equal(read_image(path, most_bits=16), colours, strict=True)
    assert image_size(path, most_bits=16) == pixels.shape[:2]


def write_tiff(path: Path, pixels: np.ndarray, *, planes: bool = False, **form: Any) -> Path:
    channels = pixels.shape[2]
    form.setdefault("photometric", "rgb" if channels > 2 else "minisblack")
    if channels > 1:
        form["planarconfig"] = "separate" if planes else "contig"
    tifffile.imwrite(path, pixels[..., 0] if channels == 1 else np.moveaxis(pixels, 2, 0) if planes else pixels, **form)
    return path


@with_files
@given(
    shape=st.tuples(st.integers(2, 37), st.integers(2, 37), st.integers(1, 4)),
    most=st.sampled_from([255, 65535]),
    orientation=st.integers(1, 8),
    white_is_0=st.booleans(),
    form=st.fixed_dictionaries(
        {
            "planes": st.booleans(),
            "tile": st.sampled_from([None, (16, 16)]),
            "compression": st.sampled_from([None, "zlib"]),
            "byteorder": st.sampled_from("<>"),
            "bigtiff": st.booleans(),
        }
    ),
)
@pytest.mark.filterwarnings("ignore:Corrupt EXIF data")  # Pillow says so of some valid layouts
def test_tiffs_of_all_layouts(tmp_path: Path, shape, most, orientation, white_is_0, form) -> None:
    stored = pixels = noise(shape, most)
    if white_is_0 and shape[2] == 1:
        stored, form = most - pixels, {**form, "photometric": "miniswhite"}
    extra = {"extrasamples": ["unassalpha"]} if shape[2] % 2 == 0 else {}
    path = write_tiff(
        tmp_path / "a.tif", stored, rowsperstrip=5, extratags=[(274, "H", 1, orientation)], **form, **extra
    )
    assert_read_as(path, SHOWN[orientation](pixels))


@pytest.mark.parametrize("planes", [False, True])
@pytest.mark.parametrize("channels", [2, 4])
@pytest.mark.parametrize("most", [255, 65535])
def test_colours_that_are_multiplied_by_alpha_are_divided(
    tmp_path: Path, most: int, channels: int, planes: bool
) -> None:
    pixels = noise((5, 7, channels), most) // 3 * 3
    pixels[..., -1] = most
    stored = pixels // 3
    pixels[..., -1] = most // 3
    assert_read_as(write_tiff(tmp_path / "a.tif", stored, planes=planes, extrasamples=["assocalpha"]), pixels, within=1)


@pytest.mark.parametrize(
    ("pixels", "form", "name"),
    [
        (noise((4, 5, 4), 9999), {"photometric": "minisblack", "extrasamples": [0, 0, 0]}, "4 bands"),
        (noise((4, 5, 3)), {"photometric": "minisblack", "extrasamples": [0, 0]}, "3 bands"),
        (noise((4, 5, 4)), {"extrasamples": [0]}, "4 bands"),
        (noise((4, 5, 4), 9999), {"extrasamples": [0], "planes": True}, "4 bands"),
        (noise((4, 5, 1)).astype(np.int8), {}, "signed values"),
        (noise((4, 5, 3)).astype(np.int16), {}, "signed values"),
        (noise((4, 5, 3)).astype(np.float16), {}, "floating-point values"),
        (noise((4, 5, 1)).astype(np.uint32), {}, "32 bits"),
        (noise((4, 5, 3)), {"photometric": "cielab"}, "Lab colours"),
        (noise((4, 5, 2)), {"photometric": "miniswhite", "extrasamples": [2]}, "alpha with white as 0"),
    ],
)
def test_other_tiffs_are_refused_by_name(tmp_path: Path, pixels: np.ndarray, form: dict[str, Any], name: str) -> None:
    path = write_tiff(tmp_path / "a.tif", pixels, **form)
    for read in (read_photo, lambda path: read_image(path, most_bits=16)):
        with pytest.raises(ValueError, match=rf"a\.tif: expected .*, got {name}\."):
            read(path)


def test_a_preview_is_not_taken_for_the_picture(tmp_path: Path) -> None:
    with tifffile.TiffWriter(tmp_path / "a.tif") as file:
        file.write(noise((2, 2)), subfiletype=1)
        file.write(noise((8, 8)))
    with pytest.raises(ValueError, match="a preview as its first page"):
        read_photo(tmp_path / "a.tif")


def chunk(kind: bytes, content: bytes) -> bytes:
    return struct.pack(">I", len(content)) + kind + content + struct.pack(">I", zlib.crc32(kind + content))


def png(values: np.ndarray, depth: int, *, before: bytes = b"", after: bytes = b"") -> bytes:
    """Return (h, w, c) as a PNG, with further chunks before and after the pixels."""
    height, width, channels = values.shape
    bits = (values.reshape(height, -1, 1).astype(int) >> np.arange(depth)[::-1] & 1).reshape(height, -1)
    rows = b"".join(b"\0" + np.packbits(row).tobytes() for row in bits)
    head = chunk(b"IHDR", struct.pack(">IIBBBBB", width, height, depth, (0, 4, 2, 6)[channels - 1], 0, 0, 0))
    return b"\x89PNG\r\n\x1a\n" + head + before + chunk(b"IDAT", zlib.compress(rows)) + after + chunk(b"IEND", b"")


@with_files
@given(
    sides,
    sides,
    st.sampled_from([(1, 1), (1, 2), (1, 4), *((c, d) for c in range(1, 5) for d in (8, 16))]),
    st.booleans(),
)
def test_pngs_of_all_depths_with_a_transparent_colour(tmp_path: Path, height, width, kind, keyed) -> None:
    channels, depth = kind
    values, most = noise((height, width, channels), 2**depth - 1), 2 ** max(8, depth) - 1
    pixels, key = values * (most // (2**depth - 1)), b""
    if keyed and channels % 2:
        key = chunk(b"tRNS", values[0, 0].astype(">u2").tobytes())
        pixels = np.dstack([pixels, ((values != values[0, 0]).any(2) * most).astype(pixels.dtype)])
    (tmp_path / "a.png").write_bytes(png(values, depth, before=key))
    assert_read_as(tmp_path / "a.png", pixels)


@pytest.mark.parametrize("kind", [b"eXIf", b"zTXt"])
@pytest.mark.parametrize("most", [255, 65535])
def test_exif_behind_the_pixels_of_a_large_png(tmp_path: Path, most: int, kind: bytes) -> None:
    exif = Image.Exif()
    exif[274], exif[271] = 6, "Maker"
    content = exif.tobytes()[6:]
    if kind == b"zTXt":  # as in ImageMagick 6
        content = b"Raw profile type exif\0\0" + zlib.compress(f"\nexif\n  50\n{exif.tobytes().hex()}\n".encode())
    pixels = noise((200, 300, 3), most)
    data = png(pixels, most.bit_length(), after=chunk(kind, content))
    (tmp_path / "a.png").write_bytes(data)
    assert_read_as(tmp_path / "a.png", np.rot90(pixels, -1))
    assert b"Maker" in read_photo(tmp_path / "a.png").exif
    assert encoded_size(data[:HEADER_BYTES], "a.png", most_bits=16, end=data[-END_BYTES:]) is None


def bmp(size: tuple[int, int], depth: int, compression: int, table: bytes, rows: bytes) -> bytes:
    head = struct.pack("<IiiHHIIiiII", 40, size[1], size[0], 1, depth, compression, len(rows), 0, 0, 0, 0)
    return struct.pack("<2sIII", b"BM", 54 + len(table + rows), 0, 54 + len(table)) + head + table + rows


def packed(values: np.ndarray, depth: int, multiple: int) -> bytes:
    data = np.packbits(values[:, None] >> np.arange(depth)[::-1] & 1).tobytes()
    return data + bytes(-len(data) % multiple)


@with_files
@given(sides, st.integers(3, 37), st.sampled_from([4, 8]), st.sampled_from(["plain", "top down", "runs", "literal"]))
def test_bmps_with_a_palette(tmp_path: Path, height: int, width: int, depth: int, form: str) -> None:
    palette, indices = noise((2**depth, 4)), noise((height, width), 2**depth - 1)
    if form == "runs":  # ImageMagick encodes the padding of a row, too; it writes no RLE4
        padding = [0] * (-width % 4) * (depth == 8)
        rows = [b"".join(bytes([1, i << 8 - depth]) for i in [*row, *padding]) + b"\0\0" for row in indices]
    elif form == "literal":
        rows = [bytes([0, width]) + packed(row, depth, 2) + b"\0\0" for row in indices]
    else:
        rows = [packed(row, depth, 4) for row in indices]
    rle = 8 // depth if form in ("runs", "literal") else 0
    body = b"".join(rows if form == "top down" else rows[::-1]) + b"\0\1" * bool(rle)
    size = (-height if form == "top down" else height, width)
    (tmp_path / "a.bmp").write_bytes(bmp(size, depth, rle, palette.tobytes(), body))
    assert_read_as(tmp_path / "a.bmp", palette[indices][..., 2::-1])


@pytest.mark.parametrize(("masks", "green"), [(b"", 0x03E0), (struct.pack("<3I", 0xF800, 0x07E0, 0x1F), 0x07E0)])
def test_white_stays_white_in_a_bmp_of_16_bits(tmp_path: Path, masks: bytes, green: int) -> None:
    (tmp_path / "a.bmp").write_bytes(bmp((1, 2), 16, 3 * bool(masks), masks, struct.pack("<2H", 0xFFFF, green)))
    assert_read_as(tmp_path / "a.bmp", np.array([[[255, 255, 255], [0, 255, 0]]], np.uint8))


@with_files
@given(sides, sides, st.sampled_from([2, 3, 5, 6]), st.sampled_from([1, 15, 100, 255, 256, 1023, 65535]))
def test_pnm_is_scaled_by_its_largest_value(tmp_path: Path, height: int, width: int, kind: int, largest: int) -> None:
    values = noise((height, width, 3 if kind % 3 == 0 else 1), largest)
    text = " ".join(map(str, values.flat)).encode() + b"\n"
    body = text if kind < 4 else values.astype(values.dtype.newbyteorder(">")).tobytes()
    (tmp_path / "a.pnm").write_bytes(f"P{kind}\n# a comment\n{width} {height}\n{largest}\n".encode() + body)
    expected = np.rint(values / largest * np.iinfo(values.dtype).max).astype(values.dtype)
    assert_read_as(tmp_path / "a.pnm", expected, within=1)


def encoded(kind: str, mode: str, **options: Any) -> bytes:
    channels = 3 if mode == "P" and kind in ("TIFF", "BMP") else 4  # these have no palette with alpha
    Image.fromarray(noise((9, 11, channels))).convert(mode).save(file := io.BytesIO(), kind, **options)
    return file.getvalue()


FILES = [
    *(encoded(kind, mode) for kind in ("PNG", "TIFF", "BMP", "WEBP") for mode in ("RGBA", "P")),
    *(encoded(kind, "RGB") for kind in ("JPEG", "JPEG2000", "PPM", "TIFF")),
    encoded("JPEG", "CMYK"),
    encoded("TIFF", "L", big_tiff=True),
]


@pytest.mark.filterwarnings("ignore::UserWarning")
@settings(with_files, max_examples=200)
@given(
    st.sampled_from(FILES), st.dictionaries(st.integers(2, 160), st.integers(0, 255), max_size=3), st.integers(-300, 0)
)
def test_a_damaged_file_has_the_size_of_its_header_or_is_refused_by_name(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, file: bytes, changes: dict[int, int], cut: int
) -> None:
    monkeypatch.setenv("VSR_MAX_PIXELS", "100000")
    data = bytes(changes.get(at, byte) for at, byte in enumerate(file[: cut or None] if cut % 2 else file))
    (path := tmp_path / "a.png").write_bytes(data)
    read_header(data, whole=False)
    for read in (lambda: read_image(path, most_bits=16), lambda: read_photo(path).pixels):
        with refused_by(path):
            assert read().shape[:2] == photo_header(path).size


@contextlib.contextmanager
def refused_by(path: Path) -> Any:
    try:
        yield
    except ValueError as error:
        if not str(error).startswith(f"{path}: expected"):
            raise


@pytest.mark.parametrize("suffix", [".png", ".tif", ".jpg", ".webp", ".bmp", ".ppm"])
@pytest.mark.parametrize("channels", [2, 3])
def test_results_may_be_larger_than_inputs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, suffix, channels) -> None:
    monkeypatch.setenv("VSR_MAX_PIXELS", "10")
    monkeypatch.setattr(Image, "MAX_IMAGE_PIXELS", 10)
    write_photo(path := tmp_path / f"a{suffix}", Photo(noise((20, 30, channels))))
    assert read_photo(path, limit=False).pixels.shape[:2] == photo_header(path, limit=False).size == (20, 30)
    with pytest.raises(ValueError, match="expected"):
        read_photo(path)


@pytest.mark.parametrize("marker", [b"\xff\xdb", b"\xff\xda"])
def test_zeros_between_the_segments_of_a_jpeg_are_skipped(tmp_path: Path, marker: bytes) -> None:
    Image.fromarray(noise((9, 14, 3))).save(file := tmp_path / "a.jpg")
    pixels = read_image(file)
    file.write_bytes(file.read_bytes().replace(marker, b"\0\0\0" + marker, 1))
    assert_read_as(file, pixels)
