"""Checkpoint metadata that the tensors do not show: the network, the scaling of the data, and a predictor's output.

The record is one JSON string. A .pth file stores it as an attribute of its dict, which other programs ignore, and a
.safetensors file in its metadata. Checkpoints of vsr 0.5 and older have no record if they are for ordinary pictures.
Checkpoints get shared, so the record contains no path and no secret, and reading it imports none of the user's modules.
"""

import dataclasses
import json
import logging
import re
import shlex
import sys
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Self

from vsr import registry
from vsr.config import OptionError, Options, findings, load_options
from vsr.config.dump import is_within, stored_options, to_data
from vsr.media.array_settings import ArraySettings, range_text
from vsr.processes import logs
from vsr.registry import NETWORKS
from vsr.utils.command import with_flag
from vsr.utils.files import format_of
from vsr.utils.logins import is_path
from vsr.utils.plain_trees import tree_leaves
from vsr.utils.snapshot import own_classes
from vsr.utils.source_files import files_of
from vsr.weights.files import ENTRY, read_entries
from vsr.weights.model_class import base_of_vsr, class_named, replaces, restores_in_own_way

log = logging.getLogger(__name__)

FORMAT = 1  # not written into the record, whose text is compared to recognise a converted or published file
# Arguments with checkpoints for parts of a network: not needed when the whole network is loaded.
PARTS_FROM = frozenset({"spynet_path", "spynet_pretrained", "edvr_path", "load_path"})
_CHECKPOINTS = (".pth", ".pt", ".ckpt", ".safetensors")
_SECRET = re.compile(r"(?i)(secret|passw(or)?d|credentials?|(api|access|auth|hf|secret)_?(key|token)|^token)$")
_SETTINGS = ("scale", "color", "arrays")
_SPANDREL = "vsr.archs.from_spandrel"
RETURNS = {  # by prediction.test_type
    "nextframe": "the next frames",
    "subtract": "differences, which have to be added to the last input frame, as vsr itself does",
    "opticalflow": "optical flows, by which the last input frame has to be warped, as vsr itself does",
}


@dataclass(frozen=True, kw_only=True)
class PredictionSettings:
    """How a predictor was trained. ``vsr.load_network`` attaches this to the network as ``prediction_settings``.

    Attributes:
        test_type: prediction.test_type.
        frames_ahead, frame_interval: The options of its training set.
        size: The height and width to which the data set has resized the frames; None: unknown.
    """

    test_type: str = "nextframe"
    frames_ahead: int = 1
    frame_interval: int = 1
    size: tuple[int, ...] | None = None

    def __post_init__(self) -> None:
        counts = (self.frames_ahead, self.frame_interval, *(self.size or ()))
        if self.test_type not in RETURNS or not all(type(count) is int and count > 0 for count in counts):
            raise ValueError(f"expected the settings of a prediction, got {self}")


@dataclass(frozen=True, kw_only=True)
class Restorer:
    """The options needed to run inference with the tensors of a checkpoint.

    Attributes:
        network: network_g.
        model_type: The model class of the training.
        extra: The options of that class, if it overrides inference.
        base: The vsr class that ``model_type`` is or inherits from; None: unknown, or the run used a BasicSR fork.
        settings: scale, color, arrays, the test_type of a predictor, and val.weights (whether the run used the EMA).
        own: Maps each user-defined class that inference needs to its module.
        imports, training_imports: The ``imports`` that inference may need, and those that only training needs.
        left_out: The options that cannot be stored, such as paths.
    """

    network: Mapping[str, Any]
    model_type: str = ""
    extra: Mapping[str, Any] | None = None
    base: str | None = None
    settings: Mapping[str, Any] = field(default_factory=dict)
    own: Mapping[str, str] = field(default_factory=dict)
    imports: Sequence[str] = ()
    training_imports: Sequence[str] = ()
    left_out: Sequence[str] = ()
    is_of_fork: bool = False

    def __post_init__(self) -> None:
        modules = [*self.own.values(), *self.imports, *self.training_imports]
        if not all(isinstance(name, str) for name in (self.network["type"], self.model_type, *modules, *self.left_out)):
            raise ValueError("expected the names of classes and modules")

    @classmethod
    def of(cls, data: Mapping[str, Any]) -> Self:
        """Return the record for the plain data of options that have a network_g."""
        model_type = str(data.get("model_type") or "")
        is_of_fork = bool(data.get("basicsr"))
        # vsr refuses a model class whose ``forward`` changes the result. Without validation, inference has to check it.
        is_settled = set(data.get("datasets") or ()) != {"train"} or "unused_forward" in (data.get("accept") or ())
        needs_check = not is_settled and replaces(class_named(model_type), "forward")
        needs_class = not is_of_fork and (restores_in_own_way(model_type) or needs_check)
        network = without_starting_weights(data["network_g"])
        extra = data.get("extra") if needs_class else None
        left_out = [*_private_keys("network_g", network), *_private_keys("extra", extra or {})]

        words = _words([network, extra, model_type if needs_class else None])
        classes = own_classes()
        own = {name: module for _, name, module in classes if name in words}
        imports = list(data.get("imports") or ())
        training_imports = _training_imports(imports, own, [module for _, _, module in classes])

        settings = {key: data[key] for key in _SETTINGS if key in data}
        settings["val"] = {"weights": (data.get("val") or {}).get("weights", "ema")}
        if test_type := (data.get("prediction") or {}).get("test_type"):
            settings["prediction"] = {"test_type": test_type}
        return cls(
            network={key: value for key, value in network.items() if f"network_g.{key}" not in left_out},
            model_type=model_type,
            extra=extra and {key: value for key, value in extra.items() if f"extra.{key}" not in left_out},
            base=None if is_of_fork else base_of_vsr(model_type),
            settings=settings,
            own=own,
            imports=[module for module in imports if module not in training_imports],
            training_imports=training_imports,
            left_out=left_out,
            is_of_fork=is_of_fork,
        )

    @property
    def needs_class(self) -> bool:
        """Whether inference needs the user's model class, because the class changes the result or may change it."""
        return self.model_type in self.own

    def network_option(self, source: Path) -> Mapping[str, Any] | None:
        """Return network_g, checked to be buildable; None if the network must be detected from the tensors.

        Raises:
            ValueError: One of its classes is not imported, or the record lacks an argument.
        """
        name = self.network["type"]
        if self.is_of_fork and not registry.is_own(NETWORKS, name):
            if name in NETWORKS.table:  # the fork's class may have other arguments than vsr's
                return None
            raise ValueError(
                f"{source}: expected its network {name}, which a fork of BasicSR has. Name an option file that has "
                "the fork in basicsr: -opt FILE."
            )
        lacking = [key for key in self.left_out if is_within(key, ["network_g"])]
        if lacking and name in NETWORKS.table and name not in self.own:
            return None
        self._check(source, _words(self.network), lacking)
        return self.network

    def options(self, source: Path, *, bare: bool) -> Options | None:
        """Return options for inference, or None if the record gives no more than ``network_option``, which may raise.

        Args:
            bare: Take vsr's model class in place of the user's.
        """
        network = self.network_option(source)
        if network is None or self.is_of_fork:
            return None
        # Copy only these keys, because a forged record could name imports, a fork or a base.
        data = {key: self.settings[key] for key in (*_SETTINGS, "prediction", "val") if key in self.settings}
        data |= {"name": "checkpoint", "model_type": self.base, "network_g": without_starting_weights(network)}
        data["imports"] = [module for module in self.imports if module in sys.modules or module == _SPANDREL]
        takes_class = self.needs_class and not bare
        if takes_class:
            self._check(source, self.own, self.left_out, f"\nFor the network alone: {with_flag('--bare')}")
            data |= {"model_type": self.model_type, "extra": self.extra}
        try:
            with logs.muted(logging.WARNING):  # the training has already logged these messages
                return load_options(data)
        except OptionError as error:
            if takes_class:
                raise OptionError([f"{source}: its options do not fit today's classes:", *error.problems]) from error
            log.debug("%s: only its network is taken from its record: %s", source, error)
            return None

    def _check(self, source: Path, names: Iterable[str], lacking: Sequence[str], otherwise: str = "") -> None:
        """Raise ValueError unless the user's classes among these names are imported, and no option is lacking."""
        imported = {name for _, name, _ in own_classes()}
        missing = {name: self.own[name] for name in sorted(names) if name in self.own and name not in imported}
        missing = {name: module for name, module in missing.items() if module != _SPANDREL}
        if missing:
            modules = [module for module in self.imports or dict.fromkeys(missing.values()) if module != "__main__"]
            flags = shlex.join(word for module in modules or ["MODULE"] for word in ("--import", module))
            raise ValueError(
                f"{source}: expected the code that it was trained with, but {', '.join(missing)} is not imported. "
                f"Weights run no code unasked. If you trust that code, put it on PYTHONPATH and add {flags}; in "
                f"Python, import it first.{otherwise}"
            )
        if lacking:
            raise ValueError(
                f"{source}: expected all options of its network, but a checkpoint stores no path and no secret, and "
                f"so lacks {', '.join(lacking)}. Name an option file that has them: -opt FILE.{otherwise}"
            )


@dataclass(frozen=True, kw_only=True)
class TrainedWith:
    """The training options that are needed to use the trained weights.

    Attributes:
        prediction: The settings of a predictor; None for any other network.
        restorer: The network and the model class; None: the network must be detected from the tensors.
    """

    arrays: ArraySettings = field(default_factory=ArraySettings)
    prediction: PredictionSettings | None = None
    restorer: Restorer | None = None

    @classmethod
    def of(cls, options: Options | Mapping[str, Any]) -> Self:
        """Return the record for options, or for their plain data."""
        data = to_data(options)
        prediction = _prediction(data)
        arrays = {**(data.get("arrays") or {}), "bands": data.get("color") == "bands"}
        arrays["show_bands"] = (data.get("val") or {}).get("show_bands", ())
        if prediction:  # its data sets have no LQ files
            arrays["lq_range"] = None
        restorer = Restorer.of(data) if (data.get("network_g") or {}).get("type") else None
        return cls(arrays=_record(ArraySettings, arrays), prediction=prediction, restorer=restorer)

    @classmethod
    def from_text(cls, text: str) -> Self:
        data = json.loads(text)
        format_of(data, FORMAT, f"the record '{ENTRY}' of a checkpoint")
        restorer = data.get("restorer")
        if not restorer and data.get("network") and data["network"]["type"] in NETWORKS.table:  # up to vsr 0.5
            restorer = {"network": data["network"]}
        return cls(
            arrays=_record(ArraySettings, data["arrays"]),
            prediction=_record(PredictionSettings, data["prediction"]) if data.get("prediction") else None,
            restorer=_record(Restorer, restorer) if restorer else None,
        )

    @property
    def is_ordinary(self) -> bool:
        """Whether the weights restore ordinary pictures, so that a program only has to call their network."""
        return self.arrays == ArraySettings() and self.prediction is None

    def entries(self) -> dict[str, str]:
        """Return the metadata entries that a checkpoint stores beside its networks."""
        data = dataclasses.asdict(self)
        for name in ("unbounded", "floats"):  # omit defaults, so that published records keep their exact text
            if not data["arrays"][name]:
                del data["arrays"][name]
        if self.restorer is None:
            del data["restorer"]
        return {} if self.is_ordinary and self.restorer is None else {ENTRY: json.dumps(data)}

    def with_options(self, options: "TrainedWith") -> "TrainedWith":
        """Return the record with the network of ``options``, and with its settings that do not affect the weights."""
        now = options.arrays
        arrays = dataclasses.replace(
            self.arrays,
            axes=now.axes or self.arrays.axes,
            clip=now.clip or self.arrays.clip,
            floats=self.arrays.floats or (now.floats and self.arrays.unbounded),
            show_bands=now.show_bands or self.arrays.show_bands,
        )
        ours, theirs = self.restorer, options.restorer
        is_same = ours and theirs and (ours.network, ours.model_type) == (theirs.network, theirs.model_type)
        return dataclasses.replace(self, arrays=arrays, restorer=ours if is_same else theirs)

    def lines(self, *, bare: bool = True) -> list[str]:
        """Describe the training; with ``bare``, also how a program has to scale the values around the network."""
        lines = []
        arrays = self.arrays
        if arrays.bands:
            lines.append("trained with color: bands; it takes the channels of a file in their order")
        if not bare:
            ranges = {"range": arrays.range, "lq_range": arrays.lq_range}
            lines += [f"trained with arrays.{name} {range_text(ends)}" for name, ends in ranges.items() if ends]
        elif arrays.range or arrays.lq_range:
            lines.append(
                f"it takes the range {range_text(arrays.lq_range or arrays.range)} of a file as 0 to 1; in its result, "
                f"0 to 1 stands for the range {range_text(arrays.range)}"
            )
        if bare and arrays.unbounded:
            lines.append("trained with arrays.unbounded; clip neither its input nor its result to 0 and 1")
        if self.prediction:
            test_type = self.prediction.test_type
            lines.append(f"trained with prediction.test_type: {test_type}; it returns {RETURNS[test_type]}")
        return lines

    def differences(self, options: "TrainedWith") -> list[str]:
        """Describe the options that would scale the input, or interpret the output, differently from the training."""
        then, now = self.arrays, options.arrays
        found = []
        if then.range is not None and then.range != now.range:
            found.append(f"arrays.range {range_text(then.range)}, not {range_text(now.range)}")
        if (then.lq_range or (then.range and now.lq_range)) and then.input_rules.range != now.input_rules.range:
            ends = range_text(then.input_rules.range), range_text(now.input_rules.range)
            found.append("arrays.lq_range {}, not {}".format(*ends))
        if then.bands and not now.bands:
            found.append("color: bands")
        if self.prediction and options.prediction and self.prediction.test_type != options.prediction.test_type:
            found.append(f"prediction.test_type {self.prediction.test_type}, not {options.prediction.test_type}")
        return found


def stored_with(path: Path) -> TrainedWith | None:
    """Return the record in a checkpoint or a training state; None if it has none, or cannot be read.

    Raises:
        ValueError: The record is damaged.
    """
    entries = read_entries(path)
    try:
        if ENTRY in entries:
            return TrainedWith.from_text(entries[ENTRY])
        return TrainedWith.of(stored_options(entries)) if {"step", "draw", "options"} <= entries.keys() else None
    except (ValueError, TypeError, KeyError, AttributeError) as error:
        raise ValueError(
            f"{path}: expected the network and the range of its training in the record '{ENTRY}', got something else "
            f"({error}). Copy the file again, or save only its tensors."
        ) from error


def check_settings(source: str | Path, trained: TrainedWith, options: Options, *, trains: bool) -> None:
    """Compare how options scale and interpret the data with the training of a checkpoint.

    Most differences are only logged. Another range may suit data in other units, and a training adapts to new settings.
    A test with another prediction.test_type is refused, because it would misread the predictor's output.
    """
    now = TrainedWith.of(options)
    differences = trained.differences(now)
    if not differences:
        return
    text = f"{source}: was trained with {'; '.join(differences)}"
    is_misread = trained.prediction and now.prediction and trained.prediction.test_type != now.prediction.test_type
    if is_misread and not trains:
        findings.found("unfitting_weights", f"{text}. Remove prediction.test_type from the options")
    else:
        log.info("%s. The options apply", text)


def _prediction(data: Mapping[str, Any]) -> PredictionSettings | None:
    if base_of_vsr(data.get("model_type") or "") != "PredictionModel" and not data.get("prediction"):
        return None
    sections = sorted((data.get("datasets") or {}).items(), key=lambda item: item[0] != "train")
    section = next((section for _, section in sections if {"H", "W"} <= (section or {}).keys()), None)
    stated = {**section, "size": (section["H"], section["W"])} if section else {}
    test_type = (data.get("prediction") or {}).get("test_type", PredictionSettings.test_type)
    try:
        return _record(PredictionSettings, {**stated, "test_type": test_type})
    except ValueError:  # the arguments of a user's own data set may mean something else
        return PredictionSettings(test_type=test_type)


def _record(kind: Any, data: Mapping[str, Any]) -> Any:
    """Build a dataclass from those entries that are its fields; lists become tuples."""
    values = {each.name: data[each.name] for each in dataclasses.fields(kind) if each.name in data}
    return kind(**{name: tuple(value) if isinstance(value, list) else value for name, value in values.items()})


# --- what a ``Restorer`` stores --------------------------------------------------------------------


def without_starting_weights(network: Mapping[str, Any]) -> dict[str, Any]:
    """Return network_g without the paths of pretrained parts, such as SpyNet. The trained weights replace them."""
    known = registry.parameters_of(NETWORKS.get(network["type"])) if registry.is_own(NETWORKS, network["type"]) else {}
    optional = [name for name, parameter in known.items() if parameter.default is None]
    files = [name for name in optional if str(network.get(name)).endswith(_CHECKPOINTS)]
    of_weights = [name for name in files if re.search("pretrain|weight|ckpt|checkpoint|load|init", name)]
    return {key: value for key, value in network.items() if key not in PARTS_FROM and key not in of_weights}


def _private_keys(section: str, arguments: Mapping[str, Any]) -> list[str]:
    """Return the keys of the arguments that contain a path, a secret, or a value that JSON cannot represent."""
    return [f"{section}.{key}" for key, value in arguments.items() if not _can_store(key, value)]


def _can_store(key: str, value: Any) -> bool:
    if isinstance(value, Mapping):
        return all(_can_store(name, entry) for name, entry in value.items())
    if isinstance(value, list | tuple):
        return all(_can_store(key, entry) for entry in value)
    if isinstance(value, str):
        return not value or not (is_path(value) or _SECRET.search(key))
    return isinstance(value, int | float | None)


def _words(data: Any) -> set[str]:
    return {leaf for leaf in tree_leaves(data) if isinstance(leaf, str)}


def _training_imports(imports: Sequence[str], needed: Mapping[str, str], registering: Sequence[str]) -> list[str]:
    """Return the imports that only training needs, because they register classes of which inference uses none.

    An import that registers no class may patch the network, so inference keeps it.

    Args:
        needed: The module of each class that restoring needs, by its name.
        registering: The modules of all user-defined classes.
    """
    unplaced = {name for name, module in needed.items() if not is_within(module, imports)}

    def holds(package: str, modules: Iterable[str]) -> bool:
        return any(is_within(module, [package]) for module in modules)

    def leads_to_unplaced(module: str) -> bool:
        return bool(unplaced) and not unplaced.isdisjoint(re.findall(r"\w+", " ".join(files_of([], [module]).values())))

    others = [module for module in imports if holds(module, registering) and not holds(module, needed.values())]
    return [module for module in others if not leads_to_unplaced(module)]
