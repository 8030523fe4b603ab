"""``vsr restore --extra``. Expected frames are computed by hand, or by the network on the whole clip in memory."""

import numpy as np
import pytest
import torch
from file_jobs import preview
from PIL import Image
from videos import write_video

import vsr
from vsr.interfaces import Network, RecurrentNetwork, WindowNetwork
from vsr.jobs.videos import segments
from vsr.media.source import VideoSource

RANDOM = np.random.default_rng(0)
CLIP = RANDOM.random((10, 24, 32, 3), np.float32)
MASKS = RANDOM.integers(0, 256, (10, 24, 32), np.uint8)
WEIGHTS = MASKS[..., None] / np.float32(255)


@pytest.fixture(autouse=True)
def _files(tmp_path, monkeypatch):
    monkeypatch.setattr(segments, "SEGMENT", 4)
    monkeypatch.chdir(tmp_path)
    np.save("clip.npy", CLIP)
    for folder in ("frames", "masks"):
        (tmp_path / folder).mkdir()
    for number in range(len(CLIP)):
        np.save(f"frames/{number + 5}.npy", CLIP[number])
        Image.fromarray(MASKS[number]).save(f"masks/{number + 5}.png")


class Masked(Network):
    extra_inputs = ("mask",)
    scale = 1

    def forward(self, x, mask):
        return x * mask


class MaskedWindow(WindowNetwork):
    extra_inputs = ("mask",)
    num_frame, scale = 3, 1

    def extract(self, frames, mask):
        return [frames * mask]

    def reconstruct(self, pyramid, center):
        return pyramid[0].mean(1)


class MaskedLoop(RecurrentNetwork):
    extra_inputs = ("mask",)
    branches = ("backward", "forward")

    def update(self, branch, features, state, flow, mask):
        mixed = features["frame"] * mask if state is None else (features["frame"] * mask + state) / 2
        return {branch: mixed}, mixed

    def decode(self, features):
        return (features["backward"] + features["forward"]) / 2


def on_whole_clip(network):
    frames, masks = (torch.from_numpy(array).permute(0, 3, 1, 2)[None] for array in (CLIP, WEIGHTS))
    return network(frames, mask=masks)[0].permute(0, 2, 3, 1).numpy()


def results(folder):
    return np.stack([np.load(f"{folder}/{number + 5}.npy") for number in range(len(CLIP))])


def test_photos_get_the_masks_of_their_names_and_other_masks_are_another_job():
    vsr.restore(Masked(), "frames", "out", mask="masks", tile=20, tile_overlap=4, self_ensemble=True)
    np.testing.assert_allclose(results("out"), CLIP * WEIGHTS, atol=1e-6)
    Image.fromarray(MASKS[0]).save("masks/14.png")
    vsr.restore(Masked(), "frames", "out", extra={"mask": "masks"}, overwrite=True)
    np.testing.assert_allclose(results("out")[-1], CLIP[-1] * WEIGHTS[0], atol=1e-6)


@pytest.mark.parametrize("tile", [0, 20])
def test_windows_get_the_mask_of_each_frame_across_segments(tile):
    vsr.restore(MaskedWindow(), "frames", "out", mask="masks", padding="replicate", tile=tile, tile_overlap=4)
    masked = np.pad(CLIP * WEIGHTS, [(1, 1), (0, 0), (0, 0), (0, 0)], mode="edge")
    np.testing.assert_allclose(results("out"), (masked[:-2] + masked[1:-1] + masked[2:]) / 3, atol=1e-6)


@pytest.mark.parametrize("how", [{}, {"exact": True, "chunk": 2}, {"exact": True, "tile": 20, "tile_overlap": 4}])
def test_a_recurrent_network_gets_its_masks_in_chunks(how):
    vsr.restore(MaskedLoop(), "clip.npy", "out.npy", mask="masks", **how)
    np.testing.assert_allclose(np.load("out.npy"), on_whole_clip(MaskedLoop()), atol=1e-6)


def test_an_excerpt_gets_the_masks_of_its_frames_from_a_video_or_an_array(tmp_path):
    greys = [np.full((24, 32, 3), 20 * number, np.uint8) for number in range(len(CLIP))]
    video = VideoSource(write_video(tmp_path / "masks.mp4", greys))
    np.save("masks.npy", WEIGHTS)
    for masks, weights in (("masks.npy", WEIGHTS), (video.path, np.stack(list(video.read()))[..., 1:2] / 255)):
        vsr.restore(Masked(), "clip.npy", "out.npy", mask=masks, start=0.12, duration=0.2, overwrite=True)
        np.testing.assert_allclose(np.load("out.npy"), (CLIP * weights)[3:8], atol=1e-6)
    assert preview({"mine": MaskedWindow()}, ["clip.npy"], mask="masks.mp4").exists()


def test_each_clip_finds_its_folder_or_its_one_picture_and_these_are_no_inputs(tmp_path):
    (tmp_path / "in" / "masks").mkdir(parents=True)
    for name in "ab":
        np.save(f"in/{name}.npy", CLIP)
    (tmp_path / "masks").rename("in/masks/a")
    Image.fromarray(MASKS[3]).save("in/masks/b.png")
    outcome = vsr.restore(Masked(), "in", "out", mask="in/masks", bands=True)
    assert len(outcome.finished) == 2
    np.testing.assert_allclose(np.load("out/a.npy"), CLIP * WEIGHTS, atol=1e-6)
    np.testing.assert_allclose(np.load("out/b.npy"), CLIP * WEIGHTS[3], atol=1e-6)


def test_a_number_arrives_as_a_batch_of_one_or_as_the_map_that_the_network_needs():
    class OfNumber(Masked):
        def forward(self, x, mask):
            assert mask.shape == (1,)
            return x * mask

    class OfMap(Masked):
        def forward(self, x, mask):
            return x * torch.cat((x, mask), 1)[:, 3:]

    for network in (OfNumber(), OfMap()):
        vsr.restore(network, "clip.npy", "out.npy", mask="0.5", overwrite=True)
        np.testing.assert_allclose(np.load("out.npy"), CLIP / 2, atol=1e-6)
    vsr.restore(MaskedWindow(), "frames/5.npy", "one.npy", mask=0.25, tile=20, tile_overlap=4)
    np.testing.assert_allclose(np.load("one.npy"), CLIP[0] / 4, atol=1e-6)


@pytest.mark.parametrize(
    ("source", "extra", "message"),
    [
        ("clip.npy", {"mask": "short"}, "expected 10 frames like .*clip.npy, got 1"),
        ("frames", {"mask": "short"}, "expected a file for each picture, got none for 9"),
        ("clip.npy", {"mask": "short/5.png"}, "expected the size of the input or of its result, 32x24, got 8x8"),
        ("clip.npy", {"mask": "nothing"}, "--extra mask=nothing: expected a folder, a video, a picture or a number"),
        ("clip.npy", {"depth": 1}, "--extra: expected one of mask, got 'depth'"),
    ],
)
def test_an_extra_input_that_does_not_fit_is_refused_before_the_work(tmp_path, source, extra, message):
    (tmp_path / "short").mkdir()
    Image.new("L", (8, 8)).save("short/5.png")
    with pytest.raises((ValueError, FileNotFoundError), match=message):
        vsr.restore(Masked(), source, "out", extra=extra)
    assert not (tmp_path / "out").exists()
