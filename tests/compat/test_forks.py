"""Forks of BasicSR, see small_forks.py, train and test through --basicsr."""

import importlib.util
import logging
import pickle
import random
import shutil
from collections.abc import Iterator
from pathlib import Path

import cv2
import lmdb
import numpy as np
import pytest
import torch
from kit import assert_same_run, final_state, history, run, validations
from small_forks import COPY, OPTIONS, PACKAGE, write_fork

import vsr
from vsr.compat import basicsr
from vsr.compat.forks import unload_fork
from vsr.config import OptionError, Options, load_options
from vsr.engine.test import test as run_test
from vsr.engine.train import train
from vsr.registry import NETWORKS

OF_COPY = ["basicsr=copy", "train.scheduler={type: Halving, gamma: 0.5}", "train.mixing_augs={mixup: true}"]


@pytest.fixture
def lab(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    monkeypatch.chdir(tmp_path)
    write_fork(Path("my fork"), PACKAGE)
    write_fork(Path("copy"), COPY)
    Path("lab.yml").write_text(OPTIONS, encoding="utf-8")
    for folder, side in (("gt", 12), ("val", 10)):
        Path(folder).mkdir()
        cv2.imwrite(f"{folder}/a.png", np.random.default_rng(side).integers(256, size=(side, side, 3), dtype=np.uint8))
    yield tmp_path / "experiments" / "lab"
    unload_fork()


def of_package(*changes: str) -> Options:
    return load_options("lab.yml", ["basicsr=my fork", *changes])


def test_a_package_trains_tests_and_restores_with_its_own_classes(lab: Path, caplog: pytest.LogCaptureFixture) -> None:
    with caplog.at_level(logging.INFO, logger="vsr"):
        options = of_package("val.never_read=1")
        train(options)
    for line in (
        "EDSR of lab.archs.edsr_arch is used instead of vsr's",
        "a_broken_arch.py: could not be imported",
        "datasets.train.task: ignored",
        "val.never_read: no effect so far",
        "2 tensors got no gradient: spare.weight",
    ):
        assert line in caplog.text
    assert (options.val.tile, options.val.save_img) == (0, False)  # the class has the key tile
    (record,) = run_test(options)["val"]
    assert record.metrics["psnr"] == validations(lab)[4, "photos"]["psnr"]
    assert not list(Path("my fork").rglob("*.pyc"))
    unload_fork()
    assert importlib.util.find_spec("lab") is None
    assert NETWORKS.get("EDSR").__module__ == NETWORKS.table["EDSR"] == "vsr.archs.edsr"
    network = vsr.load_network(lab)  # the run folder names the fork
    assert network.size_multiple == 4


def test_a_file_that_cannot_be_imported_is_named_instead_of_using_vsrs_class(lab: Path) -> None:
    with pytest.raises(OptionError, match=r"expected the fork's HAT, but .*a_broken_arch.py .*'compiled_scan'"):
        of_package("network_g={type: HAT}")


@pytest.mark.parametrize(
    ("change", "error", "message"),
    [
        ("network_g.type=Plotting", RuntimeError, r"uses plotting_library.*No module named 'plotting_library'"),
        ("tile.side=7", AssertionError, "not padded"),
    ],
)
def test_errors_of_a_validation_show_before_the_first_step(lab: Path, change: str, error: type, message: str) -> None:
    with pytest.raises(error, match=message):
        train(of_package(change))
    assert not (lab / "log.jsonl").exists()


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        (["basicsr=nowhere"], "expected the folder of a fork of BasicSR, found none at 'nowhere'"),
        (["basicsr=gt"], "expected a fork of BasicSR, with files such as"),
        (["basicsr=my fork", "datasets.train.mean=[0.5]"], "not an argument of the dataset"),
    ],
)
def test_what_is_no_fork_or_would_change_the_data_is_refused(lab: Path, changes: list[str], message: str) -> None:
    with pytest.raises(OptionError, match=message):
        load_options("lab.yml", changes)


def test_leftovers_that_basicsr_ignores_are_dropped(lab: Path) -> None:
    more = "save_img: true\nsuffix: ~\nuse_static_graph: true\nbasicsr: my fork\n"
    text = OPTIONS.replace("HATModel", "SRModel").replace("tile: {side: 4}\n", more).replace("calculate_psnr", "psnr")
    Path("lab.yml").write_text(text.replace("val_freq: 2", "flip_seq: true, suffix: x"), encoding="utf-8")
    options = load_options("lab.yml", ["datasets.val.gt_size=8", "train.optim_d={type: Adam, lr: 1}", "idle=1"])
    assert (options.val.save_img, options.val.suffix, options.val.flip_seq) == (False, "x", False)
    assert (options.datasets["val"].dataset.args["gt_size"], options.train.optim_d, options.extra) == (None, None, None)
    assert (options.val.metrics["psnr"].metric.type, options.find_unused_parameters) == ("calculate_psnr", True)


def test_a_gradient_scaler_does_not_change_the_steps(lab: Path) -> None:
    for name, scaled in (("lab", "false"), ("scaled", "true")):
        train(of_package("model_type=ScalingModel", f"name={name}", f"scaled={scaled}", "train.total_iter=2"))
    plain, scaled = history(lab)[2], history(lab.parent / "scaled")[2]
    assert (scaled["l_pix"], scaled["grad_norm"]) == pytest.approx((plain["l_pix"], plain["grad_norm"]))


def test_a_copy_uses_its_own_scheduler_and_freezing_and_resumes_exactly(lab: Path) -> None:
    options = load_options("lab.yml", [*OF_COPY, "val.use_image=false"])
    assert options.train.batch_augment == []  # the class mixes
    train(options)
    train(load_options("lab.yml", [*OF_COPY, "val.use_image=false", "name=parts", "train.total_iter=2"]))
    train(load_options(lab.parent / "parts" / "options.yml", ["train.total_iter=4"]))
    assert_same_run(lab, lab.parent / "parts", 4)
    assert [(entry["lr"], entry["mixed"]) for entry in history(lab).values()] == [(0.01 / 2**n, 1) for n in range(4)]
    first = [final_state(lab, step)[".model.network_g.first.weight"] for step in (1, 3, 4)]
    assert torch.equal(first[0], first[1])
    assert not torch.equal(first[1], first[2])
    assert 0.4 < validations(lab)[4, "photos"]["psnr"] <= 0.5  # its metric got tensors


@pytest.mark.parametrize("optimizer", ["Adam", "RMSprop"])
def test_an_optimiser_of_pytorch_skips_a_broken_step(lab: Path, optimizer: str) -> None:
    train(load_options("lab.yml", [*OF_COPY, f"train.optim_g.type={optimizer}", "broken_step=2", "train.total_iter=3"]))
    last = [final_state(lab, step)[".model.network_g.last.weight"] for step in (1, 2, 3)]
    assert torch.equal(last[0], last[1])
    assert last[2].isfinite().all()
    assert not torch.equal(last[1], last[2])


@pytest.mark.slow
@pytest.mark.long
def test_a_copy_trains_in_two_processes_with_spawned_workers(lab: Path) -> None:
    changes = [*OF_COPY[1:], "find_unused_parameters=true", f"path.experiments_root={lab.parent}"]
    changes += ["datasets.train.num_worker_per_gpu=1", "datasets.train.worker_start_method=spawn"]
    files = ["-opt", str(Path("lab.yml").absolute()), "--basicsr", str(Path("copy").absolute())]
    status, output = run("train.py", *files, "--set", *changes, world=2)
    assert status == 0, output
    assert (4, "photos") in validations(lab)


@pytest.mark.parametrize("where", ["relative", "inside", "hub"])
def test_a_downloaded_option_file_does_not_load_a_fork(lab: Path, where: str) -> None:
    folder = Path("models--a--b/snapshots/1" if where == "hub" else "download").resolve()
    shutil.copytree("my fork", folder / "code")
    fork = {"relative": "my fork", "inside": folder / "code", "hub": Path("my fork").resolve()}[where]
    (folder / "options.yml").write_text(f"{OPTIONS}basicsr: {fork}\n", encoding="utf-8")
    torch.save({"weight": torch.zeros(1)}, folder / "model.pth")
    with pytest.raises(ValueError, match=r"expected (basicsr to be the full path|no fork in a file from the Hub)"):
        vsr.load_network(folder / "model.pth")
    assert importlib.util.find_spec("basicsr") is None


# ---------------------------------------------------------------- names that forks import


def test_classes_take_positional_arguments() -> None:
    assert len(basicsr.RRDBNet(3, 3, 4, 8, 2, 4).body) == 2
    assert basicsr.L1Loss(2.0, "sum")(torch.ones(1, 1, 2, 2), torch.zeros(1, 1, 2, 2)) == 8


def test_a_weighted_loss_is_the_weighted_mean() -> None:
    loss = basicsr.weighted_loss(lambda pred, target: (pred - target).abs())
    pred, weight = torch.tensor([1.0, 3.0]).expand(1, 2, 1, 2), torch.tensor([[[[3.0, 1.0]]]])
    assert (loss(pred, 0), loss(pred, 0, weight), loss(pred, 0, weight, "sum")) == (2, 1.5, 12)


def test_sharpening_equals_that_by_opencv() -> None:
    image = np.random.default_rng(0).random((12, 12, 3), np.float32)
    residual = image - cv2.GaussianBlur(image, (7, 7), 0.3 * 2 + 0.8)
    mask = cv2.GaussianBlur((255 * np.abs(residual) > 10).astype(np.float32), (7, 7), 0.3 * 2 + 0.8)
    expected = mask * (image + 0.5 * residual).clip(0, 1) + (1 - mask) * image
    found = basicsr.USMSharp(6)(torch.from_numpy(image).permute(2, 0, 1)[None])
    np.testing.assert_allclose(found[0].permute(1, 2, 0), expected, atol=1e-5)


def test_noise_has_the_strength_and_colour_that_were_asked_for() -> None:
    torch.manual_seed(0)
    grey = torch.full((2, 3, 64, 64), 0.5)
    noise = basicsr.random_add_gaussian_noise_pt(grey, (10, 10), gray_prob=1) - grey
    assert torch.equal(noise[:, 0], noise[:, 2])
    assert 255 * noise.std() == pytest.approx(10, rel=0.05)
    shot = basicsr.random_add_poisson_noise_pt(grey, (0.1, 0.1), clip=False) - grey  # one level: one photon at white
    assert shot.std() == pytest.approx(0.1 * 0.5**0.5, rel=0.05)


def test_the_set_of_real_esrgan_reads_an_lmdb_also_in_a_worker(tmp_path: Path) -> None:
    with lmdb.open(str(tmp_path / "gt.lmdb")) as database, database.begin(write=True) as transaction:
        transaction.put(b"a", cv2.imencode(".png", np.full((300, 500, 3), 51, np.uint8))[1].tobytes())
    (tmp_path / "gt.lmdb" / "meta_info.txt").write_text("a.png (300,500,3) 1\n", encoding="utf-8")
    blur = {"sinc_prob": 0.5, "kernel_list": ["plateau_aniso"], "kernel_prob": [1], "blur_sigma": [0.2, 3]}
    blur |= {"betag_range": [0.5, 4], "betap_range": [1, 2]}
    opt = {"dataroot_gt": str(tmp_path / "gt.lmdb"), "io_backend": {"type": "lmdb"}, "use_hflip": True, "use_rot": True}
    dataset = basicsr.RealESRGANDataset(opt | blur | {f"{k}2": v for k, v in blur.items()} | {"final_sinc_prob": 0.5})
    random.seed(0)
    for sample in (dataset[0], pickle.loads(pickle.dumps(dataset))[0]):
        assert sample["gt"].shape == (3, 400, 400)
        for name in ("kernel1", "kernel2", "sinc_kernel"):  # each has the sum 1
            blurred = basicsr.filter2D(sample["gt"][None, :, :32, :32], sample[name][None])
            torch.testing.assert_close(basicsr.DiffJPEG()(blurred, 90), torch.full_like(blurred, 0.2))


def test_a_fork_does_not_validate_on_a_set_with_test_only(lab: Path, caplog: pytest.LogCaptureFixture) -> None:
    options = of_package("datasets.val.test_only=true")
    train(options)
    assert not validations(lab)
    assert not [
        record for record in caplog.records if "test_only" in record.message and "datasets.val" in record.message
    ]
    assert list(run_test(options)) == ["val"]
