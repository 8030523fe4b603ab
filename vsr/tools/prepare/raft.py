"""Optical flow by RAFT (Teed and Deng, ECCV 2020, arXiv:2003.12039), with torchvision's networks.

The weights are official ones, such as ``raft-sintel.pth`` and ``raft-small.pth``, or torchvision's own. vsr does not
implement the networks itself, because they are only needed for data preparation, and DIS (media/optical_flow.py) needs
no weights. torchvision is only imported if RAFT is selected.
"""

import re
from collections.abc import Sequence
from pathlib import Path

import numpy as np
import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.data.augment import Flow
from vsr.media.images import Frame
from vsr.media.optical_flow import RAFT_ITERATIONS, check_frames
from vsr.runs.weights.load import read_weights
from vsr.utils.precision import full_float32

MIN_SIDE = 128  # pixels: below it the coarsest correlation level has one pixel, and the flow is not finite
MULTIPLE = 8
MOST_ENLARGED = 8.0  # maximum enlargement; narrower frames are padded
VOLUME_BYTES = 2**29  # limit for the correlation volumes of a batch
MOST_PAIRS = 16

# Official name -> torchvision's name, as regular expressions for whole parts of the name.
_NAMES = tuple(
    (re.compile(old), new)
    for old, new in (
        (r"^fnet\.", "feature_encoder."),
        (r"^cnet\.", "context_encoder."),
        (r"^(\w+_encoder)\.conv1\.", r"\1.convnormrelu.0."),
        (r"^(\w+_encoder)\.conv2\.", r"\1.conv."),
        (r"^(\w+_encoder\.layer\d\.\d)\.conv(\d)\.", r"\1.convnormrelu\2.0."),
        (r"^update_block\.encoder\.convc(\d)\.", r"update_block.motion_encoder.convcorr\1.0."),
        (r"^update_block\.encoder\.convf(\d)\.", r"update_block.motion_encoder.convflow\1.0."),
        (r"^update_block\.encoder\.conv\.", "update_block.motion_encoder.conv.0."),
        (r"^update_block\.gru\.conv([zrq])\.", r"update_block.recurrent_block.convgru1.conv\1."),
        # Only in the large network:
        (r"^(\w+_encoder)\.norm1\.", r"\1.convnormrelu.1."),
        (r"^(\w+_encoder\.layer\d\.\d)\.norm([12])\.", r"\1.convnormrelu\2.1."),
        (r"^(\w+_encoder\.layer\d\.\d)\.norm3\.", r"\1.downsample.1."),  # one layer, which is stored under both names
        (r"^update_block\.gru\.conv([zrq])([12])\.", r"update_block.recurrent_block.convgru\2.conv\1."),
        (r"^update_block\.mask\.0\.", "mask_predictor.convrelu.0."),
        (r"^update_block\.mask\.2\.", "mask_predictor.conv."),
    )
)
_LARGE = ("update_block.recurrent_block.convgru2.", "mask_predictor.")  # parameters that only the large network has


def torchvision_name(name: str) -> str:
    """Return torchvision's name of a parameter. ``name`` may be the official name, or already torchvision's."""
    for old, new in _NAMES:
        name = old.sub(new, name)
    return name


def load_raft(path: str | Path, device: str | torch.device = "cpu") -> nn.Module:
    """Load an official or a torchvision checkpoint into torchvision's RAFT. The keys decide between small and large."""
    weights = {torchvision_name(name): value for name, value in read_weights(path).items()}
    size = "large" if any(name.startswith(_LARGE) for name in weights) else "small"
    network = _raft(size)
    own = network.state_dict()
    unlike = [name for name in own if name not in weights or weights[name].shape != own[name].shape]
    unlike += [name for name in weights if name not in own]
    if unlike:
        raise ValueError(
            f"{path}: expected weights of RAFT's {size} network ({len(own)} tensors), got {len(weights)} tensors of "
            f"another; {len(unlike)} differ, such as {', '.join(unlike[:3])}. Use raft-sintel.pth or raft-small.pth."
        )
    network.load_state_dict(weights, strict=True)
    return network.to(device).eval()


def _raft(size: str) -> nn.Module:
    try:
        from torchvision.models.optical_flow import raft_large, raft_small
    except ModuleNotFoundError as error:
        if error.name != "torchvision":
            raise
        raise ImportError(f"RAFT: expected the package torchvision, which is not installed. {_advice()}") from error
    except (ImportError, RuntimeError, OSError, AttributeError) as error:  # raised if the two do not match
        reason = f"{type(error).__name__}: {str(error).splitlines()[0] if str(error) else '-'}"
        raise ImportError(
            f"RAFT: torchvision is installed, but cannot be imported with torch {torch.__version__} ({reason}): "
            f"the versions do not match. {_advice()}"
        ) from error
    build = raft_large if size == "large" else raft_small
    network: nn.Module = build(weights=None, progress=False)
    return network


def _advice() -> str:
    here = f"CUDA {torch.version.cuda}" if torch.version.cuda else "the CPU; plain 'pip install' installs that for CUDA"
    return (
        f"Install the torchvision that was built for this torch from the same index ({torch.__version__}, for "
        f"{here}). Or use --method dis, which needs neither torchvision nor weights."
    )


def pairs_at_a_time(size: tuple[int, int]) -> int:
    """Return the batch size for frames of (height, width), limited by memory."""
    height, width = _padded(_enlarged(size))
    places = (height // MULTIPLE) * (width // MULTIPLE)
    return max(1, min(MOST_PAIRS, VOLUME_BYTES // (4 * places * places)))


@torch.inference_mode()
def raft_flows(
    network: nn.Module,
    centres: Sequence[Frame],
    neighbours: Sequence[Frame],
    *,
    iterations: int = RAFT_ITERATIONS,
    bgr: bool = False,
) -> Flow:
    """Compute the flows (n, 2, h, w), float32, from n centres to their neighbours, as defined in files/flow.py.

    Args:
        centres, neighbours: n frames uint8 (h, w, 3) RGB each, all of one size. Frames smaller than 128 pixels are
            enlarged for the network.
        iterations: Refinement iterations; the last flow is returned.
        bgr: Swap red and blue, as FMA-Net's preparation does, although the network was trained on RGB.

    Raises:
        ValueError: The frames have another type or shape, or different sizes; or iterations is below 1.
    """
    if iterations < 1:
        raise ValueError(f"iterations: expected 1 or more, got {iterations}.")
    for centre, neighbour in zip(centres, neighbours, strict=True):
        check_frames(centre, neighbour)
        check_frames(centre, centres[0])
    device = next(network.parameters()).device
    size = centres[0].shape[:2]
    height, width = _enlarged(size)
    first, second = (_prepared(frames, device, bgr=bgr) for frames in (centres, neighbours))
    with full_float32():  # so that the flow is the same on any GPU
        flow: Tensor = network(first, second, num_flow_updates=iterations)[-1][..., :height, :width].float()
    if (height, width) != size:
        flow = F.interpolate(flow, size, mode="bilinear", align_corners=False, antialias=True)
        flow = flow * flow.new_tensor([size[1] / width, size[0] / height]).view(1, 2, 1, 1)
    return flow.cpu().contiguous().numpy()


def _prepared(frames: Sequence[Frame], device: torch.device, *, bgr: bool) -> Tensor:
    """Stack frames to (n, 3, h, w) in [-1, 1], padded with black at the bottom and right as in the official code."""
    size = frames[0].shape[:2]
    pixels = torch.from_numpy(np.stack([frame[..., ::-1] if bgr else frame for frame in frames])).to(device)
    pixels = pixels.permute(0, 3, 1, 2).float()
    if (wanted := _enlarged(size)) != size:
        pixels = F.interpolate(pixels, wanted, mode="bicubic", align_corners=False).clamp(0, 255)
    height, width = _padded(wanted)
    pixels = F.pad(pixels, (0, width - wanted[1], 0, height - wanted[0]))
    return (2 * (pixels / 255) - 1).contiguous()


def _enlarged(size: tuple[int, int]) -> tuple[int, int]:
    """Return the size to which small frames are enlarged. Padding them instead would shift the flow by half a pixel."""
    factor = min(max(1.0, MIN_SIDE / min(size)), MOST_ENLARGED)
    return round(size[0] * factor), round(size[1] * factor)


def _padded(size: tuple[int, int]) -> tuple[int, int]:
    height, width = (max(MIN_SIDE, -(-side // MULTIPLE) * MULTIPLE) for side in size)
    return height, width
