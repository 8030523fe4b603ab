"""FMA-Net's dynamic filters, which have a separate predicted kernel for every pixel, and its warps (arXiv:2401.03707).

Shapes: b batch, c channels, t frames, h w size of the small image, k side of a kernel, s stride or scale. A clip is
(b, c, t, h, w).

An implementation with ``unfold`` stores k * k / (s * s) copies of the clip, and several times that in the backward
pass. The operators here process one channel, or one of the s x s sub-pixels, at a time, and save only their inputs.
"""

from typing import Any

import torch
import torch.nn.functional as F
from torch import Tensor

from vsr.ops.warp import flow_warp


def down_filter(frames: Tensor, logits: Tensor, occlusion: Tensor, *, kernel_size: int, stride: int) -> Tensor:
    """Filter frames to one smaller image, with a separate kernel over space and time for each output pixel.

    Frames are padded by repeating their borders by (k - s) / 2 pixels. out = sum(kernel * frames) / (sum(kernel *
    occlusion) + 1e-8), over t and windows of k x k pixels at every s-th pixel. Computed in float32 or float64.

    Args:
        frames: (b, c, t, s*h, s*w).
        logits: (b, k*k, t, h, w); their softmax over t and the window is the kernel, the same for all c.
        occlusion: (b, c or 1, t, s*h, s*w): weight of each pixel, low where it is occluded.
        kernel_size: k, at least s; both must be even or both odd.
        stride: s.

    Returns:
        (b, c, h, w), same type as the frames.

    Raises:
        ValueError: the shapes do not fit together.
    """
    b, c, t = frames.shape[:3]
    sides = tuple(stride * side for side in logits.shape[3:])
    if kernel_size < stride or (kernel_size - stride) % 2:
        raise ValueError(f"kernel_size: expected the stride {stride} plus an even number, got {kernel_size}.")
    if frames.dim() != 5 or logits.shape[:3] != (b, kernel_size**2, t) or frames.shape[3:] != sides:
        raise ValueError(
            f"logits: expected (b, {kernel_size**2}, t, h, w) for frames (b, c, t, {stride}*h, {stride}*w), "
            f"got {tuple(logits.shape)} for {tuple(frames.shape)}."
        )
    if occlusion.shape not in ((b, 1, t, *sides), (b, c, t, *sides)):
        raise ValueError(
            f"occlusion: expected the shape of frames {tuple(frames.shape)}, or one channel, "
            f"got {tuple(occlusion.shape)}."
        )
    stack = torch.cat([_padded(x.to(frames.dtype), (kernel_size - stride) // 2) for x in (frames, occlusion)], 1)
    filtered = down_filter_op(stack, logits, kernel_size, stride)[0]
    return (filtered[:, :c] / (filtered[:, c:] + 1e-8)).to(frames.dtype)


def up_filter(frames: Tensor, kernels: Tensor, *, kernel_size: int, scale: int, rows: slice | None = None) -> Tensor:
    """Filter frames to one larger image, with a separate kernel over space and time for each output pixel.

    Each pixel's kernel is shifted to a sum of one: kernel - mean(kernel) + 1 / (t * k * k). Frames are padded by
    repeating their borders. Computed in float32 or float64.

    Args:
        frames: (b, c, t, h, w).
        kernels: (b, s*s*k*k, t, h, w), the same for all c. Channel order, slowest first: row and column of the output
            pixel within its cell of s x s, then row and column of the window.
        kernel_size: k, odd.
        scale: s.
        rows: The rows of the frames to upscale. ``kernels`` then covers only these rows. None: all h rows.

    Returns:
        (b, c, s*h, s*w), same type as the frames.

    Raises:
        ValueError: the shapes do not fit together.
    """
    if kernel_size < 1 or kernel_size % 2 == 0:
        raise ValueError(f"kernel_size: expected an odd number, got {kernel_size}.")
    if frames.dim() != 5:
        raise ValueError(f"frames: expected (b, c, t, h, w), got {tuple(frames.shape)}.")
    b, _, t, h, w = frames.shape
    first, last = (0, h) if rows is None else (rows.start, rows.stop)
    expected = (b, (scale * kernel_size) ** 2, t, last - first, w)
    if kernels.shape != expected:
        raise ValueError(
            f"kernels: expected {expected} for {last - first} rows of frames {tuple(frames.shape)}, "
            f"got {tuple(kernels.shape)}."
        )
    padded = _padded(frames, kernel_size // 2)[:, :, :, first : last + kernel_size - 1]
    # Runtimes that load an exported graph know the operators of PyTorch or ONNX, but not vsr's.
    filtered = _up_filtered if torch.compiler.is_exporting() else up_filter_op
    out = filtered(padded, kernels, kernel_size, scale)
    return F.pixel_shuffle(out.flatten(1, 2), scale).to(frames.dtype)


def image_warp(images: Tensor, flow: Tensor, scale: int = 1) -> tuple[Tensor, Tensor]:
    """Warp frames by a flow that may have a lower resolution, and multiply them by the flow's occlusion mask.

    The flow is enlarged in float32 or float64: half precision is too coarse for positions in a large image.

    Args:
        images: (b, c, t, s*h, s*w).
        flow: (b, 3, t, h, w): dx and dy in pixels of the flow's own resolution, and the logit of a mask.
        scale: s.

    Returns:
        The mask, 0 where the flow points outside the image (one channel, expanded to c), and the masked, warped frames;
        both with the images' shape and type.

    Raises:
        ValueError: the shapes do not fit together.
    """
    of_images = (*flow.shape[:1], *images.shape[1:2], *flow.shape[2:3], *(scale * side for side in flow.shape[3:]))
    if flow.dim() != 5 or flow.shape[1] != 3 or images.shape != of_images:
        raise ValueError(
            f"flow: expected (b, 3, t, h, w) for images (b, c, t, {scale}*h, {scale}*w), "
            f"got {tuple(flow.shape)} for {tuple(images.shape)}."
        )
    b, c, t, height, width = images.shape
    frames = images.transpose(1, 2).reshape(b * t, c, height, width)
    flow = flow.to(_precise(flow)).transpose(1, 2).reshape(b * t, 3, *flow.shape[3:])
    moves, mask = flow[:, :2], flow[:, 2:].sigmoid()
    if scale != 1:
        moves = F.interpolate(moves * scale, scale_factor=scale, mode="bilinear", align_corners=False)
        mask = F.interpolate(mask, scale_factor=scale, mode="bilinear", align_corners=False)
    both = flow_warp(torch.cat((torch.ones_like(frames[:, :1]), frames), 1), moves) * mask
    both = both.to(images.dtype).unflatten(0, (b, t)).transpose(1, 2)
    return both[:, :1].expand_as(images), both[:, 1:]


def multi_flow_warp(features: Tensor, flows: Tensor) -> Tensor:
    """Warp each group of channels by its own flow, and multiply it by that flow's mask.

    Args:
        features: (b, c, h, w), or (b, c, t, h, w).
        flows: (b, 3*g, h, w), or (b, 3*g, t, h, w): for each of g groups of c/g channels dx and dy in pixels, and the
            logit of a mask.

    Returns:
        The warped features, same shape.

    Raises:
        ValueError: the number of groups does not divide the channels, or the flows differ in size from the features.
    """
    groups = flows.shape[1] // 3  # no divmod: in a trace, sizes are tensors
    fit = features.shape[:1] + features.shape[2:] == flows.shape[:1] + flows.shape[2:]
    if flows.shape[1] % 3 or groups == 0 or features.shape[1] % groups or not fit:
        raise ValueError(
            f"flows: expected (b, 3*g, h, w) with g a divisor of the {features.shape[1]} channels of features "
            f"{tuple(features.shape)}, got {tuple(flows.shape)}."
        )
    if features.dim() == 5:
        moved = multi_flow_warp(*(clip.transpose(1, 2).flatten(0, 1) for clip in (features, flows)))
        return moved.unflatten(0, (len(features), -1)).transpose(1, 2)
    pairs = flows.reshape(-1, 3, *flows.shape[2:])
    grouped = features.reshape(-1, features.shape[1] // groups, *features.shape[2:])
    return (flow_warp(grouped, pairs[:, :2]) * pairs[:, 2:].sigmoid()).reshape(features.shape)


def _padded(clip: Tensor, pad: int) -> Tensor:
    return F.pad(clip, (pad, pad, pad, pad, 0, 0), mode="replicate") if pad else clip


def _precise(*tensors: Tensor) -> torch.dtype:
    dtype = torch.float32
    for tensor in tensors:
        dtype = torch.promote_types(dtype, tensor.dtype)
    return dtype


def _windows(clip: Tensor, kernel_size: int, stride: int) -> Tensor:
    """Return a view (b, c, t, k, k, h, w) of the windows of a padded clip."""
    return clip.unfold(3, kernel_size, stride).unfold(4, kernel_size, stride).permute(0, 1, 2, 5, 6, 3, 4)


def _overlaid(windows: Tensor, clip: Tensor, kernel_size: int, stride: int) -> Tensor:
    """Add up windows (b, n, k, k, h, w) to images with the size of a padded clip: the gradient of ``_windows``."""
    out = windows.new_empty(*windows.shape[:2], *clip.shape[3:])  # F.fold's result would keep a too large buffer
    settings = [kernel_size] * 2, [1, 1], [0, 0], [stride] * 2
    torch.ops.aten.col2im.out(windows.flatten(1, 3).flatten(2), clip.shape[3:], *settings, out=out)
    return out


def _by_frames(kernels: Tensor, kernel_size: int) -> Tensor:
    """View kernels (b, k*k, t, h, w) as (b, t, k, k, h, w)."""
    return kernels.transpose(1, 2).unflatten(2, (kernel_size, kernel_size))


@torch.library.custom_op(
    "vsr::down_filter",
    mutates_args=(),
    schema="(Tensor stack, Tensor logits, int kernel_size, int stride) -> (Tensor, Tensor)",
)
def down_filter_op(stack: Tensor, logits: Tensor, kernel_size: int, stride: int) -> tuple[Tensor, Tensor]:
    """Filter a padded clip (b, c, t, s*h + k - s, s*w + k - s); also return the kernels' log-sum-exp (b, h, w)."""
    dtype = _precise(stack, logits)
    largest = logits.amax((1, 2)).to(dtype)
    weights = _by_frames((logits - largest[:, None, None]).exp_(), kernel_size)
    total = weights.sum((1, 2, 3))
    channels = _windows(stack.to(dtype), kernel_size, stride).unbind(1)
    out = torch.stack([(weights * windows).sum((1, 2, 3)) for windows in channels], 1)
    return (out / total[:, None]).contiguous(), (largest + total.log()).contiguous()


@torch.library.custom_op(
    "vsr::down_filter_backward",
    mutates_args=(),
    schema="(Tensor grad, Tensor stack, Tensor logits, Tensor log_sum, int kernel_size, int stride)"
    " -> (Tensor, Tensor)",
)
def down_filter_backward_op(
    grad: Tensor, stack: Tensor, logits: Tensor, log_sum: Tensor, kernel_size: int, stride: int
) -> tuple[Tensor, Tensor]:
    """Return the gradients of the stack and the logits for a gradient (b, c, h, w)."""
    dtype = _precise(stack, logits)
    by_frames = _by_frames(logits, kernel_size)
    weights = logits.new_empty(by_frames.shape, dtype=dtype)
    torch.sub(by_frames, log_sum[:, None, None, None], out=weights).exp_()
    channels = grad.to(dtype)[:, :, None, None, None].unbind(1)
    grad_stack = torch.stack([_overlaid(weights * channel, stack, kernel_size, stride) for channel in channels], 1)
    grad_logits = logits.new_zeros(logits.shape, dtype=dtype)
    grad_weights = _by_frames(grad_logits, kernel_size)
    for channel, windows in zip(channels, _windows(stack.to(dtype), kernel_size, stride).unbind(1), strict=True):
        grad_weights.addcmul_(windows, channel)
    mean = grad_weights.mul_(weights).sum((1, 2, 3), keepdim=True)  # backward pass of the softmax
    grad_weights.addcmul_(weights, mean, value=-1)
    return grad_stack.to(stack.dtype), grad_logits.to(logits.dtype)


@torch.library.custom_op(
    "vsr::up_filter", mutates_args=(), schema="(Tensor padded, Tensor kernels, int kernel_size, int scale) -> Tensor"
)
def up_filter_op(padded: Tensor, kernels: Tensor, kernel_size: int, scale: int) -> Tensor:
    """Filter a padded clip (b, c, t, h + k - 1, w + k - 1) to the pixels of each cell, (b, c, s*s, h, w)."""
    return _up_filtered(padded, kernels, kernel_size, scale).contiguous()


def _up_filtered(padded: Tensor, kernels: Tensor, kernel_size: int, scale: int) -> Tensor:
    """Compute ``up_filter_op``. It subtracts the mean from the windows, not the larger kernels: the result is equal."""
    windows, mean = _centered(padded.to(_precise(padded, kernels)), kernel_size)
    cells = kernels.unflatten(1, (scale**2, -1))
    if cells.is_cuda:  # fewer kernel launches; on a CPU, smaller products are faster because they fit the cache
        return torch.stack([(cells * channel[:, None]).sum((2, 3)) for channel in windows.unbind(1)], 1) + mean[:, :, 0]
    return torch.stack([(windows * cell[:, None]).sum((2, 3)) for cell in cells.unbind(1)], 2) + mean[:, :, 0]


def _centered(padded: Tensor, kernel_size: int) -> tuple[Tensor, Tensor]:
    """Return the windows (b, c, k*k, t, h, w) of a padded clip minus their mean, and that mean."""
    h, w = (side - kernel_size + 1 for side in padded.shape[3:])
    windows = F.unfold(padded.flatten(1, 2), kernel_size).unflatten(2, (h, w))
    windows = windows.unflatten(1, (*padded.shape[1:3], kernel_size**2)).transpose(2, 3)
    mean = windows.mean((2, 3), keepdim=True)
    return windows - mean, mean


@torch.library.custom_op(
    "vsr::up_filter_backward",
    mutates_args=(),
    schema="(Tensor grad, Tensor padded, Tensor kernels, int kernel_size, int scale) -> (Tensor, Tensor)",
)
def up_filter_backward_op(
    grad: Tensor, padded: Tensor, kernels: Tensor, kernel_size: int, scale: int
) -> tuple[Tensor, Tensor]:
    """Return the gradients of the padded clip and the kernels for a gradient (b, c, s*s, h, w)."""
    dtype, (b, c, t), k = _precise(padded, kernels), padded.shape[:3], kernel_size
    grad, cells = grad.to(dtype)[:, :, :, None, None], kernels.unflatten(1, (scale**2, k * k))
    grad_windows = grad.new_zeros(b, c, t, k * k, *grad.shape[5:])
    for of_cell, cell in zip(grad.unbind(2), cells.unbind(1), strict=True):
        grad_windows.addcmul_(of_cell, cell.transpose(1, 2)[:, None])
    grad_windows += grad.sum(2) / (t * k * k) - grad_windows.mean((2, 3), keepdim=True)
    grad_padded = _overlaid(grad_windows.flatten(1, 2).unflatten(2, (k, k)), padded, k, 1).unflatten(1, (c, t))
    del grad_windows
    windows = _centered(padded.to(dtype), k)[0]
    grad_kernels = grad.new_zeros(cells.shape)
    for of_channel, channel in zip(grad.unbind(1), windows.unbind(1), strict=True):
        grad_kernels.addcmul_(of_channel, channel[:, None])
    return grad_padded.to(padded.dtype), grad_kernels.flatten(1, 2).to(kernels.dtype)


@down_filter_op.register_fake
def _(stack: Tensor, logits: Tensor, kernel_size: int, stride: int) -> tuple[Tensor, Tensor]:
    b, c, h, w = *stack.shape[:2], *logits.shape[3:]
    out = torch.empty((b, c, h, w), dtype=_precise(stack, logits), device=stack.device)
    return out, out.new_empty(b, h, w)


@up_filter_op.register_fake
def _(padded: Tensor, kernels: Tensor, kernel_size: int, scale: int) -> Tensor:
    shape = (*padded.shape[:2], scale**2, *kernels.shape[3:])
    return torch.empty(shape, dtype=_precise(padded, kernels), device=padded.device)


@down_filter_backward_op.register_fake
@up_filter_backward_op.register_fake
def _(grad: Tensor, clip: Tensor, kernels: Tensor, *_: Any) -> tuple[Tensor, Tensor]:
    return clip.new_empty(clip.shape), kernels.new_empty(kernels.shape)


def _setup_down(ctx: Any, inputs: tuple[Any, ...], output: tuple[Tensor, Tensor]) -> None:
    stack, logits, *ctx.settings = inputs
    ctx.save_for_backward(stack, logits, output[1])


def _down_backward(ctx: Any, grad: Tensor, _: Any) -> tuple[Tensor | None, ...]:
    return *down_filter_backward_op(grad, *ctx.saved_tensors, *ctx.settings), None, None


def _setup_up(ctx: Any, inputs: tuple[Any, ...], output: Tensor) -> None:
    padded, kernels, *ctx.settings = inputs
    ctx.save_for_backward(padded, kernels)


def _up_backward(ctx: Any, grad: Tensor) -> tuple[Tensor | None, ...]:
    return *up_filter_backward_op(grad, *ctx.saved_tensors, *ctx.settings), None, None


down_filter_op.register_autograd(_down_backward, setup_context=_setup_down)
up_filter_op.register_autograd(_up_backward, setup_context=_setup_up)
