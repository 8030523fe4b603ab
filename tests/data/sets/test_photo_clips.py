"""Clips of photos: the frames move as stated, LQ and GT belong together, and video networks train on them."""

import cv2
import numpy as np
import pytest
import skimage.data
import torch

from vsr.config import load_options
from vsr.config.findings import refusing
from vsr.engine.train import train
from vsr.registry import DATASETS
from vsr.utils.resize import imresize

CAMERA_ONLY = {"layer_range": [0, 0], "still_prob": 0.0}


def clips(photos, kind="PhotoClipRecurrentDataset", *, scale=4, degradations=(), **arguments):
    option = {"type": kind, "dataroot_gt": str(photos), "num_frame": 5, "gt_size": 64, **arguments}
    return DATASETS.build(option, scale=scale, seed=3, degradations=degradations)


def test_a_window_is_the_sequence_with_the_gt_of_its_centre(photos):
    window, sequence = clips(photos, "PhotoClipDataset")[0, 7], clips(photos)[0, 7]
    assert window["key"] == "cat"
    assert window["lq"].shape == (5, 3, 16, 16)
    assert sequence["gt"].shape == (5, 3, 64, 64)
    assert torch.equal(window["lq"], sequence["lq"])
    assert torch.equal(window["gt"], sequence["gt"][2])


def test_a_sample_depends_on_its_draw_and_not_on_the_cache(photos):
    first, cached = clips(photos), clips(photos, cache_data=True)
    assert torch.equal(first[1, 2]["gt"], cached[1, 2]["gt"])
    assert not torch.equal(first[1, 2]["gt"], first[1, 3]["gt"])


def test_lq_is_the_bicubic_reduction_of_gt(photos):
    sample = clips(photos)[0, 1]
    for lq, gt in zip(sample["lq"], sample["gt"], strict=True):
        expected = imresize(gt.permute(1, 2, 0).numpy().astype(np.float32), 1 / 4).clip(0, 255)
        assert np.abs(lq.permute(1, 2, 0).numpy() - expected)[2:-2, 2:-2].max() <= 0.501  # LQ sees beyond the crop


@pytest.mark.parametrize("speed", [0.5, 3.0])
def test_the_camera_moves_at_the_stated_speed(photos, speed):
    """Measured by OpenCV's optical flow in the middle of the crop, which zoom and rotation hardly move."""
    dataset = clips(photos, speed_range=[speed, speed], **CAMERA_ONLY)
    for draw in range(3):
        frames = dataset[1, draw]["gt"][:, 0].numpy()
        centre = np.full((1, 1, 2), 31.5, np.float32)
        moved = cv2.calcOpticalFlowPyrLK(frames[2], frames[3], centre, None)[0]
        assert np.linalg.norm(moved - centre) == pytest.approx(speed, rel=0.2)


def test_a_still_camera_shows_pixels_of_the_photo(photos):
    still = {"still_prob": 1.0, "downscale_range": [1, 1], "use_hflip": False, "use_rot": False}
    frames = clips(photos, layer_range=[0, 0], **still)[0, 0]["gt"].permute(0, 2, 3, 1).numpy()
    assert (frames == frames[0]).all()
    photo = skimage.data.chelsea()
    left, top = cv2.minMaxLoc(cv2.matchTemplate(photo, frames[0].copy(), cv2.TM_SQDIFF))[2]
    assert (photo[top : top + 64, left : left + 64] == frames[0]).all()


def test_a_layer_moves_in_front_of_a_still_background(photos):
    dataset = clips(photos, still_prob=1.0, layer_range=[1, 1], speed_range=[2, 2])
    for draw in range(4):
        frames = dataset[1, draw]["gt"]
        assert 0.02 < (frames[0] != frames[-1]).float().mean() < 0.9


def test_a_cut_divides_the_frames_into_two_shots(photos):
    dataset = clips(photos, still_prob=1.0, layer_range=[0, 0], cut_prob=1.0)
    for draw in range(4):
        frames = dataset[0, draw]["gt"]
        assert (frames[1:] != frames[:-1]).flatten(1).any(1).sum() == 1


def test_frame_average_sees_frames_before_and_after_the_sequence(photos):
    averaged = clips(photos, scale=1, num_frame=3, degradations=[{"type": "FrameAverage", "num_frame": 3}])[0, 0]
    longer = clips(photos, scale=1, num_frame=5, degradations=[{"type": "JPEG"}])[0, 0]
    assert torch.equal(averaged["gt"], longer["gt"][1:4])
    assert (averaged["lq"][0] - longer["gt"][:3].float().mean(0)).abs().max() <= 0.501


def test_photos_of_16_bits_that_are_as_small_as_the_crop_work_at_any_speed(tmp_path):
    cv2.imwrite(str(tmp_path / "a.png"), skimage.data.chelsea()[:64, :70].astype(np.uint16) * 257)
    sample = clips(tmp_path, speed_range=[200, 256], num_frame=30)[0, 0]
    assert sample["gt"].dtype == sample["lq"].dtype == torch.uint16
    assert sample["gt"].shape == (30, 3, 64, 64)


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ({"gt_size": 400}, r"cat\.png: expected an image of gt_size 400 or more"),
        ({"speed_range": [0, 4]}, "speed_range: expected"),
        ({"downscale_range": [0.5, 1]}, "downscale_range: expected"),
        ({"kind": "PhotoClipDataset", "num_frame": 4}, "num_frame: expected an odd number"),
        ({"scale": 1}, "degradations: expected at least one"),
    ],
)
def test_bad_arguments_are_named(photos, arguments, message):
    with refusing([]), pytest.raises(ValueError, match=message):
        clips(photos, **arguments)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("kind", "network"),
    [
        ("PhotoClipDataset", "{type: TSPANv2, clip_size: 3, dim: 4, num_blocks: 1, pad_multiple: 1}"),
        ("PhotoClipRecurrentDataset", "{type: NanoVSR, num_feat: 4, num_blocks: 1}"),
    ],
)
@pytest.mark.long_except("PhotoClipDataset-*")
def test_video_networks_train_and_validate_on_photos(photos, tmp_path, monkeypatch, kind, network):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "val").mkdir()
    cv2.imwrite("val/man.png", skimage.data.camera())
    (tmp_path / "a.yml").write_text(f"""
name: a
model_type: VideoModel
scale: 4
datasets:
  train: {{type: {kind}, dataroot_gt: '{photos}', num_frame: 3, gt_size: 32, batch_size_per_gpu: 2,
          num_worker_per_gpu: 0, degradations: [{{type: Resize}}, {{type: VideoCompression}}]}}
  val: {{type: PhotoClipTestDataset, dataroot_gt: val, num_frame: 6, gt_size: 64}}
network_g: {network}
train: {{total_iter: 2, optim_g: {{type: Adam, lr: 1e-3}}, pixel_opt: {{type: L1Loss}}}}
val: {{metrics: {{psnr: {{type: calculate_psnr}}}}}}
""")
    train(load_options("a.yml"))
    assert "psnr" in (tmp_path / "experiments" / "a" / "log.jsonl").read_text()
