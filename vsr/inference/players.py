"""Export networks as video players expect them: one ``input`` (1, c*t, h, w) of any size, and one ``output``.

In shapes, t is the number of frames, c the channels of a frame, h and w its size, and s the scale. The conventions come
from vs-mlrt, which runs ONNX models in VapourSynth and mpv.
"""

import logging
from collections.abc import Sequence
from pathlib import Path
from string import Template
from typing import Any

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.inference.descriptor import RunMode, describe_network
from vsr.inference.export import Exported, UntraceableError, write_onnx
from vsr.inference.export_forms import CHECKED, Form, FreeForm
from vsr.inference.inputs import evaluating, frames_first
from vsr.interfaces import Chunk, RecurrentNetwork, outputs_of, spec_of
from vsr.interfaces.propagation import is_backward
from vsr.ops import library
from vsr.ops.comparison import agree, noise
from vsr.ops.folding import folded
from vsr.utils.files import atomic_write
from vsr.utils.provenance import Seal
from vsr.utils.torch_private import tree_flatten, tree_unflatten

log = logging.getLogger(__name__)

CLIP_FRAMES = 9  # default for clip networks; the script keeps the inner 5
SIGNATURE = "# vsr export replaces this script only while it has this digest: {}\n"
SEAL = Seal(SIGNATURE, at_start=True)


class Played(nn.Module):
    """Maps frames (1, c*t, h, w) to the network's restored frame or frames, (1, c*n, s*h, s*w), for any size."""

    def __init__(self, network: nn.Module, frames: int, *, center_frame: bool = False) -> None:
        super().__init__()
        self.network = network
        self.frames = frames
        self.center_frame = center_frame
        self.spec = spec_of(network)
        self.takes = self.spec.temporal
        self.channels = self.spec.input_channels
        self.multiple = self.spec.size_multiple
        self.min_size = max(self.spec.min_size, self.multiple)

    def forward(self, x: Tensor) -> Tensor:
        padded = self.padded(x)
        frames = padded if self.takes == "image" else padded.unflatten(1, (self.frames, self.channels))
        out = outputs_of(self.network(frames))["restored"]
        if self.takes == "clip":
            out = out[:, self.frames // 2] if self.center_frame else out.flatten(1, 2)
        return self.cropped(out, padded, x)

    def padded(self, x: Tensor) -> Tensor:
        """Mirror frames to the network's multiples as ``pad_for`` does, in a way that can be traced for any size."""
        rows, columns = ((side + self.multiple - 1) // self.multiple * self.multiple - side for side in x.shape[2:])
        return x if self.multiple == 1 else F.pad(x, (0, columns, 0, rows), mode="reflect")

    def cropped(self, out: Tensor, padded: Tensor, x: Tensor) -> Tensor:
        scale = int(out.shape[3] // padded.shape[3])
        return out if self.multiple == 1 else out[..., : scale * x.shape[2], : scale * x.shape[3]]


class WithState(Played):
    """Maps a frame (1, c, h, w) and a state to the restored frame and the next state; zeros start a clip.

    The state (1, n, h, w), with sides rounded up to the network's multiples, holds the previous frame and the states
    of the branches.
    """

    network: RecurrentNetwork

    def __init__(self, network: RecurrentNetwork) -> None:
        super().__init__(network, 1)
        side = self.spec.valid_side(16)
        like = next(network.parameters(), torch.empty(0))
        with torch.no_grad(), evaluating(network):
            leaves, self.layout = tree_flatten(self.step(like.new_zeros(1, self.channels, side, side), None)[1])
        if not all(isinstance(leaf, Tensor) and leaf.shape[2:] == (side, side) for leaf in leaves):
            raise ValueError("state: expected tensors of the frames' size as the network's state, got others.")
        self.widths = [self.channels, *(leaf.shape[1] for leaf in leaves)]
        self.starts_otherwise = False
        if not self._agrees_with_network(side):
            self.starts_otherwise = True  # a missing state differs from zeros, so compute both
            if not self._agrees_with_network(side):
                raise ValueError("state: expected a network that needs only its state and the previous frame.")

    def _agrees_with_network(self, side: int) -> bool:
        """Return whether restoring a short clip frame by frame matches ``forward``; True if the network rejects it."""
        clip = noise(1, 3, self.channels, side, side)
        return agree(self, lambda own, x: own.network(x), WithState.frame_by_frame, [(clip,)]) is not False

    def step(self, frame: Tensor, state: Tensor | None) -> tuple[Tensor, list[Any]]:
        """Return the restored frame, and the state that each branch leaves."""
        chunk = Chunk(range(1), range(1), exact=True)
        branches = self.network.branches
        if state is not None:
            previous, *leaves = state.split(self.widths, 1)
            states = tree_unflatten(leaves, self.layout)
            chunk.states = {branch: (previous, own) for branch, own in zip(branches, states, strict=True)}
        (out,) = self.network.propagate(frame[:, None], chunk)
        return out, [chunk.final_states[branch][1] for branch in branches]

    def forward(self, x: Tensor, state: Tensor) -> tuple[Tensor, Tensor]:  # type: ignore[override]
        frame = self.padded(x)
        results = tree_flatten(self.step(frame, state))[0]
        if self.starts_otherwise:
            fresh = tree_flatten(self.step(frame, None))[0]
            started = state.abs().max() > 0
            results = [torch.where(started, *pair) for pair in zip(results, fresh, strict=True)]
        return self.cropped(results[0], frame, x), torch.cat((frame, *results[1:]), 1)

    def empty_state(self, x: Tensor) -> Tensor:
        return x.new_zeros(1, sum(self.widths), *map(self.spec.valid_side, x.shape[2:]))

    def frame_by_frame(self, clip: Tensor) -> Tensor:
        restored = []
        state = self.empty_state(clip[:, 0])
        for frame in clip.unbind(1):
            out, state = self(frame, state)
            restored.append(out)
        return torch.stack(restored, 1)


class _StateForm(FreeForm):
    network: WithState

    def tensors(self, size: Sequence[int] | None = None, *, more: int = 0) -> tuple[Tensor, ...]:
        """Return a frame and a state. The state is zeros at the form's own size, else the state after one frame."""
        (x,) = super().tensors(size)
        state = self.network.empty_state(x)
        if size is not None and tuple(size) != self.size:
            _, state = self.network(x.flip(3), state)
        return x, state

    def traced(self) -> tuple[Tensor, ...]:
        x = super().traced()[0]
        return x, self.network.empty_state(x)

    def shapes(self) -> tuple[dict[int, Any], ...]:
        return 2 * super().shapes()

    def axes(self) -> list[list[str]]:
        rounded = f"_up_to_{self.network.multiple}n" if self.network.multiple > 1 else ""
        return [*super().axes(), ["1", str(sum(self.network.widths)), f"height{rounded}", f"width{rounded}"]]


def for_players(
    network: nn.Module,
    *,
    num_frame: int | None = None,
    center_frame: bool = False,
    state: bool = False,
    fade: bool = False,
) -> Played:
    """Return a network in the layout of players, for ``export_for_players`` and ``write_script``.

    Args:
        network: A network for images, windows or clips, grey or RGB.
        num_frame: Frames that a clip network gets, and returns, at once; None: ``CLIP_FRAMES``.
        center_frame: A clip network returns only the centre frame, as a window network does.
        state: See ``WithState``; for recurrent networks that only look back.
        fade: Use ``RecurrentNetwork.stabilized``.

    Raises:
        ValueError: The arguments do not fit the network.
    """
    name = type(network).__name__
    descriptor = describe_network(network)
    network = frames_first(folded(network))
    spec = spec_of(network)
    channels = spec.input_channels
    if descriptor.required_extras:
        raise ValueError(
            f"{name}: expected a default for its extra input {', '.join(descriptor.required_extras)}, because players "
            "pass only frames. Give it one in forward, or export without --layout players."
        )
    if spec.extra_inputs:
        log.info("%s is exported with the default of its extra input %s", name, ", ".join(spec.extra_inputs))
    if spec.kind != "restoration" or channels not in (1, 3):
        got = f"the kind {spec.kind} with {channels} channels"
        raise ValueError(f"{name}: expected a network that restores grey or RGB frames for players, got {got}.")
    if fade:
        if not isinstance(network, RecurrentNetwork):
            raise ValueError(f"fade: expected a recurrent network, got {name}. Remove it.")
        network = network.stabilized()
    if state:
        loops = descriptor.mode is RunMode.LOOP
        if not (loops and isinstance(network, RecurrentNetwork) and _only_looks_back(network)):
            raise ValueError(f"state: expected a recurrent network that only looks back, got {name}. Remove it.")
        if num_frame is not None or center_frame:
            raise ValueError("num_frame, center_frame: expected neither with state, which takes one frame.")
        return WithState(network)
    if spec.temporal != "clip":
        own = spec.num_frame if spec.temporal == "window" and spec.num_frame else 1
        if num_frame not in (None, own):
            raise ValueError(f"num_frame: expected {own}, the frames that {name} takes, got {num_frame}. Remove it.")
        return Played(network, own)
    frames = CLIP_FRAMES if num_frame is None else num_frame
    if frames < 1 or (center_frame and frames % 2 == 0):
        raise ValueError(f"num_frame: expected {'an odd' if center_frame else 'a'} number from 1 up, got {frames}.")
    return Played(network, frames, center_frame=center_frame)


def _only_looks_back(network: RecurrentNetwork) -> bool:
    return not network.context and not any(map(is_backward, network.branches))


@library.job()
def export_for_players(
    played: Played,
    path: str | Path,
    size: Sequence[int] | None = None,
    *,
    opset: int = 20,
    precision: str = "float32",
    deform: str = "GridSample",
    tolerance: float = 1e-4,
) -> Exported:
    """Write the result of ``for_players`` as an ONNX model for any size, and compare the two; see ``export_onnx``.

    Args:
        size: A (height, width) at which to compare, too. If the network cannot be exported with a dynamic size, the
            model is exported for this size only.
    """

    def write(kind: type[Form], dynamic: Sequence[str]) -> Exported:
        form = kind(played, size or CHECKED[0], 1, None, played.frames * played.channels, dynamic)
        form.name = type(played.network).__name__
        form.advice = "Export it for one size: --size HEIGHT WIDTH" if kind is FreeForm else "Export it without state"
        has_state = isinstance(played, WithState)
        form.input_names = ["input", "state"] if has_state else ["input"]
        form.output_names = ["output", "next_state"] if has_state else ["output"]
        return write_onnx(form, path, opset=opset, precision=precision, deform=deform, tolerance=tolerance)

    if isinstance(played, WithState):
        return write(_StateForm, ["size"])
    try:
        return write(FreeForm, ["size"])
    except UntraceableError as error:
        if size is None:
            raise
        log.info("the model is for %dx%d only. %s", size[1], size[0], error.reason)
    return write(Form, [])


def write_script(played: Played, model: str | Path, *, precision: str = "float32") -> bool:
    """Write the VapourSynth script beside a model. Return False, and keep the file, if the user wrote or edited it."""
    path = Path(model).with_suffix(".vpy")
    if path.exists():
        found = path.read_bytes() if path.is_file() else b""
        if not SEAL.is_intact(found):
            return False
    whole = played.takes == "clip" and not played.center_frame
    half = precision == "float16"
    text = Template(Path(__file__).with_name("player.vpy").read_text(encoding="utf-8")).substitute(
        model=ascii(Path(model).name), frames=played.frames, whole=whole, grey=played.channels == 1, half=half
    )
    with atomic_write(path) as file:
        file.write(SEAL.add(text.encode()))
    return True
