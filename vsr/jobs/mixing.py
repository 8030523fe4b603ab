"""Mix bicubic enlargement into the results of weights for clean frames if a video is compressed.

Such weights sharpen the artefacts with the picture, and may end below plain enlargement. See benchmarks/footage.py.
"""

import copy
import logging
from pathlib import Path

from torch import Tensor
from torch.nn import functional as F

from vsr.inference import AnyNetwork
from vsr.interfaces import RecurrentNetwork
from vsr.jobs.options import fingerprint
from vsr.propagation import Features
from vsr.weights.suggestion import compression_of

log = logging.getLogger(__name__)

SHARE, STRONG_SHARE = 0.35, 0.5  # of bicubic enlargement, for a compressed and a strongly compressed video
# The published weights that are known to gain, by their ``fingerprint``: whatever their file is called, and only until
# they are trained further. So the share follows from weights and source, which identify a job.
FOR_CLEAN_FRAMES = {
    "24a03048740428f0fa97b2ae3a37d141": "basicvsr_reds4",
    "28d41466ce93b21dd9974b051daf873e": "basicvsr_vimeo90k_bi",
}


def mixed_for(source: Path, network: AnyNetwork) -> AnyNetwork:
    """Return the network for a video or a folder of frames: itself, or a copy that mixes and shares its weights."""
    if not isinstance(network, RecurrentNetwork) or not source.is_file():
        return network
    name = FOR_CLEAN_FRAMES.get(fingerprint(network, {}))
    if name is None or (compression := compression_of(source)) is None:
        return network
    share = STRONG_SHARE if compression.strong else SHARE
    log.info(
        "%s: mixing %.0f%% of bicubic enlargement into the result, because the video is compressed (%s) and %s would "
        "sharpen the artefacts; --exact does not mix", source, 100 * share, compression.sign, name,
    )  # fmt: skip

    def decode(features: Features) -> Tensor:
        restored = network.decode(features).clamp(0, 1)
        plain = F.interpolate(features["frame"], restored.shape[-2:], mode="bicubic").clamp(0, 1)
        return (1 - share) * restored + share * plain

    mixing = copy.copy(network)
    vars(mixing).update(decode=decode)
    return mixing
