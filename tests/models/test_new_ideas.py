"""Extra inputs, further outputs and a user's own model class, in training, validation and tests."""

import json
import logging
from pathlib import Path

import idea_lab
import numpy as np
import pytest
import torch
import torch.nn.functional as F
from kit import assert_same_run, history, run, validations
from runs_in_parts import interrupted
from test_algorithms import graphs  # noqa: F401  (a fixture)
from torch.utils.data import default_collate

from vsr.config import OptionError, load_options
from vsr.engine.evaluation.frame_pictures import pictures_of
from vsr.engine.evaluation.methods import network_of
from vsr.engine.evaluation.sets import LoadedSet
from vsr.engine.test import test as run_test
from vsr.engine.train import train
from vsr.media.images import read_image, write_image
from vsr.registry import MODELS

STAGES = "network_g={type: Stages}"


@pytest.fixture
def file(tmp_path: Path) -> Path:
    (tmp_path / "run.yml").write_text(idea_lab.OPTIONS.format(root=tmp_path))
    return tmp_path / "run.yml"


def layout(model: str, data: str, network: str = "") -> list[str]:
    data_sets = [f"datasets.{key}.layout={data}" for key in ("train", "val")]
    return [f"model_type={model}", *data_sets, f"network_g={{type: Filler, {network}}}"]


KINDS = {
    "image": layout("ImageModel", "image"),
    "stereo": layout("StereoModel", "stereo", "kind: stereo"),
    "each view": layout("StereoModel", "stereo"),
    "window": layout("VideoModel", "window", "temporal: window"),
    "windows of clips": layout("VideoModel", "clip", "temporal: window"),
    "each frame": layout("VideoModel", "clip"),
    "clip": layout("VideoModel", "clip", "temporal: clip"),
    "mirrored clip": [*layout("VideoModel", "clip", "temporal: clip"), "val.flip_seq=true"],
}
ALL_LOSSES = "train.losses={pixel: {type: L1Loss}, half: {type: L1Loss, output: half}, hole: {type: L1Loss, output: filling, target: patch}}"  # noqa: E501
AUGMENTS = "train.batch_augment=[{type: Mixup}, {type: CutMix}, {type: CutMixup}, {type: RGBShuffle}]"


def model_of(file: Path, *overrides: str):
    options = load_options(file, overrides)
    return MODELS.build({"type": options.model_type}, options=options, device=torch.device("cpu"))


def batch_of(data: str = "image", first: int = 0):
    return default_collate([idea_lab.make_sample(first + i, data) for i in range(2)])


@pytest.mark.parametrize("kind", KINDS)
def test_extra_inputs_and_targets_stay_in_place_under_augmentation_tiles_and_self_ensemble(file, kind) -> None:
    losses = ALL_LOSSES if kind != "window" else ALL_LOSSES.partition(", hole")[0] + "}"  # patch has three frames
    inference = ["val.tile=12", "val.tile_overlap=4", "val.self_ensemble=true", "val.chunk=3", "val.chunk_overlap=1"]
    model = model_of(file, *KINDS[kind], losses, AUGMENTS, *inference)
    records = network_of(model).validate_on(LoadedSet("val", model.options))
    assert {record.metrics["l1"] for record in records} == {0}
    data = model.options.datasets["train"].dataset.args["layout"]
    terms = model.train_step([batch_of(data), batch_of(data, 2)], 1)
    assert float(terms["total"]) < 1e-6
    with torch.no_grad():
        model.network_g.weight.fill_(0.5)
    terms = model.train_step([batch_of(data)], 2)
    assert all(float(terms[name]) > 0.05 for name in model.criteria)


@pytest.mark.parametrize(
    "network", ["{type: Filler}", "{type: Filler, temporal: window}", "{type: Filler, temporal: clip}"]
)
def test_a_teacher_gets_its_own_extra_inputs(file, network) -> None:
    torch.save({"params": {"weight": torch.tensor(1.0)}}, file.with_name("teacher.pth"))
    teacher = f"train.teacher={{weights: '{file.with_name('teacher.pth')}', network: {network}}}"
    for kind, data in (("image", "image"), ("each view", "stereo"), ("clip", "clip")):
        model = model_of(file, *KINDS[kind], teacher, AUGMENTS)
        assert float(model.train_step([batch_of(data)], 1)["total"]) < 1e-10


def test_clips_from_folders_stream_with_their_extra_inputs(file, tmp_path) -> None:
    sample = idea_lab.make_sample(0, "clip")
    for name in ("lq", "gt", "patch"):
        (tmp_path / name / "a").mkdir(parents=True)
        for number, frame in enumerate(sample[name]):
            write_image(tmp_path / name / "a" / f"{number}.png", frame.permute(1, 2, 0).numpy())
    (tmp_path / "gain" / "a").mkdir(parents=True)
    for number in range(idea_lab.FRAMES):
        np.save(tmp_path / "gain" / "a" / f"{number}.npy", np.float32(1))
    extra = f"{{patch: {tmp_path}/patch, gain: {tmp_path}/gain}}"
    roots = f"dataroot_gt: {tmp_path}/gt, dataroot_lq: {tmp_path}/lq, extra: {extra}"
    model = model_of(
        file, *KINDS["each frame"], f"datasets.val={{type: VideoRecurrentTestDataset, {roots}, num_worker_per_gpu: 0}}"
    )
    part = LoadedSet("val", model.options)
    assert part.reads_by_frame(model)
    assert [record.metrics["l1"] for record in network_of(model).validate_on(part)] == [0] * idea_lab.FRAMES


@pytest.mark.slow
@pytest.mark.parametrize("kind", ["image", "each view", "windows of clips"])
def test_extra_inputs_and_named_outputs_compile_to_one_graph(file, kind, graphs) -> None:  # noqa: F811
    model = model_of(file, *KINDS[kind], ALL_LOSSES, "train.compile=true")
    data = model.options.datasets["train"].dataset.args["layout"]
    assert all(float(model.train_step([batch_of(data)], step)["total"]) < 1e-6 for step in (1, 2))
    assert len(graphs) == 1


@pytest.mark.parametrize(
    ("override", "message"),
    [
        ("datasets.train.without=patch", r"datasets.train: expected samples with 'patch', an extra input of Filler"),
        ("datasets.val.without=gain", r"datasets.val: expected samples with 'gain'"),
        ("train.losses.pixel.target=edges", r"train.losses.pixel.target: expected an entry of the samples .* 'edges'"),
        ("train.losses.pixel.output=halve", r"train.losses.pixel.output: .* got 'halve'. Did you mean 'half'"),
        ("train.losses.pixel.target=gain", r"expected the output 'restored' in the shape of the target 'gain'"),
        ("train.losses.pixel.type=Detached", r"expected a loss with a gradient, got none for pixel"),
        ("val.save_outputs=[mask]", r"val.save_outputs: .* got 'mask'"),
        ("val.metrics.ssim={type: calculate_ssim} datasets.val.last_side=8", r"sample 12: val.metrics.ssim: expected"),
    ],
)
def test_a_mistake_stops_the_run_before_its_first_step_is_done(file, override, message) -> None:
    with pytest.raises(ValueError, match=message):
        train(load_options(file, override.replace(" datasets", "\ndatasets").split("\n")))
    assert not history(file.parent / "run")


def test_output_and_target_have_types(file) -> None:
    with pytest.raises(OptionError, match=r"train.losses.pixel.output=1: expected"):
        load_options(file, ["train.losses.pixel.output=1"])


def test_a_loss_sums_over_the_entries_of_a_list(file, caplog) -> None:
    batch = batch_of()
    for output, count in (("all", 2), ("[output_0, restored]", 2), ("restored", 1)):
        model = model_of(file, STAGES, f"train.losses.pixel.output={output}")
        stages = model.network_g(batch["lq"] / 255)[-count:]
        expected = sum(F.mse_loss(stage, batch["gt"] / 255) for stage in stages)
        with caplog.at_level(logging.INFO):
            torch.testing.assert_close(model.train_step([batch], 1)["pixel"], expected.detach())
        assert ("no loss compares these outputs of network_g: output_0" in caplog.text) == (count == 1)


def test_further_outputs_are_saved_as_pictures_by_validation_and_tests(file) -> None:
    options = load_options(file, ["val.save_outputs=[filling, half]"])
    train(options)
    run_test(options)
    patch = idea_lab.make_sample(11, "image")["patch"].permute(1, 2, 0).numpy()
    for folder in ("run/visualization/val_{}/2", "results/run/visualization/val_{}"):
        np.testing.assert_array_equal(read_image(file.parent / folder.format("filling") / "11.png"), patch)
        assert read_image(file.parent / folder.format("half") / "11.png").shape == (8, 8, 3)


def test_lq_may_have_a_fourth_channel(file) -> None:
    data = ["datasets.train.layout=fourth", "datasets.val.layout=fourth", "val.compare_bicubic=true"]
    options = load_options(file, [*data, "network_g={type: Stages, channels: 4}"])
    train(options)
    run_test(options)
    sample = idea_lab.make_sample(10, "image")
    part = LoadedSet("val", options)
    shown, _, _ = pictures_of(part, model_of(file, *data, "network_g={type: Stages, channels: 4}"), "10")
    np.testing.assert_array_equal(shown, sample["lq"].permute(1, 2, 0))


def test_a_run_with_extra_inputs_and_a_gan_resumes_exactly(file, monkeypatch) -> None:
    gan = ["network_d={type: UNetDiscriminatorSN, num_in_ch: 3, num_feat: 2}", "train.optim_d={type: Adam, lr: 0.01}"]
    losses = [ALL_LOSSES, "train.losses.gan={type: GANLoss, gan_type: vanilla}"]
    steps = ["train.total_iter=3", "logger.save_checkpoint_freq=1", "train.accumulate=2", "network_g.start=0.5"]
    overrides = [*gan, *losses, *steps, AUGMENTS]
    train(load_options(file, overrides))
    interrupted(monkeypatch, load_options(file, [*overrides, "name=cut"]), before=3)
    train(load_options(file, [*overrides, "name=cut"]))
    assert_same_run(file.parent / "run", file.parent / "cut", 3)


def test_losses_that_train_less_than_they_seem_to_are_named(file, caplog) -> None:
    losses = ["train.losses={pixel: {type: Learned}, cut: {type: Detached}}", "network_g.start=0.5"]
    for accepted, finding in (("", "untrained_loss"), ("untrained_loss", "loss_without_gradient")):
        with pytest.raises(ValueError, match=finding):
            train(load_options(file, [*losses, f"accept=[{accepted}]"]))
    caplog.set_level("INFO", "vsr")
    caplog.clear()
    train(load_options(file, [*losses, "accept=[untrained_loss, loss_without_gradient]"]))
    assert caplog.text.count("the loss cut has no gradient in step 1") == 1
    assert caplog.text.count("train.losses.pixel: its 2 parameters are not trained") == 1
    logged = history(file.parent / "run")[2]
    assert (logged["share/pixel"], "share/cut" in logged) == (1, False)


def test_a_forward_that_gives_the_pictures_of_the_network_gets_one_line(file, caplog) -> None:
    caplog.set_level("INFO", "vsr")
    train(load_options(file, [STAGES, "model_type=OwnForward"]))
    assert caplog.text.count("OwnForward replaces forward and not restore") == 1


def test_grey_stereo_pairs_are_measured_and_shown(file, monkeypatch) -> None:
    make_sample = idea_lab.make_sample

    def grey_sample(*arguments, **named):
        sample = make_sample(*arguments, **named)
        return {**sample, **{name: sample[name][::3] for name in ("lq", "gt", "patch")}}

    monkeypatch.setattr(idea_lab, "make_sample", grey_sample)
    options = load_options(file, [*KINDS["each view"], "val.compare_bicubic=true"])
    train(options)
    assert {record.metrics["l1"] for record in run_test(options)["val"]} == {0}
    right = read_image(file.parent / "results" / "run" / "visualization" / "val" / "10_R.png")
    np.testing.assert_array_equal(right[..., 0], grey_sample(10, "stereo")["gt"][1])


def test_results_name_no_method_that_a_restore_of_the_users_has_not_applied(file, caplog) -> None:
    caplog.set_level("INFO", "vsr")
    overrides = [STAGES, "model_type=OwnRestore", "val.self_ensemble=true", "train.ema_decay=0.5"]
    with pytest.raises(ValueError, match=r"val.self_ensemble: not applied .* accept: \[unapplied_option\]"):
        train(load_options(file, overrides))
    caplog.clear()
    train(load_options(file, [*overrides, "accept=[unapplied_option]"]))
    assert caplog.text.count("val.self_ensemble: not applied by vsr on val, because OwnRestore replaces restore") == 1
    assert validations(file.parent / "run")[2, "val"]["origin"]["method"] == ""


def test_the_network_of_a_model_keeps_the_layers_of_pytorch(file) -> None:
    model = model_of(file, STAGES)
    model.train_step([batch_of()], 1)
    network_of(model).validate_on(LoadedSet("val", model.options))
    assert type(model.network_g.second) is torch.nn.Conv2d


def two_processes(file: Path, *overrides: str) -> tuple[int, str]:
    return run("train.py", "-opt", str(file), "--set", "datasets.train.batch_size_per_gpu=1", *overrides, world=2)


@pytest.mark.slow
@pytest.mark.long_cases("stereo", "window", "clip")
@pytest.mark.parametrize("kind", ["image", "stereo", "window", "clip"])
def test_two_processes_with_extra_inputs_and_further_outputs_equal_one(file, kind) -> None:
    overrides = [*KINDS[kind], "network_g.start=0.5", "train.losses.half={type: MSELoss, output: half}"]
    overrides += ["val.save_outputs=[filling]", "val.tile=12", "val.tile_overlap=4"]
    train(load_options(file, overrides))
    status, output = two_processes(file, *overrides, "name=two")
    assert status == 0, output
    one, two = file.parent / "run", file.parent / "two"
    assert history(two)[2]["total"] == pytest.approx(history(one)[2]["total"], rel=1e-5)
    assert validations(two)[2, "val"]["l1"] == pytest.approx(validations(one)[2, "val"]["l1"], rel=1e-3)
    pictures = [sorted(path.relative_to(root) for path in root.rglob("*.png")) for root in (one, two)]
    assert pictures[0] == pictures[1] != []


@pytest.mark.slow
def test_a_forward_that_calls_network_g_trains_one_network_and_validates_what_it_saves(file) -> None:
    overrides = [STAGES, "train.accumulate=2", "train.total_iter=3", "train.optim_g.lr=5"]
    for name in ("ImageModel", "OwnForward"):
        status, output = two_processes(file, *overrides, f"model_type={name}", f"name={name}")
        assert status == 0, output
    assert history(file.parent / "OwnForward")[3]["total"] == pytest.approx(
        history(file.parent / "ImageModel")[3]["total"]
    )
    records = run_test(load_options(file, [*overrides, "name=ImageModel"]))["val"]
    validated = json.loads((file.parent / "ImageModel" / "validation.json").read_text())["best"]["value"]
    assert np.mean([record.metrics["l1"] for record in records]) == pytest.approx(validated, rel=1e-9)


@pytest.mark.slow
def test_processes_whose_weights_drift_apart_stop(file) -> None:
    status, output = two_processes(file, STAGES, "model_type=OwnStep")
    assert status != 0
    assert "network_g: expected the same weights in all processes after step 1" in output
