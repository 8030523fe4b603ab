"""The page that compares restored pictures with bicubic ones, in a real browser too."""

import base64
import io
from pathlib import Path

import numpy as np
import pytest
from browser import chromium_page, needs_chromium
from PIL import Image

from vsr.jobs.comparison import detailed_part, page_of_clips, page_of_photos
from vsr.jobs.picture_files import PictureFiles
from vsr.jobs.videos.frame_files import FrameFolder
from vsr.media.photo_files import Photo, write_photo


@pytest.fixture
def photos(tmp_path: Path) -> list[tuple[Path, Path]]:
    """Return a blue photo with a name that looks like HTML, and its red restoration."""
    before, after = tmp_path / "<b>&1.png", tmp_path / "after.png"
    write_photo(before, Photo(np.full((30, 40, 3), (0, 0, 255), np.uint8)))
    write_photo(after, Photo(np.full((120, 160, 3), (255, 0, 0), np.uint8)))
    return [(before, after)]


@needs_chromium
def test_the_slider_moves_and_the_page_fits_a_phone(photos: list[tuple[Path, Path]], tmp_path: Path) -> None:
    (tmp_path / "page.html").write_bytes(page_of_photos(photos, PictureFiles().shown_pair))
    with chromium_page(tmp_path / "profile") as page:
        page.open(tmp_path / "page.html", width=360, height=640)
        assert page.value("document.documentElement.scrollWidth") == 360
        assert page.value("document.querySelector('figcaption').textContent").split() == [
            "<b>&1.png",
            "40x30",
            "→",
            "160x120",
        ]
        box = page.value("(({x, y, width, height}) => [x, y, width, height])"
                         "(document.querySelector('.stage').getBoundingClientRect())")  # fmt: skip
        left, top, width, height = box
        middle = top + height / 4

        def is_blue(part: float) -> bool:
            """Return whether the page shows the input at a part of the picture's width."""
            shot = page.call("Page.captureScreenshot", format="png")["data"]
            colour = (
                Image.open(io.BytesIO(base64.b64decode(shot))).convert("RGB").getpixel((left + part * width, middle))
            )
            assert colour in ((0, 0, 255), (255, 0, 0))
            return colour == (0, 0, 255)

        assert [is_blue(0.25), is_blue(0.75)] == [True, False]
        page.drag((left + 0.5 * width, middle), (left + 0.9 * width, middle))
        assert [is_blue(0.25), is_blue(0.75)] == [True, True]
        page.drag((left + 0.9 * width, middle), (left + 0.1 * width, middle))
        assert [is_blue(0.25), is_blue(0.75)] == [False, False]

        page.value("document.querySelector('[data-zoom=\"8\"]').click()")
        shift = "new DOMMatrix(document.querySelector('img').style.transform).e"
        before = page.value(shift)
        page.drag((left + 0.8 * width, middle), (left + 0.8 * width - 40, middle))  # far from the slider's edge
        assert page.value(shift) == pytest.approx(before - 40, abs=1)


def test_some_frames_of_a_clip_are_shown(tmp_path: Path) -> None:
    for folder, side in (("in", 4), ("out", 8)):
        (tmp_path / folder).mkdir()
        for number in range(20):
            write_photo(tmp_path / folder / f"{number}.png", Photo(np.zeros((side, side, 3), np.uint8)))
    page = page_of_clips("clip", FrameFolder(tmp_path / "in"), FrameFolder(tmp_path / "out")).decode()
    assert "8 of 20 frames" in page
    assert [page.count(f"> clip, frame {number} <") for number in (1, 2, 20)] == [1, 0, 1]
    assert page.count("<figure>") == 8


def test_a_large_picture_is_cropped_to_the_part_with_detail() -> None:
    image = np.zeros((1000, 2000, 3), np.uint8)
    assert detailed_part(image, 1) == (slice(0, 1000), slice(0, 2000))
    image[700:750:2, 1500:1600] = 255
    rows, columns = detailed_part(image, 4)
    assert (rows.stop - rows.start, columns.stop - columns.start) == (375, 500)
    assert rows.start <= 699
    assert rows.stop >= 750
    assert columns.start <= 1500
    assert columns.stop >= 1600
