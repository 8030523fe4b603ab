"""Data of 16 bits and of one channel, from files to results."""

import shutil
from pathlib import Path
from typing import Any

import av
import cv2
import numpy as np
import pytest
import torch
import yaml
from commands import run_test_main as run_test
from commands import train_main
from videos import write_video

from vsr.config import OptionError, load_options
from vsr.data.degradations.pipeline import Degradations
from vsr.data.files.lmdb_reader import LmdbStorage
from vsr.data.files.pairs import PairReader
from vsr.data.files.video_cache import frames_of_video
from vsr.data.grey import luma, with_grey_noise
from vsr.data.sample import collated, to_float
from vsr.data.sample_arrays import stacked
from vsr.media.images import read_image
from vsr.tools.comparing.runs import read_compared
from vsr.tools.pages.originals import originals
from vsr.tools.prepare.lmdb_writer import Recipe, make_lmdb


def deep(seed: int = 0, side: int = 32) -> np.ndarray:
    """Return a smooth picture of 16 bits whose lower bytes matter."""
    coarse = np.random.default_rng(seed).integers(4000, 60000, (4, 4, 3)).astype(np.float32)
    return cv2.resize(coarse, (side, side), interpolation=cv2.INTER_LINEAR).astype(np.uint16)


def save(path: Path, picture: np.ndarray) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    assert cv2.imwrite(str(path), picture[..., ::-1])
    return path


def option_file(root: Path, **changes: Any) -> Path:
    options = {
        "name": "run", "model_type": "ImageModel", "scale": 1,
        "datasets": {
            key: {"type": "PairedImageDataset", "num_worker_per_gpu": 0,
                  "dataroot_gt": str(root / key / "gt"), "dataroot_lq": str(root / key / "lq")}
            for key in ("train", "val")
        },
        "network_g": {"type": "NAFNet", "width": 4, "enc_blk_nums": [1], "dec_blk_nums": [1], "middle_blk_num": 1},
        "path": {"experiments_root": str(root / "experiments"), "results_root": str(root / "results")},
        "train": {"total_iter": 1, "losses": {"pixel": {"type": "L1Loss"}}, "optim_g": {"type": "Adam", "lr": 1e-9}},
        "val": {"metrics": {"psnr": {"type": "calculate_psnr"}}, "compare_bicubic": True, "save_img": True},
        "logger": {"use_tb_logger": True, "print_freq": 1},
        **changes,
    }  # fmt: skip
    options["datasets"]["train"] |= {"gt_size": 16, "batch_size_per_gpu": 2}
    path = root / "run.yml"
    path.write_text(yaml.safe_dump(options), encoding="utf-8")
    return path


@pytest.mark.parametrize("storage", ["png", "tif", "lmdb"])
def test_images_of_16_bits_are_trained_on_measured_and_saved_without_rounding(tmp_path: Path, storage: str) -> None:
    for seed, key in enumerate(("train", "val")):
        for name, more in (("gt", 0), ("lq", 3)):
            save(tmp_path / key / name / f"0.{storage.replace('lmdb', 'png')}", deep(seed) + np.uint16(more))
            if storage == "lmdb":
                made = make_lmdb(Recipe(str(tmp_path / key / name), str(tmp_path / f"{key}_{name}.lmdb"), "tiles"))
                shutil.rmtree(tmp_path / key / name)
                made.rename(tmp_path / key / name)
    path = option_file(tmp_path)
    assert train_main(["-opt", str(path)]) == 0
    # 3 levels of 65535 between input and GT; with 8 bits most pixels would be equal
    expected = 20 * np.log10(65535 / 3)
    assert f"  {expected:.3f}  " in (tmp_path / "experiments" / "run" / "train.log").read_text()
    saved = next((tmp_path / "experiments" / "run" / "visualization").rglob("0*.png"))
    picture = read_image(saved, most_bits=16)
    assert picture.dtype == np.uint16
    assert len(np.unique(picture)) > 256


def test_grey_pictures_train_a_network_of_one_channel_and_are_saved_as_such(tmp_path: Path) -> None:
    for seed, key in enumerate(("train", "val")):
        save(tmp_path / key / "gt" / f"{key}.png", (deep(seed) // 257).astype(np.uint8))
    path = option_file(tmp_path, color="gray")
    network = "network_g.img_channel=1"
    own = [f"datasets.{key}.dataroot_lq=null" for key in ("train", "val")]
    own += [f"datasets.{key}.degradations=[{{type: Noise, gaussian_noise_prob: 1, noise_range: [25, 25]}}]"
            for key in ("train", "val")]  # fmt: skip
    assert train_main(["-opt", str(path), "--set", network, *own]) == 0
    weights = tmp_path / "experiments" / "run" / "models" / "net_g_1.pth"
    assert run_test(["-opt", str(path), "--set", network, *own, f"path.pretrain_network_g={weights}"]) == 0
    saved = next((tmp_path / "results" / "run" / "visualization").rglob("val.png"))
    shown = originals([read_compared(tmp_path / "experiments" / "run")], "val", ["val"], (32, 32), np.shape)
    assert shown == {"input": {"val": (32, 32, 1)}, "ground truth": {"val": (32, 32, 1)}}
    assert cv2.imread(str(saved), cv2.IMREAD_UNCHANGED).shape == (32, 32)


def test_color_and_the_channels_of_the_network_are_compared_before_the_run(tmp_path: Path) -> None:
    path = option_file(tmp_path)
    with pytest.raises(OptionError, match=r"network_g.img_channel=1: expected 3 .* or color: gray for the whole file"):
        load_options(path, ["network_g.img_channel=1"])
    with pytest.raises(OptionError, match=r"img_channel: expected 1 channel for color: gray, got 3 by default"):
        load_options(path, ["color=gray"])
    with pytest.raises(OptionError, match=r"num_in_ch: expected 1 channel for color: gray, got 3 by default"):
        load_options(path, ["color=gray", "scale=4", "model_type=VideoModel", "network_g={type: BasicVSR}"])


def test_luma_keeps_grey_and_noise_its_strength() -> None:
    levels = torch.arange(65536, dtype=torch.int32).to(torch.uint16).reshape(1, 256, 256)
    assert torch.equal(luma(levels.expand(3, -1, -1)).int(), levels.int())
    colours = np.random.default_rng(0).integers(0, 256, (8, 8, 3), np.uint8)
    found = luma(torch.from_numpy(colours).permute(2, 0, 1))[0].numpy().astype(int)
    assert np.abs(found - cv2.cvtColor(colours, cv2.COLOR_RGB2GRAY)).max() <= 1
    stages = [{"type": "Shuffle", "groups": [[{"type": "Noise", "prob": 1.0}], [{"type": "JPEG"}]]}]
    assert with_grey_noise(stages)[0]["groups"][0] == [{"type": "Noise", "prob": 1.0, "gray_noise_prob": 1.0}]


def test_frames_of_10_bit_video_keep_their_depth_in_the_cache_and_in_lmdbs(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("VSR_CACHE", str(tmp_path / "cache"))
    ramp = np.linspace(64, 940, 64 * 48).astype(np.uint16).reshape(48, 64)  # Y of 10 bits
    frame = av.VideoFrame.from_ndarray(np.concatenate([ramp, np.full((48, 64), 512, np.uint16)]), format="gray10le")
    frame = frame.reformat(format="yuv420p10le", width=64, height=96)
    (tmp_path / "clips").mkdir()
    video = write_video(tmp_path / "clips" / "a.mkv", [frame] * 2, codec="ffv1", pix_fmt="yuv420p10le")
    folder, names = frames_of_video(video)
    picture = read_image(folder / names[0], most_bits=16)
    assert len(np.unique(picture[..., 1])) > 700
    for encoding in ("raw", "tiles", "png"):
        target = make_lmdb(Recipe(str(video.parent), str(tmp_path / f"{encoding}.lmdb"), encoding))
        storage = LmdbStorage()
        (clip,) = storage.clips(str(target), "dataroot_gt").values()
        np.testing.assert_array_equal(storage.read(clip.path(0)), picture)


def test_frames_of_two_depths_meet_in_one_clip_and_one_batch() -> None:
    low = np.random.default_rng(0).integers(0, 256, (3, 4, 5), np.uint8)
    high = low * np.uint16(257)
    assert np.array_equal(stacked([low, high])[0], high)
    batch = collated([{"lq": torch.from_numpy(low)}, {"lq": torch.from_numpy(high)}])
    found = to_float(batch["lq"])
    assert torch.equal(found[0], torch.from_numpy(low).float() / 255)
    assert torch.equal(found[0], found[1])


def test_lq_made_from_16_bits_keeps_them_until_a_codec_rounds(tmp_path: Path) -> None:
    from vsr.data.files.storage import open_storage

    reader = PairReader(storage=open_storage(None), scale=2)
    pair = reader.pair(str(save(tmp_path / "a.png", deep())), None)

    def lq(*stages: str) -> np.ndarray:
        degradations = Degradations([{"type": stage} for stage in stages], scale=2)
        return degradations.degrade_whole(reader.gt, [[pair]], pair.size, "", ["a"])[0].lq

    blurred = lq("Resize")
    assert blurred.dtype == np.uint16
    np.testing.assert_allclose(blurred, reader.lq(pair), atol=1)
    compressed = lq("Resize", "JPEG")
    assert (compressed % 257 == 0).all()


def test_opaque_alpha_is_dropped_and_real_alpha_refused(tmp_path: Path) -> None:
    opaque = np.dstack([deep(), np.full((32, 32), 65535, np.uint16)])
    cv2.imwrite(str(tmp_path / "a.png"), opaque)
    np.testing.assert_array_equal(read_image(tmp_path / "a.png", most_bits=16), deep()[..., ::-1])
    opaque[0, 0, 3] = 65534
    cv2.imwrite(str(tmp_path / "a.png"), opaque)
    with pytest.raises(
        ValueError, match=r"got an alpha channel. `vsr restore` keeps transparency. To train .* magick FILE"
    ):
        read_image(tmp_path / "a.png", most_bits=16)
