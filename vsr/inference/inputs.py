"""Check a network and its frames before restoring, and move the frames to the device and back.

An error says how to convert an unsuitable network or frame. With --fast, frames go to and from a GPU on CUDA streams
of their own, while the GPU computes the next frame: see ``upload_aside`` and ``Download``.
"""

import contextlib
import functools
import inspect
import itertools
import math
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from typing import Any, TypeVar

import torch
from torch import Tensor, nn

from vsr.inference.settings import AnyNetwork
from vsr.interfaces import spec_of
from vsr.utils.text import amount

N = TypeVar("N", bound=AnyNetwork)

GREATEST = 2.0  # largest value accepted in a float frame: sharpening may exceed 1, but values of 0 to 255 exceed 2
_OTHER_KINDS = {
    "discriminator": "a discriminator. Take the weights of network_g, net_g_*.pth",
    "flow": "an optical flow network. It is a module of restoration networks such as BasicSR's BasicVSR",
    "prediction": "a network that predicts frames. As the only or first network, `vsr restore` gives it a clip: "
    "a video, a folder of frames, or an array of them",
}

Item = TypeVar("Item")


def check_restores(network: Any, given: Collection[str] = ()) -> None:
    """Raise ValueError unless ``network`` can be a function that maps images to images.

    Args:
        given: Names of further arguments that the caller has, besides the network's ``extra_inputs``.
    """
    name = type(network).__name__
    if not callable(network):
        raise ValueError(f"network: expected a network, got {name}. Load it: vsr.load_network(path).")
    spec = spec_of(network)
    if isinstance(spec.kind, str) and spec.kind in _OTHER_KINDS:
        raise ValueError(f"network: expected one that restores images, got {name}, {_OTHER_KINDS[spec.kind]}.")
    if not isinstance(network, nn.Module):
        return
    required = [argument for argument, is_optional in arguments_of(network).items() if not is_optional]
    unknown = [argument for argument in required[1:] if argument not in (*spec.extra_inputs, *given)]
    if unknown:
        raise ValueError(
            f"network: expected one that restores images, got {name}, which needs {' and '.join(required)}. "
            f"Give its class extra_inputs = {tuple(unknown)}, or wrap it in a function of the images alone."
        )


def arguments_of(function: Any) -> dict[str, bool]:
    """Return the named arguments of a function, or of a module's ``forward``, and whether each has a default."""
    try:
        signature = inspect.signature(function.forward if isinstance(function, nn.Module) else function)
    except (TypeError, ValueError):  # a compiled network has no signature
        return {}
    return {
        name: parameter.default is not parameter.empty
        for name, parameter in signature.parameters.items()
        if parameter.kind not in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD)
    }


def frames_first(network: N) -> N:
    """Return the network with the input layout (b, [t,] c, h, w). Other layouts convert by ``network.frames_first``."""
    convert = getattr(network, "frames_first", None)
    if convert is None:
        return network
    modes = {layer: layer.training for layer in _layers(network)}
    converted: N = convert()
    for layer, training in modes.items():  # the wrapper's ``train`` has set all layers to one mode
        layer.training = training
    return converted


def _layers(network: Any) -> Iterable[nn.Module]:
    return network.modules() if isinstance(network, nn.Module) else ()


@contextlib.contextmanager
def evaluating(network: Any) -> Iterator[None]:
    """Put a module into eval mode; afterwards restore the training flag of each layer."""
    training = [layer for layer in _layers(network) if layer.training]
    for layer in training:
        layer.training = False
    try:
        yield
    finally:
        for layer in training:
            layer.training = True


def trial_frames(shape: tuple[int, ...], like: Tensor) -> Tensor:
    """Return frames that differ from each other, also in brightness, without drawing random numbers."""
    ramp = torch.linspace(0, 1, math.prod(shape), device=like.device)
    return (ramp * ramp.mul(1000 * math.e).sin() + 0.5).view(shape).to(like.dtype)


def device_of(network: AnyNetwork, device: torch.device | str | None) -> torch.device | str | None:
    """Return the device to compute on: ``device``, else the network's device. None means the frames' device."""
    parameter = _first_parameter(network)
    return device if device is not None or parameter is None else parameter.device


def _first_parameter(network: AnyNetwork) -> Tensor | None:
    return next(network.parameters(), None) if isinstance(network, nn.Module) else None


class Moved:
    """Checks each frame, moves it to ``device`` (None: its own), and converts it to the network's type there."""

    home: torch.device  # device of the frames, set by the first one

    def __init__(
        self,
        frames: Iterable[Tensor],
        network: AnyNetwork,
        device: torch.device | str | None,
        *,
        one_size: bool,
        unbounded: bool = False,
    ) -> None:
        parameter = _first_parameter(network)
        self.device = None if device is None else torch.device(device)
        self.dtype = None if parameter is None else parameter.dtype
        self.frames = frames
        self.one_size = one_size
        self.unbounded = unbounded

    def __iter__(self) -> Iterator[Tensor]:
        shape = None
        brightness = _Brightness()
        for i, frame in enumerate(self.frames):
            _check_frame(frame, f"frames: frame {i}")
            if shape is None or not self.one_size:
                shape = frame.shape
            if frame.shape != shape:
                raise ValueError(
                    f"frames: frame {i}: expected {tuple(shape)} like the frames before, got {tuple(frame.shape)}. "
                    "Restore clips of different sizes one by one."
                )
            self.home = frame.device
            there = upload(frame, self.device or frame.device)  # upload uint8 first, and convert on the device
            if there.dtype == torch.uint8:
                yield there.to(self.dtype or torch.float32) / 255
            else:
                if not self.unbounded:
                    brightness.see(i, frame)
                yield there.to(self.dtype or there.dtype)
        brightness.judge(wait=True)


def upload(tensor: Tensor, device: torch.device) -> Tensor:
    """Move a tensor to a device, without waiting for the work that a GPU has queued."""
    if tensor.is_cpu and device.type == "cuda":
        return tensor.contiguous().pin_memory().to(device, non_blocking=True)
    return tensor.to(device)


def _check_frame(frame: Any, where: str) -> None:
    if not isinstance(frame, Tensor) or frame.dim() != 3 or 0 in frame.shape:
        raise ValueError(f"{where}: expected a tensor (3, h, w), got {describe(frame)}.")
    if frame.is_floating_point() or frame.dtype == torch.uint8:
        return
    greatest = int(frame.max()) if frame.dtype != torch.uint16 else int(frame.int().max())
    if frame.dtype == torch.bool or greatest <= 1:
        advice = "Convert it: frame.float()."
    elif greatest <= 255:
        advice = "Convert it: frame.to(torch.uint8)."
    else:
        advice = "Divide it by the greatest value that its pixels can have: frame.float() / 65535 for 16 bits."
    raise ValueError(f"{where}: expected floating point in [0, 1] or uint8, got {describe(frame)}. {advice}")


class _Brightness:
    """Rejects floating point frames whose values are not in [0, 1].

    The check does not wait for the GPU. Each frame's maximum is copied to the host asynchronously, and is checked while
    later frames are being computed.
    """

    def __init__(self) -> None:
        self.coming: deque[tuple[int, Tensor, torch.cuda.Event | None]] = deque()

    def see(self, i: int, frame: Tensor) -> None:
        greatest, event = frame.detach().max(), None
        if frame.is_cuda:
            there = greatest
            greatest = torch.empty((), dtype=there.dtype, pin_memory=True)
            greatest.copy_(there, non_blocking=True)
            event = torch.cuda.Event()
            event.record(torch.cuda.current_stream(frame.device))
        self.coming.append((i, greatest, event))
        self.judge(wait=i == 0)

    def judge(self, *, wait: bool) -> None:
        """Check the maxima that have arrived; with ``wait`` all of them."""
        while self.coming:
            i, greatest, event = self.coming[0]
            if event is not None and not event.query():
                if not wait:
                    return
                event.synchronize()
            self.coming.popleft()
            if greatest > GREATEST:
                depth = 255 if greatest <= 256 else 65535
                raise ValueError(
                    f"frames: frame {i}: expected values in [0, 1], got up to {float(greatest):.4g}. Divide the frames "
                    f"by {depth}{', or pass uint8' if depth == 255 else ''}."
                )


def explain_channels(network: Any, frame: Tensor) -> str | None:
    """Return why ``network`` cannot process a frame (..., c, h, w) with this number of channels; None if it might."""
    spec = spec_of(network)
    wanted = spec.channels
    follows_interface = isinstance(getattr(network, "kind", None), str)  # else the attribute may mean something else
    if not wanted or not follows_interface:
        return None
    got = frame.shape[-3]
    if got == wanted:
        return None
    if frame.shape[-1] == wanted:
        advice = "They seem to be (h, w, c): frame.permute(2, 0, 1)."
    elif wanted == 1:
        advice = "It restores grey images: frame.mean(0, keepdim=True)."
    elif wanted == 6 and got == 3:
        advice = "It restores stereo pairs: torch.cat((left, right))."
    elif got == 1:
        advice = f"Repeat the grey channel: frame.expand({wanted}, -1, -1)."
    elif got > wanted:
        advice = f"Remove the others, such as alpha: frame[:{wanted}]."
    else:
        advice = f"It was trained on images with {wanted} channels, perhaps including alpha."
    taken = f"{amount(wanted, 'channel')}, as {type(network).__name__} takes ({spec.channels_attribute})"
    return f"frames: expected {taken}, got {got}. {advice}"


def describe(value: object) -> str:
    return f"{tuple(value.shape)} of {value.dtype}" if isinstance(value, Tensor) else type(value).__name__


def upload_aside(tensor: Tensor, device: torch.device) -> Tensor:
    """Copy a tensor to a GPU on a side stream, overlapping the queued work. All later work waits for the copy."""
    computing, copying = torch.cuda.current_stream(device), _stream(device, "up")
    with torch.cuda.stream(copying):
        there = upload(tensor, device)
    computing.wait_stream(copying)
    there.record_stream(computing)  # else the next upload could get its memory while it is still read
    return there


class Download:
    """An asynchronous copy to the host on a side stream. It waits for the queued work, and delays no later work."""

    def __init__(self, tensor: Tensor) -> None:
        self._tensor = tensor
        self._arrival: torch.cuda.Event | None = None
        if not tensor.is_cuda:
            return
        copying = _stream(tensor.device, "down")
        copying.wait_stream(torch.cuda.current_stream(tensor.device))
        self._tensor = torch.empty(tensor.shape, dtype=tensor.dtype, device="cpu", pin_memory=True)
        with torch.cuda.stream(copying):
            self._tensor.copy_(tensor, non_blocking=True)
        tensor.record_stream(copying)
        self._arrival = torch.cuda.Event()
        self._arrival.record(copying)

    def result(self) -> Tensor:
        """Wait for the copy, and return it."""
        if self._arrival is None:
            return self._tensor
        if not self._arrival.query():
            self._arrival.synchronize()
        return self._tensor.clone()  # the caller may keep it, and pinned memory is scarce


def one_behind(items: Iterable[Item]) -> Iterator[Item]:
    """Yield each item once the next one is made, so that a GPU has work while the host waits for a result."""
    held: deque[Item] = deque()
    for item in items:
        held.append(item)
        if len(held) > 1:
            yield held.popleft()
    yield from held


def downloaded(groups: Iterable[Sequence[Tensor]]) -> Iterator[list[Tensor]]:
    """Yield the tensors of each group on the CPU. They are copied while the next group is computed."""
    for downloads in one_behind([Download(tensor) for tensor in group] for group in groups):
        yield [download.result() for download in downloads]


@functools.cache
def _stream(device: torch.device, direction: str) -> torch.cuda.Stream:
    return torch.cuda.Stream(device)  # type: ignore[no-untyped-call]


def delivered(
    restored: Iterator[Tensor], moved: Moved, report: Callable[[int], object] | None = None
) -> Iterator[Tensor]:
    """Return the restored frames on the device that the frames came from."""

    def deliver(frame: Tensor) -> Tensor:
        if report:
            report(1)
        return frame.to(moved.home)

    return map(deliver, restored)  # a generator would keep the last frame in memory


def delivered_aside(restored: Iterator[Tensor], moved: Moved) -> Iterator[Tensor]:
    """Like ``delivered``, but a frame goes from a GPU to the host while the next one is computed."""
    for first in restored:  # ``moved.home`` is only set after the first frame
        frames = itertools.chain([first], restored)
        if first.is_cuda and moved.home.type == "cpu":
            yield from (frame for [frame] in downloaded(zip(frames)))
        else:
            yield from delivered(frames, moved)
