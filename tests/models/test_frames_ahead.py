"""Several frames ahead: samples, feeding back, losses, results, pictures, and an exact resume."""

import csv

import numpy as np
import pytest
import torch
from kit import assert_same_run, kill, launch, logged_steps, run, wait_for_steps
from mnist_files import write_mnist
from prediction_sets import write_humaneva

from vsr.config import load_options
from vsr.data import build_dataset
from vsr.engine.evaluation.methods import network_of
from vsr.engine.evaluation.sets import LoadedSet
from vsr.engine.test import measure_restored
from vsr.engine.test import test as run_test
from vsr.engine.train import train
from vsr.media.images import read_image
from vsr.models.prediction import READS_TRUTH
from vsr.models.systems.prediction_rollout import Rollout
from vsr.registry import MODELS

DIGITS = """\
name: digits
model_type: PredictionModel
color: gray
datasets:
  train: {{type: MovingMNISTDataset, dataroot: {root}, partition: train, input_size: 2, H: 8, W: 8,
    batch_size_per_gpu: 2, num_worker_per_gpu: 0}}
  val: {{type: MovingMNISTDataset, dataroot: {root}, partition: test, input_size: 2, H: 8, W: 8, num_sequence: 3,
    num_worker_per_gpu: 0}}
network_g: {{type: MemoryPrediction, channels: [1, 4], noskip: [false], input_size: 2, memory_size: 2, embed_size: 4,
  num_out_ch: 1}}
path: {{experiments_root: {root}/experiments, results_root: {root}/results}}
train:
  total_iter: 2
  losses: {{pixel: {{type: MSELoss}}}}
  optim_g: {{type: Adam, lr: 1e-3}}
val:
  metrics: {{mse: {{type: calculate_frame_mse}}, mae: {{type: calculate_frame_mae}}}}
logger: {{print_freq: 1, save_checkpoint_freq: 2, use_tb_logger: false}}
prediction: {{pictures: 3}}
"""
SIMVP = "network_g={type: SimVP, num_in_ch: 1, input_size: 2, hid_S: 2, hid_T: 2, N_S: 2, N_T: 2}"
THREE_AHEAD = [f"datasets.{key}.{text}" for key in ("train", "val") for text in ("frames_ahead=3", "frame_interval=2")]


@pytest.fixture
def digits(tmp_path):
    path = write_mnist(tmp_path) / "digits.yml"
    path.write_text(DIGITS.format(root=tmp_path))
    return path


def model_of(options):
    return MODELS.build({"type": "PredictionModel"}, options=options, device=torch.device("cpu"))


def numbers(*values):
    """Return a sequence of frames of one pixel."""
    return torch.tensor(values, dtype=torch.float32).view(1, -1, 1, 1, 1)


@pytest.mark.parametrize(
    ("test_type", "network", "frames", "compared"),
    [
        ("nextframe", lambda x: x.sum(1), [3, 5, 8], [3, 5, 8]),  # Fibonacci's numbers
        ("nextframe", lambda x: 10 * x, [10, 20, 100], [10, 20, 100]),  # two at a time
        ("subtract", lambda x: x[:, 0], [3, 5, 8], [1, 3, 6]),
        ("subtract", lambda x: 10 * x, [12, 22, 142], [10, 20, 140]),
    ],
)
def test_a_network_reads_its_predictions_until_there_are_enough(test_type, network, frames, compared):
    forecast = Rollout(test_type, ())(network, numbers(1, 2), 3, {})
    assert forecast.frames.flatten().tolist() == frames
    assert forecast.outputs["restored"].flatten().tolist() == compared


def test_each_flow_warps_the_frame_before():
    x = torch.tensor([9.0, 0, 0, 0, 0]).roll(1).expand(1, 2, 1, 2, 5)
    to_the_right = torch.tensor([1.0, 0]).view(1, 2, 1, 1).expand(1, 2, 2, 5)
    for flows in (to_the_right, torch.stack([to_the_right] * 2, 1)):
        frames = Rollout("opticalflow", ())(lambda _, flows=flows: flows, x, 3, {}).frames
        assert frames[0, :, 0, 0].argmax(1).tolist() == [2, 3, 4]


def test_extra_inputs_move_on_with_the_window():
    forecast = Rollout("nextframe", ())(lambda x, mask: mask.sum(1), numbers(0, 0), 3, {"mask": numbers(1, 10)})
    assert forecast.frames.flatten().tolist() == [11, 20, 20]


def test_a_sample_of_a_clip_has_the_targets_and_flows_of_the_following_samples(tmp_path):
    option = write_humaneva(tmp_path)
    every = ["datasets.val.samples_per_clip=null", "datasets.val.frame_interval=2"]
    sections = [load_options(option, [*every, f"datasets.val.frames_ahead={n}"]).datasets["val"] for n in (1, 3)]
    one, three = (build_dataset(section, scale=1, seed=0, key="val") for section in sections)
    assert (len(one), len(three)) == (12, 8)  # of 20 frames, a sample spans 9 or 13
    sample = three[7]
    assert torch.equal(sample["lq"], one[7]["lq"])
    for entry in ("gt", "flow"):
        assert torch.equal(sample[entry], torch.stack([one[index][entry] for index in (7, 9, 11)]))


@pytest.mark.parametrize(
    "overrides",
    [
        ["prediction.wsupervised=0.1", "datasets.val.degradations=[{type: Noise}]"],
        ["prediction.test_type=subtract", "network_g={type: ConvLSTM, input_size: 4, num_hidden: [2]}"],
        ["prediction.test_type=opticalflow", "network_g.num_out_ch=2"],
    ],
    ids=["nextframe", "subtract", "opticalflow"],
)
def test_the_training_loss_is_the_mean_of_the_losses_of_the_steps_ahead(tmp_path, overrides):
    options = load_options(write_humaneva(tmp_path), [*THREE_AHEAD, *overrides])
    model, part = model_of(options), LoadedSet("val", options)
    records = network_of(model).validate_on(part)[:3]
    assert [record.ahead for record in records] == [1, 2, 3]
    batch = model.prepare(torch.utils.data.default_collate([part.dataset[0]]))
    loss = model.losses(model.forward(batch), batch, 1)["pixel"].item()
    assert loss == pytest.approx(np.mean([record.metrics["loss"] for record in records]), rel=1e-4)


def test_scheduled_sampling_feeds_true_frames_with_a_falling_probability(digits):
    model = model_of(load_options(digits, ["prediction.scheduled_sampling=100"]))
    batch = {"lq": torch.rand(100, 2, 1, 2, 2), "gt": torch.rand(100, 10, 1, 2, 2)}
    shares = [model._augmented_batch(batch, step, 0)[READS_TRUTH].float().mean().item() for step in (1, 75, 100)]
    assert shares == pytest.approx([0.99, 0.25, 0], abs=0.06)
    restored = model.forward({**batch, READS_TRUTH: torch.ones(100, 10, 1, 1, 1, dtype=torch.bool)})["restored"]
    torch.testing.assert_close(restored[:, 9], model.network_g(batch["gt"][:, 7:9]))


@pytest.mark.slow
def test_results_have_each_step_beside_copy_last_and_say_what_was_measured(digits, tmp_path, caplog):
    caplog.set_level("INFO")
    options = load_options(digits, [SIMVP])
    train(options)
    caplog.clear()
    records = run_test(options)["val"]
    model, dataset = model_of(options), LoadedSet("val", options).dataset
    model.load_pretrained(str(tmp_path / "experiments/digits/models/net_g_2.pth"))
    lq, gt = (torch.stack([dataset[index][entry] for index in range(3)]) / 255 for entry in ("lq", "gt"))
    with torch.no_grad():
        outputs = [lq]
        for _ in range(5):
            outputs.append(model.network_g(outputs[-1]))
    predicted = torch.cat(outputs[1:], 1)
    assert predicted.min() < 0  # so clamping would show
    for name, errors in (("mse", (predicted - gt).square()), ("mae", (predicted - gt).abs())):
        expected = errors.sum((2, 3, 4)).flatten().tolist()
        assert [record.metrics[name] for record in records] == pytest.approx(expected, rel=1e-4)

    results = tmp_path / "results/digits"
    copied = (lq[:, -1:] - gt).square().sum((2, 3, 4))
    rows = list(csv.DictReader((results / "val.csv").read_text().splitlines()))
    assert [float(row["copy mse"]) for row in rows] == pytest.approx(copied.flatten().tolist(), rel=1e-4)
    log = caplog.text
    seventh = next(line.split() for line in log.splitlines() if line.startswith("7 ahead"))
    assert float(seventh[6]) == pytest.approx(copied[:, 6].mean().item(), abs=1e-3)
    for text in (log, (results / "report.html").read_text(encoding="utf-8")):
        assert "10 ahead" in text
        assert "on 3 sequences made from the test digits, not the fixed test file" in text

    sheet = read_image(results / "Results/val/out_image/0/rows.png")[..., 0]
    assert sheet.shape == (3 * 10 - 2, 10 * 10 - 2)
    assert np.array_equal(sheet[:8, 10:18], dataset[0]["lq"][1, 0])
    assert np.array_equal(sheet[20:, 90:], dataset[0]["gt"][9, 0])
    np.testing.assert_allclose(sheet[10:18, 90:], 255 * predicted[0, 9, 0].clamp(0, 1), atol=0.51)

    saved = measure_restored(load_options(digits, ["name=saved"]), results / "visualization/val")["val"]
    clamped = (predicted.clamp(0, 1) - gt).abs().sum((2, 3, 4)).flatten().tolist()
    assert [record.metrics["mae"] for record in saved] == pytest.approx(clamped, abs=64 * 0.5 / 255)


@pytest.mark.parametrize(
    ("overrides", "message"),
    [
        (["color=rgb", "network_g={type: ConvLSTM, input_size: 2, num_hidden: [2]}"], "color: expected gray"),
        (["network_g.channels=[3, 4]"], r"network_g.channels\[0\]: expected 1"),
        (["prediction.loss_on_inputs=true"], "loss_on_inputs: expected a network whose forward takes with_inputs"),
        (["prediction.loss_on_inputs=true", "prediction.test_type=subtract"], "expected false beside"),
        (["prediction.scheduled_sampling=9", "datasets.train.frames_ahead=1"], "expected 0 for one frame ahead"),
        (["prediction.scheduled_sampling=9", "datasets.train.frames_ahead=2", SIMVP], "returns all frames at once"),
        (["prediction.test_type=opticalflow", SIMVP], "test_type: expected nextframe or subtract for SimVP"),
        (["model_type=VideoModel", "prediction=null", SIMVP], "frames_ahead: expected 1 for model_type VideoModel"),
    ],
)
def test_options_that_do_not_fit_several_frames_are_refused(digits, overrides, message):
    with pytest.raises(ValueError, match=message):
        train(load_options(digits, overrides))


@pytest.mark.slow
@pytest.mark.fault
@pytest.mark.long
def test_a_run_of_ten_frames_ahead_killed_and_resumed_in_two_processes_ends_with_the_same_weights(digits, tmp_path):
    given = ["-opt", str(digits), "--set", "prediction.scheduled_sampling=20"]
    whole, parts = (tmp_path / "experiments" / name for name in ("whole", "parts"))
    process = launch("train.py", *given, "name=parts", "train.total_iter=100000", world=2)
    try:
        wait_for_steps(parts, 5, process)
    finally:
        kill(process)
    end = max(logged_steps(parts)) + 4
    for name in ("parts", "whole"):
        status, output = run("train.py", *given, f"name={name}", f"train.total_iter={end}", world=2)
        assert status == 0, output
    assert logged_steps(parts).count(1) == 1  # it did not begin again
    assert_same_run(whole, parts, end)


def test_the_progress_counts_every_predicted_frame(digits, monkeypatch, caplog):
    monkeypatch.setattr("vsr.engine.evaluation.sets.SECONDS_BETWEEN_LINES", 0)
    options = load_options(digits)
    with caplog.at_level("INFO", logger="vsr"):
        network_of(model_of(options)).validate_on(LoadedSet("val", options))
    assert "30 of 30 frames, about 0 s left" in caplog.text
