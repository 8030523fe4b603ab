"""Notice NaN, infinity and runaway offsets in training steps, find their cause, and stop the run or roll it back.

``FaultWatch`` detects bad steps and decides what to do. ``examine`` finds the first non-finite value by repeating the
bad step with hooks on every layer, so good steps need no hooks. Until the weights change, the repetition is exact,
because a step depends only on the weights, its batches, its number and the rank.
"""

import contextlib
import functools
import json
import logging
import math
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Any

import torch
from torch import Tensor, nn

from vsr.engine.run_folder import RunFolder
from vsr.engine.states import newest_valid, note_roll_backs, set_aside
from vsr.models.restoration import Batch, RestorationModel
from vsr.models.step.gradients import FIRST_SCALE
from vsr.models.step.parallel import computing_alone
from vsr.ops.recompute import is_in_backward_pass
from vsr.optim import check_parts
from vsr.processes import dist
from vsr.utils import torch_private
from vsr.utils.files import atomic_write
from vsr.utils.names import BAD_STEPS, DIVERGED, bad_step_name, description_of, state_name
from vsr.utils.precision import half_precision
from vsr.utils.text import and_more
from vsr.weights.model_class import steps_itself

log = logging.getLogger(__name__)

MOST_FILES = 20  # a run writes at most this many reports about skipped steps
MOST_NOTED = 100  # the most steps between two checks, because their small loss tensors fragment the memory
MOST_NAMED = 20  # a warning lists at most this many skipped steps
LAST_IDLE_STEPS = 20  # a float16 run fails if this many final steps learn nothing; finding the loss scale takes fewer

Finding = dict[str, Any]  # {"pass": "input" | "weights" | "forward" | "loss" | "backward", "where": ..., "what": ...}


class FaultWatch:
    """Records the recent steps, and checks them when the host syncs with the GPU anyway, or after MOST_NOTED steps.

    All ranks construct it and call it alike. Good steps cost nothing, but a bad step is detected only some steps later,
    when just its sample keys and loss values remain. To find the cause, ``examine`` repeats the forward and backward
    pass of the last bad step since the last check:

    - If that is the newest step, as in a diverged run, its batches and weights are unchanged, so the result is exact.
    - If good steps followed, its samples are read again and run through the current weights. This always finds damaged
      samples, and usually the layer, too.

    Args:
        folder: The folder of the run; reports are written to ``bad_steps/step_<n>.json``.
        read_again: Returns this process's batches of an earlier step since this run was started.

    Attributes:
        has_rolled_back: Whether the run has returned to an earlier state, from which it has to be built again.

    Raises:
        ValueError: train.on_divergence.parts contains text that is in no parameter's name.
    """

    def __init__(self, model: RestorationModel, folder: RunFolder, read_again: Callable[[int], list[Batch]]) -> None:
        self.model = model
        self.folder = folder
        self.read_again = read_again
        self.options = model.options.training
        self.has_rolled_back = False
        self._noted: list[tuple[int, list[str], dict[str, Tensor]]] = []
        self._bad_before = False  # whether the newest step at the last check was bad
        self._unreported: list[int] = []  # skipped steps that the next warning names
        self._last_cause = ""
        self._idle_steps = 0  # in float16: the last steps in a row that were skipped, or whose gradient vanished
        self._zero_steps = 0  # in float16: the last steps in a row whose gradient was 0 at any loss scale
        watch = model.offsets
        self._drops = bool(watch.options and watch.options.action == "skip" and watch.names)  # also skips finite steps
        names = [name for name, _ in model.network_g.named_parameters()]
        self._parts = check_parts(self.options.on_divergence.parts, names, "train.on_divergence.parts")

    @property
    def _in_float16(self) -> bool:
        return self.model.gradients.scale is not None

    def needs_state(self, start: int) -> bool:
        """Return whether the run may be rolled back but has no state at its current start to return to."""
        actions: list[str] = [self.options.on_divergence.action]
        if self.options.offset_watch and self.model.offsets.names:
            actions.append(self.options.offset_watch.action)
        if "roll_back" not in actions:
            return False
        description = description_of(self.folder.states / state_name(start))
        return dist.any_process(dist.is_main() and not description.exists())

    def rolled_back(
        self, step: int, batches: list[Batch], terms: dict[str, Tensor], *, logged: bool, saves: bool
    ) -> bool:
        """Check a finished step; return whether the run was rolled back to an earlier state.

        Args:
            batches: The batches of this process in that step.
            terms: The loss terms, as returned by ``train_step``.
            logged: The step was logged, so the host has waited for the device anyway.
            saves: A state is about to be saved, whose weights must be finite.

        Raises:
            RuntimeError: The run stops, as configured.
        """
        keys = [key for batch in batches for key in batch["key"]]
        self._noted.append((step, keys, {**terms, "skipped": self.model.skipped}))  # without waiting for the device
        is_due = logged or len(self._noted) >= MOST_NOTED or (saves and (self._in_float16 or self.overdue()))
        if is_due and self.judge(step, batches):
            return True
        return saves and self.check_weights(step)

    def overdue(self) -> bool:
        """Return whether too many steps in a row were bad; this waits for the device."""
        return int(self.model.bad_steps_in_a_row) > self.options.max_bad_steps

    def judge(self, step: int, batches: list[Batch]) -> bool:
        """Report bad steps since the last call and offsets above their limit; stop the run or roll it back.

        For the arguments, the result and the errors see ``rolled_back``.
        """
        noted = self._noted
        self._noted = []
        skipped = torch.stack([terms["skipped"] for _, _, terms in noted]).tolist()  # the same on all processes
        bad = [entry for entry, flag in zip(noted, skipped, strict=True) if flag]
        first = _judge_offsets(self.model, self.folder.states, step)
        if first:
            return self._roll_back(step, first, "offsets above train.offset_watch.limit")
        in_a_row = int(self.model.bad_steps_in_a_row)
        stops = in_a_row > self.options.max_bad_steps
        is_last = step == self.options.total_iter
        self._unreported += [number for number, _, _ in bad]
        if stops or is_last or in_a_row <= len(noted):  # warn at the start and end of consecutive bad steps
            self._warn_of_skipped()
        why = ""
        if bad:
            why = self._report(step, bad, batches, stops=stops)
            self._last_cause = why or self._last_cause
        self._bad_before = in_a_row > 0
        if not stops:
            self._check_loss_scale(step, [terms for _, _, terms in noted])
            if is_last:
                self.check_updated(step)
            return False
        limit = f"(train.max_bad_steps: {self.options.max_bad_steps})"
        fault = f"{in_a_row} steps in a row had {self._fault()} {limit}{why}"
        return self._end(step, step - in_a_row + 1, fault)

    def check_updated(self, step: int) -> None:
        """Raise RuntimeError if a run that ends with ``step`` has skipped all its steps."""
        if int(self.model.bad_steps_in_a_row) < step:
            return
        text = f"no step of {step} has updated the weights"
        scale = self.model.gradients.scale
        if scale is not None and float(scale) != FIRST_SCALE and not self._last_cause:
            log.warning("%s: float16 needs more steps to find its loss scale", text)
            return
        again = "" if self.folder.trial else " with --fresh"
        raise self._diverged(
            f"{text}: each had {self._fault()}{self._last_cause}. Correct that, and start again{again}."
        )

    def _check_loss_scale(self, step: int, steps: list[dict[str, Tensor]]) -> None:
        """Raise RuntimeError if a run in float16 no longer learns, although it skips too few steps to diverge."""
        if self.model.gradients.scale is None:
            return
        scale = float(self.model.gradients.scale)
        # omit discriminator-only steps
        trained = [terms for terms in steps if "total" in terms and "grad_norm" in terms]
        for norm in torch.stack([terms["grad_norm"] for terms in trained]).tolist() if trained else ():
            has_vanished = scale < FIRST_SCALE and norm * scale < torch.finfo(torch.float16).smallest_normal
            self._idle_steps = self._idle_steps + 1 if has_vanished or not math.isfinite(norm) else 0
            self._zero_steps = self._zero_steps + 1 if norm == 0 else 0
        if step == self.options.total_iter:  # until then, a loss scale that grows may still bring the gradient back
            self._idle_steps = max(self._idle_steps, self._zero_steps)
        never_learnt = self._idle_steps == step and scale == FIRST_SCALE  # the loss scale was not being searched
        ends_idle = step == self.options.total_iter and (never_learnt or self._idle_steps >= LAST_IDLE_STEPS)
        if ends_idle or self._idle_steps > max(self.options.max_bad_steps, LAST_IDLE_STEPS):
            raise self._diverged(
                f"step {step}: the last {self._idle_steps} steps have learnt nothing: their gradients overflowed or "
                f"vanished in train.precision: float16, at a loss scale of {scale:g}."
            )

    def check_weights(self, step: int) -> bool:
        """Before a save, stop or roll back the run if its weights are not finite; return whether it was rolled back."""
        if not dist.any_process(not self.model.finite()):
            return False
        return self._end(step, step, "weights, or their average, are not finite")

    def _end(self, step: int, first: int, fault: str) -> bool:
        if self.options.on_divergence.action == "roll_back":
            return self._roll_back(step, first, fault)
        if first == 1 and self._in_float16:  # no weight has changed, so the rate is not the cause
            raise self._diverged(f"step {step}: {fault}.")
        raise self._diverged(
            f"step {step}: {fault}. Continue from an earlier state (path.resume_state) with a lower "
            "train.optim_g.lr, or set train.on_divergence: {action: roll_back} to do so automatically. Add --keep."
        )

    def _diverged(self, text: str) -> RuntimeError:
        """Return the error that ends the run, and mark its folder, so that tables show it as diverged."""
        if self._in_float16:
            safe = "bfloat16 or float32" if half_precision(self.model.device) == "bfloat16" else "float32"
            text += f" Some networks overflow in float16: try train.precision: {safe}."
        if dist.is_main():
            with contextlib.suppress(OSError), atomic_write(self.folder.root / DIVERGED, "w") as file:
                file.write(f"{text}\n")
        return RuntimeError(text)

    def _fault(self) -> str:
        if self._drops:
            return "a gradient that is not finite, or offsets above train.offset_watch.limit"
        return "a gradient that is not finite"

    # ---------------------------------------------------------------- cause

    def _warn_of_skipped(self) -> None:
        if self._unreported:
            scale = self.model.gradients.scale
            precision = "" if scale is None else f" (train.precision: float16, loss scale {float(scale):g})"
            log.warning("%s had %s: the update was skipped%s", _steps(self._unreported), self._fault(), precision)
            self._unreported = []

    def _report(self, step: int, bad: list[Any], batches: list[Batch], *, stops: bool) -> str:
        """Examine the last of these bad steps, write a report, and return its summary; '' if there is no report.

        Unless the run stops, consecutive bad steps get only one report, and a run gets at most MOST_FILES.
        """
        steps = [number for number, _, _ in bad]
        scale = self.model.gradients.scale
        broken = not self._drops or any(not math.isfinite(float(terms["grad_norm"])) for _, _, terms in bad)
        is_news = False
        if dist.is_main() and broken and not self._bad_before:
            is_news = len(list((self.folder.root / BAD_STEPS).glob(bad_step_name("*")))) < MOST_FILES
        if not (stops or dist.any_process(is_news)):
            return ""
        last = steps[-1]
        try:
            if last != step:
                batches = self.read_again(last)
            found = examine(self.model, batches, last)
        except (OSError, ValueError, RuntimeError) as error:  # a failed report must not stop the run
            log.warning("could not examine step %d: %s", last, error)
            found = {"first_bad": None, "error": str(error)}
        values = [{"step": n, "keys": keys, "terms": _plain_numbers(terms)} for n, keys, terms in bad]
        ranks = dist.gather_json({"rank": dist.rank(), **found, "steps": values})
        if not stops and scale is not None and float(scale) > 1 and _only_backward(ranks):
            return ""  # overflows in the backward pass are normal while float16 finds its loss scale
        path = self.folder.root / BAD_STEPS / bad_step_name(last)
        factors = [group["lr_mul"] for group in self.model.optimizer.param_groups]
        content = {
            "step": last,
            "bad_steps": steps,
            "bad_steps_in_a_row": int(self.model.bad_steps_in_a_row),
            "noticed_after_step": step,
            "exact": last == step,
            "lr": {str(factor): self.model.rate(last) * factor for factor in factors},  # by train.lr_mul
            "loss_scale": None if scale is None else float(scale),
            "ranks": ranks,
        }
        if dist.is_main():
            try:
                path.parent.mkdir(exist_ok=True)
                with atomic_write(path, "w") as file:
                    json.dump(content, file, indent=1, allow_nan=False)
            except OSError as error:
                log.warning("%s: could not write it: %s", path, error)
        text = f"step {last}: {_cause(ranks)}; see {path}"
        log.warning("%s", text)
        return f"; {text}"

    # ---------------------------------------------------------------- rolling back

    def _roll_back(self, step: int, first: int, fault: str) -> bool:
        """Roll back to the newest state before step ``first``, and lower the learning rates from there on."""
        options = self.options.on_divergence
        before = self.model.roll_backs
        if len(before) >= options.max_roll_backs:
            times = f"{len(before)} times before (train.on_divergence.max_roll_backs: {options.max_roll_backs})"
            advice = "Lower train.optim_g.lr, and continue with --keep."
            raise self._diverged(f"step {step}: {fault}; the run was rolled back {times}. {advice}")
        target = dist.broadcast_json(self._target(first) if dist.is_main() else None)
        if target is None:
            advice = "Lower train.optim_g.lr, and start again with --fresh."
            raise self._diverged(f"step {step}: {fault}; no state from before step {first} to roll back to. {advice}")
        to = int(Path(target).stem)
        if dist.is_main():
            entry = {"at": step, "to": to, "lr_mul": options.lr_mul, "parts": self._parts}
            note_roll_backs(Path(target), [*before, entry])
            set_aside(self.folder, to)
        dist.barrier()
        self.has_rolled_back = True
        what = f"of {', '.join(self._parts) or 'all parameters'}"
        log.warning(
            "step %d: %s. Rolling back to step %d (%d of at most %d times); from there the rate %s is multiplied by %g",
            step, fault, to, len(before) + 1, options.max_roll_backs, what, options.lr_mul,
        )  # fmt: skip
        return True

    def _target(self, first: int) -> str | None:
        """Return the newest state from before a step, but not the same one twice in a row if there is an older one."""
        states = self.folder.states
        before = self.model.roll_backs
        path = newest_valid(states, before=first)
        if path is not None and before and int(path.stem) == before[-1]["to"]:
            path = newest_valid(states, before=before[-1]["to"]) or path
        return None if path is None else str(path)


def _judge_offsets(model: RestorationModel, states: Path, step: int) -> int:
    """Warn about offsets above train.offset_watch.limit since the last call, or stop the run. Waits for the device.

    Args:
        states: The folder of training states. A stop names the newest state from before the limit was exceeded.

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
    if steps_itself(model.options):  # such a class may build its own groups of parameters, and then refuses lr_mul
        return "lower the rate (train.optim_g.lr), warm up (train.warmup_iter)"
    part = "dcn" if "dcn" in layer else layer
    return (
        f"lower the rate of these layers (train.lr_mul: {{{part}: 0.1}}) or of all (train.optim_g.lr), warm up "
        "(train.warmup_iter)"
    )


def _cause(ranks: list[dict[str, Any]]) -> str:
    """Describe the first value that was not finite, in the first process that has found one."""
    culprit = next((rank for rank in ranks if rank["first_bad"]), None)
    if culprit is None:
        return describe_finding(None)
    if len(ranks) == 1:
        return describe_finding(culprit["first_bad"])
    return f"process {culprit['rank']}: {describe_finding(culprit['first_bad'])}"


def _only_backward(ranks: list[dict[str, Any]]) -> bool:
    return all(rank["first_bad"] is None or rank["first_bad"]["pass"] == "backward" for rank in ranks)


def _steps(steps: list[int]) -> str:
    if len(steps) > 1 and steps[-1] - steps[0] == len(steps) - 1:
        return f"steps {steps[0]} to {steps[-1]}"
    if len(steps) == 1:
        return f"step {steps[0]}"
    return f"steps {and_more(steps, MOST_NAMED)}"


def _plain_numbers(terms: dict[str, Tensor]) -> dict[str, float | str]:
    """Return values that JSON can hold: 'nan', 'inf' and '-inf' become text."""
    numbers = {name: float(value) for name, value in terms.items() if name != "skipped"}
    return {name: value if math.isfinite(value) else str(value) for name, value in numbers.items()}


# ---------------------------------------------------------------- the first non-finite value


def examine(model: RestorationModel, batches: Sequence[Batch], step: int) -> dict[str, Any]:
    """Repeat a step's forward and backward pass on this process, and check all values.

    Only the gradients are changed, which the next step clears: the weights are not updated, running statistics are
    restored, and processes exchange nothing. In float16 the current loss scale is used: if all values are finite then,
    the step had only failed because the loss scale was being adjusted.

    Returns:
        ``finite``: whether input, weights, outputs of all layers, loss and gradient were finite; ``bad_inputs``: the
        samples with non-finite values, as {"key", "tensor"}; ``first_bad``: the first finding, None if all is
        finite. Layers are ordered by execution in the forward pass, and by their gradients in the backward
        pass.
    """
    bad_inputs = [bad for batch in batches for bad in _bad_samples(model.prepare(batch))]
    watch = _LayerWatch(model)
    with watch, computing_alone(model):
        terms = model.accumulate(list(batches), step)
    gradients = [p.grad for network in watch.networks.values() for p in network.parameters() if p.grad is not None]
    gradients_finite = not gradients or _finite(torch.stack(torch_private.foreach_norm(gradients)).norm())
    losses = [name for name, value in terms.items() if not _finite(value)]
    bad_weights = _bad_weights(watch.networks)
    first: Finding | None = None
    if bad_inputs:
        first = {"pass": "input", "where": bad_inputs[0]["key"], "what": bad_inputs[0]["tensor"]}
    elif bad_weights:
        first = {"pass": "weights", "where": bad_weights[0], "what": "weights"}
    elif watch.forward:
        first = watch.forward
    elif losses:
        first = {"pass": "loss", "where": losses[0], "what": "value"}
    elif not gradients_finite:
        too_large = {"pass": "backward", "where": "all layers", "what": "norm, whose square overflows"}
        first = watch.backward or too_large
    finite = {
        "input": not bad_inputs,
        "weights": not bad_weights,
        "output": watch.forward is None,
        "loss": not losses,
        "gradient": gradients_finite,
    }
    return {"finite": finite, "bad_inputs": bad_inputs, "first_bad": first}


def describe_finding(finding: Finding | None) -> str:
    """Describe where the first non-finite value occurred."""
    if finding is None:
        return "all values were finite when the step was repeated"
    where, what = finding["where"], finding["what"]
    return {
        "input": f"the input is not finite: {what} of sample {where}",
        "weights": f"the weights are not finite: {where}",
        "forward": f"first not finite: the {what} of {where}",
        "loss": f"the network's output is finite, the loss is not: {where}",
        "backward": f"the loss is finite, the gradient is not, first: the {what} of {where}",
    }[finding["pass"]]


class _LayerWatch:
    """Context manager that records the first non-finite value of the forward pass, and that of the backward pass."""

    def __init__(self, model: RestorationModel) -> None:
        self.networks = model.trained_networks()
        self.forward: Finding | None = None
        self.backward: Finding | None = None
        self._handles = contextlib.ExitStack()

    def __enter__(self) -> "_LayerWatch":
        for prefix, network in self.networks.items():
            for name, module in network.named_modules():
                layer = ".".join(filter(None, (prefix, name)))
                self._handles.enter_context(module.register_forward_hook(functools.partial(self._done, layer)))
            for name, parameter in network.named_parameters():
                if parameter.requires_grad:
                    handle = parameter.register_hook(functools.partial(self._came_back, f"{prefix}.{name}", "gradient"))
                    self._handles.enter_context(handle)
        return self

    def __exit__(self, *_: object) -> None:
        self._handles.close()

    def _done(self, layer: str, module: nn.Module, arguments: tuple[Any, ...], output: Any) -> None:
        named = f"{layer} ({type(module).__name__})"
        for tensor in _tensors(output):
            if self.forward is None and not _finite(tensor):
                seen = all(_finite(argument) for argument in _tensors(arguments))
                what = "output" if seen else "output, and before it the input"
                self.forward = {"pass": "forward", "where": named, "what": what}
            if tensor.requires_grad and not is_in_backward_pass():  # not during recomputation
                tensor.register_hook(functools.partial(self._came_back, named, "gradient with respect to the output"))

    def _came_back(self, where: str, what: str, gradient: Tensor) -> None:
        if self.backward is None and not _finite(gradient):
            self.backward = {"pass": "backward", "where": where, "what": what}


def _bad_samples(batch: Mapping[str, Any]) -> list[dict[str, str]]:
    """Return the samples of a batch with non-finite values, and the tensor that contains them."""
    return [
        {"key": str(batch["key"][i]), "tensor": name}
        for name, value in batch.items()
        if isinstance(value, Tensor) and value.dim() and len(value) == len(batch["key"]) and not _finite(value)
        for i, sample in enumerate(value)
        if not _finite(sample)
    ]


def _bad_weights(networks: Mapping[str, nn.Module]) -> list[str]:
    states = {prefix: network.state_dict() for prefix, network in networks.items()}
    return [f"{p}.{name}" for p, state in states.items() for name, value in state.items() if not _finite(value)]


def _tensors(tree: Any) -> list[Tensor]:
    return [leaf for leaf in torch_private.tree_leaves(tree) if isinstance(leaf, Tensor)]


def _finite(value: Tensor | None) -> bool:
    return value is None or bool(torch.isfinite(value.detach()).all())
