"""Hardware decoders give the CPU's pictures, and the CPU takes over if they fail."""

import contextlib
from pathlib import Path

import av
import numpy as np
import pytest
import torch
from av.codec.hwaccel import HWAccel
from videos import write_video

from vsr.media import reader
from vsr.media.source import VideoSource

FORMATS = [("libx264", "yuv420p"), ("libx264", "yuvj420p"), ("libvpx-vp9", "yuv420p"), ("libx265", "yuv420p10le")]


class Device:
    """Stands in for a hardware decoder: its frames have interleaved chroma, and it fails after ``lasts`` of them."""

    def __init__(self, monkeypatch, lasts=1000):
        self.frames, self.lasts, self.containers = 0, lasts, []
        self._open, self._decoded = av.open, reader._decoded
        monkeypatch.setattr(reader, "hardware_decoder", lambda: HWAccel(0))
        monkeypatch.setattr(av, "open", self.open)
        monkeypatch.setattr(reader, "_decoded", self.decoded)

    def open(self, *arguments, hwaccel=None, **options):
        container = self._open(*arguments, **options)
        if hwaccel:
            self.containers.append(container)
        return container

    def decoded(self, path, container, stream):
        with contextlib.closing(self._decoded(path, container, stream)) as frames:
            for frame in frames:
                if container in self.containers:
                    if self.frames == self.lasts:
                        raise ValueError("frame cannot be decoded")
                    self.frames += 1
                    same_range = {"src_color_range": frame.color_range, "dst_color_range": frame.color_range}
                    pixels = "p010le" if "10" in frame.format.name else "nv12"
                    frame = frame.reformat(format=pixels, threads=1, **same_range)
                yield frame


@pytest.fixture(autouse=True)
def _no_decoder_is_remembered():
    reader._find_hardware.cache_clear()


def noise(folder: Path, codec="libx264", pix_fmt="yuv420p", side=128) -> VideoSource:
    pictures = np.random.default_rng(0).integers(256, size=(12, side, side, 3), dtype=np.uint8)
    return VideoSource(write_video(folder / "a.mkv", pictures, codec=codec, pix_fmt=pix_fmt, options={"g": "4"}))


@pytest.mark.parametrize(("codec", "pix_fmt"), FORMATS)
def test_frames_in_the_layout_of_hardware_give_the_same_pictures(tmp_path, monkeypatch, codec, pix_fmt):
    source = noise(tmp_path, codec, pix_fmt)
    expected, device = list(source.read()), Device(monkeypatch)
    assert np.array_equal(list(source.read(6, 10)), expected[6:10])
    assert 4 <= device.frames < 10  # it starts at a key frame


@pytest.mark.parametrize("lasts", [0, 7])
def test_the_cpu_continues_where_the_hardware_fails(tmp_path, monkeypatch, caplog, lasts):
    source = noise(tmp_path)
    expected = list(source.read())
    Device(monkeypatch, lasts)
    for _ in range(2):
        assert np.array_equal(list(source.read()), expected)
    assert caplog.text.count("CPU") == 1
    assert "damaged" not in caplog.text


def test_codecs_whose_decoders_may_differ_stay_on_the_cpu(tmp_path, monkeypatch):
    source, device = noise(tmp_path, "mpeg2video"), Device(monkeypatch)
    assert len(list(source.read())) == 12
    assert device.frames == 0


@pytest.mark.parametrize("name", ["cuda:99", "nvidia"])
def test_a_missing_decoder_costs_one_warning(tmp_path, monkeypatch, caplog, name):
    source = noise(tmp_path)
    monkeypatch.setenv("VSR_HWACCEL", name)
    assert len([*source.read(0, 6), *source.read(6)]) == 12
    assert caplog.text.count(f"VSR_HWACCEL={name}") == 1


@pytest.mark.cuda
@pytest.mark.skipif(not torch.cuda.is_available(), reason="needs a GPU")
@pytest.mark.parametrize(("codec", "pix_fmt"), FORMATS)
def test_a_gpu_gives_the_pictures_of_the_cpu(tmp_path, monkeypatch, caplog, codec, pix_fmt):
    source = noise(tmp_path, codec, pix_fmt, side=256)
    expected = list(source.read())
    monkeypatch.setenv("VSR_HWACCEL", "cuda")
    assert np.array_equal(list(source.read(5)), expected[5:])
    if "CPU" in caplog.text:
        pytest.skip(caplog.text)
