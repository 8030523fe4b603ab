"""The built-in weights: they beat Lanczos and replace default ones that cannot be fetched. Their recipes train."""

import re
import shutil
import subprocess
import sys

import cv2
import numpy as np
import PIL.Image
import pytest
import skimage.data
import torch
from kit import ROOT, history
from videos import counting, write_video

import vsr
from vsr.cli.main import main
from vsr.config import load_options
from vsr.data.degradations.video_compression import through
from vsr.engine.train import train
from vsr.jobs.output_folder import short_hash
from vsr.utils.files import sha256
from vsr.utils.own_files import append_line
from vsr.weights import zoo
from vsr.weights.published import TABLE

FOR_COMPRESSED = ["builtin_x4", "builtin_x2", "builtin_live_x4", "builtin_live_x2"]
NAMES = [*FOR_COMPRESSED, "builtin_clean_x4"]


@pytest.mark.parametrize("name", NAMES)
def test_the_file_is_the_recorded_one_and_can_be_copied_out(name, tmp_path):
    assert main(["weights", "get", name, "--folder", str(tmp_path)]) == 0
    file = tmp_path / f"{name}.pth"
    assert (sha256(file), file.stat().st_size) == (TABLE[name].digest, TABLE[name].size)


def test_together_they_take_at_most_12_mb():
    assert sum(file.stat().st_size for file in (ROOT / "vsr/weights/builtin").iterdir()) <= 12e6


def test_a_training_from_them_names_their_licence_once(tiny, capfd):
    network = "network_g={type: LKVSR, num_feat: 48, scale: 2}"
    windows = ["datasets.train.num_frame=5", "datasets.val.num_frame=5"]
    start = ["path.pretrain_network_g=builtin_live_x2", "train.total_iter=1"]
    assert main(["train", "-opt", str(tiny), "--set", network, *windows, *start]) == 0
    assert capfd.readouterr().err.count("licence: Apache-2.0") == 1


def enlarged(frames, size, method):
    return np.stack([np.asarray(PIL.Image.fromarray(frame).resize((size, size), method)) for frame in frames])


def gains_over_lanczos(network, small, truth):
    restored, plain = vsr.restore(network, small), enlarged(small, truth.shape[1], PIL.Image.Resampling.LANCZOS)
    return [cv2.PSNR(ours, gt) - cv2.PSNR(other, gt) for ours, other, gt in zip(restored, plain, truth, strict=True)]


@pytest.mark.parametrize("name", FOR_COMPRESSED)
def test_every_frame_of_a_compressed_pan_with_a_cut_is_better_than_lanczos(name):
    """Neither photo was trained on."""
    network, photos = vsr.load_network(name), (skimage.data.astronaut(), skimage.data.coffee())
    truth = np.stack([photos[i // 4][60 + i : 188 + i, 150 + 3 * i : 278 + 3 * i] for i in range(8)])
    small = enlarged(truth, 128 // network.scale, PIL.Image.Resampling.BICUBIC)
    small = np.stack(through("libx264", list(small), {"crf": "18"}, stage="")).astype(np.uint8)
    gains = gains_over_lanczos(network, small, truth)
    assert min(gains) > 0.2
    assert np.mean(gains) > 0.7


@pytest.mark.slow
@pytest.mark.parametrize(("speed", "count", "least_gain"), [(1, 8, 3), (0, 60, 0.5)], ids=["pan", "still"])
def test_the_clean_weights_beat_lanczos_in_every_frame_without_fading(speed, count, least_gain):
    photo = skimage.data.astronaut()
    truth = np.stack([photo[80 + speed * i :, 190 + 3 * speed * i :][:64, :64] for i in range(count)])
    small = enlarged(truth, 16, PIL.Image.Resampling.BICUBIC)
    assert min(gains_over_lanczos(vsr.load_network("builtin_clean_x4"), small, truth)) > least_gain


@pytest.fixture
def connect(tmp_path, monkeypatch):
    """Work in a folder with in.mp4, where downloads fail; the returned function switches them on and off."""
    monkeypatch.chdir(tmp_path)
    write_video(tmp_path / "in.mp4", counting(3))
    torch.save({"params": vsr.build_network({"type": "BasicVSR", "num_feat": 8, "num_block": 1}).state_dict()}, "w.pth")
    online = []

    def fetch(name, folder):
        if not online:
            raise RuntimeError("no connection")
        return tmp_path / "w.pth"

    monkeypatch.setattr(zoo, "fetch", fetch)
    monkeypatch.setattr("vsr.processes.errors._is_users_file", lambda _: False)  # this fetch imitates vsr's
    monkeypatch.setattr(zoo, "cache_root", lambda: tmp_path / "cache")
    return lambda on: online.append(True) if on else online.clear()


def restored_by(capfd, *words):
    """Run `vsr restore`; return the weights that it names, and its log."""
    capfd.readouterr()
    assert main(["restore", *words]) == 0
    log = "".join(capfd.readouterr())
    return re.search(r" weights: (\w+)", log)[1], log


@pytest.mark.usefixtures("connect")
def test_videos_and_frames_that_become_one_need_no_connection(capfd):
    assert restored_by(capfd, "in.mp4", "frames/%03d.png")[0] == "builtin_live_x4"
    name, log = restored_by(capfd, "frames", "out.mp4", "--outscale", "1")
    assert (name, "warning" in log) == ("builtin_live_x4", False)


def test_a_job_that_0_4_0_has_begun_keeps_its_weights_until_its_result_is_gone(connect, capfd, tmp_path):
    connect(True)
    restored_by(capfd, "in.mp4", "out.mp4", "--weights", "basicvsr_reds4")
    append_line(tmp_path, {"file": "", "job": short_hash((["in.mp4"], "out.mp4")), "weights": "basicvsr_reds4"})
    assert restored_by(capfd, "in.mp4", "out.mp4")[0] == "basicvsr_reds4"
    (tmp_path / "out.mp4").unlink()
    assert [restored_by(capfd, "in.mp4", "out.mp4")[0] for _ in range(2)] == 2 * ["builtin_live_x4"]


@pytest.mark.usefixtures("connect")
def test_photos_get_no_other_weights_without_a_connection_unless_these_are_named(capfd, tmp_path):
    (tmp_path / "photos").mkdir()
    for name, size in (("a", (9, 12)), ("b", (20, 7))):
        cv2.imwrite(f"photos/{name}.png", skimage.data.chelsea()[: size[0], : size[1]])
    assert main(["restore", "photos", "out"]) == 1
    assert "need no download: --weights builtin_x4" in capfd.readouterr().err
    _, log = restored_by(capfd, "photos", "out", "--weights", "builtin_x4")
    assert "too short" not in log
    assert [cv2.imread(f"out/{name}.png").shape for name in "ab"] == [(36, 48, 3), (80, 28, 3)]


@pytest.mark.usefixtures("connect")
def test_an_output_below_a_file_is_refused(capfd):
    assert main(["restore", "in.mp4", "w.pth/out.mp4"]) == 1
    assert "w.pth: expected a folder for the results" in capfd.readouterr().err


STAGES = {
    "general": ("x4_stage1", "x4", "x2"),
    "live": ("live_x2_stage1", "live_x2_stage2", "live_x2_stage3", "live_x2", "live_x4_stage1", "live_x4"),
    "clean": ("clean_x4_stage1", "clean_x4"),
}


@pytest.mark.slow
@pytest.mark.parametrize("family", STAGES)
@pytest.mark.long
def test_the_recipes_train_one_after_the_other(family, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for folder in ("small", "large"):
        (tmp_path / "datasets" / "builtin" / folder).mkdir(parents=True)
        cv2.imwrite(f"datasets/builtin/{folder}/cat.png", skimage.data.chelsea())
    for folder in ("photos", "drawings", "footage/cat"):
        (tmp_path / "datasets" / "open" / folder).mkdir(parents=True)
        for number in range(24):
            cv2.imwrite(f"datasets/open/{folder}/{number}.png", skimage.data.chelsea()[number:][:192, :320])
    if family == "live":
        subprocess.run([sys.executable, ROOT / "scripts/open_material/encode.py", "--clips", "2"], check=True)
    shutil.copytree(ROOT / "options" / "builtin", "options/builtin")
    for path in (tmp_path / "options" / "builtin").iterdir():
        text = path.read_text(encoding="utf-8").replace("[40, 104]", "[0, 4]").replace("[116, 131]", "[7, 9]")
        text = re.sub(r"  total_iter: \d+\n", "  total_iter: 2\n", text)
        text = re.sub(r" +long: \{.*\n(?= +longer:)", "", text)  # two steps have room for two phases
        text = re.sub(r"from_step: \d+", "from_step: 2", text)
        text = re.sub(r"gt_size: \d+", "gt_size: 64", text)
        text = re.sub(r"batch_size_per_gpu: \d+", "batch_size_per_gpu: 2", text)
        text = re.sub(r"num_feat: \d+, num_block: \d+", "num_feat: 16, num_block: 1", text)
        path.write_text(text, encoding="utf-8")
    for name in STAGES[family]:
        train(load_options(f"options/builtin/{name}.yml", ["datasets.val.gt_downscale=8", "logger.print_freq=1"]))
        assert sorted(history(tmp_path / "experiments" / f"builtin_{name}")) == [1, 2]
