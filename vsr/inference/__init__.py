"""Run any callable on tensors: padding, tiles, self-ensemble, windows, chunks, and exports.

Read ``runner.py`` first: all frames pass through its ``Runner``. ``restore.py`` has the public functions around it.

- Before a run: ``settings.py``, ``descriptor.py`` (what kind of network it is), ``prepared.py`` (builds the twin, an
  optimised copy that shares the network's weights), and ``plan.py`` (the chunks and tiles that fit into memory).
- The frames: ``inputs.py`` checks and moves them, ``extra_inputs.py`` adds the network's other inputs, ``chunks.py``
  cuts them in time, and ``tiles.py`` in space.
- Ways to run: ``shortcuts.py`` (cached features), ``recurrent.py``, ``exact.py`` (--exact) and ``fast.py`` (--fast).
- Facts about a network: ``complexity.py`` and ``identity.py``.
- Exports: ``export.py``, with ``export_forms.py``; and ``players.py`` for video players.

The package may import ``ops``, ``config`` and all below them. It works on tensors, and must not import ``media``.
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
