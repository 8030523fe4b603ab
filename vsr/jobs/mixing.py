"""Mix bicubic enlargement into the results of weights for clean frames if a video is compressed.

Such weights sharpen the artefacts with the picture, and may end below plain enlargement. See benchmarks/footage.py.
"""

import hashlib
import logging
from pathlib import Path

import torch
from torch import Tensor, nn
from torch.nn import functional as F

from vsr.inference import AnyNetwork
from vsr.interfaces import RecurrentNetwork
from vsr.jobs.suggestion import compression_of
from vsr.utils.tensor_bytes import tensor_bytes

log = logging.getLogger(__name__)

SHARE = 0.35  # of bicubic enlargement, for a compressed video
STRONG_SHARE = 0.5  # for a strongly compressed one
# The published weights that are known to gain, by their ``fingerprint``: whatever their file is called, and only until
# they are trained further. So the share follows from weights and source, which identify a job.
FOR_CLEAN_FRAMES = {
    "53d77c459a6d26c51395185504e1840e": "basicvsr_reds4",
    "c1dea8ded6bf8613689bb771fc65b840": "basicvsr_vimeo90k_bi",
}


def bicubic_share(source: Path, network: AnyNetwork) -> float:
    """Return the share of bicubic enlargement in the result of a source; 0 unless it is a compressed video file."""
    if not isinstance(network, RecurrentNetwork) or not source.is_file():
        return 0
    name = FOR_CLEAN_FRAMES.get(fingerprint(network))
    if name is None:
        return 0
    compression = compression_of(source)
    if compression is None:
        return 0
    share = STRONG_SHARE if compression.strong else SHARE
    log.info(
        "%s: mixing %.0f%% of bicubic enlargement into the result, because the video is compressed (%s) and %s would "
        "sharpen the artefacts; --exact does not mix", source, 100 * share, compression.sign, name,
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
