"""A test measures the network that was trained, and a later stage that cannot load it says so at once."""

import pytest
import yaml

import vsr
from vsr.models.video import VideoModel
from vsr.registry import MODELS

SHORT = {"train.total_iter": 2, "train.scheduler": None}
EDSR = {"type": "EDSR", "num_in_ch": 3, "num_out_ch": 3, "num_feat": 4, "num_block": 1, "upscale": 2}


@pytest.fixture
def of_images(tiny, clips):
    sets = {
        "train": {"dataroot_gt": clips / "train/a", "gt_size": 16, "batch_size_per_gpu": 1},
        "val": {"dataroot_gt": clips / "val/c"},
    }
    common = {"type": "PairedImageDataset", "num_worker_per_gpu": 0}
    options = yaml.safe_load(tiny.read_text()) | {"model_type": "ImageModel", "network_g": EDSR}
    return options | {"datasets": {key: section | common for key, section in sets.items()}}


@pytest.mark.parametrize(
    "change", [{"network_g.res_scale": 0.1}, {"network_g.num_feat": 6}, {"network_g": {"type": "FrameNet"}}]
)
def test_the_file_of_a_run_takes_the_network_that_overrides_have_trained(of_images, change, capsys):
    run = vsr.train(of_images, SHORT | change)
    assert vsr.test(of_images).metrics["val"] == pytest.approx(run.metrics["val"])
    assert f"using the options of this run, which has {next(iter(change))}" in capsys.readouterr().err


def test_the_windows_of_the_test_follow_the_network(tiny):
    run = vsr.train(tiny, SHORT | {f"{key}.num_frame": 1 for key in ("network_g", "datasets.train", "datasets.val")})
    assert vsr.test(tiny).metrics["val"] == pytest.approx(run.metrics["val"])


def test_an_override_or_another_file_keeps_its_network_and_the_option_is_named(of_images, capsys):
    run = vsr.train(of_images, SHORT)
    named = "was trained with network_g.res_scale: 1.0 instead of 0.1"
    assert vsr.test(of_images, {"network_g.res_scale": 0.1}).metrics["val"] != pytest.approx(run.metrics["val"])
    assert named in capsys.readouterr().err
    vsr.test(of_images, {"name": "other", "network_g.res_scale": 0.1, "path.pretrain_network_g": run})
    assert named in capsys.readouterr().err


def test_a_test_of_images_measures_a_network_that_a_class_for_video_has_trained(tiny, of_images):
    class OwnVideoModel(VideoModel):
        def losses(self, outputs, batch, step):
            return super().losses(outputs, batch, step)

    of_clips = {
        "datasets.train.type": "VideoRecurrentTrainDataset",
        "datasets.val": None,
        "val.val_freq": None,
        "network_g": EDSR,
        "model_type": OwnVideoModel,
    }
    try:
        run = vsr.train(tiny, SHORT | of_clips, name="clips")
        assert len(vsr.test(of_images, weights=run).records["val"]) == 5
    finally:
        MODELS.remove("OwnVideoModel")


def second_stage(tiny, network, **path):
    return {
        "base": tiny,
        "name": "second",
        "network_g": network,
        "path": {"pretrain_network_g": {"stage": tiny}, **path},
    }


def test_a_tensor_of_another_shape_is_named_before_the_first_stage_trains(tiny, tmp_path):
    with pytest.raises(ValueError, match=r"second starts from the weights of tiny.*another shape: \S+weight \(8,"):
        vsr.train(second_stage(tiny, {"width": 4}), SHORT, all_stages=True)
    assert not (tmp_path / "experiments/tiny").exists()


def test_a_stage_that_would_load_only_what_fits_is_refused_first(tiny, capsys):
    with pytest.raises(ValueError, match=r"(?s)another shape.*unfitting_weights"):
        vsr.train(second_stage(tiny, {"width": 4}, strict_load_g=False), SHORT, all_stages=True)
    assert "stage 1 of 2" not in capsys.readouterr().err


def test_weights_of_another_width_are_explained_by_the_option(of_images):
    run = vsr.train(of_images, SHORT | {"network_g.num_feat": 6})
    with pytest.raises(ValueError, match=r"trained with network_g\.num_feat: 6 instead of 4\. .* --weights \S+tiny "):
        vsr.test(of_images, {"name": "other", "path.pretrain_network_g": run})
