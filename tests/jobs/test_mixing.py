"""Bicubic enlargement in the results of weights that may end below plain enlargement."""

import logging

import cv2
import numpy as np
import pytest
import skimage.data
import torch
from doubling import frames_of, photo
from file_jobs import preview, restore_files
from kit import ROOT
from PIL import Image, ImageFilter
from torch.nn import functional as F
from videos import write_video

from vsr.cli.main import main
from vsr.cli.restore import VIDEO_WEIGHTS
from vsr.interfaces import RecurrentNetwork
from vsr.jobs.videos import mixing, segments
from vsr.jobs.videos.mixing import compression_of, fingerprint
from vsr.runs.weights.load import load_network
from vsr.weights.zoo import FOLDER, TABLE


class Black(RecurrentNetwork):
    """Its results show only what is mixed in."""

    scale = 2

    def __init__(self, weight=1.0):
        super().__init__()
        self.weight = torch.nn.Parameter(torch.tensor(weight))

    def update(self, branch, features, state, flow):
        return {}, features["frame"]

    def decode(self, features):
        return 0 * F.interpolate(features["frame"], scale_factor=2)


@pytest.fixture(autouse=True)
def _known(monkeypatch, tmp_path):
    monkeypatch.setitem(mixing.MIXED, fingerprint(Black()), mixing.Shares("black"))
    monkeypatch.setattr(segments, "SEGMENT", 2)
    monkeypatch.chdir(tmp_path)


def video(folder, codec="libx264", **options):
    """Write noise around the level 200."""
    frames = np.random.default_rng(0).integers(180, 221, (3, 48, 64, 1), np.uint8).repeat(3, 3)
    return write_video(folder / "in.mkv", list(frames), codec=codec, options=options)


def shares(path):
    return [frame.mean() / 200 for frame in frames_of(path)]


@pytest.mark.parametrize(
    ("options", "share"),
    [
        ({"qp": "20"}, 0.35),
        ({"qp": "36"}, 0.5),
        ({"qp": "0"}, 0),
        ({"codec": "mpeg4", "qmin": "4", "qmax": "4"}, 0.35),
        ({"codec": "ffv1"}, 0),
    ],
)
def test_the_share_follows_the_compression_in_all_segments(tmp_path, caplog, options, share):
    caplog.set_level(logging.INFO, "vsr")
    restore_files(Black(), [video(tmp_path, **options)], "out.mkv", lossless=True)
    assert shares("out.mkv") == pytest.approx([share] * 3, abs=0.015)
    assert caplog.text.count(f"mixing {share:.0%} of bicubic") == bool(share)


def test_a_video_always_measures_the_same(tmp_path):
    source = video(tmp_path, qp="36")
    assert {compression_of(source) for _ in range(40)} == {("quantiser 34", True)}


@pytest.mark.parametrize("name", ["in.mp4", "in.mkv", "in.ts", "in.avi"])
def test_a_black_beginning_is_not_taken_for_lossless(tmp_path, name):
    frames = np.random.default_rng(0).integers(180, 221, (100, 32, 32, 3), np.uint8)
    frames[:35] = 0
    assert compression_of(write_video(tmp_path / name, list(frames), options={"crf": "18", "g": "10"}))


def test_a_recording_with_one_key_frame_is_measured(tmp_path):
    frames = np.random.default_rng(0).integers(180, 221, (40, 32, 32, 3), np.uint8)
    assert compression_of(write_video(tmp_path / "in.ts", list(frames), options={"crf": "18", "sc_threshold": "0"}))


def test_interlaced_frames_with_an_added_row_of_blocks_are_measured(tmp_path):
    assert compression_of(video(tmp_path, qp="36", **{"x264-params": "interlaced=1"})).strong


def test_exact_jobs_other_weights_and_folders_are_not_mixed(tmp_path):
    source, network = video(tmp_path, qp="36"), Black()
    restore_files(network, [source], "mixed.mkv")  # must not change the network
    restore_files(network, [source], "exact.mkv", exact=True)
    restore_files(Black(2.0), [source], "tuned.mkv")
    restore_files(network, [photo(tmp_path / "frames" / "1.png", 200).parent], "frames.mkv")
    assert max(*shares("exact.mkv"), *shares("tuned.mkv"), *shares("frames.mkv")) < 0.01


def test_pipes_and_previews_show_what_the_job_gives(tmp_path, capfdbinary):
    source = video(tmp_path, qp="36")
    restore_files(Black(), [source], "-")
    (tmp_path / "piped.y4m").write_bytes(capfdbinary.readouterr().out)
    assert shares("piped.y4m") == pytest.approx([0.5] * 3, abs=0.015)
    preview({"black": Black()}, [source])
    [shown] = tmp_path.glob("*_preview*.mp4")
    panels = frames_of(shown)[0]
    assert np.median(panels[-48:, -64:]) == pytest.approx(100, abs=4)


@pytest.mark.slow
@pytest.mark.parametrize(("known", "name"), [(known, shares.name) for known, shares in mixing.MIXED.items()])
def test_the_fingerprints_are_those_of_the_published_files(known, name):
    weights = name if name.startswith("builtin_") else ROOT / FOLDER / TABLE[name].file
    if weights != name and not weights.is_file():
        pytest.skip(f"needs published weights: vsr weights get {name}")
    assert fingerprint(load_network(weights)) == known


@pytest.mark.slow
def test_the_default_weights_stay_above_lanczos_on_a_sharpened_video(tmp_path, caplog):
    photo = skimage.data.chelsea()
    truth = np.stack([photo[60 + 4 * number :, 100:][:128, :192] for number in range(3)])
    small = [Image.fromarray(frame).resize((48, 32), Image.Resampling.BICUBIC) for frame in truth]
    sharp = [np.asarray(frame.filter(ImageFilter.UnsharpMask(0.7, 100, 0))) for frame in small]
    source = write_video(tmp_path / "in.mkv", sharp, options={"crf": "18"})
    plain = [Image.fromarray(frame).resize((192, 128), Image.Resampling.LANCZOS) for frame in frames_of(source)]

    def gain(result, **options):
        restore_files(load_network(VIDEO_WEIGHTS), [source], result, lossless=True, **options)
        return cv2.PSNR(np.stack(frames_of(result)), truth) - cv2.PSNR(np.stack(plain), truth)

    assert gain("exact.mkv", exact=True) < 0 < gain("mixed.mkv")
    assert "ignored" not in caplog.text


def test_a_stopped_video_does_not_join_unmixed_segments_of_the_same_weights(tmp_path, monkeypatch):
    source, target = tmp_path / "in.mp4", tmp_path / "out.mp4"
    write_video(source, [np.full((16, 16, 3), 100, np.uint8)] * 3)
    command = ["restore", str(source), str(target), "--weights", "builtin_live_x2"]
    folders = []

    def stop(segments, *_):
        folders.append(segments.folder)
        raise ValueError("stopped")

    monkeypatch.setattr("vsr.jobs.videos.video_files.Segments.finish", stop)
    assert main(command) == 1
    monkeypatch.setattr(mixing, "MIXED", {})  # as in 0.5.0
    assert main(command) == 1
    assert len(set(folders)) == 2
