"""The code, the data and the starting weights that a run would get if it began now."""

import logging
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

from vsr.config import Options, StageOptions, load_options
from vsr.config.dump import to_data
from vsr.data.build import dataset_of
from vsr.data.inventory import Inventory, inventory
from vsr.engine.planning.size_schedule import stages_of
from vsr.engine.planning.stage_changes import written_code
from vsr.processes import logs
from vsr.runs.code import Code
from vsr.runs.folder import best_weights, newest_weights, run_root
from vsr.runs.identity import Start, start_of
from vsr.runs.names import MODELS
from vsr.weights.find import is_download, local_path

log = logging.getLogger(__name__)

Found = TypeVar("Found")


class Present:
    """Looks at each network, data set and checkpoint once, however many runs of a sweep share it.

    What cannot be read is unknown, and so differs from nothing: a table needs neither the data nor the weights.
    """

    def __init__(self) -> None:
        self._found: dict[str, Any] = {}

    def code(self, options: Options) -> Code:
        """Return the digests of the code of network_g."""
        return self._once(f"the code of {options.network_g.as_option()}", lambda: written_code(options)) or {}

    def files(self, options: Options, key: str) -> Inventory | None:
        """Return the names and sizes of the files of a data set."""
        return self._once(
            f"the files of {key}: {to_data(options.datasets[key])}, x{options.scale}", lambda: _files(options, key)
        )

    def start(self, options: Options) -> Start | None:
        """Return the record of the weights in path.pretrain_network_g."""
        named = options.path.pretrain_network_g
        return self._once(f"the weights {named}", lambda: _start(named))

    def _once(self, what: str, find: Callable[[], Found]) -> Found | None:
        if what not in self._found:
            try:
                with logs.muted(logging.WARNING):  # each run logs the same
                    self._found[what] = find()
            except (OSError, ValueError, RuntimeError) as error:  # a run that needs it reports this
                log.debug("could not read %s: %s", what, error)
                self._found[what] = None
        found: Found | None = self._found[what]
        return found


def _files(options: Options, key: str) -> Inventory:
    if key == "train":
        return inventory(stages_of(options)[0].dataset(options, cached=False))
    return inventory(dataset_of(options, key, options.datasets[key]))


def _start(named: str | StageOptions | None) -> Start | None:
    weights: Path | None
    if not named:
        return start_of(None)
    if isinstance(named, StageOptions):
        find = best_weights if named.weights == "best" else newest_weights
        weights = find(run_root(load_options(named.stage, kind="train")) / MODELS)
    else:
        weights = None if is_download(named) else local_path(named)
    return start_of(weights) if weights else None
