"""Run an export beside its network, and compare their results."""

import logging
import math
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import torch
from torch import Tensor

from vsr.inference.export_forms import Form
from vsr.interfaces import outputs_of
from vsr.utils.torch_private import tree_leaves

log = logging.getLogger(__name__)

MOST_CHECKED_PIXELS = 1 << 20  # a larger frame may take minutes and all memory

Run = Callable[[Sequence[Tensor]], Any]  # runs a network or its export on the inputs of a form


class UntraceableError(ValueError):
    """A network cannot be traced with these dynamic axes."""

    def __init__(self, form: Form, error: Exception) -> None:
        what = f"with a dynamic {' and '.join(form.dynamic)}" if form.dynamic else "at a fixed size"
        advice = form.advice if form.dynamic else "Its forward must not depend on values of tensors"
        self.reason = f"{form.name}: expected a network that torch.export can trace {what}, but: {first_words(error)}."
        super().__init__(f"{self.reason} {advice}.")


def first_words(error: BaseException) -> str:
    """Return the first meaningful line of a message, or else the error's type."""
    lines = [line.strip(" -") for line in str(error).splitlines() if line.strip()]
    if len(lines) > 1 and lines[0].startswith("Constraints violated"):  # the next line has the details
        lines = lines[1:]
    return (lines[0] if lines else type(error).__name__).rstrip(".")[:300]


def try_out(form: Form) -> Any:
    """Return the result of the network for the form's inputs."""
    inputs = form.tensors()
    try:
        return form.call(form.network, inputs)
    except (ValueError, RuntimeError) as error:
        shapes = " and ".join(str(tuple(x.shape)) for x in inputs)
        advice = " Its method example_inputs may give other extra inputs." if form.spec.extra_inputs else ""
        raise ValueError(f"{form.name}: expected to run on {shapes} before its export, but: {error}{advice}") from error


def compare(
    run: Run, form: Form, inputs: Sequence[Sequence[Tensor]], tolerance: float, what: str, *, half: bool = False
) -> float:
    """Return the largest relative difference; raise RuntimeError if it is above ``tolerance``."""
    largest = 0.0
    for given in inputs:
        results = tensors_of(run(in_half(given) if half else given))
        expected = tensors_of(form.call(form.network, given))
        for got, wanted in zip(results.values(), expected.values(), strict=True):
            got = got.double().cpu()
            wanted = wanted.double().cpu()
            if got.shape != wanted.shape:
                raise RuntimeError(f"{form.name}: expected {tuple(wanted.shape)} of {what}, got {tuple(got.shape)}.")
            difference = float((got - wanted).abs().max() / max(1.0, float(wanted.abs().max())))
            largest = max(largest, difference)
            if not difference <= tolerance:
                raise RuntimeError(
                    f"{form.name}: expected {what} to differ from the network by {tolerance:g} at most, "
                    f"got {difference:.3g} for an input of {tuple(given[0].shape)}. Nothing was written."
                )
    return largest


def compare_at_turns(run: Run, form: Form, tolerance: float, what: str, *, half: bool = False) -> float:
    """Like ``_compare``, beyond each size at which the network changes its computation; raise UntraceableError."""
    largest = 0.0
    for (height, width), condition in form.turns:
        if height * width > MOST_CHECKED_PIXELS:
            continue
        try:
            largest = max(largest, compare(run, form, [form.shaded((height, width))], tolerance, what, half=half))
        except Exception as error:  # also pybind types of onnxruntime
            reason = f"its trace holds only if {condition}, and not for {height} rows and {width} columns"
            raise UntraceableError(form, ValueError(reason)) from error
    return largest


def limits_of(form: Form) -> tuple[str, ...]:
    return tuple(turn.condition for turn in form.turns if math.prod(turn.size) > MOST_CHECKED_PIXELS)


def onnx_runner(content: bytes) -> tuple[Run, str]:
    """Return a function that runs an ONNX model on tensors, and its name."""
    import onnx

    try:
        import onnxruntime
    except ImportError:
        log.info("onnxruntime is not installed; comparing with the slow reference evaluator")
    else:
        try:
            options = onnxruntime.SessionOptions()
            options.log_severity_level = 3
            session: Any = onnxruntime.InferenceSession(content, options, providers=["CPUExecutionProvider"])
            names = [value.name for value in session.get_inputs()]
            return _by_name(session, names), f"onnxruntime {onnxruntime.__version__}"
        except Exception as error:  # pybind types, for an operator that this version lacks
            log.info("onnxruntime cannot run the model; using the slow reference evaluator: %s", first_words(error))
    from onnx.reference import ReferenceEvaluator

    model = onnx.load_from_string(content)
    names = [value.name for value in model.graph.input]
    return _by_name(ReferenceEvaluator(model), names), f"onnx.reference {onnx.__version__}"


def _by_name(session: Any, names: list[str]) -> Run:
    def run(inputs: Sequence[Tensor]) -> list[Tensor]:
        given = {name: x.cpu().numpy() for name, x in zip(names, inputs, strict=True)}
        return [torch.from_numpy(y) for y in session.run(None, given)]

    return run


def tensors_of(result: Any) -> dict[str, Tensor]:
    """Return the tensors of a network's result by name: those of a list in their order, of a dict 'restored' first."""
    outputs = outputs_of(result)
    if isinstance(result, Mapping):
        outputs = {"restored": outputs["restored"], **outputs}
    tensors = {}
    for name, output in outputs.items():
        if isinstance(output, Tensor):
            tensors[name] = output
        else:  # such as a list of flows
            inner = [leaf for leaf in tree_leaves(output) if isinstance(leaf, Tensor)]
            tensors |= {f"{name}_{i}": tensor for i, tensor in enumerate(inner)}
    return tensors


def in_half(inputs: Sequence[Tensor]) -> tuple[Tensor, ...]:
    return tuple(x.half() if x.is_floating_point() else x for x in inputs)
