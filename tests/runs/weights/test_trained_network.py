"""What is tested, shown and handed out is the run's result; a later stage that cannot load it says so at once."""

import shutil

import cv2
import pytest
import yaml

import vsr
from vsr.cli.main import main
from vsr.config import dump_options
from vsr.models.video import VideoModel
from vsr.registry import METRICS, MODELS
from vsr.tools.comparing.checks import own_test, ranked
from vsr.tools.comparing.runs import read_compared
from vsr.tools.tables.table import make_table
from vsr.tools.tables.table_text import shown_columns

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


def test_a_trial_leaves_the_results_of_the_run(of_images):
    run = vsr.train(of_images, SHORT)
    true = vsr.test(run, {"val.save_img": False})
    trial = vsr.test(run, {"network_g.res_scale": 0.1})
    assert (true.folder.name, trial.folder.name) == ("tiny", "tiny_other_options")
    assert vsr.test(trial.folder).metrics == trial.metrics
    assert own_test(read_compared(run.folder)).measured["val"].totals == pytest.approx(true.metrics["val"], abs=1e-3)
    assert "res_scale was 1.0 and is 0.1 now" in make_table([read_compared(trial.folder)]).text("markdown")

    shutil.rmtree(true.folder)
    trial.folder.rename(run.folder.parents[1] / "results/tiny")  # where vsr 0.5 has put it
    assert own_test(read_compared(run.folder)) is None


@pytest.mark.parametrize(("decay", "name"), [(0.1, "tiny_other_options"), (0, "tiny")])
def test_the_raw_weights_of_an_averaged_run_are_a_trial(of_images, decay, name):
    run = vsr.train(of_images, SHORT | {"train.ema_decay": decay, "accept": ["long_average"]})
    assert vsr.test(run, {"val.weights": "raw"}).folder.name == name


def test_another_file_is_refused_only_if_its_arguments_change_the_output(of_images):
    run = vsr.train(of_images, SHORT)
    other = of_images | {"name": "other", "train": None, "datasets": {"val": of_images["datasets"]["val"]}}
    weights = {"path.pretrain_network_g": run}
    with pytest.raises(ValueError, match=r"trained with network_g\.res_scale: 1\.0 instead of 0\.1.*--set"):
        vsr.test(other | {"network_g": EDSR | {"res_scale": 0.1}}, weights)
    harmless = vsr.test(other | {"network_g": EDSR | {"res_scale": 1 + 1e-9}}, weights)
    assert harmless.metrics["val"] == pytest.approx(run.metrics["val"])


@pytest.mark.slow
def test_the_file_of_a_run_restores_with_the_trained_arguments(of_images, clips, tmp_path):
    run = vsr.train(of_images, SHORT | {"network_g.res_scale": 0.1})
    (tmp_path / "own.yml").write_text(dump_options(vsr.load_options(of_images)))
    photo = str(next((clips / "val/c").iterdir()))
    for name, flags in (("plain.png", []), ("file.png", ["-opt", str(tmp_path / "own.yml")])):
        assert main(["restore", photo, str(tmp_path / name), "--weights", str(run.folder), *flags]) == 0
    assert (cv2.imread(str(tmp_path / "file.png")) == cv2.imread(str(tmp_path / "plain.png"))).all()


@pytest.mark.slow
def test_a_ruined_fine_tuning_is_handed_out_only_by_its_file(of_images, tmp_path, capsys):
    first = vsr.train(of_images, SHORT | {"train.total_iter": 20, "train.optim_g.lr": 1e-2, "val.val_freq": None})
    tuning = SHORT | {"path.pretrain_network_g": first}
    vsr.load_network(vsr.train(of_images, tuning | {"train.optim_g.lr": 1e-5}, name="healthy"))
    ruined = vsr.train(of_images, tuning | {"train.optim_g.lr": 1.0}, name="ruined")
    cause = "far worse than its starting weights: psnr on val was"
    for named in (ruined, ruined.folder, str(ruined.folder / "models")):
        with pytest.raises(ValueError, match=cause):
            vsr.load_network(named)
    own_file = ["-opt", str(ruined.folder / "options.yml")]
    for command in (
        ["restore", "in.png", "out.png", *own_file],
        ["export", str(tmp_path / "out.pt2"), "--size", "8", "8", *own_file],
        ["publish", str(ruined.folder), str(tmp_path / "shared"), "--licence", "mit"],
        ["weights", "convert", str(ruined.folder), str(tmp_path / "out.pth")],
    ):
        photo = str(next(of_images["datasets"]["val"]["dataroot_gt"].iterdir()))
        assert main([photo if word == "in.png" else word for word in command]) != 0
        assert cause in capsys.readouterr().err
    vsr.load_network(ruined.weights)
    assert vsr.test(ruined).metrics["val"] == pytest.approx(ruined.metrics["val"])


@pytest.mark.parametrize(("stated", "is_judged"), [({}, False), ({"better": "lower"}, True)])
@pytest.mark.slow
def test_a_metric_without_a_direction_gets_no_verdict(of_images, stated, is_judged):
    def plain_error(restored, target):
        return float(abs(restored.astype(float) - target).mean())

    options = of_images | {
        "val": {"metrics": {"psnr": {"type": "calculate_psnr"}, "e": {"type": plain_error, **stated}}}
    }
    try:
        rates = {"slow": 1e-6, "fast": 1e-2}
        folders = [
            vsr.train(options, SHORT | {"train.optim_g.lr": rate}, name=f"{name}_seed={seed}", seed=seed).folder
            for seed in (0, 1)
            for name, rate in rates.items()
        ]
    finally:
        METRICS.remove("plain_error")
    runs = [read_compared(folder) for folder in folders]
    ranks = {column.title: any(cell.rank for cell in column.cells) for column in shown_columns(make_table(runs[:2]))}
    assert (ranks["PSNR"], ranks["e"]) == (True, is_judged)
    assert (ranked(runs[:2], "val", "e")[1] is not None) == is_judged
    table = make_table(runs)
    assert (table.rows[-1].scores["val", "e"].verdict is not None) == is_judged
    assert ("e (lower is better)" in table.caption.needed[0]) == is_judged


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
