"""``vsr restore`` and ``vsr.restore`` write the frames that follow a clip; and how a prediction is judged."""

import json
import logging
import re
import shutil
from pathlib import Path

import cv2
import numpy as np
import pytest
import torch
from tiff_files import place, place_of, write_tiff
from torch import nn

import vsr
from vsr.cli.main import main
from vsr.config import load_options
from vsr.media.images import read_image
from vsr.media.source import VideoSource
from vsr.models.prediction import PredictionModel, constant_frame, default_metric
from vsr.reports.results import Results
from vsr.runs.weights.load import convert
from vsr.utils.records import Record
from vsr.weights.detect import deduce_option
from vsr.weights.trained_with import PredictionSettings, stored_with

DATA = {
    "type": "NextFrameDataset", "input_size": 3, "frames_ahead": 2, "frame_interval": 2, "W": 16, "H": 8,
    "num_worker_per_gpu": 0,
}  # fmt: skip
OPTIONS = {
    "name": "run", "model_type": "PredictionModel", "color": "gray",
    "datasets": {
        "train": {**DATA, "dataroot": "train", "partition": "train", "batch_size_per_gpu": 1},
        "val": {**DATA, "dataroot": "val", "partition": "val"},
    },
    "network_g": {"type": "ConvLSTM", "num_in_ch": 1, "input_size": 3, "num_hidden": [4], "patch_size": 2},
    "train": {"total_iter": 2, "optim_g": {"type": "Adam", "lr": 1e-3}, "losses": {"pixel": {"type": "MSELoss"}}},
    "val": {"metrics": {"mse": {"type": "calculate_frame_mse"}}},
    "logger": {"use_tb_logger": False},
}  # fmt: skip


class Extrapolation(nn.Module):
    """Continues the change between the last two frames."""

    kind, num_frame, extra_inputs = "prediction", 2, ("mask",)

    def forward(self, x, mask=None):
        return (2 * x[:, -1] - x[:, -2]) * (1 if mask is None else mask[:, -1])


@pytest.fixture(autouse=True)
def _in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def ramp(frames):
    """Return grey frames (t, h, w, 3) with the levels 10, 20, 30 ..."""
    return np.broadcast_to(10 * np.arange(1, frames + 1, dtype=np.uint8)[:, None, None, None], (frames, 8, 8, 3)).copy()


def write_clip(folder, frames):
    Path(folder).mkdir(parents=True)
    for number, frame in enumerate(frames):
        cv2.imwrite(f"{folder}/{number}.png", frame)


def write_data():
    clip = np.random.default_rng(0).integers(256, size=(9, 16, 32, 3), dtype=np.uint8)
    write_clip("train/a", clip[:, ::-1])
    write_clip("val/a", clip)  # one sample: the frames 0, 2 and 4, then 6 and 8
    write_clip("today", clip[:5])


@pytest.mark.slow
@pytest.mark.parametrize("test_type", ["nextframe", "subtract"])
@pytest.mark.long_except("subtract")
def test_a_forecast_without_the_future_is_the_prediction_of_a_test(test_type, caplog):
    write_data()
    options = {**OPTIONS, "prediction": {"test_type": test_type}}
    with caplog.at_level(logging.INFO, "vsr"):
        vsr.train(options)
    assert "train: frames of 32x16 are resized to 16x8" in caplog.text
    assert "2 frames apart" in caplog.text
    records = vsr.test(options).records
    Path("sent/away").mkdir(parents=True)
    convert("experiments/run/models/net_g_2.pth", "sent/away/net.safetensors")
    caplog.clear()
    vsr.load_network("sent/away/net.safetensors")
    warnings = [record.getMessage() for record in caplog.records if record.levelno == logging.WARNING]
    assert any("it returns differences" in text for text in warnings) == (test_type == "subtract")
    assert main(["restore", "today", "next", "--weights", "sent/away/net.safetensors"]) == 0
    for name in ("ahead_01.png", "ahead_02.png"):
        expected = cv2.imread(f"results/run/visualization/val/a/6/{name}")
        assert expected.std() > 0
        assert np.array_equal(cv2.imread(f"next/{name}"), expected)

    of_copy = {key: value for key, value in OPTIONS.items() if key != "train"}  # which states no test_type
    of_copy |= {"name": "copy", "datasets": {"val": OPTIONS["datasets"]["val"]}}
    assert vsr.test({**of_copy, "path": {"pretrain_network_g": "sent/away/net.safetensors"}}).records == records


@pytest.mark.slow
def test_a_subclass_with_its_own_objective_keeps_its_settings_and_its_results():
    class OwnPrediction(PredictionModel):
        own_objective = True

        def losses(self, outputs, batch, step):
            return {"own": (outputs["predicted_frames"] - batch["gt"]).abs().mean()}

    write_data()
    without_losses = {key: value for key, value in OPTIONS["train"].items() if key != "losses"}
    val = {**OPTIONS.get("val", {}), "best": {"metric": "loss"}}
    vsr.train({**OPTIONS, "model_type": OwnPrediction, "train": without_losses, "val": val})
    settings = stored_with(Path("experiments/run/models/net_g_2.pth")).prediction
    assert (settings.size, settings.frames_ahead, settings.frame_interval) == ((8, 16), 2, 2)
    assert list(Path("experiments/run/Results").glob("*/ConvLSTM/OwnPrediction_*/weight/last.pth"))


def test_frames_in_memory_are_continued_in_their_own_form():
    assert vsr.restore(Extrapolation(), ramp(4), frames_ahead=3)[:, 0, 0, 0].tolist() == [50, 60, 70]
    assert [frame[0, 0, 0] for frame in vsr.restore(Extrapolation(), iter(ramp(5)), frame_interval=2)] == [70]
    tensor = torch.from_numpy(ramp(4)).permute(0, 3, 1, 2)
    torch.testing.assert_close(vsr.restore(Extrapolation(), tensor), torch.full((1, 3, 8, 8), 50 / 255))
    assert vsr.restore(Extrapolation(), tensor, mask=torch.zeros(1, 8, 8)).max() == 0
    counts = (ramp(4)[..., 0].astype(np.int16) - 30) * 10
    predicted = vsr.restore(Extrapolation(), counts, range=(-1000, 1000), axes="thw", frames_ahead=2)
    assert (predicted.dtype, predicted.shape, predicted[:, 0, 0].tolist()) == (np.int16, (2, 8, 8), [200, 300])


@pytest.mark.slow
def test_every_kind_of_clip_is_continued_into_every_kind_of_result():
    write_clip("frames", ramp(4))
    np.save("clip.npy", ramp(4))
    vsr.restore(nn.Identity(), "frames", "clip.mkv", codec="ffv1", lossless=True, fps=10)
    for number, source in enumerate(("frames", "clip.npy", "clip.mkv")):
        for output in ("a.npy", "b/%d.png", "c.mkv"):
            vsr.restore(Extrapolation(), source, f"{number}{output}", frames_ahead=2)
        assert np.load(f"{number}a.npy")[:, 0, 0, 0].tolist() == [50, 60]
        assert cv2.imread(f"{number}b/2.png")[0, 0, 0] == 60
        assert VideoSource(f"{number}c.mkv").frames == 2

    vsr.restore(Extrapolation(), "clip.mkv", "early.npy", duration=0.3, then=lambda frame: 1 - frame, outscale=2)
    assert np.array_equal(np.load("early.npy"), np.full((1, 16, 16, 3), 255 - 40))
    cv2.imwrite("mask.png", np.zeros((8, 8), np.uint8))
    vsr.restore(Extrapolation(), "frames", "masked.npy", mask="mask.png")
    assert np.load("masked.npy").max() == 0


def test_a_forecast_is_made_again_after_a_new_frame_and_keeps_its_place():
    for count in (3, 4):
        for number, frame in enumerate(ramp(count)):
            write_tiff(f"radar/{number}.tif", frame, extratags=place())
        vsr.restore(Extrapolation(), "radar", "next")
        assert place_of("next/ahead_01.tif") == (10, 500000, 32632)
        assert read_image("next/ahead_01.tif")[0, 0, 0] == 10 * count + 10


def test_a_gap_among_the_frames_that_are_read_is_refused():
    write_clip("frames", ramp(7))
    Path("frames/1.png").unlink()
    vsr.restore(Extrapolation(), "frames", "first")
    Path("frames/5.png").unlink()
    Path("frames/0.png").unlink()
    with pytest.raises(ValueError, match=r"6\.png follows 4\.png, with 1 missing"):
        vsr.restore(Extrapolation(), "frames", "second")


def test_what_cannot_be_predicted_is_refused_with_advice():
    write_clip("frames", ramp(4))
    network = Extrapolation()
    network.prediction_settings = PredictionSettings(frame_interval=50)
    for source, more, text in (
        ("frames", {}, "expected at least 51 frames.*--frame-interval 1"),
        ("frames", {"frames_ahead": 0}, "--frames-ahead: expected 1 to 1000"),
        ("frames", {"compare": True}, "--compare: expected a network that restores"),
        ("frames/0.png", {}, "gives it a clip"),
    ):
        with pytest.raises(ValueError, match=text):
            vsr.restore(network, source, "out", **more)


def test_two_videos_for_a_stereo_network_get_the_commands_that_make_pairs():
    Path("camera").mkdir()
    for name in ("camera/left eye.mkv", "camera/right.mkv"):
        Path(name).touch()
    network = vsr.build_network({"type": "NAFSSR", "up_scale": 2, "width": 4, "num_blks": 1})
    for source in ("camera", "camera/*.mkv"):
        with pytest.raises(ValueError, match=r"ffmpeg -i '.*left eye\.mkv' views/left/%06d\.png"):
            vsr.restore(network, source, "out")


# --- how a prediction is judged ------------------------------------------------------------------


def selected():
    return json.loads(Path("experiments/run/validation.json").read_text())["best"]["metric"]


@pytest.mark.slow
def test_the_first_metric_selects_unless_the_loss_is_l1_or_the_run_has_selected_by_that():
    write_data()
    assert default_metric(load_options(OPTIONS, ["train.losses.pixel.type=L1Loss"])) == "loss"
    vsr.train(OPTIONS)
    assert selected() == "mse"
    assert list(Path("experiments/run/Results").rglob("best_loss.pth"))

    shutil.rmtree("experiments")
    vsr.train(load_options(OPTIONS, ["val.best.metric=loss"]))  # as earlier versions have selected
    vsr.train(load_options(OPTIONS, ["train.total_iter=3"]))
    assert selected() == "loss"


@pytest.mark.slow
def test_a_network_that_predicts_nothing_stands_beside_a_constant_frame(caplog):
    write_data()
    network = vsr.build_network(OPTIONS["network_g"])
    torch.save({"params": {name: 0 * value for name, value in network.state_dict().items()}}, "black.pth")
    with caplog.at_level(logging.INFO, "vsr"):
        vsr.test({**OPTIONS, "path": {"pretrain_network_g": "black.pth"}})
    assert re.search(r"baselines: copy-last [\d.]+, .*constant [\d.]+", caplog.text)
    assert "\nconstant " in caplog.text


def test_the_constant_frame_of_sparse_frames_is_their_background():
    lq = torch.full((1, 3, 1, 4, 4), 0.25)
    lq[..., 0, 0] = 1
    assert torch.equal(constant_frame({"lq": lq, "gt": lq[:, :2]}), torch.full((1, 2, 1, 4, 4), 0.25))


def test_a_larger_error_is_a_negative_gain():
    records, baseline = ([Record("a", {"mse": mse, "psnr": psnr}, image=True)] for mse, psnr in ((5, 20), (3, 22)))
    results = Results(name="V", records=records, baseline=baseline, beside="copy", higher_is_better={"mse": False})
    assert (results.row.gain("mse"), results.row.gain("psnr")) == (-2, -2)
    assert "total 5.000 3.000 -2.000 20.000 22.000 -2.000" in " ".join(results.table().split())


def test_a_checkpoint_of_simvp_with_gsta_is_named():
    names = ("hid.enc.0.block.attn.spatial_gating_unit.conv_spatial.weight", "dec.readout.weight")
    with pytest.raises(ValueError, match=r"gSTA.*IncepU"):
        deduce_option(dict.fromkeys(names, (1, 1, 1, 1)))
