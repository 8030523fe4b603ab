"""The verdicts at the end of a run: its gain over the weights that it started from, and whether it beats its input."""

import logging
import math
from collections.abc import Callable, Mapping
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

import torch
import torch.nn.functional as F
from torch import Tensor

from vsr.config.dump import to_data
from vsr.config.sections.datasets import validation_keys
from vsr.data.sample import collated
from vsr.engine.evaluation.methods import network_of
from vsr.engine.evaluation.sets import LoadedSet
from vsr.engine.guards.stopping import StopRequest
from vsr.engine.machines.folders import weights_of_rank_0
from vsr.engine.validating.best_weights import BestWeights
from vsr.models.restoration import RestorationModel
from vsr.models.support.inference_parts import meter_of, restore_and_measure
from vsr.processes import dist
from vsr.reports.results import rows
from vsr.reports.summary import Results
from vsr.runs.checkpoints import checkpoint_entries
from vsr.runs.validations import StartValue, ValidationState
from vsr.runs.weights.of_run import SHARPEN_GT, definition_of_start, source_of_texture, trades_metric_for_texture
from vsr.utils.files import atomic_write
from vsr.utils.names import STARTING_WEIGHTS
from vsr.utils.records import totals
from vsr.utils.trash import remove

log = logging.getLogger(__name__)

MARGIN = 3.0  # dB, twice the squared error. GAN losses end up to 2 dB below bicubic on purpose.
TRAINING_SAMPLES = 4
_PSNR_TYPES = ("calculate_psnr", "calculate_psnr_left")


# ---------------------------------------------------------------- against the starting weights


def keep_starting_weights(model: RestorationModel, root: Path) -> None:
    """Before the first step, save the weights of a run that starts from a checkpoint and has a validation set.

    The run needs a copy, since path.pretrain_network_g may be replaced or deleted before the run ends.
    """
    if not dist.is_main():
        return
    remove(root / STARTING_WEIGHTS)  # of an attempt that saved no state
    options = model.options
    if options.path.pretrain_network_g is None or not validation_keys(options.datasets):
        return
    weights = {name: value.cpu() for name, value in model.inference_network.state_dict().items()}
    with atomic_write(root / STARTING_WEIGHTS, "wb") as file:
        torch.save({"params": weights}, file)


def measure_start(best: BestWeights, state: ValidationState) -> bool:
    """Set ``state.start`` by the present definition of the selecting metric; return whether it has a value.

    Every process calls it.
    """
    set_name, metric = best.selection
    if metric is None or not state.history or best.direction(metric) is None:
        return False
    definition = definition_of_start(state)
    if state.start is not None and state.start.definition == definition:
        return True
    log.info("measuring the weights that the run started from, on %s", set_name)
    weights = checkpoint_entries(weights_of_rank_0(best.folder.root / STARTING_WEIGHTS)).get("params", {})
    results = best.evaluate_weights(state, weights).get(set_name)
    if results is None:
        log.info("no verdict: the run has no %s", STARTING_WEIGHTS)
        return False
    value = results.totals.get(metric, math.nan)
    if not math.isfinite(value):
        log.info("no verdict: %s of the weights that the run started from is %s", metric, value)
        return False
    state.start = StartValue(definition, value)
    return True


def log_verdict(best: BestWeights, state: ValidationState) -> None:
    """Log how the best and the last weights compare with ``state.start``; warn if the best ones are no better."""
    assert state.start is not None
    set_name, metric = best.selection
    higher_is_better = best.higher_is_better(str(metric))
    start = state.start.value
    last_step, last_value = state.history[-1]

    parts = [f"{start:.4f} with the starting weights"]
    if state.best:
        parts.append(f"{_with_gain(state.best.value, start)} with the best weights, of step {state.best.step}")
    if state.best is None or state.best.step != last_step:
        parts.append(f"{_with_gain(last_value, start)} with the last weights, of step {last_step}")
    direction = "higher" if higher_is_better else "lower"
    text = f"verdict: {metric} on {set_name} ({direction} is better) is {'; '.join(parts)}"
    if not best.model.options.path.strict_load_g:
        text += ". Tensors that the checkpoint lacked were untrained at the start"

    sign = 1 if higher_is_better else -1
    options = to_data(best.model.options)
    source = source_of_texture(options)
    if trades_metric_for_texture(options, metric):
        log.info(
            "%s. %s trades such metrics for texture: compare the pictures. Other commands use the last weights",
            text,
            source[0].upper() + source[1:],
        )
    elif source == SHARPEN_GT:
        log.info("%s. %s makes the result crisper than GT: compare the pictures", text, source)
    elif state.best and state.best.step > 0 and sign * (state.best.value - start) > 0:
        log.info("%s", text)
    else:
        log.info(
            "%s. Fine-tuning has gained nothing: keep the starting weights, or try a lower train.optim_g.lr, or "
            "training data that is more like %s",
            text,
            set_name,
        )


def _with_gain(value: float | None, start: float) -> str:
    if value is None:
        return "not finite"
    return f"{value:.4f} ({value - start:+.4f})"


# ---------------------------------------------------------------- against the input


@dataclass(frozen=True)
class Comparison:
    """The PSNR of the restored frames and of the input, enlarged if necessary, on the same data."""

    data: str
    restored: float
    input: float
    gains_on_most: bool = False  # of the clips or images

    @property
    def is_far_worse(self) -> bool:
        """One clip whose input is nearly perfect can sink the mean of a good run, so the mean alone does not decide."""
        is_close = self.restored >= self.input - MARGIN  # not if it is NaN
        return math.isfinite(self.input) and not is_close and not self.gains_on_most


def log_if_below_input(
    model: RestorationModel, last: tuple[LoadedSet, Results] | None, train_set: Any, stop: StopRequest
) -> None:
    """Compare the last weights with the input, and log it if they are far worse. Every process calls it.

    Args:
        last: A validation set with the results of these weights. Without a PSNR there, training samples are compared.
    """
    bicubic = network_of(model).bicubic
    if bicubic is None:
        return
    try:
        found = (last and _on_validation_set(model, *last, bicubic, stop)) or _on_training_samples(model, train_set)
    except Exception as error:  # whatever a user's classes raise: the run is complete, and must not fail now
        log.info("could not compare the last weights with the input: %s", error)
        return
    if found is None or stop.asked() or not found.is_far_worse:
        return
    sharpens = any(augment.type == "SharpenGT" for augment in model.options.training.batch_augment)
    log.info(
        "verdict: the last weights are far WORSE than the input: PSNR on %s is %.2f dB, and %.2f dB with %s. "
        "The run has diverged, or was too short. Look at the losses%s in the log; lower train.optim_g.lr, or train "
        "longer%s",
        found.data, found.restored, found.input, "bicubic upsampling" if model.enlarges > 1 else "the input itself",
        " and offsets" if model.offsets.names else "",
        ". SharpenGT costs PSNR, too: compare the pictures" if sharpens else "",
    )  # fmt: skip


def _on_validation_set(
    model: RestorationModel, val_set: LoadedSet, results: Results, bicubic: Callable[..., Tensor], stop: StopRequest
) -> Comparison | None:
    kinds = {name: entry.metric.type for name, entry in model.options.val.metrics.items()}
    name = next((name for name in results.totals if kinds.get(name) in _PSNR_TYPES), None)
    if name is None:
        return None
    baseline = results.baseline
    if baseline is None:
        if not val_set.compares_input(model):  # LQ has other bands than GT
            return None
        enlarge = partial(bicubic, val_set, scale=model.enlarges)
        with val_set.batches(model, f"{val_set.name}, input", stop=stop) as batches:
            meter = replace(meter_of(model), metrics={name: model.metrics[name]})  # others may take minutes
            baseline = restore_and_measure(model, batches, restore=enlarge, meter=meter)
    *clips, _ = rows(results.records, [name], baseline)
    better = sum((clip.gain(name) or 0) > 0 for clip in clips)
    of_input = totals(baseline, [name]).get(name, math.nan)
    return Comparison(val_set.name, results.totals[name], of_input, gains_on_most=2 * better > len(clips))


@torch.no_grad()
def _on_training_samples(model: RestorationModel, dataset: Any) -> Comparison | None:
    model.inference_network.eval()
    errors = []
    for index in sorted({number * len(dataset) // TRAINING_SAMPLES for number in range(TRAINING_SAMPLES)}):
        batch = model.prepare(collated([dataset[index, 0]]))
        enlarged = enlarged_lq(batch)
        if enlarged is None:
            return None
        if batch["gt"].dim() == 5:  # without names of frames, a clip would be taken for the window around one frame
            batch = {"frames": range(batch["gt"].shape[1]), **batch}
        with model.uncompiled():
            restored = model.restore_at_precision(batch)
        if restored.shape != enlarged.shape:
            return None
        errors.append(torch.stack([F.mse_loss(each.clamp(0, 1), batch["gt"]) for each in (restored, enlarged)]))
    restored_psnr, input_psnr = (-10 * torch.stack(errors).mean(0).log10()).tolist()
    return Comparison(f"{len(errors)} training samples", restored_psnr, input_psnr)


def enlarged_lq(batch: Mapping[str, Any]) -> Tensor | None:
    """Return LQ in the shape of GT; None if a batch has no such pair."""
    if "lq" not in batch or "gt" not in batch:
        return None
    lq, gt = batch["lq"], batch["gt"]
    if "interval" in batch:  # future frames are compared with a copy of the last frame
        lq = lq[:, -1] if gt.dim() == 4 else lq[:, -1:].expand(-1, gt.shape[1], -1, -1, -1)
    elif lq.dim() > gt.dim():  # a window
        lq = lq[:, lq.shape[1] // 2]
    if lq.shape[:-2] != gt.shape[:-2]:
        return None
    return F.interpolate(lq.flatten(0, -4), gt.shape[-2:], mode="bicubic").reshape(gt.shape)
