"""``vsr test --weights``: any option file measures any run."""

import shutil

import pytest
import torch
import yaml
from commands import run_test_main

import vsr
from vsr.runs.membership import Membership, write_membership
from vsr.runs.weights.tested import options_for_weights
from vsr.tools.comparing.checks import own_test
from vsr.tools.comparing.runs import read_compared

SHORT = {"train.total_iter": 2, "train.scheduler": None}
SMALL = {"type": "MSRResNet", "num_feat": 4, "num_block": 1, "upscale": 2}


@pytest.fixture
def recipe(tiny, tmp_path):
    """A file for a test with published weights, which are missing."""
    data = yaml.safe_load(tiny.read_text())
    del data["train"], data["datasets"]["train"]
    data["name"] = "benchmark"
    data["path"] |= {"pretrain_network_g": str(tmp_path / "published.pth"), "param_key_g": "generator"}
    (tmp_path / "recipe.yml").write_text(yaml.safe_dump(data))
    return tmp_path / "recipe.yml"


def test_a_run_is_measured_in_its_own_network_with_its_own_windows(tiny, recipe, tmp_path):
    frames = {f"{key}.num_frame": 5 for key in ("network_g", "datasets.train", "datasets.val")}
    run = vsr.train(tiny, SHORT | frames | {"network_g.width": 4, "val.weights": "raw"})
    assert vsr.test(recipe, weights=run.folder).metrics["val"] == pytest.approx(run.metrics["val"])
    assert run_test_main(["-opt", str(recipe), "--weights", str(run.folder / "models/net_g_2.pth")]) == 0
    repeated = vsr.test(tmp_path / "results/benchmark/options.yml")
    assert repeated.metrics["val"] == pytest.approx(run.metrics["val"])


@pytest.mark.parametrize(
    ("model_type", "network", "dataset"),
    [
        ("ImageModel", SMALL, {"type": "PairedImageDataset"}),
        (
            "VideoModel",
            {"type": "RecurrentLKVSR", "num_feat": 16, "scale": 2},
            {"type": "VideoRecurrentTrainDataset", "num_frame": 3},
        ),
    ],
)
def test_a_recipe_with_windows_measures_networks_for_images_and_for_clips(
    tiny, recipe, clips, model_type, network, dataset
):
    train = dataset | {"dataroot_gt": clips / "train", "gt_size": 16, "num_worker_per_gpu": 0}
    own = {"model_type": model_type, "network_g": network, "datasets.train": train, "datasets.val": None}
    run = vsr.train(tiny, SHORT | own | {"val.val_freq": None})
    assert len(vsr.test(recipe, weights=run.folder).records["val"]) == 5 + 4  # all frames of both clips
    with pytest.raises(ValueError, match="expected weights for scale 4"):
        vsr.test("test/EDVR/edvr_m_x4_reds4", weights=run.folder)


def test_a_file_for_training_measures_another_run(tiny):
    vsr.train(tiny, SHORT)
    other = vsr.train(tiny, SHORT | {"name": "other", "network_g.width": 4})
    assert vsr.test(tiny, SHORT, weights=other.folder).metrics["val"] == pytest.approx(other.metrics["val"])


def test_a_checkpoint_without_options_keeps_the_stated_network_or_shows_its_own(tiny, recipe, tmp_path):
    run = vsr.train(tiny, SHORT)
    copy = shutil.copy(run.weights, tmp_path / "copy.pth")
    assert vsr.test(recipe, weights=copy).metrics["val"] == pytest.approx(run.metrics["val"])
    torch.save({"params": vsr.build_network(SMALL).state_dict()}, tmp_path / "other.pth")
    network = options_for_weights(recipe, [], tmp_path / "other.pth").network_g.as_option()
    assert network.items() >= SMALL.items()


def test_weights_of_nafnet_are_measured_with_the_local_pooling_of_the_recipe(tmp_path):
    trained = vsr.load_options("train/NAFNet/nafnet_w32_gopro", {"network_g": {"type": "NAFNet", "width": 4}})
    (tmp_path / "options.yml").write_text(vsr.config.dump_options(trained))
    (tmp_path / "weights.pth").touch()
    network = options_for_weights("test/NAFNet/nafnet_w32_gopro", [], tmp_path).network_g
    assert (network.type, network.args["width"], network.args["train_size"][-1]) == ("NAFNetLocal", 4, 256)


def test_missing_weights_name_the_finished_runs_of_the_network(tiny, recipe):
    with pytest.raises(FileNotFoundError) as before:
        vsr.test(recipe)
    assert "--weights" not in str(before.value)
    run = vsr.train(tiny, SHORT)
    unfinished = vsr.train(tiny, {"name": "unfinished"}).folder
    for file in unfinished.glob("training_states/8.*"):
        file.unlink()
    for overrides in ({}, {"path.pretrain_network_g": None}):
        with pytest.raises(FileNotFoundError) as error:
            vsr.test(recipe, overrides)
        assert str(error.value).rstrip("'").endswith(str(run.folder))
        assert "add --weights" in str(error.value)


def test_weights_are_named_once(recipe):
    with pytest.raises(ValueError, match="Remove one of them"):
        vsr.test(recipe, {"path.pretrain_network_g": "a.pth"}, weights="b.pth")


@pytest.mark.slow
def test_a_test_of_another_checkpoint_stands_beside_that_of_the_run(tiny, tmp_path):
    run = vsr.train(tiny, SHORT | {"logger.save_checkpoint_freq": 1, "val.val_freq": 2})
    write_membership(run.folder, Membership(variant="wide", number=0, baseline=True))
    models = run.folder / "models"
    own = vsr.test(tiny)
    name = own.folder.name
    earlier = vsr.test(tiny, weights=models / "net_g_1.pth")
    copied = vsr.test(tiny, weights=shutil.copy(models / "net_g_1.pth", tmp_path / "mine.pth"))
    assert sorted(own.folder.parent.iterdir()) == [own.folder, copied.folder, earlier.folder]
    assert (earlier.folder.name, copied.folder.name) == (f"{name}_step_1", f"{name}_mine")

    assert own_test(read_compared(run.folder)).root.resolve() == own.folder.resolve()
    assert [read_compared(each.folder).membership.variant for each in (own, earlier)] == ["wide", "wide_step_1"]
    assert vsr.test(tiny, weights=models / "net_g_2.pth").folder.name == name  # the step of the best weights
