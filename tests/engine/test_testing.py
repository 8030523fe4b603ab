"""Tests of trained weights: warnings about them, and the folder of the results."""

import contextlib
import multiprocessing
import os
import time
from pathlib import Path

import cv2
import pytest
import torch
from commands import run_test_main
from kit import write_frames

from vsr.config import dump_options, load_options
from vsr.engine.given_weights import check_pooling
from vsr.engine.run_folder import ResultsFolder
from vsr.engine.test import test as run_test
from vsr.engine.train import train
from vsr.runs.weights.load import build_network

RECIPE = Path(__file__).parents[2] / "options/test/NAFNet/nafnet_w32_gopro.yml"
SMALL = ["network_g.width=8", "network_g.enc_blk_nums=[1]", "network_g.dec_blk_nums=[1]", "network_g.middle_blk_num=1"]
PLAIN = "network_g={type: NAFNet, width: 8, enc_blk_nums: [1], dec_blk_nums: [1], middle_blk_num: 1}"


def test_published_weights_tested_without_local_pooling_are_refused(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    write_frames(tmp_path / "gt", 1, (32, 32), seed=0)
    (tmp_path / "lq").mkdir()
    cv2.imwrite(str(tmp_path / "lq" / "0000.png"), cv2.blur(cv2.imread(str(tmp_path / "gt" / "0000.png")), (3, 3)))
    weights = tmp_path / "NAFNet-GoPro-width32.pth"
    place = [
        f"path.pretrain_network_g={weights}",
        f"path.results_root={tmp_path}",
        "datasets.test.num_worker_per_gpu=0",
    ]
    place += [f"datasets.test.dataroot_{root}={tmp_path}/{root}" for root in ("gt", "lq")]
    plain, local = (load_options(RECIPE, [*network, *place]) for network in ([PLAIN], SMALL))
    torch.save({"params": build_network(plain.network_g.as_option()).state_dict()}, weights)
    run_test(local)
    assert "averages over whole images" not in caplog.text
    with pytest.raises(ValueError, match=r"Set network_g\.type: NAFNetLocal") as refusal:
        run_test(plain)
    assert f"{weights} was trained or published as NAFNetLocal, but is tested as NAFNet" in str(refusal.value)


@pytest.mark.parametrize(
    ("network", "file", "warns"),
    [
        ("NAFNet", "NAFNet-GoPro-width64.pth", True),
        ("NAFNet", "NAFNet-REDS-width64.pth", True),
        ("NAFNet", "NAFNet-SIDD-width32.pth", False),  # measured without, on images as large as the crops
        ("NAFNetLocal", "NAFNet-GoPro-width64.pth", False),
        ("NAFNet", "mine.pth", False),
    ],
)
def test_the_published_pooling_applies_to_published_files(
    network: str, file: str, warns: bool, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    check_pooling(network, tmp_path / file)
    assert bool(caplog.records) is warns


def test_the_run_decides_for_its_own_weights(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    weights = tmp_path / "run" / "models" / "net_g_best.pth"
    weights.parent.mkdir(parents=True)
    options = tmp_path / "run" / "options.yml"
    options.write_text(dump_options(load_options(RECIPE, SMALL)), encoding="utf-8")
    check_pooling("NAFNetLocal", weights)
    check_pooling("BaselineLocal", weights)
    assert not caplog.records
    check_pooling("NAFNet", weights)
    assert "published as NAFNetLocal" in caplog.text
    caplog.clear()
    # Unreadable files are ignored and stop nothing.
    for content in (b"name: [", b"\xff\xfea", b"", b"3", b"network_g: 5", b"network_g: {type: [a]}", b"network_g: {}"):
        options.write_bytes(content)
        check_pooling("NAFNet", weights)
        assert not [record for record in caplog.records if record.levelname != "DEBUG"]


def results_before(tiny: Path, tmp_path: Path) -> list[str]:
    """Test a run's weights; return what its results folder holds."""
    train(load_options(tiny, ["train.total_iter=1", "val.val_freq=null"]))
    run_test(load_options(tiny))
    return sorted(path.name for path in (tmp_path / "results" / "tiny").iterdir())


@pytest.mark.parametrize(
    ("mistake", "text"),
    [
        ("path.pretrain_network_g=nowhere.pth", "no such file"),
        ("network_g.width=9", "another shape"),
        ("datasets.val.clips=[c, e]", "e"),
        ("datasets.val.dataroot_gt=%s/experiments", "val"),
    ],
)
def test_a_test_that_cannot_run_leaves_the_last_results_in_place(
    tiny: Path, tmp_path: Path, mistake: str, text: str
) -> None:
    before = results_before(tiny, tmp_path)
    with pytest.raises((ValueError, OSError), match=text):
        run_test(load_options(tiny, [mistake.replace("%s", str(tmp_path))]), overrides=[mistake])
    assert [path.name for path in (tmp_path / "results").iterdir()] == ["tiny"]
    assert sorted(path.name for path in (tmp_path / "results" / "tiny").iterdir()) == before


@pytest.mark.parametrize("first", [True, False])
def test_two_tests_of_one_name_do_not_share_a_folder(tiny: Path, tmp_path: Path, first: bool) -> None:
    train(load_options(tiny, ["train.total_iter=1", "val.val_freq=null"]))
    if not first:
        run_test(load_options(tiny))
    options, started, release = load_options(tiny), tmp_path / "started", tmp_path / "release"

    def other() -> None:
        with contextlib.closing(ResultsFolder(options)) as folder:
            folder.start(options)
            started.write_text(str(os.getpid()))
            while not release.exists():
                time.sleep(0.01)

    # A fork from another thread would free PyAV's converter of this one, and wait for its threads for ever.
    child = multiprocessing.get_context("fork").Process(target=other)
    child.start()
    try:
        while not (started.exists() and started.read_text()) and child.is_alive():
            time.sleep(0.01)
        with pytest.raises(RuntimeError, match=f"process {started.read_text()} on .* is testing in it"):
            run_test(options)
    finally:
        release.touch()
        child.join()
    assert len(list((tmp_path / "results").iterdir())) == 1 + (not first)
    run_test(options)


def test_the_log_of_a_test_begins_with_its_preparation(tiny: Path, tmp_path: Path) -> None:
    train(load_options(tiny, ["train.total_iter=1", "val.val_freq=null"]))
    assert run_test_main(["-opt", str(tiny)]) == 0
    assert "weights: " in (tmp_path / "results" / "tiny" / "test.log").read_text()


def test_results_and_experiments_cannot_share_a_folder(tiny: Path, tmp_path: Path) -> None:
    train(load_options(tiny, ["train.total_iter=1", "val.val_freq=null"]))
    with pytest.raises(ValueError, match=r"results_root: expected another folder than experiments_root"):
        run_test(load_options(tiny, [f"path.results_root={tmp_path}/experiments"]))
    assert [path.name for path in (tmp_path / "experiments").iterdir()] == ["tiny"]
