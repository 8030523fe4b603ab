"""Colours, orientation and fields of decoded frames, against formulas of their own."""

from pathlib import Path

import av
import numpy as np
import pytest
from videos import card, corners, interlaced, write_video

from vsr.media.colour import Colour
from vsr.media.reader import read_pictures

WEIGHTS = {"bt601": (0.299, 0.114), "bt709": (0.2126, 0.0722), "bt2020": (0.2627, 0.0593)}  # of red and blue
NUMBERS = {"bt601": 6, "bt709": 1, "bt2020": 9}  # ITU-T H.273
RGB = np.array([200, 120, 40])


def stored(rgb: np.ndarray, matrix: str, *, full: bool) -> list[int]:
    """Return Y, Cb and Cr in 8 bits, by the definition of ITU-R BT.601, BT.709 and BT.2020."""
    red, blue = WEIGHTS[matrix]
    r, g, b = rgb / 255
    y = red * r + (1 - red - blue) * g + blue * b
    chroma = [(b - y) / 2 / (1 - blue), (r - y) / 2 / (1 - red)]
    values = [255 * y, *(128 + 255 * c for c in chroma)] if full else [16 + 219 * y, *(128 + 224 * c for c in chroma)]
    return [round(value) for value in values]


def flat(yuv: list[int], height: int, width: int, pix_fmt: str = "yuv420p", bits: int = 8) -> av.VideoFrame:
    frame = av.VideoFrame(width, height, pix_fmt)
    for plane, value in zip(frame.planes, yuv, strict=False):
        kind = np.uint8 if bits == 8 else np.uint16
        plane.update(np.full(plane.buffer_size // kind().itemsize, value << (bits - 8), kind).tobytes())
    return frame


def tagged(frame: av.VideoFrame, matrix: int, full: bool, transfer: int = 2, primaries: int = 2) -> av.VideoFrame:
    frame.colorspace, frame.color_range = matrix, 2 if full else 1
    frame.color_trc, frame.color_primaries = transfer, primaries
    return frame


def write_flat(path: Path, frame: av.VideoFrame, pix_fmt: str = "yuv420p") -> Path:
    def prepare(stream: av.VideoStream) -> None:
        context = stream.codec_context
        context.colorspace, context.color_range = frame.colorspace, frame.color_range
        context.color_trc, context.color_primaries = frame.color_trc, frame.color_primaries

    return write_video(path, [frame], codec="libx264", pix_fmt=pix_fmt, options={"qp": "0"}, prepare=prepare)


@pytest.mark.parametrize("matrix", WEIGHTS)
@pytest.mark.parametrize("full", [False, True])
@pytest.mark.parametrize(("pix_fmt", "size", "bits"), [("yuv420p", (48, 64), 8), ("yuv422p10le", (48, 64), 10),
                                                       ("yuv444p", (47, 63), 8)])  # fmt: skip
def test_tagged_colours_are_converted_by_their_matrix_and_range(
    tmp_path: Path, matrix: str, full: bool, pix_fmt: str, size: tuple[int, int], bits: int
) -> None:
    frame = tagged(flat(stored(RGB, matrix, full=full), *size, pix_fmt, bits), NUMBERS[matrix], full)
    picture = next(read_pictures(write_flat(tmp_path / "a.mkv", frame, pix_fmt)))
    assert picture.shape == (*size, 3)
    np.testing.assert_allclose(picture[..., ::-1].reshape(-1, 3), np.tile(RGB, (size[0] * size[1], 1)), atol=2)


@pytest.mark.parametrize(
    ("size", "matrix"), [((576, 720), "bt601"), ((480, 854), "bt601"), ((720, 1280), "bt709"), ((1280, 720), "bt709")]
)
def test_untagged_sd_is_bt601_and_hd_bt709(tmp_path: Path, size: tuple[int, int], matrix: str) -> None:
    path = write_flat(tmp_path / "a.mkv", flat(stored(RGB, matrix, full=False), *size))
    np.testing.assert_allclose(next(read_pictures(path))[100, 100, ::-1], RGB, atol=2)


@pytest.mark.parametrize("pix_fmt", ["gray", "gray10le", "bgra", "yuva420p"])
def test_grey_and_transparent_pictures_keep_their_brightness(tmp_path: Path, pix_fmt: str) -> None:
    grey = [np.full((48, 64, 3), 100, np.uint8)] * 2
    path = write_video(tmp_path / "a.mkv", grey, codec="ffv1", pix_fmt=pix_fmt)
    np.testing.assert_allclose(next(read_pictures(path)), 100, atol=1)


@pytest.mark.slow  # ffmpeg computes a table of colours for 6 seconds
@pytest.mark.parametrize(("transfer", "name"), [(16, "PQ"), (18, "HLG")])
@pytest.mark.long_cases("*HLG")
def test_highlights_of_hdr_are_kept_and_the_log_names_it(
    tmp_path: Path, transfer: int, name: str, caplog: pytest.LogCaptureFixture
) -> None:
    frame = flat([0, 128, 128], 48, 512, "yuv420p10le", 10)
    ramp = np.linspace(64, 940, 512).round().astype(np.uint16)
    frame.planes[0].update(np.tile(ramp, 48).tobytes())
    path = write_flat(tmp_path / "a.mkv", tagged(frame, 9, False, transfer, 9), "yuv420p10le")
    caplog.set_level("INFO", logger="vsr")
    row = next(read_pictures(path))[20].mean(1)
    assert (np.diff(row) >= -1).all()  # from black to white
    assert row[0] <= 1
    assert row[-1] >= 250
    assert (row == 255).mean() < 0.05
    assert f"HDR ({name})" in caplog.text


def test_hdr_and_wide_gamuts_are_compressed_into_bt709() -> None:
    perceptual = "out_transfer=bt709:out_primaries=bt709:out_color_matrix=bt709:intent=perceptual"
    for colour, compressed in ((Colour(9, 1, 16, 9), True), (Colour(2, 1, 18, 2), True), (Colour(9, 1, 14, 9), True),
                               (Colour(1, 1, 1, 1), False), (Colour(6, 1, 6, 6), False)):  # fmt: skip
        arguments = colour.to_rgb(1920, 1080, is_rgb=False, grey=False)
        assert (perceptual in arguments) is compressed
    assert (Colour(9, 1, 16, 9).hdr, Colour(9, 1, 18, 9).hdr, Colour(9, 1, 14, 9).hdr) == ("PQ", "HLG", None)


# a, b, c, d of the display matrix: the stored pixel (x, y) is shown at (a x + c y, b x + d y)
MATRICES = [(1, 0, 0, 1), (-1, 0, 0, 1), (1, 0, 0, -1), (-1, 0, 0, -1), (0, 1, 1, 0), (0, 1, -1, 0), (0, -1, 1, 0),
            (0, -1, -1, 0)]  # fmt: skip


@pytest.mark.parametrize("matrix", MATRICES)
def test_pictures_are_upright_whatever_the_display_matrix(tmp_path: Path, matrix: tuple[int, ...]) -> None:
    a, b, c, d = matrix
    # The middle of the picture is (0, 0): a corner's place is the sign of its coordinates.
    shown = {(a * x + c * y, b * x + d * y): name for name, (x, y) in
             {"R": (-1, -1), "G": (1, -1), "B": (-1, 1), "W": (1, 1)}.items()}  # fmt: skip
    expected = "".join(shown[place] for place in ((-1, -1), (1, -1), (-1, 1), (1, 1)))
    one = 1 << 16
    path = write_video(
        tmp_path / "a.mp4", [card()] * 2,
        prepare=lambda stream: stream.set_display_matrix([a * one, b * one, 0, c * one, d * one, 0, 0, 0, 1 << 30]),
    )  # fmt: skip
    picture = next(read_pictures(path))
    assert picture.shape == ((48, 64, 3) if a else (64, 48, 3))
    assert corners(picture) == expected


def moving(field: int) -> np.ndarray:
    """Return a smooth grey picture, RGB, at the time of a field."""
    y, x = np.mgrid[:96, :128]
    value = 128 + 90 * np.sin((x + 3 * field) / 9) * np.cos(y / 11)
    return value.round().astype(np.uint8)[..., None].repeat(3, 2)


@pytest.mark.parametrize("first", ["tff", "bff"])
@pytest.mark.parametrize(
    ("name", "codec", "pix_fmt"), [("a.mp4", "libx264", "yuv420p"), ("a.mov", "prores_ks", "yuv422p10le"),
                                   ("a.mkv", "ffv1", "yuv420p"), ("a.mpg", "mpeg2video", "yuv420p")]
)  # fmt: skip
def test_interlaced_frames_become_pictures_of_the_time_of_their_first_field(
    tmp_path: Path, first: str, name: str, codec: str, pix_fmt: str
) -> None:
    frames = []
    for number in range(8):
        picture, later = moving(2 * number), moving(2 * number + 1)
        lines = slice(1 if first == "tff" else 0, None, 2)
        picture[lines] = later[lines]
        frames.append(interlaced(picture, first, pix_fmt))
    options = {"flags": "+ildct+ilme", "field_order": {"tff": "tt", "bff": "bb"}[first]}
    path = write_video(tmp_path / name, frames, codec=codec, pix_fmt=pix_fmt, options=options)
    pictures = list(read_pictures(path))
    assert len(pictures) == 8
    for number, picture in enumerate(pictures):  # the time of the other field differs by 12
        assert np.abs(picture.astype(int) - moving(2 * number)).mean() < 4
    np.testing.assert_array_equal(list(read_pictures(path, 3, 4)), pictures[3:5])


def test_separately_stored_fields_are_refused(tmp_path: Path) -> None:
    frames = [interlaced(moving(number)[number % 2 :: 2], "tff") for number in range(8)]
    options = {"x265-params": "interlace=tff:log-level=none"}
    path = write_video(tmp_path / "a.mkv", frames, codec="libx265", options=options)
    with pytest.raises(ValueError, match=r"a\.mkv: expected video that can be deinterlaced, got fields"):
        next(read_pictures(path))
