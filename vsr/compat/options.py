"""The options of a run in the format of BasicSR's model classes: ``opt["train"]["pixel_opt"]``."""

import copy
import logging
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path
from typing import Any, ClassVar

import torch

from vsr.config import Options
from vsr.config.dialects.forks import HARMLESS, TRANSLATED, UNNAMED, defaults_of_vsr
from vsr.config.dialects.renames import MOVES
from vsr.config.dump import to_data
from vsr.config.own_language import SECTIONS
from vsr.processes import dist
from vsr.utils.names import BEST_WEIGHTS, MODELS, PICTURES, STATES

log = logging.getLogger(__name__)


class Watched(dict[str, Any]):
    """A section of the options that records which keys are read."""

    read: ClassVar[set[str]] = set()  # shared by all sections, as a model class may read the keys of a data set
    defaults: Mapping[str, Any] = {}  # for keys that the file lacks; ``get`` and ``in`` do not see them

    def __missing__(self, key: str) -> Any:
        return self.defaults[key]

    def __getitem__(self, key: str) -> Any:
        self.read.add(key)
        return super().__getitem__(key)

    def __contains__(self, key: Any) -> bool:
        self.read.add(key)
        return super().__contains__(key)

    def get(self, key: str, default: Any = None) -> Any:
        return self[key] if key in self else default  # noqa: SIM401

    def pop(self, key: str, *default: Any) -> Any:
        self.read.add(key)
        return super().pop(key, *default)


def report_unread(paths: Iterable[str], reader: str) -> None:
    """Warn of those key paths that no code has read."""
    unread = [path for path in paths if path.rpartition(".")[2] not in Watched.read | HARMLESS]
    if unread and dist.is_main():
        log.warning("%s: no effect so far: read neither by vsr nor by %s", ", ".join(unread), reader)


def scale_of(dataset: Mapping[str, Any], scale: int) -> Any:
    """Return the option file's top-level scale, or the data set's own scale if the top-level scale is 1."""
    return dataset.get("scale", 1) if scale == 1 else scale


def with_tuples(value: Any) -> Any:
    """Return a copy of plain data with tuple subclasses converted to plain tuples, as BasicSR would load them."""
    if isinstance(value, Mapping):
        return {key: with_tuples(entry) for key, entry in value.items()}
    if isinstance(value, tuple):
        return tuple(map(with_tuples, value))
    return list(map(with_tuples, value)) if isinstance(value, list) else value


def with_old_names(section: Mapping[str, Any], path: str) -> dict[str, Any]:
    """Return a section, such as 'datasets.*', with each value also under the older names of its key."""
    start = len(path) + 1
    names = {old[start:]: new[start:] for old, new in MOVES.items() if old.startswith(path)}
    return {**{old: section[new] for old, new in names.items() if new in section}, **section}


class Opt(Watched):
    """The options as BasicSR's ``parse_options`` returns them, together with the objects that vsr's base classes use.

    Args:
        options: The run's options.
        device: The model's device.
        train: Whether the model trains.
        host: The vsr model (the adapter) that runs the BasicSR class.
    """

    def __init__(self, options: Options, device: torch.device, *, train: bool, host: Any = None) -> None:
        super().__init__(_as_written(options, train))
        self.options = options
        self.device = device
        self.train = train
        self.host = host
        world_size = dist.world_size()
        self.update(is_train=train, dist=world_size > 1, rank=dist.rank(), world_size=world_size, auto_resume=True)
        self["num_gpu"] = world_size if device.type == "cuda" else 0
        self["root_path"] = options.basicsr or "."
        if "use_static_graph" in self.keys():  # it would prevent unfreezing; vsr finds unused parameters instead
            self["use_static_graph"] = False
        if "unused_parameters" in options.accept or (options.train and options.train.freeze):
            self["find_unused_parameters"] = True

    def report_unread(self, reader: str, claims: Callable[[str], bool]) -> None:
        """Warn of keys in ``extra`` that the model class has not read, unless vsr has translated them."""
        extra = self.options.extra or {}
        paths = [key for key in extra if key not in SECTIONS]
        paths += [f"{section}.{key}" for section in SECTIONS if section for key in extra.get(section) or {}]
        keys = {path: path.rpartition(".")[2] for path in paths}
        report_unread([path for path, key in keys.items() if key not in TRANSLATED or claims(key)], reader)

    def beside_best(self, file: Path) -> Path:
        """Return where the class may save ``file``. net_g_best.pth gets another name if vsr writes that file."""
        best = Path(self["path"]["models"], BEST_WEIGHTS)
        if not self.train or not self.options.val.metrics or file.resolve() != best.resolve():
            return file
        own = best.with_name(f"own_{BEST_WEIGHTS}")
        if not own.exists():
            log.info("%s follows val.best; the best weights that the model class saves go to %s", best, own.name)
        return own

    def __deepcopy__(self, memo: dict[int, Any]) -> "Opt":
        new = Opt(self.options, self.device, train=self.train, host=self.host)
        new.clear()
        new.update(copy.deepcopy(dict(self), memo))
        return new


def _as_written(options: Options, train: bool) -> dict[str, Any]:
    """Return the options under BasicSR's keys, with ``extra`` merged back in and without vsr's defaults."""
    data = with_tuples(to_data(options))
    extra = data.pop("extra") or {}
    for section in filter(None, (data, data["train"])):
        for key in [key for key, value in section.items() if isinstance(value, dict) and value.get("type") == UNNAMED]:
            del section[key]
    if data["train"]:
        data["train"] |= {f"{name}_opt": loss for name, loss in data["train"]["losses"].items()}
    data["val"]["metrics"] = {name: _without_better(metric) for name, metric in data["val"]["metrics"].items()} or None
    data["path"] = with_old_names(data["path"], "path")
    for key, dataset in data["datasets"].items():
        dataset |= {"name": dataset["name"] or key, "phase": key.partition("_")[0]}
        dataset["scale"] = scale_of(dataset, options.scale)
        data["datasets"][key] = Watched(with_old_names(dataset, "datasets.*"))
    for name in SECTIONS:
        if name and data[name] is not None:
            unset = _unset(name, data[name])
            written = {key: value for key, value in data[name].items() if key not in unset}
            data[name] = Watched(merged(written, extra.pop(name, None) or {}))
            data[name].defaults = unset
    data["path"].defaults |= {"param_key_g": "params", "param_key_d": "params"}
    data["path"].update(_folders(options, train))
    unset = _unset("", data)
    return merged({key: value for key, value in data.items() if key not in unset}, extra)


def _unset(name: str, section: Mapping[str, Any]) -> dict[str, Any]:
    """Return the entries of a section that BasicSR would lack: empty ones, and vsr's own options at their defaults."""
    defaults = defaults_of_vsr(name)
    return {key: value for key, value in section.items() if value is None or defaults.get(key) == value}


def _without_better(section: Mapping[str, Any]) -> dict[str, Any]:
    return {key: value for key, value in section.items() if key != "better" or value is not None}


def _folders(options: Options, train: bool) -> dict[str, str]:
    key = "experiments_root" if train else "results_root"
    root = Path(getattr(options.path, key), options.name)
    folders = {name: str(root / name) for name in (MODELS, STATES, PICTURES)}  # BasicSR's keys are these names, too
    return {key: str(root), "log": str(root), "root": options.basicsr or ".", **folders}


def merged(below: Mapping[str, Any], above: Mapping[str, Any]) -> dict[str, Any]:
    """Return ``below`` updated with the entries of ``above``, section by section."""
    result = dict(below)
    for key, value in above.items():
        known = result.get(key)
        result[key] = merged(known, value) if isinstance(known, Mapping) and isinstance(value, Mapping) else value
    return result
