"""Backward warping of images and features by optical flow, and the flows between the frames of a clip."""

import functools
import logging
from collections.abc import Callable

import torch
import torch.nn.functional as F
from torch import Tensor

from vsr.utils.cuda_graphs import cached_constants
from vsr.utils.torch_private import is_fake

log = logging.getLogger(__name__)

MODES = ("bilinear", "nearest", "bicubic")
PADDINGS = ("zeros", "border", "reflection")
# Flows are estimated in batches of frame pairs with at most this many pixels in total. On a CPU, the features should
# fit into the cache (a whole clip at once takes three times as long). On a GPU, every batch costs kernel launches.
PAIR_PIXELS = {"cpu": 2**16, "cuda": 2**20}
INCOMPLETE = ("mps",)  # kinds of device on which some versions of PyTorch lack modes of grid_sample
Estimator = Callable[[Tensor, Tensor], Tensor]  # maps two images to the flow that warps the second onto the first


def flow_warp(x: Tensor, flow: Tensor, interp_mode: str = "bilinear", padding_mode: str = "zeros") -> Tensor:
    """Sample ``x`` at the positions given by ``flow``: out(p) = x(p + flow(p)).

    Positions are computed in float32 or float64: half precision is too coarse for positions in an image.

    Args:
        x: (b, c, h, w).
        flow: (b, 2, h, w), x then y, in pixels; any floating type.
        interp_mode: 'bilinear', 'nearest' or 'bicubic'.
        padding_mode: Values outside the image: 'zeros', the nearest 'border' pixel, or the image mirrored at the
            centres of its border pixels ('reflection').

    Returns:
        (b, c, h, w), same type as x.

    Raises:
        ValueError: the shapes do not fit together, or a mode is unknown.
    """
    if x.dim() != 4 or flow.shape != (x.shape[0], 2, *x.shape[2:]):
        raise ValueError(
            f"flow: expected (b, 2, h, w) for x (b, c, h, w), got {tuple(flow.shape)} for {tuple(x.shape)}."
        )
    if interp_mode not in MODES or padding_mode not in PADDINGS:
        raise ValueError(
            f"interp_mode, padding_mode: expected one of {', '.join(MODES)} and one of {', '.join(PADDINGS)}, "
            f"got {interp_mode!r} and {padding_mode!r}."
        )
    if x.is_meta and not torch.is_grad_enabled():  # a dry run; grid_sample would trace hundreds of operations
        return x.new_empty(x.shape)
    height, width = x.shape[2:]
    dtype = torch.promote_types(torch.promote_types(x.dtype, flow.dtype), torch.float32)
    at_corners = padding_mode == "reflection"  # align_corners changes the result only in this padding mode
    in_graph = torch.compiler.is_compiling() or torch.jit.is_tracing() or is_fake(flow)  # type: ignore[attr-defined]
    grid, step = (_grid if in_graph else _kept_grid)(height, width, at_corners, dtype, x.device)
    places = torch.addcmul(grid, flow.to(dtype), step).permute(0, 2, 3, 1)
    is_trained = torch.is_grad_enabled() and (x.requires_grad or places.requires_grad)
    device = x.device if in_graph else sampling_device(x.device, interp_mode, padding_mode, backward=is_trained)
    if is_trained and device.type == "cpu" and padding_mode != "zeros":
        places = places.nan_to_num()  # NaN would crash PyTorch's backward pass before the step can be skipped
    warped = F.grid_sample(x.to(device, dtype), places.to(device), interp_mode, padding_mode, at_corners)
    return warped.to(x.device, x.dtype)


def sampling_device(device: torch.device, interp_mode: str, padding_mode: str, *, backward: bool) -> torch.device:
    """Return the device on which to run ``grid_sample``: ``device``, or the CPU if ``device`` lacks this mode.

    On Apple's GPUs, PyTorch 2.10 and 2.11 have no border padding, no bicubic interpolation and no backward pass.
    """
    if device.type in INCOMPLETE and not _can_sample(device, interp_mode, padding_mode, backward):
        return torch.device("cpu")
    return device


@functools.cache
def _can_sample(device: torch.device, interp_mode: str, padding_mode: str, backward: bool) -> bool:
    image = torch.zeros(1, 1, 2, 2, device=device)
    grid = torch.zeros(1, 2, 2, 2, device=device)
    modes = MODES.index(interp_mode), PADDINGS.index(padding_mode)  # in the order of PyTorch's numbers
    try:
        torch.ops.aten.grid_sampler_2d(image, grid, *modes, False)
        if backward:
            torch.ops.aten.grid_sampler_2d_backward(image, image, grid, *modes, False, [True, True])
    except RuntimeError as error:
        if "out of memory" in str(error):  # a temporary error, which must not be cached
            raise
        log.info(
            "PyTorch %s cannot warp on %s (%s, %s%s): the CPU does it. A newer PyTorch is faster",
            torch.__version__, device.type, interp_mode, padding_mode, ", gradients" if backward else "",
        )  # fmt: skip
        return False
    return True


def _grid(height: int, width: int, at_corners: bool, dtype: torch.dtype, device: torch.device) -> tuple[Tensor, Tensor]:
    """Return the positions (2, h, w) of the pixels for ``grid_sample``, and the distance (2, 1, 1) between two."""
    axes, steps = [], []
    for side in (width, height):
        span, index = max(side - 1, 1) if at_corners else side, torch.arange(side, device=device, dtype=dtype)
        axes.append((2 * index + (0 if at_corners else 1)) / span - 1)
        steps.append(index.new_full((1, 1), 2.0) / span)
    return torch.stack((axes[0].expand(height, width), axes[1][:, None].expand(height, width))), torch.stack(steps)


@cached_constants(16)  # enough for SpyNet's levels and the features, at the sizes of training and validation
def _kept_grid(
    height: int, width: int, at_corners: bool, dtype: torch.dtype, device: torch.device
) -> tuple[Tensor, Tensor]:
    with torch.inference_mode(False):  # later calls may train
        return _grid(height, width, at_corners, dtype, device)


def flows_between(estimate: Estimator, ref: Tensor, supp: Tensor) -> Tensor:
    """Return the flows (b, t, 2, h, w) that warp the frames ``supp`` onto the frames ``ref``, both (b, t, c, h, w)."""
    b, t, _, h, w = ref.shape
    if t == 0:
        return ref.new_zeros(b, 0, 2, h, w, dtype=torch.promote_types(ref.dtype, torch.float32))
    fitting = PAIR_PIXELS.get(ref.device.type, PAIR_PIXELS["cuda"]) // (b * h * w)
    step = max(1, fitting) if isinstance(fitting, int) else 1  # the batch size is symbolic in a dynamic export
    step = step if isinstance(h, int) else t  # with dynamic sizes, each call takes half a minute to export
    pairs = ((ref[:, i : i + step].flatten(0, 1), supp[:, i : i + step].flatten(0, 1)) for i in range(0, t, step))
    return torch.cat([estimate(*pair).unflatten(0, (b, -1)) for pair in pairs], 1)


def flows_along(estimate: Estimator, clip: Tensor) -> tuple[Tensor, Tensor]:
    """Return the flows (b, t - 1, 2, h, w) that warp each frame of clips onto the next one, and the reverse ones."""
    b, t, _, h, w = clip.shape
    if _is_mirrored(clip):  # the second half reuses the first half's flows, in the opposite direction
        there, back = flows_along(estimate, clip[:, : t // 2 + 1])
        return torch.cat((there, back[:, :-1].flip(1)), 1), torch.cat((back, there[:, :-1].flip(1)), 1)
    earlier, later = clip[:, :-1], clip[:, 1:]
    if isinstance(h, int) and 2 * b * (t - 1) * h * w > PAIR_PIXELS.get(clip.device.type, PAIR_PIXELS["cuda"]):
        return flows_between(estimate, later, earlier), flows_between(estimate, earlier, later)
    both = flows_between(estimate, torch.cat((later, earlier)), torch.cat((earlier, later)))
    return both[:b], both[b:]


def _is_mirrored(clip: Tensor) -> bool:
    """Whether the clip's second half is its first half in reverse, as when training mirrors short clips.

    It returns False on GPUs and in compiled or exported graphs. All flows are then computed, with the same result.
    """
    half = clip.shape[1] // 2
    if clip.shape[1] % 2 or half < 2 or torch.compiler.is_compiling() or clip.device.type != "cpu":
        return False
    return torch.equal(clip[:, 0], clip[:, -1]) and torch.equal(clip[:, :half], clip[:, half:].flip(1))
