"""Run any callable on tensors: padding, tiles, self-ensemble, windows, chunks, and exports.

Read ``runner.py`` first. The package may import ``ops``, ``config`` and all below them, but not ``media``: it knows no
files of pictures.
"""

from vsr.inference.descriptor import NetworkDescriptor, RunMode, describe_network
from vsr.inference.identity import NetworkIdentity
from vsr.inference.inputs import check_restores, frames_first
from vsr.inference.restore import restore, restore_segment
from vsr.inference.runner import FrameSource, Runner
from vsr.inference.settings import AHEAD, BEHIND, AnyNetwork, Precision, Settings, Tiling, computing

__all__ = [
    "AHEAD", "BEHIND", "AnyNetwork", "FrameSource", "NetworkDescriptor", "NetworkIdentity", "Precision", "RunMode",
    "Runner", "Settings", "Tiling", "check_restores", "computing", "describe_network", "frames_first", "restore",
    "restore_segment",
]  # fmt: skip
