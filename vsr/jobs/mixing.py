"""Mix bicubic enlargement into the results of published weights that may otherwise end below plain enlargement.

Weights for clean frames sharpen the artefacts of compression with the picture: see benchmarks/footage.py. Those for
live action sharpen again what a camera has sharpened, which no header shows: see benchmarks/default_weights.py.
"""

import hashlib
import logging
from pathlib import Path
from typing import NamedTuple

import torch
from torch import Tensor, nn
from torch.nn import functional as F

from vsr.archs.lkvsr import LKVSR
from vsr.inference import AnyNetwork
from vsr.interfaces import RecurrentNetwork
from vsr.jobs.suggestion import compression_of
from vsr.utils.tensor_bytes import tensor_bytes

log = logging.getLogger(__name__)


class Shares(NamedTuple):
    """The shares of bicubic enlargement for the weights ``name``: for any clip, or else by its compression."""

    name: str
    always: float = 0
    compressed: float = 0.35
    strong: float = 0.5


# The published weights that are known to gain, by their ``fingerprint``: whatever their file is called, and only until
# they are trained further. So the share follows from weights and source, which identify a job.
MIXED = {
    "53d77c459a6d26c51395185504e1840e": Shares("basicvsr_reds4"),
    "c1dea8ded6bf8613689bb771fc65b840": Shares("basicvsr_vimeo90k_bi"),
    "af2b15c5bd7e4b0512525e37d2d22936": Shares("builtin_clean_x4", compressed=0.65, strong=0.65),
    "1440e14da56f9b6e1f0b26830e824a95": Shares("builtin_live_x4", always=0.5),
    "931bcdef43d180a3a43162bda184c21f": Shares("builtin_live_x2", always=0.5),
}


def shares_of(network: AnyNetwork) -> Shares | None:
    """Return the shares of a network's weights; None if its results are never mixed."""
    return MIXED.get(fingerprint(network)) if isinstance(network, RecurrentNetwork | LKVSR) else None


def mark_of_segments(network: AnyNetwork, share: float) -> str:
    """Return what keeps mixed segments apart from those that 0.5.0 wrote with the same weights, and did not mix."""
    shares = shares_of(network) if share else None
    return str(share) if shares and shares.name.startswith("builtin") else ""


def bicubic_share(source: Path, network: AnyNetwork) -> float:
    """Return the share of bicubic enlargement in the result of a clip. Only a video file shows its compression."""
    shares = shares_of(network)
    if shares is None:
        return 0
    if shares.always:
        share = shares.always
        reason = f"{shares.name} alone overshoots on sharpened video"
    elif source.is_file() and (compression := compression_of(source)):
        share = shares.strong if compression.strong else shares.compressed
        reason = f"the video is compressed ({compression.sign}) and {shares.name} would sharpen the artefacts"
    else:
        return 0
    log.info(
        "%s: mixing %.0f%% of bicubic enlargement into the result, because %s; --exact does not mix",
        source, 100 * share, reason,
    )  # fmt: skip
    return share


def fingerprint(network: nn.Module) -> str:
    """Return a hash of a network's name and tensors."""
    digest = hashlib.blake2b(type(network).__name__.encode(), digest_size=16)
    for heading, _, content in tensor_bytes(network.state_dict()):
        digest.update(heading.encode())
        digest.update(content)
    return digest.hexdigest()


def mix_with_bicubic(restored: Tensor, frame: Tensor, share: float) -> Tensor:
    """Mix a restored frame (c, s*h, s*w) with the enlarged input (c, h, w), which is uint8 or in [0, 1]."""
    if frame.dtype == torch.uint8:
        frame = frame / 255
    enlarged = F.interpolate(frame[None].to(restored), restored.shape[-2:], mode="bicubic")[0]
    return (1 - share) * restored.clamp(0, 1) + share * enlarged.clamp(0, 1)
