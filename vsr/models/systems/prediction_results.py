"""The folder Results of a prediction run: pictures of samples and memory weights, and checkpoints.

    Results/nextframe_fi50_Humaneva/Static_Conv_multi_sep1by1_pixsim_m10_e128_hop1/
        unet_conv[3,32,64,128][True, True, True]/L1Loss_e1e-03_d1e-03_W64H64/
            best_loss/out_image/0/*.jpg      inputs, prediction and target of samples of the validation set
            best_loss/out_image/0/rows.png   for several frames ahead: inputs, predictions and targets, a row each
            best_loss/weight_image/0/*.jpg   the weights of each level's memory, by hop and slot
            last/...                         the same for the newest state
            weight/best_loss.pth, last.pth

A test writes out_image and weight_image of each of its sets to results/NAME/Results/SET. The folder names follow
earlier experiments. With prediction.legacy_names they match exactly, but some kinds of memory then share a name. vsr
never reads this folder: runs resume from their training states.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any, Protocol

import cv2
import numpy as np
import torch
from torch import Tensor, nn
from torch.optim import Optimizer

from vsr.config import Options, PredictionOptions
from vsr.media.images import Frame, write_image
from vsr.models.systems.prediction_rollout import Forecast, with_time
from vsr.models.validation.weight_pictures import drawn_indices, slot_pictures
from vsr.optim import state_by_name
from vsr.utils.background import handing_over
from vsr.utils.files import atomic_write
from vsr.utils.levels import three_bands, to_levels

DATASETS = {"HumanEvaDataset": "Humaneva", "CharadesDataset": "Charades_v1_480"}
ROWS = "rows"  # the picture of several frames ahead
GAP, GAP_LEVEL = 2, 128  # the width in pixels and the grey level of the lines between its frames
WAITING_PICTURES = 64  # the queue length of the writer thread, enough for about two samples
Pictures = dict[str, Frame]


class Predictor(Protocol):
    """What this file needs of a PredictionModel."""

    options: Options
    prediction: PredictionOptions
    network_g: nn.Module
    optimizer: Optimizer

    @property
    def inference_network(self) -> nn.Module: ...
    def uncompiled(self) -> AbstractContextManager[object]: ...
    def prepare(self, batch: Mapping[str, Any]) -> Mapping[str, Any]: ...
    def forecast(self, network: nn.Module, batch: Mapping[str, Any], *, with_weights: bool) -> Forecast: ...
    def as_frame(self, out: Tensor, batch: Mapping[str, Any], /) -> Tensor: ...


def results_folder(options: Options, model: Predictor) -> Path:
    """Return the path of a run's results, relative to its folder."""
    train = options.training
    prediction = options.prediction or PredictionOptions()
    section, net = options.datasets["train"], options.network_g.args
    data, kind = section.dataset.args, section.dataset.type
    label = DATASETS.get(kind, section.name or kind.removesuffix("Dataset"))
    parts = [options.network_g.type]
    if options.network_g.type == "MemoryPrediction":
        memory = memory_name(net, legacy=prediction.legacy_names)
        channels = ",".join(map(str, net["channels"]))
        parts = [
            f"{memory}_m{net['memory_size']}_e{net['embed_size']}_hop{net['hops']}",
            f"{net['encoder'].removesuffix('_conv')}_conv[{channels}]{list(net['noskip'])}",
        ]
    first_loss = next(iter(train.losses.values()), None)
    loss = first_loss.type if first_loss else options.model_type  # a model class may have its own objective
    found = {letter: _rate(model, part) for letter, part in (("e", "encoder."), ("d", "decoder."))}
    rates = [f"{letter}{rate:.0e}" for letter, rate in found.items() if rate is not None]
    rates = rates or [f"{train.optim_g.args['lr']:.0e}"]  # the network has none of these parts
    # A MixedDataset has these options in its parts, and gets no such text.
    interval = f"_fi{data['frame_interval']}" if "frame_interval" in data else ""
    size = f"_W{data['W']}H{data['H']}" if {"W", "H"} <= data.keys() else ""
    return Path("Results", f"{prediction.test_type}{interval}_{label}", *parts, f"{loss}_{'_'.join(rates)}{size}")


def memory_name(net: Mapping[str, Any], *, legacy: bool) -> str:
    """Return the folder name for a memory with these arguments of MemoryPrediction."""
    parts = ["Static", "FC" if net["embedding"] == "FC" else "Conv"]
    parts += ["multi"] * net["multi"] + ["sep1by1"] * (net["embedding"] == "sep1by1")
    if not legacy:
        parts += [net["read"]] + [f"pad{net['pad']}"] * (net["read"] == "pixwise")
        parts += [f"flat2d_stride{net['flat2d']}"] * bool(net["flat2d"]) + ["QSsep"] * net["QSsep"]
    return "_".join(parts)


def _rate(model: Predictor, part: str) -> float | None:
    """Return the initial learning rate of a part of the network; None if there is no such part."""
    parameter = next((value for name, value in model.network_g.named_parameters() if name.startswith(part)), None)
    if parameter is None:
        return None
    groups = model.optimizer.param_groups
    factor = next(group["lr_mul"] for group in groups if any(value is parameter for value in group["params"]))
    rate: float = model.options.training.optim_g.args["lr"] * factor
    return rate


def write_run_results(
    model: Predictor, dataset: Any, root: Path, name: str, step: int, best_loss: float | None
) -> Pictures:
    """Write the pictures and checkpoint ``name`` to the run folder. Return the first sample's pictures, by tag."""
    folder = root / results_folder(model.options, model)
    shown = write_pictures(model, dataset, folder / name)
    checkpoint = {
        # encoder, decoder, mem_net; with QSsep query_encoder
        **{key: part.state_dict() for key, part in model.inference_network.named_children()},
        "optimizer": state_by_name(model.optimizer, model.network_g.named_parameters()),
        "iter": step,
        "best_loss": best_loss,
        "rng": {"manual_seed": model.options.manual_seed, "torch": torch.get_rng_state()},
    }
    (folder / "weight").mkdir(parents=True, exist_ok=True)
    with atomic_write(folder / "weight" / f"{name}.pth") as file:
        torch.save(checkpoint, file)
    return {f"{'prediction' if title == ROWS else 'weights'}/{name}/{title}": each for title, each in shown.items()}


def write_pictures(model: Predictor, dataset: Any, folder: Path) -> Pictures:
    """Write pictures of samples and memory weights to ``folder``. Return the first sample's weights and rows."""
    shown: Pictures = {}
    with handing_over(_write_all, WAITING_PICTURES, "pictures") as write:
        for number, (images, weights) in enumerate(_samples(model, dataset)):
            shown = shown or {**weights, **({ROWS: images[ROWS]} if ROWS in images else {})}
            for kind, pictures in (("out_image", images), ("weight_image", weights)):
                for stem, picture in pictures.items():
                    write((folder / kind / str(number) / f"{stem}.{'png' if stem == ROWS else 'jpg'}", picture))
    return shown


def _write_all(pictures: Iterator[tuple[Path, Frame]]) -> None:
    for path, picture in pictures:
        path.parent.mkdir(parents=True, exist_ok=True)
        write_image(path, picture)


def _samples(model: Predictor, dataset: Any) -> Iterator[tuple[Pictures, Pictures]]:
    """Yield the pictures of each selected sample, and those of its weights."""
    model.inference_network.eval()
    for index in drawn_indices(len(dataset), model.prediction.pictures):
        sample = dataset[index]
        with torch.no_grad(), model.uncompiled():
            batch = model.prepare(torch.utils.data.default_collate([sample]))
            forecast = model.forecast(model.inference_network, batch, with_weights=True)
            images = _pictures(model, forecast, batch)
        yield images, weight_pictures(forecast.weights, batch["gt"].shape[-2:])


def _pictures(model: Predictor, forecast: Forecast, batch: Mapping[str, Any]) -> Pictures:
    """Return the pictures of one sample: the inputs, the first prediction and its target, and ``ROWS`` for several."""

    def picture(frame: Tensor) -> Frame:
        return three_bands(to_levels(frame, 8), model.options.val.show_bands)

    inputs, predictions, targets = batch["lq"][0], forecast.frames[0], with_time(batch["gt"])[0]
    out = forecast.outputs["restored"][0, 0].float()
    frames = {f"input_{number:02d}": frame for number, frame in enumerate(inputs)}
    frames |= {"prediction": model.as_frame(out[None], batch)[0], "target": targets[0]}
    if model.prediction.test_type == "subtract":
        frames |= {"difference": 0.5 + out / 2, "difference_target": 0.5 + (targets[0] - inputs[-1]) / 2}
    pictures = {name: picture(frame) for name, frame in frames.items()}
    if model.prediction.test_type == "opticalflow":
        flows = {"flow": out, "flow_target": with_time(batch["flow"])[0, 0]}
        longest = float(flows["flow_target"].norm(dim=0).max())
        pictures |= {name: flow_picture(flow.cpu().numpy(), longest) for name, flow in flows.items()}
    if len(targets) > 1:
        pictures[ROWS] = in_rows([[picture(frame) for frame in row] for row in (inputs, predictions, targets)])
    return pictures


def in_rows(rows: Sequence[Sequence[Frame]]) -> Frame:
    """Return one picture with rows of pictures of one size, and grey lines between them."""
    height, width = rows[0][0].shape[:2]
    shape = (len(rows) * (height + GAP) - GAP, max(map(len, rows)) * (width + GAP) - GAP, 3)
    sheet = np.full(shape, GAP_LEVEL, np.uint8)
    for row, pictures in enumerate(rows):
        for column, picture in enumerate(pictures):
            top, left = row * (height + GAP), column * (width + GAP)
            sheet[top : top + height, left : left + width] = picture
    return sheet


def flow_picture(flow: np.ndarray, longest: float) -> Frame:
    """Visualise a flow (2, h, w): direction as hue, length as brightness, with the maximum at ``longest`` pixels."""
    length, angle = cv2.cartToPolar(flow[0].astype(np.float32), flow[1].astype(np.float32), angleInDegrees=True)
    hsv = np.full((*flow.shape[1:], 3), 255, np.uint8)
    hsv[..., 0] = angle / 2  # OpenCV's hue ranges from 0 to 180
    hsv[..., 2] = 255 * np.clip(length / max(longest, 1e-6), 0, 1)
    picture: Frame = cv2.cvtColor(hsv, cv2.COLOR_HSV2RGB)  # type: ignore[assignment]
    return picture


def weight_pictures(weights: Mapping[str, list[Tensor]], size: tuple[int, int]) -> Pictures:
    """Visualise the weights of one sample: a picture for each level, hop and slot; see ``slot_pictures``.

    Args:
        weights: The memory weights by level, for each hop (1, m) or (1, m, h, w).
        size: Height and width of a frame.
    """
    shown: Pictures = {}
    for level, hops in weights.items():
        for hop, found in enumerate(hops, start=1):
            for number, picture in enumerate(slot_pictures(found[0], size)):
                shown[f"{level}_hop{hop}_slot{number:02d}"] = picture
    return shown
