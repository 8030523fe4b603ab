"""vsr test --restored: the frames of another program are measured as vsr's own are, and shown in the same figure."""

import shutil

import numpy as np
import pytest
import torch
import yaml
from videos import write_video

import vsr
from vsr.cli.main import main
from vsr.media.images import read_image, write_image
from vsr.reports.runs import read_run

pytestmark = pytest.mark.slow
IMAGE_NET = {"type": "ESPCN", "num_in_ch": 3, "num_feat": 4, "num_mapped": 4, "upscale": 2}
KINDS = {  # the model class, the data set, and the files of GT
    "images": ("ImageModel", {"type": "PairedImageDataset"}, ["a", "b", "b1"]),
    "luma": ("ImageModel", {"type": "PairedImageDataset", "color": "y"}, ["a", "b"]),
    "clips": ("VideoModel", {"type": "VideoRecurrentTestDataset"}, ["x/0", "x/1", "y/0", "y/1"]),
    "one clip": ("VideoModel", {"type": "VideoRecurrentTestDataset"}, ["x/0", "x/1", "x/2"]),
    "stereo": ("StereoModel", {"type": "PairedStereoImageDataset"}, ["p/hr0", "p/hr1", "q/hr0", "q/hr1"]),
}


@pytest.fixture(autouse=True)
def _in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def run_own_test(folder, kind):
    """Test a small network as results/own, and write rival.yml, which has no network."""
    model, dataset, names = KINDS[kind]
    rng = np.random.default_rng(0)
    for name in names:
        (folder / "gt" / name).parent.mkdir(parents=True, exist_ok=True)
        write_image(folder / "gt" / f"{name}.png", rng.integers(256, size=(32, 48, 3), dtype=np.uint8))
    network = {**IMAGE_NET, "num_in_ch": 1 if kind == "luma" else 3}
    torch.save({"params": vsr.build_network(network).state_dict()}, folder / "weights.pth")
    protocol = {
        "name": "own", "model_type": model, "scale": 2, "color": "gray" if kind == "luma" else "rgb",
        "datasets": {"test": {"name": "Set", "dataroot_gt": "gt", "num_worker_per_gpu": 0, **dataset}},
        "val": {"compare_bicubic": True, "metrics": {"psnr": {"type": "calculate_psnr", "crop_border": 2}}},
    }  # fmt: skip
    own = {**protocol, "network_g": network, "path": {"pretrain_network_g": "weights.pth"}}
    (folder / "own.yml").write_text(yaml.safe_dump(own), encoding="utf-8")
    (folder / "rival.yml").write_text(yaml.safe_dump(protocol), encoding="utf-8")
    assert main(["test", "-opt", "own.yml"]) == 0
    return folder / "results" / "own" / "visualization" / "Set"


def values(folder, name):
    return {record.key: record.metrics for record in read_run(folder / "results" / name).measured["Set"].records}


@pytest.mark.parametrize("kind", ["images", "luma", "clips", "stereo"])
def test_frames_that_a_test_has_saved_give_the_same_figures(tmp_path, kind):
    run_own_test(tmp_path, kind)
    assert main(["test", "-opt", "rival.yml", "--restored", "results/own"]) == 0
    assert values(tmp_path, "own_restored") == values(tmp_path, "own")


def test_names_may_have_a_suffix_and_a_missing_or_smaller_picture_is_named(tmp_path, capsys):
    saved = run_own_test(tmp_path, "images")
    rival = tmp_path / "rival"
    rival.mkdir()
    for file in saved.iterdir():
        shutil.copy(file, rival / f"{file.stem}_x2_Rival.png")
    assert main(["test", "-opt", "own.yml", "--restored", "rival", "--set", "val.self_ensemble=true"]) == 0
    assert values(tmp_path, "rival") == values(tmp_path, "own")
    capsys.readouterr()
    assert main(["table", "results/own", "results/rival"]) == 0
    table = capsys.readouterr().out
    assert "| rival | - | - |" in table
    assert "For rival, another program restored the frames" in table
    assert "ensemble" not in table

    write_image(rival / "a_x2_Rival.png", np.zeros((16, 24, 3), np.uint8))
    assert main(["test", "-opt", "own.yml", "--restored", "rival"]) == 1
    assert "a_x2_Rival.png: expected 48x32, the size of GT for a, got 24x16" in capsys.readouterr().err
    (rival / "b1_x2_Rival.png").unlink()
    assert main(["test", "-opt", "own.yml", "--restored", "rival"]) == 1
    assert "found none for b1" in capsys.readouterr().err
    assert main(["test", "-opt", "own.yml", "--restored", "results/own", "--set", "name=own"]) == 1
    assert saved.is_dir()


def test_a_video_is_measured_frame_by_frame(tmp_path, capsys):
    saved = run_own_test(tmp_path, "one clip")
    frames = [read_image(file) for file in sorted(saved.rglob("*.png"))]
    write_video(tmp_path / "rival.mkv", frames, codec="ffv1", pix_fmt="bgr0")
    assert main(["test", "-opt", "rival.yml", "--restored", "rival.mkv"]) == 0
    assert values(tmp_path, "rival") == values(tmp_path, "own")
    write_video(tmp_path / "short.mkv", frames[:2], codec="ffv1", pix_fmt="bgr0")
    assert main(["test", "-opt", "rival.yml", "--restored", "short.mkv"]) == 1
    assert "expected the 3 frames that are measured, got 2" in capsys.readouterr().err


def test_the_figure_has_each_crop_and_replaces_only_figures(tmp_path, capsys):
    saved = run_own_test(tmp_path, "images")
    (tmp_path / "flat").mkdir()
    for file in saved.iterdir():
        write_image(tmp_path / "flat" / file.name, np.full((32, 48, 3), (1, 200, 3), np.uint8))
    assert main(["test", "-opt", "rival.yml", "--restored", "flat"]) == 0
    command = ["compare", "results/flat", "results/own", "--names", "$a_$", "b", "--figure", "fig.pdf"]
    assert main(command) == 0
    assert main([*command, "--frame", "Set/b", "--box", "4", "2", "8", "8", "--error-map"]) == 0
    figure = read_image(tmp_path / "fig.png")
    for colour in ((1, 200, 3), read_image(tmp_path / "gt" / "b.png")[2, 4]):  # the rival, and the corner of GT's crop
        assert (figure == colour).all(axis=2).sum() > 1000
    assert (tmp_path / "fig.pdf").read_bytes().startswith(b"%PDF")

    assert main([*command, "--box", "44", "2", "8", "8"]) == 1
    assert "within the frame of 48x32" in capsys.readouterr().err
    (tmp_path / "fig.pdf").write_bytes(b"%PDF of the user")
    assert main(command) == 1
    assert (tmp_path / "fig.pdf").read_bytes() == b"%PDF of the user"
