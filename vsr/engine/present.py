"""``Present``: the record that a run would get if it began now, made without starting it."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, TypeVar

import torch

from vsr.config import Options
from vsr.config.dump import to_data
from vsr.data.build import dataset_of
from vsr.data.inventory import Inventory, inventory
from vsr.engine.planning.size_schedule import phases_of
from vsr.engine.records import record_of
from vsr.engine.stages import starting_weights
from vsr.runs.checkpoints import start_of
from vsr.runs.folder import run_root
from vsr.runs.record import Record, Start
from vsr.runs.source import files_of_run
from vsr.runs.weights.find import local_path
from vsr.runs.weights.noise_output import attempt, output_like
from vsr.utils.source_files import Files
from vsr.weights.zoo import is_download

Found = TypeVar("Found")

_OF_ALL_SETS = ("scale", "color", "arrays", "split_scenes")  # the top-level options that every data set reads


class Present:
    """Computes the current records of runs. It caches each network, data set and checkpoint that runs share.

    Anything that cannot be read counts as unknown, not as a difference. So `vsr table` needs neither data nor weights.

    Args:
        with_code: Also record the source, and run the network on noise.
        device: The device for that; None: the type of device on which the stored fingerprint was computed.
    """

    def __init__(self, *, with_code: bool = True, device: torch.device | None = None) -> None:
        self._with_code = with_code
        self._device = device
        self._found: dict[str, Any] = {}

    def training(self, options: Options, stored: Record) -> Record:
        """Return the record of a training, without ``start``. Its ``output`` is computed to compare with ``stored``."""
        record = self.record(options, ["train"])
        if not self._with_code:
            return record
        root = run_root(options)
        what = ["output", root, options.network_g]
        output = self._once(what, lambda: output_like(stored, root, options, device=self._device))
        return replace(record, output=output)

    def record(self, options: Options, keys: Sequence[str], *, of_test: bool = False) -> Record:
        """Return the record of a training or a test with the data of these sets, without the network's output."""
        files = self.files(options) if self._with_code else {}
        record = record_of(options, files, self.data(options, keys), of_test=of_test)
        return record if self._with_code else replace(record, source=None, measuring=None)

    def files(self, options: Options) -> Files:
        """Return the source files, as they were at the first call."""
        return self._once(["files", options], lambda: files_of_run(options)) or {}

    def data(self, options: Options, keys: Sequence[str]) -> dict[str, Inventory]:
        """Return the inventories of these sets, omitting sets that cannot be read."""
        found = {key: self._inventory(options, key) for key in keys}
        return {key: files for key, files in found.items() if files}

    def _inventory(self, options: Options, key: str) -> Inventory | None:
        def read() -> Inventory:
            is_train = key == "train"
            return inventory(
                phases_of(options)[0].dataset(options, cached=False) if is_train else dataset_of(options, key)
            )

        return self._once([key, options.datasets[key], [getattr(options, name) for name in _OF_ALL_SETS]], read)

    def start(self, options: Options, earlier_stage: Options | None = None) -> Start | None:
        """Return the record of the initial weights; None if they are unavailable, or lie in the run's own folder."""
        named = options.path.pretrain_network_g
        if not named:
            return start_of(None)
        weights = self._once(["stage", named, earlier_stage], lambda: starting_weights(options, earlier_stage))
        if not weights or is_download(weights) or Path(weights).resolve().is_relative_to(run_root(options).resolve()):
            return None
        return self._once(["weights", weights], lambda: start_of(local_path(weights)))

    def _once(self, what: Sequence[object], find: Callable[[], Found]) -> Found | None:
        """Call ``find`` once for each ``what``, and cache its result; None if it failed."""
        key = str(to_data(what))
        if key not in self._found:
            self._found[key] = attempt(find)
        found: Found | None = self._found[key]
        return found
