"""Photos survive reading and writing with bit depth, alpha, colours' meaning and the camera's notes."""

import logging
from pathlib import Path

import cv2
import numpy as np
import pytest
from PIL import ExifTags, Image, ImageCms, features
from PIL.TiffImagePlugin import IFDRational

from vsr.media import photo_files
from vsr.media.images import to_8_bits
from vsr.media.photo_files import Photo, losses, over_white, photo_header, read_photo, write_photo

PROFILE = ImageCms.ImageCmsProfile(ImageCms.createProfile("LAB")).tobytes()
EXPOSURE, LATITUDE = {33434: IFDRational(1, 100), 40962: 7, 40963: 5}, {1: "N", 2: (47.0, 3.0, 2.0)}


def random_pixels(bits: int, channels: int) -> np.ndarray:
    kind = np.uint8 if bits == 8 else np.uint16
    return np.random.default_rng(bits + channels).integers(0, 2**bits, (5, 7, channels), kind, endpoint=False)


def camera_notes(orientation: int) -> bytes:
    exif = Image.Exif()
    exif[ExifTags.Base.Make], exif[ExifTags.Base.Orientation] = "Nikon", orientation
    exif[ExifTags.IFD.Exif], exif[ExifTags.IFD.GPSInfo] = EXPOSURE, LATITUDE
    return exif.tobytes()


@pytest.mark.parametrize("bits", [8, 16])
@pytest.mark.parametrize("channels", [1, 2, 3, 4])
@pytest.mark.parametrize("suffix", [".png", ".tif"])
def test_pixels_and_metadata_are_kept_in_png_and_tiff(tmp_path: Path, suffix: str, channels: int, bits: int) -> None:
    photo = Photo(random_pixels(bits, channels), PROFILE, camera_notes(1), (300.0, 200.0))
    write_photo(tmp_path / f"a{suffix}", photo)
    back = read_photo(tmp_path / f"a{suffix}")
    wide = bits == 16 and channels == 2  # no program writes these: grey is stored in three channels
    np.testing.assert_array_equal(back.pixels[..., [0, 3]] if wide else back.pixels, photo.pixels)
    assert back.pixels.dtype == photo.pixels.dtype
    assert back.icc_profile == PROFILE
    assert back.dpi == pytest.approx((300, 200), abs=0.02)
    exif = Image.open(tmp_path / f"a{suffix}").getexif()
    assert exif[ExifTags.Base.Make] == "Nikon"
    assert exif.get_ifd(ExifTags.IFD.Exif)[33434] == pytest.approx(0.01)
    assert exif.get_ifd(ExifTags.IFD.GPSInfo) == LATITUDE
    # an independent reader agrees on the colours
    other = cv2.imread(str(tmp_path / f"a{suffix}"), cv2.IMREAD_UNCHANGED)
    if channels == 3:
        np.testing.assert_array_equal(other[..., ::-1], photo.pixels)


@pytest.mark.parametrize("suffix", [".jpg", ".webp", ".png", ".tif"])
def test_a_rotated_photo_is_upright_and_its_metadata_match(tmp_path: Path, suffix: str) -> None:
    rows = np.repeat(np.uint8([0, 80, 160, 240]), 8 * 64).reshape(32, 64)  # dark at the top
    stored = np.stack([np.rot90(rows)] * 3, -1)  # as a camera held upright stores it
    Image.fromarray(stored).save(tmp_path / f"a{suffix}", exif=camera_notes(6), icc_profile=PROFILE)
    photo = read_photo(tmp_path / f"a{suffix}")
    assert photo.pixels.shape == (32, 64, 3)
    assert abs(photo.pixels[..., 0].astype(int) - rows).max() < 12  # the lossy kinds
    twice = Photo(photo.pixels.repeat(2, 0).repeat(2, 1), photo.icc_profile, photo.exif)
    write_photo(tmp_path / f"b{suffix}", twice)
    exif = Image.open(tmp_path / f"b{suffix}").getexif()
    assert exif.get(ExifTags.Base.Orientation, 1) == 1
    notes = exif.get_ifd(ExifTags.IFD.Exif)
    assert (notes[40962], notes[40963]) == (128, 64)
    assert not exif.get_ifd(ExifTags.IFD.IFD1)
    assert read_photo(tmp_path / f"b{suffix}").pixels.shape == (64, 128, 3)


@pytest.mark.parametrize("suffix", [".png", ".tif"])
def test_a_turned_photo_of_16_bits_is_upright(tmp_path: Path, suffix: str) -> None:
    stored, exif = random_pixels(16, 3), Image.Exif()
    exif[ExifTags.Base.Orientation] = 6
    data = photo_files._encode_deep(photo_files.FORMATS[suffix], stored)
    if suffix == ".png":
        data = photo_files._with_chunks(data, Photo(stored), exif, {})
    else:
        data = photo_files._with_tags(data, Photo(stored), exif)
    (tmp_path / f"a{suffix}").write_bytes(data)
    np.testing.assert_array_equal(read_photo(tmp_path / f"a{suffix}").pixels, np.rot90(stored, -1))


def test_palettes_and_transparent_colours_are_expanded(tmp_path: Path) -> None:
    colours = Image.fromarray(np.uint8([[[255, 0, 0], [0, 0, 255]]])).convert("P", palette=Image.Palette.ADAPTIVE)
    colours.save(tmp_path / "palette.png")
    np.testing.assert_array_equal(read_photo(tmp_path / "palette.png").pixels, [[[255, 0, 0], [0, 0, 255]]])
    Image.fromarray(np.uint8([[3, 9]])).save(tmp_path / "grey.png", transparency=3)
    np.testing.assert_array_equal(read_photo(tmp_path / "grey.png").pixels, [[[3, 0], [9, 255]]])


def test_what_a_format_cannot_hold_is_named_and_converted(tmp_path: Path) -> None:
    photo = Photo(np.uint16([[[0, 0, 0, 0], [65535, 0, 257, 65535]]]))
    assert losses("a.png", bits=16, alpha=True) == losses("a.jpg", bits=8, alpha=False) == ""
    text = losses("a.jpg", bits=16, alpha=True)
    assert "a.jpg: JPEG cannot hold 16 bits" in text
    assert "white" in text
    write_photo(tmp_path / "a.bmp", photo)
    np.testing.assert_array_equal(read_photo(tmp_path / "a.bmp").pixels, [[[255, 255, 255], [255, 0, 1]]])


def test_depths_and_backgrounds_are_converted_by_rounding() -> None:
    np.testing.assert_array_equal(to_8_bits(np.uint16([0, 128, 129, 65406, 65407, 65535])), [0, 0, 1, 254, 255, 255])
    half = over_white(np.uint8([[[100, 255], [100, 0], [100, 51]]]))  # 51 is a fifth
    np.testing.assert_array_equal(half, [[[100], [255], [224]]])


def test_bad_files_are_refused_by_name(tmp_path: Path) -> None:
    write_photo(tmp_path / "whole.png", Photo(random_pixels(16, 3)))
    data = (tmp_path / "whole.png").read_bytes()
    (tmp_path / "cut.png").write_bytes(data[: len(data) // 2])
    (tmp_path / "text.png").write_text("no picture")
    (tmp_path / "preview.dng").write_bytes(data)
    middle = len(data) // 2
    (tmp_path / "damaged.png").write_bytes(data[:middle] + b"\0\0\0\0" + data[middle + 4 :])
    for name, reason in {
        "cut.png": "too early", "text.png": "of another format", "preview.dng": "raw", "damaged.png": "damaged",
    }.items():  # fmt: skip
        with pytest.raises(ValueError, match=rf"{name}: .*{reason}"):
            read_photo(tmp_path / name)
    with pytest.raises(FileNotFoundError, match=r"none.png"):
        read_photo(tmp_path / "none.png")
    with pytest.raises(ValueError, match=r"a.gif: expected a suffix among \.png"):
        write_photo(tmp_path / "a.gif", Photo(random_pixels(8, 3)))
    with pytest.raises(ValueError, match="up to 16383 pixels"):
        write_photo(tmp_path / "a.webp", Photo(np.zeros((1, 16384, 3), np.uint8)))
    assert not list(tmp_path.glob("a.*"))


@pytest.mark.parametrize("name", ["a.avif", "a.jpg", "a.tif"])
def test_photos_in_avif_and_cmyk_are_read_in_rgb(tmp_path: Path, name: str) -> None:
    if name == "a.avif" and not features.check("avif"):
        pytest.skip("Pillow was built without AVIF")
    colour, exif = (230, 120, 40), Image.Exif()
    exif[ExifTags.Base.Make], exif[ExifTags.Base.Orientation] = "Camera", 6
    picture = Image.new("RGB", (8, 4), colour)
    picture = picture if name == "a.avif" else picture.convert("CMYK")
    picture.save(tmp_path / name, exif=exif)
    photo = read_photo(tmp_path / name)
    assert photo.pixels.shape == (8, 4, 3)
    assert abs(photo.pixels - np.int16(colour)).max() <= 3
    assert photo.icc_profile is None
    assert b"Camera" in photo.exif
    assert photo_header(tmp_path / name).size == (8, 4)


@pytest.mark.filterwarnings("ignore:Corrupt EXIF data")
def test_damaged_exif_loses_only_the_exif(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    Image.new("RGB", (8, 8)).save(tmp_path / "a.jpg", exif=b"Exif\0\0II*\0\x08\0\0\0\xff\xff" + b"\x87i" * 20)
    with caplog.at_level(logging.WARNING):
        photo = read_photo(tmp_path / "a.jpg")
    assert photo.pixels.shape == (8, 8, 3)
    assert photo.exif == b""
