"""Comparisons and previews are made to be shared, so they do not show where the source was recorded."""

import base64
import re

import av
import numpy as np
from doubling import Doubled
from file_jobs import preview, restore_files
from PIL import ExifTags, Image

PLACE = "+48.8584+002.2945/"


def write_located(path):
    """Write a video with sound, whose place is in the tags of the file and of each track."""
    with av.open(path, "w") as file:
        pictures = file.add_stream("ffv1", rate=25, width=16, height=16)
        sound = file.add_stream("flac", rate=8000, layout="mono")
        file.metadata.update({"location": PLACE, "com.apple.quicktime.location.ISO6709": PLACE, "comment": PLACE})
        for stream in (pictures, sound):
            stream.metadata.update({"title": PLACE, "handler_name": PLACE, "language": "fra"})
        for _ in range(2):
            file.mux(pictures.encode(av.VideoFrame.from_ndarray(np.zeros((16, 16, 3), np.uint8), format="rgb24")))
        samples = av.AudioFrame.from_ndarray(np.zeros((1, 640), np.int16), format="s16", layout="mono")
        samples.rate, samples.pts = 8000, 0
        file.mux([*sound.encode(samples), *sound.encode(), *pictures.encode()])
    return path


def test_videos_to_share_have_the_sound_but_not_the_place_of_their_source(tmp_path):
    video = write_located(tmp_path / "in.mkv")
    restore_files(Doubled(), [video], tmp_path / "out.mp4", compare=True)
    preview({"mine": Doubled()}, [video])
    assert PLACE.encode() in (tmp_path / "out.mp4").read_bytes()
    for name in ("out_compared.mp4", "in_preview.mp4"):
        assert PLACE.encode() not in (tmp_path / name).read_bytes()
        with av.open(tmp_path / name) as file:
            assert not [key for key in file.metadata if "location" in key.lower()]
            assert [stream.language for stream in file.streams.audio] == ["fra"]


def test_pages_have_pictures_without_the_exif_data_of_their_source(tmp_path):
    exif = Image.Exif()
    exif[ExifTags.IFD.GPSInfo] = {ExifTags.GPS.GPSAreaInformation: PLACE.encode()}
    Image.new("RGB", (16, 16)).save(tmp_path / "in.jpg", exif=exif)
    restore_files(Doubled(), [tmp_path / "in.jpg"], tmp_path / "out.jpg", compare=True)
    assert PLACE.encode() in (tmp_path / "out.jpg").read_bytes()
    for page in (tmp_path / "out_compared.html", preview({"mine": Doubled()}, [tmp_path / "in.jpg"])):
        pictures = list(map(base64.b64decode, re.findall(r"base64,([\w+/=]+)", page.read_text(encoding="utf-8"))))
        assert pictures
        assert not any(PLACE.encode() in picture for picture in pictures)
