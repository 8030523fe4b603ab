"""Remember the checkpoint of each network that ``load_network`` has built, for the checks of ``vsr.restore``."""

from pathlib import Path

from torch import nn
from torch.utils.weak import WeakIdKeyDictionary

# No attribute of the network: that would count for the identity of a restore job, which names results on users' disks.
_CHECKPOINTS = WeakIdKeyDictionary()


def remember_checkpoint(network: nn.Module, path: Path) -> None:
    _CHECKPOINTS[network] = path.absolute()


def checkpoint_of(network: object) -> Path | None:
    """Return the checkpoint from which ``load_network`` has built this very object; None for any other."""
    path: Path | None = _CHECKPOINTS.get(network) if isinstance(network, nn.Module) else None
    return path
