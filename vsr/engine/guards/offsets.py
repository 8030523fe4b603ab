"""Check the offsets of deformable layers against train.offset_watch.limit."""

import logging
from pathlib import Path

from vsr.engine.planning.reference_batch import has_own_step
from vsr.engine.states import newest_valid
from vsr.models.restoration import RestorationModel

log = logging.getLogger(__name__)


def judge_offsets(model: RestorationModel, states: Path, step: int) -> int:
    """Warn about offsets above train.offset_watch.limit since the last call, or stop the run. Waits for the device.

    Args:
        model: The model in training; every process calls this function.
        states: The run's training states. If the run stops, the message names the newest one from before the excess.
        step: Steps done.

    Returns:
        The first step above the limit if train.offset_watch.action is 'roll_back', else 0.

    Raises:
        RuntimeError: Offsets are above the limit, and train.offset_watch.action is 'stop'.
    """
    beyond, first = model.offsets.exceeded()
    options = model.offsets.options
    if not beyond or options is None:
        return 0
    layer, value = next(iter(beyond.items()))
    others = dropped = ""
    if len(beyond) > 1:
        others = f" (and {len(beyond) - 1} more layers)"
    if options.action == "skip":
        dropped = "; these steps are skipped"

    source = "from an earlier state (path.resume_state) by --keep"
    if options.action == "stop":  # only then, because checking the states reads all of them
        good = newest_valid(states, before=first)
        source = "again from the start (--fresh): there is no state from before that step"
        if good:
            source = f"from {good} (path.resume_state) by --keep"
    text = (
        f"step {step}: the offsets of {layer}{others} reach {value:.4g} pixels in the mean, more than "
        f"train.offset_watch.limit: {options.limit:g}, since step {first}{dropped}. Such a run mostly diverges: "
        f"{_remedies(model, layer)}, and continue {source}."
    )
    if options.action == "stop":
        raise RuntimeError(text)
    log.warning("%s", text)
    return first if options.action == "roll_back" else 0


def _remedies(model: RestorationModel, layer: str) -> str:
    if has_own_step(model.options):  # such a class may build its own groups of parameters, and then refuses lr_mul
        return "lower the rate (train.optim_g.lr), warm up (train.warmup_iter)"
    part = "dcn" if "dcn" in layer else layer
    return (
        f"lower the rate of these layers (train.lr_mul: {{{part}: 0.1}}) or of all (train.optim_g.lr), warm up "
        "(train.warmup_iter)"
    )
