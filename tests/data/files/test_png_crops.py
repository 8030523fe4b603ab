"""A crop of a PNG has the pixels of the whole image."""

import io

import cv2
import numpy as np
import PIL.Image
import pytest

from vsr.data.augment import Region
from vsr.media import images
from vsr.media.images import decode_crop, decode_image

REGIONS = [Region(0, 0, 1, 1), Region(11, 7, 9, 20), Region(30, 0, 10, 12), Region(0, 35, 8, 15)]
FILTERS = ["FILTER_NONE", "FILTER_SUB", "FILTER_UP", "FILTER_AVG", "FILTER_PAETH", "ALL_FILTERS"]


def picture(depth=np.uint8, channels=3):
    values = np.random.default_rng(0).integers(0, np.iinfo(depth).max, (14, 17, channels), depth)
    return cv2.resize(values, (50, 40))


def assert_crops_are_right(data, whole):
    for top, left, height, width in REGIONS:
        crop = decode_crop(data, "a.png", Region(top, left, height, width))
        np.testing.assert_array_equal(crop, whole[top : top + height, left : left + width], strict=True)


@pytest.mark.skipif(not hasattr(cv2, "IMWRITE_PNG_FILTER"), reason="needs OpenCV 4.12")
@pytest.mark.parametrize("kind", FILTERS)
@pytest.mark.parametrize(("depth", "channels"), [(np.uint8, 3), (np.uint8, 1), (np.uint16, 3), (np.uint16, 1)])
def test_all_filters_and_depths_are_decoded_without_opencv(kind, depth, channels, monkeypatch):
    options = [cv2.IMWRITE_PNG_COMPRESSION, 3, cv2.IMWRITE_PNG_FILTER, getattr(cv2, f"IMWRITE_PNG_{kind}")]
    data = cv2.imencode(".png", picture(depth, channels), options)[1].tobytes()
    monkeypatch.delattr(images, "decode_image")
    monkeypatch.delattr(cv2, "imdecode")
    rgb = np.broadcast_to(np.atleast_3d(picture(depth, channels))[..., ::-1], (40, 50, 3))
    assert_crops_are_right(data, rgb)
    np.testing.assert_array_equal(decode_image(data, "a.png", most_bits=16), rgb, strict=True)


@pytest.mark.parametrize("form", ["P", "1", "RGBA", "turned", "jpeg"])
def test_other_forms_are_decoded_whole(form):
    image, file, exif = PIL.Image.fromarray(picture()), io.BytesIO(), PIL.Image.Exif()
    if form == "turned":
        exif[0x0112] = 3
    elif form != "jpeg":
        image = image.convert(form)
    image.save(file, "jpeg" if form == "jpeg" else "png", exif=exif)
    assert_crops_are_right(file.getvalue(), decode_image(file.getvalue(), "a.png"))


def test_damage_below_the_crop_is_found_too():
    data = bytearray(cv2.imencode(".png", picture())[1].tobytes())
    with pytest.raises(ValueError, match=r"a\.png: expected a complete image"):
        decode_crop(bytes(data[:-40]), "a.png", REGIONS[0])
    data[-40] ^= 1
    with pytest.raises(ValueError, match=r"a\.png: expected an image, but .* cannot be decoded"):
        decode_crop(bytes(data), "a.png", REGIONS[0])
