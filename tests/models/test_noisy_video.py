"""NoisyVideoModel: its targets, their weights, its validation without GT, and whole runs.

The scenes move by known shifts and have white noise of a known level, from which the expected values follow.
"""

import math

import cv2
import pytest
import torch
from kit import assert_same_run, history, run, validations
from noisy_clips import SIGMA, scene, with_noise, write_run
from runs_in_parts import interrupted

from vsr import load_run
from vsr.cli.main import main
from vsr.config import load_options
from vsr.engine.test import test as run_test
from vsr.engine.train import train
from vsr.inference import Runner
from vsr.interfaces.network_spec import NetworkSpec
from vsr.models import build_model
from vsr.models.noisy_video import check_noisy_sample, verdict
from vsr.models.systems.noisy_targets import moving_share, noise_between, split, targets_of
from vsr.runs.weights.load import build_network, load_network

WINDOW = 3  # in samples of 5 frames: the network sees 0, 2 and 4, and the targets are 1 and 3
PSNR = "val.metrics={psnr: {type: calculate_psnr}}"
EDVR = (
    "network_g={type: EDVR, num_feat: 8, num_frame: 3, deformable_groups: 1, num_extract_block: 1, "
    "num_reconstruct_block: 1, hr_in: true, with_predeblur: true, with_tsa: false}"
)
MERGE = "network_g={type: MergeNet, num_feat: 4, num_block: 0}"
DETAIL = "network_g={type: MergeNet, num_feat: 4, num_block: 0, keep_detail: true}"
IMAGE = "network_g={type: SRVGGNetCompact, num_feat: 4, num_conv: 1, upscale: 1}"


@pytest.fixture
def file(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    return write_run(tmp_path)


def model_of(file, *overrides):
    return build_model(load_options(file, overrides), torch.device("cpu"), train=True)


def weights_of(sample):
    """Return the weights (2, h, w) of both targets of a sample."""
    return targets_of(sample[None], WINDOW).trust[:, 0]


def assert_finite_step(file, sample):
    model = model_of(file)
    assert model.train_step([{"lq": sample[None]}], 1)["neighbours"].isfinite()
    assert all(parameter.isfinite().all() for parameter in model.network_g.parameters())


# --- targets -------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("network", "length", "seen"),
    [
        ("network_g.num_frame=5", 9, [0, 1, 4, 7, 8]),
        (IMAGE, 5, [2]),
        (MERGE, 9, [0, 1, 2, 4, 6, 7, 8]),
        (MERGE, 5, [0, 2, 4]),
    ],
)
def test_the_network_sees_no_target_in_training_or_validation(file, monkeypatch, network, length, seen):
    model = model_of(file, network)
    sample = with_noise(scene(length, side=24))[None].requires_grad_()
    model.forward({"lq": sample})["restored"].sum().backward()
    assert sample.grad[0].flatten(1).any(1).nonzero().flatten().tolist() == seen

    sample = sample.detach()
    inputs = []
    run_network = Runner.run
    monkeypatch.setattr(Runner, "run", lambda runner, frames: run_network(runner, inputs.append(frames) or frames))
    has_seen_targets = torch.full_like(sample[:, 0], torch.nan)
    assert model.own_values(has_seen_targets, {"lq": sample})["neighbour_error"].isfinite()
    assert torch.equal(inputs[0].flatten(), sample[:, seen].flatten())


@pytest.mark.parametrize("shift", [(2, 1), (18, 6)], ids=["slow", "fast"])
def test_the_targets_follow_a_known_shift(shift):
    clean = scene(5, shift, side=96)
    targets = targets_of(with_noise(clean, 0.02)[None], WINDOW)
    middle = (..., slice(24, -24), slice(24, -24))
    # A perfect result differs from a target by the noise of that target alone.
    assert targets.residual(clean[2:3])[middle].std().item() == pytest.approx(0.02, rel=0.25)
    left_the_next_frame = targets.trust[1, 0, :, : shift[0] - 1]
    assert left_the_next_frame.mean() < 0.2


def test_the_weights_keep_the_mean_of_few_photons():
    torch.manual_seed(0)
    light = torch.full((8, 5, 1, 64, 64), 0.2)
    targets = targets_of(0.1 * torch.poisson(light), WINDOW, far_motion=False)
    assert (targets.trust * targets.frames).sum() / targets.trust.sum() == pytest.approx(0.02, rel=0.02)


def test_a_bright_part_with_stronger_noise_is_trusted_like_the_rest():
    light = torch.full((5, 1, 96, 96), 0.1)
    light[..., 48:] = 0.9
    weights = weights_of(with_noise(light, 0.1 * light.sqrt()))
    assert weights[..., 60:].mean() > 0.8 * weights[..., :36].mean()


def test_noise_and_motion_are_measured_beside_black_bars():
    levels = torch.tensor([0.01, 0.02, 0.04])
    still, moving = (with_noise(scene(3, shift, side=96), levels[:, None, None]) for shift in ((0, 0), (6, 2)))
    for frames in (still, moving):
        frames[..., :24, :] = 0
        assert noise_between(frames[:1], frames[2:]).tolist() == pytest.approx(levels.tolist(), rel=0.4)
    assert moving_share(still[:1], still[2:]) == 0
    assert moving_share(moving[:1], moving[2:]) > 0.3


def test_a_target_beyond_a_cut_gets_nearly_no_weight(file):
    clean = torch.cat((scene(3), scene(2, seed=1)))
    sample = with_noise(clean)
    before, after = weights_of(sample)
    assert before.mean() > 0.4
    assert after.mean() < before.mean() / 5  # in places, the other scene has the same brightness by chance
    assert_finite_step(file, sample)


def test_where_most_of_a_frame_cannot_be_aligned_only_the_rest_is_trusted():
    clean = torch.cat([0.4 + scene(1, side=128, seed=seed) / 4 for seed in range(5)])
    clean[..., :24, :] = 0.5
    weights = weights_of(with_noise(clean))
    assert weights[:, 40:].mean() < weights[:, :16].mean() / 5


def test_an_occlusion_gets_nearly_no_weight(file):
    clean = scene(5)
    clean[3, :, 24:40, 24:40] = 1
    sample = with_noise(clean)
    before, after = weights_of(sample)[:, 24:40, 24:40]
    assert before.mean() > 0.4
    assert after.mean() < 0.01
    assert_finite_step(file, sample)


def test_black_bars_get_no_weight_and_do_not_pass_for_the_level_of_the_noise(file):
    clean = scene(5)
    sample = with_noise(clean)
    clean[..., :32, :] = sample[..., :32, :] = 0
    weights = weights_of(sample)
    assert not weights[:, :24].any()
    assert weights[:, 40:].mean() > 0.4
    assert_finite_step(file, sample)


@pytest.mark.parametrize("sigma", [0, SIGMA / 5], ids=["exactly", "nearly"])
def test_a_video_with_each_frame_twice_still_has_a_target_that_the_network_does_not_see(file, sigma):
    sample = with_noise(with_noise(scene(3))[[0, 0, 1, 1, 2]], sigma, seed=1)
    seen, _ = split(sample[None], WINDOW)
    assert torch.equal(seen[0], sample[[2, 2, 4]])
    before, after = weights_of(sample)
    assert before.mean() > 0.4
    assert not after.any()
    assert_finite_step(file, sample)


def test_frames_that_are_all_the_same_teach_nothing(file):
    frozen = with_noise(scene(1)).expand(5, -1, -1, -1)
    assert not weights_of(frozen).any()
    assert_finite_step(file, frozen)


# --- validation ----------------------------------------------------------------------------------


def test_the_errors_are_those_of_the_noise_and_a_perfect_scene_has_no_flash(file, monkeypatch):
    """The input differs from a neighbour by the noise of both, and a clean frame by that of the neighbour alone."""
    clean = scene(5)
    model = model_of(file)
    monkeypatch.setattr(Runner, "run", lambda *_: clean[2:3])
    values = model.own_values(clean[2:3], {"lq": with_noise(clean, 0.03)[None]})
    assert float(values["neighbour_error"]) == pytest.approx(255 * 0.03, rel=0.1)
    assert float(values["input_error"]) == pytest.approx(255 * 0.03 * math.sqrt(2), rel=0.1)
    assert values["flash_kept"] == values["faint_flash_kept"] == 0


def test_a_network_that_changes_nothing_keeps_every_flash(file, monkeypatch):
    monkeypatch.setattr(Runner, "run", lambda _, windows: windows[:, 1])
    sample = with_noise(scene(5))
    values = model_of(file).own_values(sample[2:3], {"lq": sample[None]})
    assert [float(values[name]) for name in ("flash_kept", "faint_flash_kept")] == pytest.approx([1, 1], abs=1e-4)


def test_frames_without_noise_give_no_value_so_the_run_stands_for_its_last_weights(tmp_path, caplog):
    caplog.set_level("INFO")
    train(load_options(write_run(tmp_path, shift=(0, 0), sigma=0), ["val.val_freq=1"]))
    root = tmp_path / "experiments/run"
    assert "no frame has noise that changes" in caplog.text
    assert history(root)[2]["neighbours"] == 0
    assert load_run(root).step == 2


def test_only_the_weights_of_a_noisy_run_take_a_folder_as_a_clip(file):
    lkvsr = {"type": "LKVSR", "num_feat": 4, "num_block": 1, "num_frame": 3, "scale": 1}
    train(load_options(file, [f"network_g={lkvsr}", "train.total_iter=1"]))
    assert not load_network("experiments/run").takes_photos
    assert build_network(lkvsr).takes_photos


@pytest.mark.parametrize(
    ("gain", "kept", "words"),
    [
        (-0.5, 1, "no clear gain so far: neighbour_error is 50.0 % above that of the input"),
        (0.03, 1, "the footage is nearly clean"),
        (0.25, 0.4, "the noise falls, but brief events are lost"),
        (0.25, 0.9, "the training has helped"),
    ],
)
def test_the_verdict_names_the_gain_and_the_flashes(gain, kept, words):
    text = verdict(gain, kept, 0.3)
    assert words in text
    assert f"keeps {100 * kept:.0f} % of its height at five times the noise, and 30 %" in text


@pytest.mark.slow
def test_a_short_training_lowers_the_true_error_keeps_flashes_and_says_so(file, tmp_path, caplog):
    caplog.set_level("INFO")
    measured = [PSNR, "datasets.val.dataroot_gt=clean", "val.best.metric=neighbour_error"]
    train(load_options(file, [DETAIL, *measured, "train.total_iter=20"]))
    values = validations(tmp_path / "experiments/run")[20, "val"]
    psnr_of_the_input = -20 * math.log10(SIGMA)
    assert values["psnr"] > psnr_of_the_input + 4
    assert values["flash_kept"] > 0.75
    assert "the training has helped" in caplog.text


# --- whole runs ----------------------------------------------------------------------------------


def test_frames_of_any_size_are_validated_with_their_detail(file, tmp_path):
    for frame in (tmp_path / "noisy/a").iterdir():  # as 480x270 is no multiple of 4
        cv2.imwrite(str(frame), cv2.imread(str(frame))[:30, :29])
    train(load_options(file, [DETAIL, "datasets.train.gt_size=24"]))
    assert validations(tmp_path / "experiments/run")[2, "val"]["neighbour_error"] > 0


@pytest.mark.slow
def test_a_run_resumes_exactly(file, tmp_path, monkeypatch):
    settings = [DETAIL, "train.total_iter=4", "logger.save_checkpoint_freq=2"]
    train(load_options(file, [*settings, "name=whole"]))
    interrupted(monkeypatch, load_options(file, [*settings, "name=parts"]), before=4)
    train(load_options(file, [*settings, "name=parts"]))
    assert_same_run(tmp_path / "experiments/whole", tmp_path / "experiments/parts", 4)


@pytest.mark.slow
@pytest.mark.long
def test_two_processes_validate_as_one_does(file, tmp_path):
    status, output = run("train.py", "-opt", str(file), "--set", DETAIL, world=2)
    assert status == 0, output
    assert output.count("that of the input") == 1
    errors = [record.metrics["neighbour_error"] for record in run_test(load_options(file, [DETAIL]))["val"]]
    logged = validations(tmp_path / "experiments/run")[2, "val"]["neighbour_error"]
    assert logged == pytest.approx(sum(errors) / 5, rel=1e-4)


@pytest.mark.parametrize("network", [pytest.param(EDVR, marks=pytest.mark.slow), IMAGE], ids=["EDVR", "image"])
@pytest.mark.long_cases("EDVR")
def test_other_networks_train_and_validate(file, tmp_path, network):
    train(load_options(file, [network]))
    root = tmp_path / "experiments/run"
    assert history(root)[2]["neighbours"] > 0
    assert validations(root)[2, "val"]["neighbour_error"] > 0


@pytest.mark.slow
def test_the_weights_pass_between_this_model_class_and_video_model(file, tmp_path, capsys):
    paired = tmp_path / "paired.yml"
    text = (
        file.read_text(encoding="utf-8").replace("NoisyVideoModel", "VideoModel").replace("name: run", "name: paired")
    )
    text = text.replace("dataroot_gt: null, ", "")
    text = text.replace("dataroot_lq", "dataroot_gt: clean, dataroot_lq").replace("num_frame: 5", "num_frame: 3")
    text = text.replace("total_iter: 2", "total_iter: 2, losses: {pixel: {type: L1Loss}}")
    paired.write_text(text + "val: {metrics: {psnr: {type: calculate_psnr}}}", encoding="utf-8")
    train(load_options(file))
    train(load_options(paired))
    for options, weights, metric, other in (
        (paired, "run", "psnr", "neighbour_error"),
        (file, "paired", "neighbour_error", "psnr"),
    ):
        capsys.readouterr()
        assert main(["test", "-opt", str(options), "--weights", f"experiments/{weights}"]) == 0
        printed = "".join(capsys.readouterr())
        assert metric in printed
        assert other not in printed


# --- refusals ------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("overrides", "message"),
    [
        (["datasets.train.num_frame=3"], r"datasets\.train\.num_frame: expected an odd number above 3 .* Set it to 7"),
        (["datasets.val.num_frame=3"], r"datasets\.val\.num_frame: expected an odd number above 3"),
        (["datasets.train.type=VideoRecurrentTrainDataset", "datasets.train.num_frame=6"], "an odd number above 3"),
        (["datasets.val.type=VideoRecurrentTestDataset"], r"datasets\.val\.type: expected windows"),
        (["scale=2", "network_g.scale=2"], "scale: expected 1 for model_type NoisyVideoModel.* EDVR with hr_in: true"),
        (["network_g={type: RecurrentLKVSR, num_feat: 16, num_block: 1, scale: 1}"], "would see its targets"),
        (["scale=2", "network_g={type: RecurrentLKVSR, num_feat: 16, num_block: 1, scale: 2}"], "see its targets"),
        ([EDVR, "network_g.center_frame_idx=0"], "restores the middle frame of an odd window"),
    ],
)
def test_what_does_not_suit_the_method_is_refused_before_the_first_step(file, overrides, message):
    with pytest.raises(ValueError, match=message):
        train(load_options(file, overrides))


def test_a_further_input_of_the_network_is_refused(file):
    spec = NetworkSpec(temporal="window", num_frame=3, extra_inputs=("mask",))
    sample = {"lq": scene(5), "mask": scene(5)}
    with pytest.raises(ValueError, match=r"datasets\.train: expected only frames .* got also mask"):
        check_noisy_sample(sample, "datasets.train", spec, load_options(file), window=3)
