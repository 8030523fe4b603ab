"""The code, the data and the starting weights that a run would get if it began now."""

from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path

from vsr.config import Options, StageOptions, load_options
from vsr.config.dump import to_data
from vsr.data.build import dataset_of
from vsr.data.inventory import Inventory, inventory
from vsr.engine.probing.prober import Prober
from vsr.engine.probing.training import for_probing
from vsr.runs.differences import differences
from vsr.runs.folder import best_weights, newest_weights, run_root
from vsr.runs.identity import Identity, Start, read_identity, start_of
from vsr.runs.names import MODELS
from vsr.weights.find import is_download, local_path


class Present(Prober):
    """Looks at each network, data set and checkpoint once, however many runs of a sweep share it.

    What cannot be read is unknown, and so differs from nothing: a table needs neither the data nor the weights.

    Args:
        probes: Run the code. Without it, the code is unknown, and only what sweeps have recorded counts.

    Attributes:
        roots: The folders of all runs of the sweep.
    """

    def __init__(self, *, probes: bool = True) -> None:
        super().__init__()
        self.probes = probes
        self.roots: Sequence[Path] = ()

    def asked(self, options: Options, known: Sequence[Identity], root: Path | None = None) -> Identity:
        if self.probes:
            return super().asked(options, known, root)
        probed = for_probing(options, options.training.total_iter)
        record, _ = self.data(probed, "train", [version.probe for version in known if version.probe])
        return Identity(options=to_data(options), data={"train": record} if record else {}, edits=())

    def files(self, options: Options, key: str) -> Inventory | None:
        """Return the names and sizes of the files of a validation set."""
        return self.once(
            f"the names in {key}: {to_data(options.datasets[key])}", lambda: inventory(dataset_of(options, key))
        )

    def start(self, options: Options) -> Start | None:
        """Return the record of the weights in path.pretrain_network_g."""
        named = options.path.pretrain_network_g
        return self.once(f"the weights {named}", lambda: _start(named))

    def with_probe(self, trained: Identity) -> Identity:
        """Give a run that was killed the probe of another seed that had the same code."""
        if trained.probe is not None or trained.code is None:
            return trained
        for other in map(read_identity, self.roots):
            if other.probe and other.code == trained.code and not differences(other, trained, ("rates", "result")):
                return replace(trained, probe=other.probe)
        return trained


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
