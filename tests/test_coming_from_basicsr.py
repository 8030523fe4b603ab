"""The example in examples/from_basicsr, run unchanged."""

import shutil
from pathlib import Path

import cv2
import pytest
from kit import ROOT, assert_same_run, forget, validations, write_frames

from vsr.config import load_options
from vsr.engine.test import test as run_test
from vsr.engine.train import train

SMALL = [
    *(f"datasets.train.{option}" for option in ("gt_size=16", "batch_size_per_gpu=2", "num_worker_per_gpu=0")),
    *("datasets.val.num_worker_per_gpu=0", "network_g.num_feat=8", "network_g.num_block=1", "val.val_freq=2"),
    *("train.total_iter=4", "train.ema_decay=0.9", "logger.log_keys=true"),
    *("logger.print_freq=1", "logger.save_checkpoint_freq=2", "logger.use_tb_logger=false"),
]


@pytest.fixture
def my_lab(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The folder that holds the example and a few pairs of images."""
    shutil.copytree(ROOT / "examples" / "from_basicsr", tmp_path, dirs_exist_ok=True)
    for part, count in (("", 5), ("val_", 2)):
        gt, lq = tmp_path / "datasets" / f"{part}gt", tmp_path / "datasets" / f"{part}lq"
        write_frames(gt, count, (30, 44), seed=count)
        lq.mkdir()
        for file in gt.iterdir():
            cv2.imwrite(str(lq / file.name), cv2.resize(cv2.imread(str(file)), (22, 15), interpolation=cv2.INTER_AREA))
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.chdir(tmp_path)
    yield tmp_path
    forget("my_lab")


@pytest.mark.slow
def test_the_example_trains_resumes_exactly_and_tests(my_lab: Path) -> None:
    train(load_options("edge.yml", [*SMALL, "name=whole"]))
    train(load_options("edge.yml", [*SMALL, "name=parts", "train.total_iter=2"]))
    train(load_options("edge.yml", [*SMALL, "name=parts"]))
    whole = Path("experiments/whole")
    assert_same_run(whole, Path("experiments/parts"), 4)
    log = (whole / "log.jsonl").read_text(encoding="utf-8")
    assert all(f'"{term}"' in log for term in ("l_pix", "l_edge", "lr/group 1"))
    records = run_test(load_options("edge.yml", [*SMALL, "name=whole"]))["val"]
    assert [record.key for record in records] == ["0000", "0001"]
    psnr = sum(record.metrics["psnr"] for record in records) / 2
    assert psnr == pytest.approx(validations(whole)[4, "Set5"]["psnr"], abs=1e-3)
