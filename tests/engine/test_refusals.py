"""What vsr knows to be wrong stops a run; its healthy twin trains without a warning."""

import logging
from pathlib import Path

import cv2
import numpy as np
import pytest
import torch
import yaml
from kit import history

import vsr
from vsr.cli.main import main
from vsr.config import load_options
from vsr.config.findings import RefusalError
from vsr.engine.planning.kept_options import kept_values, with_kept
from vsr.media.images import read_image
from vsr.tools.comparing.runs import read_compared
from vsr.tools.comparing.same_training import training_obstacles
from vsr.tools.sweep import sweep
from vsr.tools.sweep.checking import check_runs

pytestmark = pytest.mark.slow

OPTIONS = """
name: a
model_type: ImageModel
scale: 2
manual_seed: 0
imports: [refusal_lab]
datasets:
  train: {type: PairedImageDataset, dataroot_gt: gt, gt_size: 32, batch_size_per_gpu: 2, num_worker_per_gpu: 0}
network_g: {type: SRVGGNetCompact, num_feat: 4, num_conv: 1, upscale: 2}
train: {total_iter: 2, losses: {pixel: {type: L1Loss}}, optim_g: {type: Adam, lr: 2e-3}}
logger: {use_tb_logger: false, print_freq: 1}
"""
VAL = "{type: PairedImageDataset, dataroot_gt: val, num_worker_per_gpu: 0}"
TEST = "{type: PairedImageDataset, dataroot_gt: %s, test_only: true}"
NOISE = "datasets.train.degradations=[{type: Resize}, {type: Noise, noise_range: [0, %s]}]"
OWN_LOSS = "train.losses.own={type: WeightedError%s}"
OWN_METRIC = "val.metrics={error: {type: mean_error%s}}"
PSNR = "val.metrics={psnr: {type: calculate_psnr}}"
START = "path.pretrain_network_g=start.pth"
PARTLY = [START, "path.strict_load_g=false"]
MIXUP = "train.batch_augment=[{type: Mixup}]"
LINEAR = "train.scheduler={type: LinearLR%s}"


def scene(seed):
    rng = np.random.default_rng(seed)
    picture = cv2.resize(rng.integers(40, 216, (6, 6, 3), np.uint8), (136, 136), interpolation=cv2.INTER_CUBIC)
    for _ in range(45):
        (y, x), (height, width) = rng.integers(0, 132, 2), rng.integers(3, 34, 2)
        picture[y : y + height, x : x + width] = rng.integers(20, 236, 3)
    return cv2.GaussianBlur(picture, (0, 0), 0.8)


def half(picture):
    return cv2.resize(picture[:128, :128], (64, 64), interpolation=cv2.INTER_AREA)


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("a.yml").write_text(OPTIONS)
    torch.save({"params": vsr.build_network(load_options("a.yml").network_g.as_option()).state_dict()}, "start.pth")
    for number in range(4):
        own = scene(number)
        pictures = {
            "gt": own[:128, :128],
            "lq": half(own),
            "shifted": half(own[:, 2:]),
            "half_shifted": half(own[:, 1:]),
            "unsteady": half(own[:, number % 2 :]),
            "bgr": half(own)[..., ::-1],
            "others": half(scene(30 + number)),
            "val": half(scene(10 + number)),
            "test": half(scene(20 + number)),
        }
        for folder, picture in pictures.items():
            Path(folder).mkdir(exist_ok=True)
            cv2.imwrite(f"{folder}/{number}.png", picture)


def warnings_in(caplog):
    return [record.getMessage() for record in caplog.records if record.levelno >= logging.WARNING]


def lq(folder):
    return [f"datasets.train.dataroot_lq={folder}"]


def at_scale_1(*more):
    return ["scale=1", "network_g.upscale=1", *more]


TWINS = {  # by finding: the faulty run, and the healthy one
    "shifted_pairs": (lq("shifted"), lq("lq")),
    "swapped_colours": (lq("bgr"), lq("lq")),
    "unrelated_pairs": (lq("others"), lq("lq")),
    "identical_pairs": (
        at_scale_1(*lq("gt")),
        at_scale_1("datasets.train.degradations=[{type: Noise, noise_range: [9, 9]}]"),
    ),
    "wrong_unit": ([NOISE % 0.1], [NOISE % 25]),
    "validated_test_set": (
        [f"datasets.val={VAL}", f"datasets.test={TEST % 'val'}"],
        [f"datasets.val={VAL}", f"datasets.test={TEST % 'test'}"],
    ),
    "random_frozen": (["train.lr_mul={body.0: 0}"], ["train.lr_mul={body.0: 0.1}"]),
    "idle_steps": ([LINEAR % ", total_iter: 2", "train.total_iter=5"], [LINEAR % "", "train.total_iter=5"]),
    "unfitting_weights": ([*PARTLY, "network_g.num_feat=6"], [*PARTLY, "scale=4", "network_g.upscale=4"]),
    "loss_without_gradient": ([OWN_LOSS % ", detached: true"], [OWN_LOSS % ""]),
    "untrained_loss": ([OWN_LOSS % ", trainable: true"], [OWN_LOSS % ", trainable: false"]),
    "undirected_metric": (
        [f"datasets.val={VAL}", OWN_METRIC % ""],
        [f"datasets.val={VAL}", OWN_METRIC % ", better: lower"],
    ),
    "clamped_gt": (
        ["datasets.val={type: Levels, white: 255}", PSNR],
        ["datasets.val={type: Levels, white: 1.02}", PSNR],
    ),
    "unsaved_layers": (["model_type=TrainsAGain"], ["model_type=SavesItsGain"]),
    "unused_forward": (
        ["model_type=HalvesInTraining", f"datasets.val={VAL}"],
        ["model_type=AddsAnOutput", f"datasets.val={VAL}"],
    ),
    "unapplied_option": (["model_type=StepsAlone", MIXUP], ["model_type=StepsAlone"]),
    "random_copy": (["model_type=CopiesEarly", START], ["model_type=FillsItsCopy", START]),
}


@pytest.mark.parametrize("finding", TWINS)
def test_a_finding_stops_a_run_until_it_is_accepted(finding, caplog):
    faulty, healthy = TWINS[finding]
    with pytest.raises(ValueError, match=rf"accept: \[{finding}\]"):
        vsr.train("a.yml", faulty)
    assert not list(Path("experiments").rglob("*.pth"))
    vsr.train("a.yml", [*faulty, f"accept=[{finding}]"])
    caplog.clear()
    vsr.train("a.yml", [*healthy, "name=healthy"])
    assert warnings_in(caplog) == []


def test_an_unchanged_second_call_with_own_code_gets_no_warning(caplog):
    for _ in range(2):
        vsr.train("a.yml", ["model_type=AddsAnOutput", OWN_LOSS % ""])
    assert warnings_in(caplog) == []


def test_half_a_pixel_is_refused_only_if_all_pairs_are_displaced_by_it(caplog):
    with pytest.raises(ValueError, match=r"accept: \[shifted_pairs\]"):
        vsr.train("a.yml", lq("half_shifted"))
    vsr.train("a.yml", lq("unsteady"))
    assert warnings_in(caplog) == []


def test_a_run_that_has_begun_is_not_refused_and_a_table_names_what_it_accepts(capsys):
    faulty = [*lq("shifted"), f"datasets.val={VAL}", "val.metrics={psnr: {type: calculate_psnr}}"]
    vsr.train("a.yml", [*faulty, "accept=[shifted_pairs]"])
    capsys.readouterr()
    assert main(["table", "experiments/a"]) == 0
    assert "accepts shifted" in capsys.readouterr().out
    vsr.train("a.yml", [*faulty, "train.total_iter=3"])
    assert list(history(Path("experiments/a"))) == [1, 2, 3]


def weights(name, part="params"):
    return torch.load(f"experiments/{name}/models/net_g_latest.pth")[part]


def test_a_run_takes_the_batch_of_its_recipe():
    vsr.train("a.yml", ["train.reference_batch=4"])
    vsr.train("a.yml", ["name=whole", "datasets.train.batch_size_per_gpu=4"])
    torch.testing.assert_close(weights("a"), weights("whole"))


def test_the_average_follows_the_length_of_the_run():
    for name, more in {"a": [], "long": ["accept=[long_average]"], "half": ["train.ema_decay=0.5"]}.items():
        vsr.train("a.yml", [f"name={name}", "train.ema_decay=0.999", *more])
    torch.testing.assert_close(weights("a", "params_ema"), weights("half", "params_ema"))
    assert not torch.equal(*(weights(name, "params_ema")["body.0.weight"] for name in ("a", "long")))


def test_runs_with_other_averages_are_not_compared_and_a_sweep_keeps_that_of_0_4_0():
    for name, more in {"a": [], "long": ["accept=[long_average]", "train.fit_batch=false"]}.items():
        vsr.train("a.yml", [f"name={name}", "train.ema_decay=0.999", f"datasets.val={VAL}", PSNR, *more])
    obstacles = training_obstacles(
        *(read_compared(Path("experiments", name)) for name in ("a", "long")), same_row=False
    )
    assert ("the decay of the average", "0.5", "0.999") in obstacles
    options = load_options("a.yml", ["train.ema_decay=0.999"])
    assert with_kept(options, kept_values(options, {"train": {"fit_batch": False}})).accept == ["long_average"]


def test_a_schedule_without_a_length_lets_a_finished_run_continue():
    vsr.train("a.yml", [LINEAR % ""])
    vsr.train("a.yml", [LINEAR % "", "train.total_iter=4"])
    assert history(Path("experiments/a"))[4]["lr"] == pytest.approx(2e-3 / 4)


def test_stated_noise_is_used_alone_and_a_stated_mixture_stays():
    alone = load_options("a.yml", [NOISE % 25]).datasets["train"].degradations[1].args
    assert (alone["gaussian_noise_prob"], alone["gray_noise_prob"]) == (1, 0)
    mixed = load_options("a.yml", [(NOISE % 25).replace("Noise,", "Noise, gaussian_noise_prob: 0.5,")])
    assert mixed.datasets["train"].degradations[1].args["gray_noise_prob"] == 0.4


def test_a_run_of_0_4_0_keeps_its_mixture_of_noise_and_a_later_one_is_not_taken_for_it():
    mixed = (NOISE % 25).replace("Noise,", "Noise, gaussian_noise_prob: 0.5,")
    as_of_0_4_0 = [mixed, "train.fit_batch=false"]
    vsr.train("a.yml", [*as_of_0_4_0, "name=whole", "train.total_iter=4"])
    vsr.train("a.yml", as_of_0_4_0)
    for total in (3, 4):
        vsr.train("a.yml", [NOISE % 25, f"train.total_iter={total}"])
    torch.testing.assert_close(weights("a"), weights("whole"), rtol=0, atol=0)
    assert load_options("experiments/a/options.yml").accept == []
    vsr.train("a.yml", [mixed, "name=later"])
    with pytest.raises(ValueError, match=r"gaussian_noise_prob was 0\.5"):
        vsr.train("a.yml", [NOISE % 25, "name=later", "train.total_iter=4"])


def test_a_run_that_continues_without_its_validation_set_stands_for_its_last_weights():
    validated = [f"datasets.val={VAL}", PSNR]
    assert vsr.train("a.yml", validated).weights.name == "net_g_best.pth"
    assert vsr.train("a.yml", ["train.total_iter=4"]).weights.name == "net_g_4.pth"


def test_the_loss_of_ldl_is_refused_with_its_remedy():
    Path("ldl.yml").write_text("base: a.yml\ntrain: {ldl_opt: {type: L1Loss}}\n")
    with pytest.raises(ValueError, match=r"--set train\.ldl_opt=null"):
        vsr.train("ldl.yml")
    vsr.train("ldl.yml", ["train.ldl_opt=null"])


def test_a_fine_tuning_that_has_only_done_harm_is_not_handed_out(capsys):
    vsr.train("a.yml")
    tuning = ["path.pretrain_network_g=experiments/a", f"datasets.val={VAL}", "val.val_at=[0]"]
    tuning.append("val.metrics={psnr: {type: calculate_psnr}}")
    vsr.train("a.yml", [*tuning, "name=harm", "train.optim_g.lr=1"])
    vsr.train("a.yml", [*tuning, "name=gain", "train.optim_g.lr=1e-4"])
    assert main(["restore", "lq/0.png", "harm.png", "--weights", "experiments/harm"]) == 1
    assert "expected a fine-tuning that has gained" in capsys.readouterr().err
    assert main(["restore", "lq/0.png", "harm.png", "--weights", "experiments/harm/models/net_g_2.pth"]) == 0
    assert main(["restore", "lq/0.png", "gain.png", "--weights", "experiments/gain"]) == 0


# ---- model classes that restore in their own way ------------------------------------------------


def test_the_model_class_restores_files_frames_and_exports(caplog):
    run = vsr.train("a.yml", ["model_type=HalvesAlways"]).folder
    frame = torch.from_numpy(read_image("lq/0.png")).permute(2, 0, 1)[None] / 255
    with torch.no_grad():
        alone = vsr.load_network(run)(frame)
    torch.testing.assert_close(vsr.restore(run, frame), 0.75 * alone)
    torch.testing.assert_close(vsr.restore(run, frame, bare=True), alone)
    for _ in range(2):  # the second call finds its own result
        assert main(["restore", "lq/0.png", "out.png", "--weights", str(run), "--tile", "40"]) == 0
    written = torch.from_numpy(read_image("out.png")).permute(2, 0, 1)[None] / 255
    torch.testing.assert_close(written, (0.75 * alone).clamp(0, 1), atol=1 / 255, rtol=0)
    assert main(["restore", "lq/0.png", "out.png", "--weights", str(run), "--bare"]) == 1
    record = Path(".vsr-results.jsonl")
    record.write_text(record.read_text().replace('"made_by": "', '"probe": {}, "made_by": "0'))  # as of 0.4.0
    assert main(["restore", "lq/0.png", "out.png", "--weights", str(run), "--keep"]) == 1
    assert main(["export", str(run), "out.pt2", "--size", "64", "64"]) == 0
    torch.testing.assert_close(torch.export.load("out.pt2").module()(frame), 0.75 * alone)
    assert warnings_in(caplog) == []


@pytest.mark.parametrize(
    "network", ["{type: LKVSR, scale: 2, num_feat: 8}", "{type: RecurrentLKVSR, scale: 2, num_feat: 16}"]
)
def test_a_model_class_for_video_gets_windows_or_clips(network):
    options = {"name": "v", "model_type": "InvertsVideo", "scale": 2, "imports": ["refusal_lab"]}
    options["network_g"] = yaml.safe_load(network)
    Path("shared").mkdir()
    Path("shared/options.yml").write_text(yaml.safe_dump(options))
    plain = vsr.build_network(options["network_g"])
    torch.save({"params": plain.state_dict()}, "shared/net.pth")
    clip = torch.rand(6, 3, 16, 16)
    torch.testing.assert_close(vsr.restore("shared/net.pth", clip), 1 - vsr.restore(plain, clip))


@pytest.mark.parametrize(("kind", "cause"), [("LooksAtTruth", "KeyError: 'gt'"), ("RemembersFrames", "keeps a state")])
def test_a_model_class_that_needs_more_than_the_frames_is_refused(kind, cause, capsys):
    run = vsr.train("a.yml", [f"model_type={kind}"]).folder
    assert main(["restore", "lq/0.png", "out.png", "--weights", str(run)]) == 1
    assert cause in capsys.readouterr().err
    assert main(["restore", "lq/0.png", "out.png", "--weights", str(run), "--bare"]) == 0


@pytest.mark.parametrize(("kind", "status"), [("HalvesInTraining", 1), ("AddsAnOutput", 0)])
def test_a_forward_with_other_pictures_may_train_alone_but_is_not_tested_or_restored(kind, status, capsys):
    run = str(vsr.train("a.yml", [f"model_type={kind}"]).folder)
    assert main(["test", "-opt", "a.yml", "--set", f"model_type={kind}", f"datasets.val={VAL}"]) == status
    assert main(["restore", "lq/0.png", "out.png", "--weights", run]) == status
    assert capsys.readouterr().err.count("which gives other pictures") == 2 * status


def test_validation_measures_the_average_although_restore_calls_network_g():
    averaged = ["model_type=HalvesAlways", "train.ema_decay=0.9", "accept=[long_average]", f"datasets.val={VAL}", PSNR]
    run = vsr.train("a.yml", averaged)
    assert run.metrics["val"]["psnr"] == pytest.approx(vsr.test(run).metrics["val"]["psnr"], abs=1e-4)


# ---- sweeps -------------------------------------------------------------------------------------


def sweep_over(*variants, opt="a.yml"):
    Path("s.yml").write_text(f"opt: {opt}\nseeds: [0, 1]\nruns: [{', '.join(variants)}]\n")
    return sweep.read_sweep(Path("s.yml"))


def test_a_sweep_checks_what_its_variants_inherit_from_a_fine_tuning():
    def check(more=""):
        check_runs(sweep_over("{name: base}", f"{{name: wide, network_g.num_feat: 6{more}}}", opt="t.yml"), fresh=False)

    Path("t.yml").write_text("base: a.yml\npath: {pretrain_network_g: start.pth}\ntrain: {optim_g: {lr: 5e-5}}\n")
    with pytest.raises(ValueError, match=r"wide: expected a network that fits start\.pth.* train\.optim_g\.lr: 2e-4"):
        check()
    with pytest.raises(RefusalError, match="would train from random weights at 5e-05"):
        check(", path.pretrain_network_g: null")
    check(", path.pretrain_network_g: null, train.optim_g.lr: 2e-4")


@pytest.mark.parametrize(("errors", "started"), [("aaaa", 2), ("abab", 4)])
def test_a_sweep_stops_at_an_error_that_repeats(errors, started, monkeypatch):
    left = list(errors)
    monkeypatch.setattr(sweep, "gpu_names", list)
    monkeypatch.setattr(sweep, "_execute", lambda _: sweep.Ended("", None, 1, f"12:00:00 error: {left.pop()}"))
    runs = sweep_over("{name: one}", "{name: two, train.optim_g.lr: 1e-3}")
    assert sweep.train_all(runs) == runs
    assert len(errors) - len(left) == started


def test_the_summary_of_a_sweep_names_a_variant_below_bicubic(monkeypatch, capsys):
    monkeypatch.setattr(sweep, "gpu_names", list)
    monkeypatch.setattr(sweep, "_execute", lambda job: sweep.Ended("", None, main(["train", *job.arguments])))
    measured = "val: {compare_bicubic: true, metrics: {psnr: {type: calculate_psnr}}}"
    Path("v.yml").write_text(f"base: a.yml\ndatasets: {{val: {VAL}}}\n{measured}\n")
    sweep_over("{name: short}", opt="v.yml")
    assert main(["sweep", "s.yml"]) == 0
    assert "short: worse than bicubic by " in capsys.readouterr().out
