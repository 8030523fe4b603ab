"""Export networks as torch.export programs and ONNX models, and compare the result with the original network.

The modulated deformable convolution becomes ONNX's DeformConv (opset 19 and later), which has the same layout of
offsets and masks as vsr: (dy, dx) of tap 0, of tap 1, ..., one deformable group after another. For runtimes without
DeformConv, the operator can be exported as GridSample and a convolution.
"""

import contextlib
import copy
import functools
import inspect
import io
import logging
import operator
import warnings
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import torch
from torch import Tensor, nn
from torch.export import ExportedProgram, ShapesCollection

from vsr.inference.export_forms import MOST_CHECKED_PIXELS, Form, FreeForm, pooled_for_any_size, turns_of
from vsr.inference.inputs import evaluating, frames_first
from vsr.interfaces import outputs_of, spec_of
from vsr.ops import library
from vsr.ops.bicubic import bicubic_filters
from vsr.ops.deform_definition import by_grid_sample
from vsr.ops.folding import folded
from vsr.utils.files import atomic_write
from vsr.utils.precision import full_float32
from vsr.utils.torch_private import tree_leaves

log = logging.getLogger(__name__)

DEFORM_CONV_OPSET = 19  # the first opset with DeformConv
LEAST_OPSET = 18  # minimum of torch's exporter
HALF_TOLERANCE = 0.05  # allowed difference of float16 from float32: above rounding errors, far below an overflow

BICUBIC = torch.ops.aten.upsample_bicubic2d.vec
REACH = 2  # pixels to each side that bicubic interpolation reads
SCALES = (2, 3, 4)

Run = Callable[[Sequence[Tensor]], Any]  # runs a network or its export on the inputs of a form


@dataclass(frozen=True)
class Exported:
    """The result of an export.

    Args:
        inputs: Shape of each input, such as '(batch, 5, 3, 4*height, 4*width)'; extra inputs with their names.
        step: A dynamic height and width must be multiples of this; 0: the size is fixed.
        opset: The operator set of the ONNX model; 0 for a program.
        checked_by: The runtime used for the comparison: 'torch', 'onnxruntime 1.31.1' or 'onnx.reference 1.23.2'.
        difference: The largest value of max|export - network| / max(1, max|network|) over all comparisons.
        outputs: Names of the outputs of an ONNX model whose network returns a dict or a list.
        limits: Conditions on the size, such as 'height*width <= 4000000'. Beyond them the network takes another branch
            than the export. Such frames were too large to compare.
    """

    inputs: tuple[str, ...]
    step: int
    opset: int
    checked_by: str
    difference: float
    outputs: tuple[str, ...] = ()
    limits: tuple[str, ...] = ()

    def __str__(self) -> str:
        kind = f"ONNX opset {self.opset}" if self.opset else "torch.export program"
        outputs = f", outputs {', '.join(self.outputs)}" if self.outputs else ""
        limits = f"; use it only if {' and '.join(self.limits)}: the network has such a limit" if self.limits else ""
        return (
            f"{kind}, input {' and '.join(self.inputs)}{outputs}, differs from the network by {self.difference:.1e} "
            f"(run by {self.checked_by}){limits}"
        )


@library.job()
def export_program(
    network: nn.Module,
    size: Sequence[int],
    *,
    batch: int = 1,
    num_frame: int | None = None,
    channels: int | None = None,
    dynamic: Sequence[str] = (),
    tolerance: float = 1e-4,
) -> tuple[ExportedProgram, Exported]:
    """Trace a network into a torch.export program, in eval mode, and compare the two.

    ``save_program`` writes it. Import vsr.ops before loading it with torch.export.load. It is called like the
    network, with the ``extra_inputs`` as keywords, and returns what the network returns.

    Args:
        network: Any registered network, or one with the same attributes (temporal, size_multiple, min_size).
        size, batch: The (height, width) of the input in pixels, and its batch size.
        num_frame: Frames of the input for a clip network; a window network has a fixed number.
        channels: The channels of the input; None: the network's attribute, else 3.
        dynamic: Axes that may change at run time: 'batch', 'size', or both. The number of frames is always
            fixed, because networks loop over them.
        tolerance: Maximum of ``Exported.difference``.

    Raises:
        ValueError: The network cannot be traced like this, or the arguments do not fit it; the message explains why.
        RuntimeError: The program's output differs from the network's.
    """
    network = frames_first(folded(network))
    with evaluating(network), torch.no_grad(), full_float32():
        form = Form(network, size, batch, num_frame, channels, dynamic)
        form.try_out()
        if form.spec.extra_inputs:
            network = _WithNamedInputs(network, form.argument_names, only_tensors=False)
        program = _trace(network, form)
        run = functools.partial(form.call, program.module())
        try:
            difference = compare(run, form, form.checks(), tolerance, "the program")
        except AssertionError as error:  # a condition on sizes that only fails at run time
            raise UntraceableError(form, error) from error
        difference = max(difference, compare_at_turns(run, form, tolerance, "the program"))
    return program, Exported(form.names(), form.step, 0, "torch", difference, limits=form.limits())


def save_program(program: ExportedProgram, path: str | Path) -> None:
    """Write a program atomically as a .pt2 file, without its stack traces: they name folders of this machine."""
    for module in program.graph_module.modules():
        for node in module.graph.nodes if isinstance(module, torch.fx.GraphModule) else ():
            node.meta.pop("stack_trace", None)
    content = io.BytesIO()
    with _quiet():
        torch.export.save(program, content)
    _write(path, content.getvalue())


def _write(path: str | Path, content: bytes) -> None:
    Path(path).parent.mkdir(parents=True, exist_ok=True)
    with atomic_write(Path(path)) as file:
        file.write(content)


@library.job()
def export_onnx(
    network: nn.Module,
    path: str | Path,
    size: Sequence[int],
    *,
    batch: int = 1,
    num_frame: int | None = None,
    channels: int | None = None,
    dynamic: Sequence[str] = (),
    opset: int = 20,
    precision: str = "float32",
    deform: str = "DeformConv",
    tolerance: float = 1e-4,
) -> Exported:
    """Write a network as an ONNX model, and compare the model's output with the network's.

    The model runs in onnxruntime's CPU provider if that is installed, else in the much slower reference evaluator
    of the onnx package: then keep ``size`` small.

    The network's ``extra_inputs`` become further inputs with their names. Each tensor in a dict or list that it returns
    becomes an output; the picture is called 'restored'.

    Args:
        path: The file to write; it only appears after a successful comparison.
        opset: Version of ONNX's standard operators; 19 or more with DeformConv.
        precision: The precision of weights, input and output: 'float32', or 'float16', which may differ by
            ``HALF_TOLERANCE``.
        deform: The operator for deformable convolutions: 'DeformConv' or 'GridSample'.
        others: See ``export_program``.

    Raises:
        ValueError: ONNX does not support the network, the arguments do not fit it, or a package is missing.
        RuntimeError: The model's output differs from the network's.
    """
    network = frames_first(folded(network))
    temporal = spec_of(network).temporal

    def write(kind: type[Form]) -> Exported:
        form = kind(network, size, batch, num_frame, channels, dynamic)
        return write_onnx(form, path, opset=opset, precision=precision, deform=deform, tolerance=tolerance)

    if "size" not in dynamic or temporal == "image":
        return write(Form)
    # Try ``Form`` first, since it is valid for all sizes. A flow pyramid often rules it out.
    if temporal == "window":
        with contextlib.suppress(UntraceableError):
            return write(Form)
    return write(FreeForm)


def write_onnx(form: Form, path: str | Path, *, opset: int, precision: str, deform: str, tolerance: float) -> Exported:
    """Write the network of a form as ``export_onnx`` does."""
    translations = onnx_translations()
    network = form.network
    if opset < LEAST_OPSET:
        raise ValueError(f"opset: expected {LEAST_OPSET} or more, got {opset}.")
    if precision not in ("float32", "float16"):
        raise ValueError(f"precision: expected float32 or float16, got {precision!r}.")
    if deform not in ("DeformConv", "GridSample"):
        raise ValueError(f"deform: expected DeformConv or GridSample, got {deform!r}.")
    with evaluating(network), torch.no_grad(), full_float32():
        half = precision == "float16"
        if half:  # on a CPU onnxruntime computes float16 in float32, so only PyTorch shows an overflow
            network = copy.deepcopy(network).half()
            tolerance = max(tolerance, HALF_TOLERANCE)
            compare(
                functools.partial(form.call, network), form, form.checks(), tolerance, "its float16 form", half=True
            )
        outputs: tuple[str, ...] = ()
        result = form.try_out()
        if form.output_names is None and (form.spec.extra_inputs or not isinstance(result, Tensor)):
            form.input_names = form.argument_names
            network = _WithNamedInputs(network, form.argument_names, only_tensors=True)
            form.output_names = outputs = tuple(_output_names(result, form.input_names))
        program = _trace(network, form, half=half)
        deformable = {node.target for node in program.graph.nodes} & translations.keys()
        if deformable and deform == "GridSample":
            with _quiet():
                program = program.run_decompositions(dict.fromkeys(deformable, by_grid_sample))
        elif deformable and opset < DEFORM_CONV_OPSET:
            raise ValueError(f"opset: expected {DEFORM_CONV_OPSET} or more, the first with DeformConv, got {opset}.")
        model = _translate(form, program, translations, opset)
        form.name_axes(model)
        content = model.SerializeToString()
        run, runner = onnx_runner(content)
        what = f"the ONNX model in {runner}"
        try:
            difference = compare(run, form, form.checks(), tolerance, what, half=half)
        except Exception as error:  # also pybind types of onnxruntime
            # The trace has fixed a branch that is only right for some sizes.
            if isinstance(form, FreeForm):
                raise UntraceableError(form, error) from error
            raise
        difference = max(difference, compare_at_turns(run, form, tolerance, what, half=half))
    _write(path, content)
    return Exported(form.names(), form.step, opset, runner, difference, outputs, form.limits())


def onnx_translations() -> dict[Callable[..., Any], Callable[..., Any]]:
    """Return the ``custom_translation_table`` with vsr's operators for ``torch.onnx.export``.

    Raises:
        ValueError: onnx or onnxscript is not installed.
    """
    try:
        import onnx  # noqa: F401
        from onnxscript import opset19
    except ImportError as error:
        raise ValueError(
            f"ONNX: expected the packages onnx and onnxscript: pip install onnx onnxscript onnxruntime ({error})"
        ) from error

    def deform_conv(
        x: Any, offset: Any, mask: Any, weight: Any, bias: Any, stride: Any, padding: Any, dilation: Any,
        groups: int, deform_groups: int,
    ) -> Any:  # fmt: skip
        offset = opset19.CastLike(offset, x)  # ONNX needs one dtype, and adding a flow makes offsets float32
        return opset19.DeformConv(
            x, weight, offset, bias, mask, strides=stride, pads=[*padding, *padding], dilations=dilation,
            group=groups, offset_group=deform_groups,
        )  # fmt: skip

    return {torch.ops.vsr.modulated_deform_conv2d.default: deform_conv}


class _WithNamedInputs(nn.Module):
    """Calls a network through a signature that names each input: torch.export has no dynamic axes for ``**extras``.

    Args:
        only_tensors: Return a tuple of the result's tensors, because ONNX has neither dicts nor other values.
    """

    def __init__(self, network: nn.Module, names: Sequence[str], *, only_tensors: bool) -> None:
        super().__init__()
        self.network = network

        def forward(*pictures: Tensor, **extras: Tensor) -> Any:
            result = self.network(*pictures, **extras)
            return tuple(tensors_of(result).values()) if only_tensors else result

        parameters = [inspect.Parameter(name, inspect.Parameter.POSITIONAL_OR_KEYWORD) for name in names]
        forward.__signature__ = inspect.Signature(parameters)  # type: ignore[attr-defined]
        self.forward = forward


def _trace(network: nn.Module, form: Form, *, half: bool = False) -> ExportedProgram:
    """Trace a network, and record in ``form.turns`` the sizes at which it takes other branches."""
    form.find_step()
    if form.step:
        network, form.turns = pooled_for_any_size(network, form.dynamic_side)
    inputs = in_half(form.traced()) if half else form.traced()
    shapes: Any = ShapesCollection()  # type: ignore[no-untyped-call]
    for tensor, axes in zip(inputs, form.shapes(), strict=True):
        shapes[tensor] = axes
    try:
        with _quiet():
            program = torch.export.export(
                network, *form.arguments(inputs), dynamic_shapes=shapes if form.dynamic else None
            )
    except Exception as error:  # torch raises many types, few of which are public
        raise UntraceableError(form, error) from error
    if form.step:
        form.turns += turns_of(program, form.dynamic_side)
    return program


def _translate(form: Form, program: ExportedProgram, translations: dict[Any, Any], opset: int) -> Any:
    """Return the onnx.ModelProto of a program."""
    from onnxscript import opset18 as op

    # This divides sizes. The exporter's own version rounds towards zero, which breaks -(-a // b).
    def floor_divide(a: Any, b: Any) -> Any:
        return op.Div(op.Sub(a, op.Mod(a, b)), b)

    translations = translations | bicubic_translation(program)
    if isinstance(form, FreeForm):
        translations[operator.floordiv] = floor_divide
    try:
        with _quiet():
            made = torch.onnx.export(
                program, dynamo=True, opset_version=opset, custom_translation_table=translations, verbose=False,
                input_names=form.input_names, output_names=form.output_names,
            )  # fmt: skip
    except Exception as error:  # see _trace
        cause: BaseException = error
        while cause.__cause__ is not None:
            cause = cause.__cause__
        raise ValueError(
            f"{form.name}: expected a network of operators that ONNX has, but: {first_words(cause)}. "
            "Export a torch.export program instead."
        ) from error
    assert made is not None, "torch.onnx.export returns a program unless it is given a file"
    graphs: list[Any] = [made.model.graph, *made.model.functions.values()]
    for graph in graphs:
        for node in graph.all_nodes():
            node.metadata_props.clear()  # stack traces, which name folders of this machine
    return made.model_proto


def _output_names(result: Any, input_names: Sequence[str]) -> list[str]:
    """Return the names of a result's tensors; in ONNX an output cannot have the name of an input."""
    return [f"{name}_out" if name in input_names else str(name) for name in tensors_of(result)]


@contextlib.contextmanager
def _quiet() -> Iterator[None]:
    """Suppress the exporters' messages about unneeded packages and their own deprecations."""
    logger = logging.getLogger("torch.onnx")
    level = logger.level
    logger.setLevel(logging.ERROR)
    try:
        with warnings.catch_warnings():
            warnings.simplefilter("ignore")
            yield
    finally:
        logger.setLevel(level)


# ---------------------------------------------------------------- bicubic enlargement in ONNX


def bicubic_translation(program: ExportedProgram) -> dict[Callable[..., Any], Callable[..., Any]]:
    """Return an entry for ``custom_translation_table`` if all bicubic calls of a program are plain x2, x3 or x4.

    The entry exports them as a convolution and a pixel shuffle. On a CPU, ONNX Runtime's cubic Resize at x4 takes
    longer than all the layers of a small network.
    """
    graphs = [module.graph for module in program.graph_module.modules() if isinstance(module, torch.fx.GraphModule)]
    calls = [node for graph in graphs for node in graph.nodes if node.target is BICUBIC]
    return {BICUBIC: _enlarge} if all(_is_plain_enlargement(*call.args) for call in calls) else {}


def _is_plain_enlargement(x: Any, size: Any, align_corners: Any, factors: Any) -> bool:
    has_fixed_channels = isinstance(x.meta["val"].shape[1], int)
    has_whole_scale = size is None and factors[0] == factors[1] and factors[0] in SCALES
    return has_fixed_channels and has_whole_scale and not align_corners


def _enlarge(x: Any, size: Any, align_corners: Any, factors: Sequence[float]) -> Any:
    from onnxscript import ir
    from onnxscript import opset18 as op

    del size, align_corners  # see _is_plain_enlargement
    channels, scale = x.shape[1], int(factors[0])
    values: Any = ir.tensor(bicubic_filters(scale).repeat(channels, 1, 1, 1).numpy())
    filters: Any = op.Constant(value=values)
    border: Any = op.Constant(value_ints=2 * [0, 0, REACH, REACH])
    padded = op.Pad(x, border, mode="edge")
    places = op.Conv(padded, op.CastLike(filters, x), group=channels)
    return op.DepthToSpace(places, blocksize=scale, mode="CRD")


# ---------------------------------------------------------------- compare an export with its network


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
    """Call ``compare`` at each size where the network changes its computation; raise UntraceableError if one fails."""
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
        except Exception as error:  # onnxruntime raises pybind errors for an operator that it lacks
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
    """Return the tensors of a network's result by name. A list keeps its order; a dict starts with 'restored'."""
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
