"""FMA-Net, the memory networks and NAFSSR with further losses, a discriminator and a teacher."""

from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
import torch
import yaml
from kit import save_as_vsr
from prediction_sets import write_humaneva
from test_fmanet_model import TINY, WEIGHTS
from torch import Tensor, nn

from vsr.config import dump_options, load_options
from vsr.data.sample import collated
from vsr.engine.train import train
from vsr.models.build import build_model
from vsr.registry import NETWORKS

SIDE = 16  # of LQ


@dataclass(frozen=True)
class System:
    """The options of a system, the shapes of its samples, and the name of an output with the entry that fits it."""

    options: dict[str, Any]
    shapes: dict[str, tuple[int, ...]]
    route: str


def fmanet(stage: int) -> System:
    losses = {name: {"type": "L1Loss", "loss_weight": weight} for name, weight in WEIGHTS[stage].items()}
    network = {"type": "FMANet", **TINY, "stage": stage}
    options = {"model_type": "FMANetModel", "scale": 2, "network_g": network, "train": {"losses": losses}}
    small = (3, 3, SIDE, SIDE)
    shapes = {"lq": small, "lq_sharp": small, "gt": (3, 3, 2 * SIDE, 2 * SIDE), "flow": (3, 2, SIDE, SIDE)}
    return System(options, shapes, "output: hr_warp, target: gt_frames")


def predictor(network: dict[str, Any], ahead: tuple[int, ...] = (), **prediction: Any) -> System:
    options = {"model_type": "PredictionModel", "network_g": {**network, "input_size": 3}, "prediction": prediction}
    shapes = {"lq": (3, 3, SIDE, SIDE), "gt": (*ahead, 3, SIDE, SIDE), "flow": (*ahead, 2, SIDE, SIDE)}
    return System(options, shapes, "output: predicted_frames")


MEMORY = {"type": "MemoryPrediction", "channels": [3, 4], "noskip": [False], "memory_size": 3, "embed_size": 4}
LSTM = {"type": "ConvLSTM", "num_hidden": [4], "filter_size": 3}
EDVR = {
    "type": "MemoryEDVR", "num_feat": 8, "num_frame": 3, "deformable_groups": 1, "num_extract_block": 1,
    "num_reconstruct_block": 1, "with_tsa": False, "memory": {"type": "pixwise", "mem_dim": 4, "crop": 3},
}  # fmt: skip
NAFSSR = {"type": "NAFSSR", "width": 8, "num_blks": 1, "up_scale": 2}
SYSTEMS = {
    "FMA-Net 1": fmanet(1),
    "FMA-Net 2": fmanet(2),
    "MemoryEDVR": System(
        {"model_type": "VideoModel", "scale": 4, "network_g": EDVR},
        {"lq": (3, 3, SIDE, SIDE), "gt": (3, 4 * SIDE, 4 * SIDE), "edges": (3, 4 * SIDE, 4 * SIDE)},
        "target: edges",
    ),
    "NAFSSR": System(
        {"model_type": "StereoModel", "scale": 2, "network_g": NAFSSR},
        {"lq": (6, SIDE, SIDE), "gt": (6, 2 * SIDE, 2 * SIDE), "edges": (6, 2 * SIDE, 2 * SIDE)},
        "target: edges",
    ),
    "nextframe": predictor(MEMORY, wsupervised=0.1),
    "subtract": predictor(MEMORY, (2,), test_type="subtract"),
    "opticalflow": predictor({**MEMORY, "num_out_ch": 2}, (2,), test_type="opticalflow"),
    "ConvLSTM": predictor(LSTM, (2,), loss_on_inputs=True, scheduled_sampling=2),
    "SimVP": predictor({"type": "SimVP", "hid_S": 8, "hid_T": 16, "N_S": 2, "N_T": 2}, (3,)),
}
GAN = (
    "network_d={type: UNetDiscriminatorSN, num_feat: 4}",
    "train.optim_d={type: Adam, lr: 1e-3}",
    "train.losses.added={type: GANLoss, gan_type: vanilla}",
)
FURTHER = "train.losses.added={type: FFTLoss}"
REFUSED = {
    ("FMA-Net 1", "teacher of a loss"): "because a teacher restores frames, and Net\\^D learns to blur them",
    ("FMA-Net 1", "teacher of all"): "because a teacher restores frames, and Net\\^D learns to blur them",
}


def options_of(folder: Path, name: str, *overrides: str) -> Any:
    options = SYSTEMS[name].options
    training = {"total_iter": 2, "optim_g": {"type": "Adam", "lr": 1e-3}, "losses": {"pixel": {"type": "MSELoss"}}}
    data = {"type": "PairedImageDataset", "dataroot_gt": "unused"}
    if options["model_type"] == "PredictionModel":
        data = {"type": "NextFrameDataset", "dataroot": "unused", "partition": "train"}
        data |= {"input_size": 3, "frame_interval": 1}
    file = {"name": "parts", **options, "datasets": {"train": data}, "train": training | options.get("train", {})}
    (folder / "parts.yml").write_text(yaml.safe_dump(file), encoding="utf-8")
    return load_options(folder / "parts.yml", overrides)


def built(folder: Path, name: str, *overrides: str) -> tuple[Any, dict[str, Any]]:
    """Return a model that has checked its sample as in a run, and a batch."""
    model = build_model(options_of(folder, name, *overrides), torch.device("cpu"))
    rng = torch.Generator().manual_seed(0)
    sample = {entry: torch.rand(shape, generator=rng) for entry, shape in SYSTEMS[name].shapes.items()}
    sample |= {"key": "a/1", "interval": 1}
    if model.frozen_teacher:
        model.frozen_teacher.gt_of(sample)
    model.check_sample(sample, "datasets.train", train=True)
    return model, collated([sample])


def teacher(folder: Path, name: str, losses: str = "") -> str:
    """Save a system with other weights as a run does; return the override that makes it the teacher."""
    options = options_of(folder, name, "manual_seed=7")
    run_folder = folder / name
    run_folder.mkdir(exist_ok=True)
    (run_folder / "options.yml").write_text(dump_options(options), encoding="utf-8")
    save_as_vsr(build_model(options, torch.device("cpu")).weights(), run_folder / "teacher.pth")
    return f"train.teacher={{weights: '{run_folder / 'teacher.pth'}', losses: [{losses}]}}"


def gradient(folder: Path, name: str, *overrides: str) -> Tensor:
    model, batch = built(folder, name, *overrides)
    model.accumulate([batch], 1)
    if model.adversary:
        assert all(parameter.grad is not None for parameter in model.adversary.network.parameters())
    values = torch.cat([p.grad.flatten() for p in model.network_g.parameters() if p.requires_grad])
    assert values.isfinite().all()
    return values


@pytest.mark.slow
@pytest.mark.parametrize("name", SYSTEMS)
@pytest.mark.long_cases("MemoryEDVR", "subtract", "SimVP")
def test_every_part_changes_the_gradient_or_is_refused_with_a_reason(name: str, tmp_path: Path) -> None:
    plain = gradient(tmp_path, name)
    further = gradient(tmp_path, name, FURTHER)
    assert torch.equal(gradient(tmp_path, name), plain)  # so a difference comes from the part
    assert not torch.equal(further, plain)
    parts = {  # part: (its options, the gradient without it)
        "output and target": ([f"train.losses.added={{type: FFTLoss, {SYSTEMS[name].route}}}"], plain),
        "discriminator": (GAN, plain),
        "teacher of a loss": ([FURTHER, teacher(tmp_path, name, "added")], further),
        "teacher of all": ([teacher(tmp_path, name)], plain),
    }
    for part, (overrides, without) in parts.items():
        if reason := REFUSED.get((name, part)):
            with pytest.raises(ValueError, match=reason):
                gradient(tmp_path, name, *overrides)
        else:
            assert not torch.equal(gradient(tmp_path, name, *overrides), without), part


def test_other_combinations_without_a_meaning_are_refused_with_a_reason(tmp_path: Path) -> None:
    cases = [
        ("FMA-Net 1", ["train.losses.lr_warp={type: L1Loss}"], "needs Net\\^R of stage 2"),
        ("FMA-Net 2", ["train.losses.recon.output=output"], "because the name recon says what this term"),
        ("FMA-Net 2", [teacher(tmp_path, "NAFSSR", "D_TA")], "because a teacher gives only the restored frame"),
        ("nextframe", [teacher(tmp_path, "NAFSSR")], "NAFSSR, which returns no future frames"),
        ("NAFSSR", [teacher(tmp_path, "nextframe")], "MemoryPrediction, a network that predicts frames"),
        ("opticalflow", [teacher(tmp_path, "nextframe")], "because train.losses.pixel compares flows"),
        ("subtract", ["train.losses.pixel.output=[restored, predicted_frames]"], "because the other outputs have"),
    ]
    for name, overrides, reason in cases:
        with pytest.raises(ValueError, match=reason):
            built(tmp_path, name, *overrides)


def test_further_losses_of_fmanet_get_frames_in_the_axes_of_the_batch(tmp_path: Path) -> None:
    same_as_own = (
        "train.losses.sharp={type: L1Loss, loss_weight: 0.1, output: F_sharp_R, target: lq_sharp}",
        "train.losses.pixel={type: L1Loss}",
    )
    model, batch = built(tmp_path, "FMA-Net 2", *same_as_own)
    terms = model.accumulate([batch], 1)
    torch.testing.assert_close(terms["sharp"], terms["R_TA"])
    torch.testing.assert_close(terms["pixel"], terms["output"])


def seen_by_discriminator(model: Any, batch: dict[str, Any]) -> tuple[Tensor, Tensor]:
    """Return the real and the restored images from which network_d learns."""
    seen: list[Tensor] = []
    model.adversary.network.register_forward_pre_hook(lambda _, inputs: seen.append(inputs[0]))
    model.accumulate([batch], 1)
    return seen[-2], seen[-1]


def test_a_discriminator_judges_predicted_frames_and_not_differences(tmp_path: Path) -> None:
    model, batch = built(tmp_path, "subtract", *GAN)
    real, restored = seen_by_discriminator(model, batch)
    assert torch.equal(real, batch["gt"][0])
    torch.testing.assert_close(restored[0], batch["lq"][0, -1] + model.network_g(batch["lq"])[0])


@pytest.mark.parametrize(("channels", "images"), [(3, 2), (6, 1)])
def test_a_discriminator_judges_views_or_pairs_by_its_channels(channels: int, images: int, tmp_path: Path) -> None:
    model, batch = built(tmp_path, "NAFSSR", *GAN, f"network_d.num_in_ch={channels}")
    real, _ = seen_by_discriminator(model, batch)
    assert torch.equal(real, batch["gt"].reshape(images, channels, 2 * SIDE, 2 * SIDE))


def test_a_teacher_of_frames_gives_a_student_of_differences_its_target(tmp_path: Path) -> None:
    taught = ("train.losses.added={type: L1Loss}", teacher(tmp_path, "SimVP", "added"))
    model, batch = built(tmp_path, "subtract", *taught)
    lq = batch["lq"]
    frames = model.frozen_teacher.network(lq)[:, :2].clamp(0, 1)
    differences = model.forward(batch)["restored"]
    terms = model.accumulate([batch], 1)
    torch.testing.assert_close(terms["added"], (lq[:, -1:] + differences - frames).abs().mean())
    torch.testing.assert_close(terms["pixel"], (lq[:, -1:] + differences - batch["gt"]).square().mean())

    with pytest.raises(ValueError, match=r"reads at most the 2 frames .* got SimVP, which reads 3"):
        model.frozen_teacher.gt_of({"lq": lq[0, 1:], "gt": batch["gt"][0]})


@NETWORKS.register
class AsInTheManual(nn.Module):
    """A prediction network with nothing but what docs/prediction.md asks for."""

    kind, num_frame, num_out_ch = "prediction", 4, 3

    def __init__(self) -> None:
        super().__init__()
        self.conv = nn.Conv2d(12, 3, 3, padding=1)

    def forward(self, x: Tensor, *, with_weights: bool = False) -> Any:
        out = self.conv(x.flatten(1, 2))
        return (out, {}) if with_weights else out


def test_a_prediction_network_needs_only_what_the_manual_lists(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    options = load_options(write_humaneva(tmp_path), ["network_g={type: AsInTheManual}"])
    train(options)
    assert list((tmp_path / "experiments/predicted/Results").rglob("prediction.jpg"))
    monkeypatch.delattr(AsInTheManual, "num_out_ch")
    with pytest.raises(ValueError, match="with the attribute num_out_ch, the channels of its output"):
        build_model(options, torch.device("cpu"))
