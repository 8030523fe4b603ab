"""Write the sections of a new option file as lines of YAML, with comments."""

import dataclasses
import math
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

import torch
import yaml

from vsr.config.dump import TextDumper
from vsr.config.schema import ArrayOptions
from vsr.data.inspect.pairing.roles import TEST, VAL
from vsr.data.loading.worker_count import workers_in_shared_memory
from vsr.registry import NETWORKS
from vsr.tools.new_recipe.items import Material
from vsr.tools.new_recipe.network import Chosen, Sizes
from vsr.tools.new_recipe.split import Split
from vsr.tools.new_recipe.tasks import DAMAGE, SCALES, degradations_for

MUON_ON_CPU = 10_000_000  # Muon's limit of parameters on a CPU; for NAFNet's 29 million, a step takes seconds
_FMANET_WEIGHTS = {"output": 1.0, "lr_warp": 0.1, "R_TA": 0.1, "recon": 0.1, "hr_warp": 0.01, "D_TA": 0.01}
_FMANET_LOSSES = {name: {"type": "L1Loss", "loss_weight": weight} for name, weight in _FMANET_WEIGHTS.items()}
_NOTES = {
    "meta_info_file": "the shots or photos to use",
    "root_name_level": "names the clips after the folder this many levels above each root",
    "gt_downscale": "halves GT, which hides its own noise and compression",
    "exclude_clips": "for validation, or not usable",
    "frames": "first and last frame of each clip; -1 is its last",
    "num_frame": "frames of a sample",
    "gt_size": "side of the crops; with the batch it determines the memory",
    "cache_data": "keeps the decoded pictures in RAM; remove it if that is short",
    "num_worker_per_gpu": "processes that make samples: as many as the cores and the memory allow",
}
_ARRAY_NOTES = {
    "range": "the usual values of the footage, which the network gets as 0 to 1",
    "axes": "the order of the axes, where a file does not mark them",
    "unbounded": "values outside the range, such as a bright bead, are not clipped",
    "floats": "results are float32, as rounding would cost a part of the gain",
}
_HELD_OUT_NOTES = {
    "test_only": "only `vsr test` measures it",
    "allow_val_overlap": "validation uses some of it, and so selects the best weights by it",
}


class Types(NamedTuple):
    """The registered names of the two data sets and of the model."""

    train: str
    val: str
    model: str

    @property
    def has_gt(self) -> bool:
        return self.model != "NoisyVideoModel"


def _flow(value: Any) -> str:
    """Return a value as YAML on one line."""
    if isinstance(value, Mapping):
        return f"{{{', '.join(f'{key}: {_flow(entry)}' for key, entry in value.items())}}}"
    if isinstance(value, list | tuple):
        return f"[{', '.join(map(_flow, value))}]"
    text: str = yaml.dump([value], Dumper=TextDumper, allow_unicode=True, width=math.inf)
    return text.strip()[1:-1]


def types_for(chosen: Chosen, material: Material) -> Types:
    """Return the data sets and the model for a network; raise ValueError if it cannot train on this material."""
    spec = chosen.spec
    if material.kind == "photos":
        if spec.temporal == "image":
            return Types("PairedImageDataset", "PairedImageDataset", "ImageModel")
        if spec.model_type or material.scale is not None:
            raise ValueError(
                f"--data: expected videos or frames for {chosen.option['type']}, got these photos. Choose weights for "
                "photos; if the images are frames, add --kind frames."
            )
        train = "PhotoClipRecurrentDataset" if spec.temporal == "clip" else "PhotoClipDataset"
        return Types(train, "PhotoClipTestDataset", "VideoModel")
    if spec.model_type == "FMANetModel":
        return Types("FMANetDataset", "FMANetTestDataset", "FMANetModel")
    train = "VideoTrainDataset" if spec.temporal == "window" and not chosen.on_clips else "VideoRecurrentTrainDataset"
    return Types(train, "VideoRecurrentTestDataset", "VideoModel")


def top_lines(name: str, chosen: Chosen, types: Types, scale: int) -> Iterator[str]:
    """Yield the options before the first section: the name, the model and the network."""
    yield f"name: {_flow(name)} # of the run, and of its folder in experiments/"
    yield f"model_type: {types.model}"
    yield f"scale: {scale}"
    if chosen.spec.input_channels == 1:
        yield "color: gray"
    elif chosen.spec.input_channels != 3:
        yield "color: bands"
    if (kind := chosen.option["type"]) not in NETWORKS.table:
        yield f"imports: [{NETWORKS.get(kind).__module__}]"
    yield f"network_g: {_flow(chosen.option)}"
    if chosen.weights:
        yield f"path: {{pretrain_network_g: {_flow(chosen.weights)}}} # the weights to fine-tune"


def array_lines(arrays: ArrayOptions) -> Iterator[str]:
    """Yield the section arrays, unless it has only defaults."""
    stated = {name: value or None for name, value in dataclasses.asdict(arrays).items()}
    if any(stated.values()):
        yield "arrays:"
        yield from (line.removeprefix("  ") for line in _entries(stated, _ARRAY_NOTES))


def dataset_lines(split: Split, types: Types, sizes: Sizes, task: str, *, in_memory: bool) -> Iterator[str]:
    """Yield the section datasets; ``in_memory`` keeps the pictures for training in RAM."""
    scale = SCALES[task]
    has_frames = types.model != "ImageModel"
    num_frame = sizes.frames if has_frames else None
    gt_size = sizes.crop * scale
    train = {
        "type": types.train,
        **_arguments(split.train, types),
        "num_frame": num_frame,
        "gt_size": gt_size,
        "batch_size_per_gpu": sizes.batch,
        "num_worker_per_gpu": "auto",
        "cache_data": in_memory or None,
    }
    yield "\ndatasets:\n  train:"
    yield from _entries(train, _NOTES)
    if not types.has_gt:
        yield "    dataroot_gt: null # there are no clean frames"
    if split.train.scale is None and types.has_gt:
        yield f"    degradations: &damage # {DAMAGE[task]}; adapt them to what you want to restore"
        yield from (f"      - {stage}" for stage in degradations_for(task, video=has_frames))
    for key in (VAL, TEST):
        if key in split.sets:
            yield f"  {key}:"
            yield from _held_out_set(split, key, types, num_frame, gt_size)


def _held_out_set(split: Split, key: str, types: Types, num_frame: int | None, gt_size: int) -> Iterator[str]:
    """Yield the entries of the section for validation or test."""
    material = split.sets[key]
    section: dict[str, Any] = {"type": types.val, "test_only": key == TEST or None}
    if key == TEST and split.validates_on_test:
        section["allow_val_overlap"] = True
    section |= _arguments(material, types)
    if types.val in ("PhotoClipTestDataset", "FMANetTestDataset", "VideoTestDataset"):
        section["num_frame"] = num_frame
    if types.val == "PhotoClipTestDataset":
        section["gt_size"] = gt_size
    pixels = max(math.prod(item.size) * (item.frames if key == TEST else split.val_frames) for item in material.items)
    if workers_in_shared_memory(6 * pixels) < 1:  # GT, and LQ of up to its size
        section["num_worker_per_gpu"] = 0
    yield from _entries(section, _HELD_OUT_NOTES)
    if material.scale is None and types.has_gt:
        yield "    degradations: *damage"
        yield "    spread_degradations: true # from mild to strong; one nearly clean sample would rule the mean"


def _arguments(material: Material, types: Types) -> dict[str, Any]:
    """Return the arguments that select the material. For a model without GT, the material is LQ."""
    arguments = material.arguments
    if types.has_gt:
        return arguments
    return arguments | {"dataroot_gt": None, "dataroot_lq": arguments["dataroot_gt"]}


def _entries(section: Mapping[str, Any], notes: Mapping[str, str]) -> Iterator[str]:
    for name, value in section.items():
        if value not in (None, []):
            note = f" # {notes[name]}" if name in notes else ""
            yield f"    {name}: {_flow(value)}{note}"


def optimisation_lines(chosen: Chosen, steps: int, device: torch.device, *, in_float16: bool) -> Iterator[str]:
    """Yield the entries of the section train that say how the weights are updated."""
    if in_float16:
        yield "  precision: float16 # this GPU has no TF32, so float32 would take several times as long"
    yield from _optimisation(chosen, steps, device)
    if any("spynet" in name for name, _ in chosen.network.named_parameters()):
        yield "  lr_mul: {spynet: 0.25} # the optical flow needs little change"


def _optimisation(chosen: Chosen, steps: int, device: torch.device) -> Iterator[str]:
    """Yield optimiser and scheduler. Muon won benchmarks/convergence.py, which does not cover fine-tuning."""
    warmup = steps // 20
    if chosen.weights:
        yield "  optim_g: {type: Adam, lr: 5e-5, betas: [0.9, 0.99]} # to fine-tune; from random weights, use 2e-4"
        yield "  scheduler: {type: CosineAnnealingRestartLR, eta_min: 1e-7}"
        yield f"  warmup_iter: {min(500, warmup) or -1} # large first steps would damage the weights"
        return
    parameters = sum(parameter.numel() for parameter in chosen.network.parameters())
    if device.type == "cpu" and parameters > MUON_ON_CPU:
        yield "  optim_g: {type: Adam, lr: 2e-4, betas: [0.9, 0.99]}"
    else:
        muon = {"type": "Muon", "lr": chosen.rate, "weight_decay": 0.01}
        yield f"  optim_g: {_flow(muon)} # if it diverges: {{type: Adam, lr: 2e-4}}"
    yield "  scheduler: {type: LinearLR}"
    yield f"  warmup_iter: {warmup or -1}"


def training_lines(chosen: Chosen, steps: int, device: torch.device, *, in_float16: bool) -> Iterator[str]:
    """Yield the sections train, val and logger."""
    every = max(1, min(steps, 5), min(5000, steps // 10))
    losses = _FMANET_LOSSES if chosen.option["type"] == "FMANet" else {"pixel": {"type": "CharbonnierLoss"}}
    ema_decay = min(0.999, max(0.0, round(1 - 4 / every, 3)))  # the EMA forgets its start between two validations
    yield f"""
train:
  total_iter: {steps}
  losses: {_flow(losses)} # results are faithful and smooth; GAN losses add texture
  ema_decay: {ema_decay} # of the moving average of the weights, which is used"""
    yield from optimisation_lines(chosen, steps, device, in_float16=in_float16)
    yield f"\nval:\n  val_freq: {every}"
    if chosen.weights:
        yield "  val_at: [0] # also before the first step, for comparison"
    yield f"""\
  save_img: true
  compare_bicubic: true
  metrics: {{psnr: {{type: calculate_psnr}}, ssim: {{type: calculate_ssim}}}}
logger: {{print_freq: {min(100, every)}, save_checkpoint_freq: {every}}}"""
