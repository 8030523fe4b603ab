"""Choose a network for a task, or take the network of a checkpoint. Choose a batch size that suits the machine."""

import contextlib
import logging
from typing import Any, NamedTuple

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs.lkvsr import contrast
from vsr.data.inspect.pairing.fitting import levels
from vsr.inference.complexity import allocated_by
from vsr.inference.descriptor import has_default
from vsr.inference.inputs import frames_first
from vsr.interfaces import NetworkSpec, RecurrentNetwork, outputs_of, spec_of, with_defaults
from vsr.ops import accelerated, library
from vsr.processes import logs
from vsr.runs.weights.find import find_weights
from vsr.runs.weights.load import find_option, load_network
from vsr.tools.new_recipe.items import Material
from vsr.utils.frame_indices import spread
from vsr.utils.memory import free_memory
from vsr.utils.precision import autocast
from vsr.utils.seeds import keeping_random_state
from vsr.weights.build import build_network
from vsr.weights.published import TABLE, BuiltIn

USED = 0.6  # share of the free memory to plan for; the rest is for losses, workspaces and fragmentation
COPIES = 4  # extra copies of the parameters: gradients, two moments of Adam, and the EMA
TRIED_FRAMES = 3  # length of the trial sample for a network that takes clips
LOSS_SCALES = (2.0**16, 2.0**12, 2.0**8, 2.0**4, 1.0)  # tried in this order in the float16 trial
# Largest relative errors allowed in the float16 trial. Gradients differ more, because rounding flips some ReLUs.
OUTPUT_ERROR = 0.02
GRADIENT_ERROR = 0.25
RELAY_PASSES = 1.5  # mean passes per frame of a RelayLKVSR over two periods; the trial sample needs only one pass
SHORT_CLIP = 5  # frames per sample; on a CPU, this length trains fastest
# Frames per sample for a recurrent network. After training on 5 frames, its errors grew from frame to frame, until
# stripes filled a clip of 20 frames.
LONG_CLIP = 15
BUILT_IN = {2: "builtin_live_x2", 4: "builtin_live_x4"}  # the weights that clips start from, by the scale
COMPARED_CLIPS = 6  # number of clips in which the colours of GT and LQ are compared
OTHER_COLOURS = 2.0  # the colours differ if the error that LKVSR cannot remove exceeds this mean, on a 0-255 scale


class Sizes(NamedTuple):
    """The batch size, the frames per sample, and the crop size in LQ pixels."""

    batch: int
    frames: int
    crop: int


class Chosen(NamedTuple):
    """A network with its option, and its checkpoint for path.pretrain_network_g, if any.

    Attributes:
        sizes: None: the usual ones for its kind of network.
        rate: Muon's learning rate, if the network is new.
        on_clips: Whether a window network learns from every frame of a sample, and not only from the middle one.
    """

    network: nn.Module
    option: dict[str, Any]
    weights: str | None
    sizes: Sizes | None = None
    rate: float = 1e-3
    on_clips: bool = False

    @property
    def spec(self) -> NetworkSpec:
        return spec_of(self.network)

    def with_weights(self) -> nn.Module:
        """Return the network as the training will start with it. ``network`` always has random weights."""
        if self.weights is None:
            return self.network
        with logs.muted(logging.WARNING):  # finding the network has logged the same
            return load_network(self.weights, self.option)


def choose_network(
    scale: int,
    *,
    photos: bool,
    weights: str | None,
    on_cpu: bool = False,
    task: str | None = None,
    recolours: bool = False,
) -> Chosen:
    """Return a checkpoint's network, or else one that trains well without any download (a smaller one for a CPU).

    Args:
        task: The --task of `vsr recipes new`. At scale 1, the network depends on it.
        recolours: See ``changes_colours``.

    Raises:
        FileNotFoundError, ValueError: See ``load_network``; or it does not restore single videos or images.
    """
    option: dict[str, Any]
    if weights is not None:
        file = find_weights(weights)
        option = find_option(file)
        if weights not in TABLE:
            weights = file.as_posix()
    elif not photos and scale > 1:
        return _recurrent(scale, on_cpu=on_cpu)
    elif not photos and task == "denoise" and not recolours:
        return _window(on_cpu=on_cpu)
    elif on_cpu and task == "deblur":
        return _quick_deblur()
    elif not photos and task != "deblur":
        # This variant of EDVR won examples/studies/alignment. Without the flow, PCD does not align in a short run.
        option = {"type": "EDVR", "num_feat": 64, "num_frame": 5, "flow_guided": True, "with_tsa": False}
        option |= {"hr_in": True, "with_predeblur": True}  # for scale 1
    elif scale > 1:
        option = {"type": "MSRResNet", "num_feat": 64, "num_block": 16, "upscale": scale}
    else:
        blocks = {"enc_blk_nums": [2, 2, 4, 8], "middle_blk_num": 12, "dec_blk_nums": [2, 2, 2, 2]}
        option = {"type": "NAFNet", "width": 32, **blocks}  # the published one for SIDD
    network = build_network(option)
    spec = spec_of(network)
    if spec.kind != "restoration" or spec.input_channels not in (1, 3):
        raise ValueError(
            f"--from: expected a network for videos or images, got {option['type']} ({spec.kind}, "
            f"{spec.input_channels} channels). Start from one of its recipes: vsr recipes list."
        )
    if required := [name for name in spec.extra_inputs if not has_default(network, name)]:
        raise ValueError(
            f"--from: expected a network that takes only pictures, got {option['type']}, which also takes "
            f"{', '.join(required)}. Start from the option file that trained it."
        )
    if spec.scale not in (None, scale):
        raise ValueError(f"--from: expected scale {scale} for this --task, got weights of scale {spec.scale}.")
    is_built_in = weights in TABLE and isinstance(TABLE[weights].source, BuiltIn)
    if is_built_in and spec.temporal == "window" and not photos:  # the network is so small that loading dominates
        sizes = Sizes(batch=1, frames=SHORT_CLIP, crop=32) if on_cpu else None
        return Chosen(network, option, weights, sizes=sizes, on_clips=True)
    return Chosen(network, option, weights)


def changes_colours(material: Material) -> bool:
    """Return whether pairs of clips differ where LQ is flat, as in low light. LKVSR leaves such areas as they are."""
    errors = []
    for item in spread(material.items, COMPARED_CLIPS):
        if item.lq_clip is None:
            continue
        clip, shot = item.footage
        middle = shot.frames[len(shot.frames) // 2]
        with contextlib.suppress(ValueError):  # a damaged file, which `vsr data check` reports
            lq_frame = levels(material.picture(item.lq_clip, middle))
            gt_frame = levels(material.picture(clip, middle), lq_frame.shape[:2])
            lq, gt = (torch.from_numpy(frame).permute(2, 0, 1)[None] for frame in (lq_frame, gt_frame))
            limit = contrast(lq)
            left = gt - gt.clamp(lq - limit, lq + limit)
            errors.append(float(F.adaptive_avg_pool2d(left, 2).abs().mean()))  # pooling cancels blur and codec errors
    return sum(errors) > OTHER_COLOURS * len(errors)


def _recurrent(scale: int, *, on_cpu: bool) -> Chosen:
    """Return a new, stable GatedLKVSR, which is smaller for a CPU."""
    num_feat, blocks = (48, 2) if on_cpu else (64, 3)
    option = {"type": "GatedLKVSR", "num_feat": num_feat, "num_block": blocks, "num_decoder_block": blocks + 1}
    option |= {"scale": scale, "stable": True}
    sizes = Sizes(batch=2, frames=SHORT_CLIP, crop=32) if on_cpu else None
    return Chosen(build_network(option), option, weights=None, sizes=sizes)


def _window(*, on_cpu: bool) -> Chosen:
    """Return a new LKVSR of scale 1, which is smaller for a CPU."""
    num_feat, num_block = (32, 8) if on_cpu else (64, 12)
    option = {"type": "LKVSR", "num_feat": num_feat, "num_block": num_block, "num_frame": 5, "scale": 1}
    sizes = Sizes(batch=4, frames=5, crop=48) if on_cpu else None
    return Chosen(build_network(option), option, weights=None, sizes=sizes)


def _quick_deblur() -> Chosen:
    """Return a new QuickDeblur with the sizes and the learning rate for a CPU."""
    option = {"type": "QuickDeblur", "num_feat": 80, "num_block": 4}
    return Chosen(build_network(option), option, weights=None, sizes=Sizes(batch=3, frames=1, crop=96), rate=2e-3)


def frames_for_stability(network: nn.Module) -> int:
    """Return the frames per sample that a recurrent network needs to stay stable; 0 if its errors cannot grow."""
    frames_of_a_pass: int = getattr(network, "frames_of_a_pass", 0)  # of a RelayLKVSR
    if frames_of_a_pass:
        return frames_of_a_pass
    needs_fading = spec_of(network).temporal == "clip" and with_defaults(network, RecurrentNetwork).fade > 0
    return LONG_CLIP if needs_fading else 0


def fitting_sizes(
    network: nn.Module,
    device: torch.device,
    *,
    side: int,
    frames: int,
    usual: Sizes | None = None,
    on_clips: bool = False,
) -> Sizes:
    """Return the usual sizes for a network, reduced to fit the data and the device; small ones for a CPU.

    Args:
        side, frames: The largest LQ crop and the longest sample that the data allow.
        usual: The sizes to start from; None: by the kind of the network.
        on_clips: See ``Chosen``.

    Raises:
        ValueError: Not even one small sample fits into the memory.
    """
    spec = spec_of(network)
    usual = usual or _usual_sizes(spec, on_cpu=device.type == "cpu")
    length = frames_for_stability(network) or usual.frames
    measured_frames = length if on_clips else 1  # the measured memory already covers a whole window
    if spec.temporal == "clip":
        length = measured_frames = max(2, min(length, frames))
    per_pixel = _bytes_per_pixel(network, device if device.type == "cuda" else torch.device("cpu"))
    room = USED * free_memory(device) - COPIES * sum(parameter.nbytes for parameter in network.parameters())
    for crop in map(spec.valid_side, range(usual.crop, 0, -8)):
        samples = int(room / (per_pixel * crop**2 * measured_frames))
        is_smallest = crop == spec.valid_side(8)
        if samples >= 1 and (crop <= side or is_smallest):
            return Sizes(min(usual.batch, samples), length, crop)
    raise ValueError(f"{device}: expected free memory for one small sample, got too little. Choose a smaller network.")


def _usual_sizes(spec: NetworkSpec, *, on_cpu: bool) -> Sizes:
    crop = 256 if spec.scale in (None, 1) else 64
    if spec.temporal == "image":
        sizes = Sizes(batch=16, frames=1, crop=crop)
    elif spec.temporal == "window":
        sizes = Sizes(batch=8, frames=spec.num_frame or 1, crop=crop)
    else:
        sizes = Sizes(batch=4, frames=SHORT_CLIP if on_cpu else LONG_CLIP, crop=crop)
    return Sizes(sizes.batch // 4, sizes.frames, sizes.crop // 2) if on_cpu else sizes


def agrees_in_float16(network: nn.Module, device: torch.device) -> bool:
    """Return whether a step in float16 gives the output and the gradient of one in float32, up to rounding.

    Some networks overflow in float16, and the convolutions of some GPUs give NaN.
    """
    sample = _small_sample(network, device)
    expected = _trial_step(network, sample, torch.float32, loss_scale=1)
    for loss_scale in LOSS_SCALES:  # like training, lower the loss scale until the gradient is finite
        try:
            got = _trial_step(network, sample, torch.float16, loss_scale)
        except RuntimeError:  # an operator lacks float16
            return False
        if got.gradient.isfinite().all():
            is_same_output = _is_near(got.output, expected.output, OUTPUT_ERROR)
            return is_same_output and _is_near(got.gradient, expected.gradient, GRADIENT_ERROR)
    return False


class _Step(NamedTuple):
    """The output of a network, and the gradients of all its parameters in one vector."""

    output: Tensor
    gradient: Tensor


def _trial_step(network: nn.Module, sample: Tensor, dtype: torch.dtype, loss_scale: float) -> _Step:
    network.to(sample.device).train().zero_grad()
    forward = frames_first(accelerated(network))  # as training runs it
    with keeping_random_state(), autocast(sample.device, dtype):
        torch.manual_seed(0)  # for dropout
        output = outputs_of(forward(sample))["restored"].float()
    (loss_scale * output.square().mean()).backward()
    gradients = [parameter.grad.flatten() for parameter in network.parameters() if parameter.grad is not None]
    return _Step(output.detach(), torch.cat(gradients) / loss_scale)


def _is_near(got: Tensor, expected: Tensor, error: float) -> bool:
    return bool((got - expected).norm() <= error * expected.norm())


def _small_sample(network: nn.Module, device: torch.device) -> Tensor:
    """Return a batch of one sample of noise, the same at each call."""
    spec = spec_of(network)
    side = spec.valid_side(64 if spec.scale in (None, 1) else 32)
    frames = {"image": (), "window": (spec.num_frame or 1,), "clip": (TRIED_FRAMES,)}[spec.temporal]
    generator = torch.Generator().manual_seed(0)
    return torch.rand(1, *frames, spec.input_channels, side, side, generator=generator).to(device)


@library.job()  # a short job, so no kernels are compiled
def _bytes_per_pixel(network: nn.Module, device: torch.device) -> float:
    """Measure the memory of training on a small sample: per LQ pixel, and for a clip network per frame."""
    spec = spec_of(network)
    sample = _small_sample(network, device)
    side = sample.shape[-1]
    network.to(device).train()
    forward = frames_first(accelerated(network))  # as training runs it

    def step() -> None:
        outputs_of(forward(sample))["restored"].mean().backward()

    step()  # allocates the gradients
    per_pixel = allocated_by(step, device) / side**2
    if hasattr(network, "frames_of_a_pass"):
        per_pixel *= RELAY_PASSES
    return per_pixel / TRIED_FRAMES if spec.temporal == "clip" else per_pixel
