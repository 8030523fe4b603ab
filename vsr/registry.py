"""Registries of all components that option files can name, with the module of each."""

import difflib
import functools
import importlib
import inspect
import logging
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import Any, Protocol, TypeVar, overload

C = TypeVar("C", bound=Callable[..., Any])
log = logging.getLogger(__name__)


class Section(Protocol):
    """A component of loaded options, such as ``options.network_g``."""

    def as_option(self) -> dict[str, Any]:
        """Return ``{"type": name, **arguments}``."""


Option = Mapping[str, Any] | Section  # {"type": name, **arguments}


def suggest(word: str, known: Iterable[str]) -> str:
    """Return the end of an error message: the most similar known name, then all known names."""
    names = sorted(set(known))
    by_letters = {name.lower(): name for name in names}  # neosr writes 'pairedimagedataset'
    similar = difflib.get_close_matches(word, names, cutoff=0.6)
    # Prefer names that start with the word. For batch_size, suggest batch_size_per_gpu, not mini_batch_sizes.
    exact = sorted(similar, key=lambda name: not name.startswith(word))
    close = [by_letters[word.lower()]] if word.lower() in by_letters else exact
    hint = f" Did you mean '{close[0]}'?" if close else ""
    return f"{hint} Known: {', '.join(names) or 'none'}."


def is_definition(value: Any) -> bool:
    """Return whether a value is a class or a function, which a registry can hold."""
    return inspect.isclass(value) or inspect.isfunction(value)


def constructors(entry: Callable[..., Any]) -> list[Callable[..., Any]]:
    """Return a component, followed by the base classes to which its constructor forwards ``**kwargs``."""
    found = [entry]
    for base in inspect.getmro(entry)[1:-1] if inspect.isclass(entry) else ():
        if not _passes_on(found[-1]):
            break
        if "__init__" in vars(base):
            found.append(base)
    return found


def parameters_of(entry: Callable[..., Any]) -> dict[str, inspect.Parameter]:
    """Return the named parameters of a component, including those of ``constructors``."""
    known: dict[str, inspect.Parameter] = {}
    for each in constructors(entry):
        for name, parameter in inspect.signature(each).parameters.items():
            if parameter.kind not in (parameter.VAR_POSITIONAL, parameter.VAR_KEYWORD):
                known.setdefault(name, parameter)
    return known


def takes_any_option(entry: Callable[..., Any]) -> bool:
    """Return whether a component also takes arguments that neither it nor a base class names."""
    return _passes_on(constructors(entry)[-1])


def _passes_on(entry: Callable[..., Any]) -> bool:
    return any(each.kind is each.VAR_KEYWORD for each in inspect.signature(entry).parameters.values())


def measures_images(entry: Callable[..., Any], given: Collection[str]) -> bool:
    """Return whether a registered metric or loss is a plain function of two images, as opposed to a factory.

    Such a function has two required arguments that the options in ``given`` do not set.
    """
    if not inspect.isfunction(entry):
        return False
    first = list(inspect.signature(entry).parameters.values())[:2]
    needed = [each for each in first if each.default is each.empty and each.kind is each.POSITIONAL_OR_KEYWORD]
    return len(needed) == 2 and not any(each.name in given for each in needed)


class Registry:
    """Maps a YAML ``type`` to a class or function, importing its module on first use.

    Like a dict, it can be listed, searched with ``in`` and indexed: ``NETWORKS["EDVR"]``.

    Args:
        kind: What the registry contains, in the singular ('network'); used in messages.
        table: {name: module that registers it}. ``get`` imports the module.
    """

    def __init__(self, kind: str, table: Mapping[str, str]) -> None:
        self.kind = kind
        self.table = dict(table)
        self._entries: dict[str, Callable[..., Any]] = {}
        self.replaced: dict[str, Callable[..., Any]] = {}  # the built-in entries that ``override`` has replaced

    @overload
    def register(self, entry: C) -> C: ...
    @overload
    def register(self) -> Callable[[C], C]: ...
    def register(self, entry: Any = None) -> Any:
        """Register a class or function under its ``__name__``; use it as a decorator, with or without brackets.

        If the same module defines it again (a notebook cell, ``importlib.reload``), the new one replaces the old one.
        A user's class also replaces a built-in one of its name.

        Raises:
            ValueError: the name is already registered by another module or for another definition.
        """
        if entry is None:
            return self.register
        name = entry.__name__
        module = entry.__module__
        if self.table.get(name, module) != module:
            log.info("%s '%s' of %s replaces the built-in one", self.kind, name, module)
            self.override(name, entry)
        first = self._entries.get(name, entry)
        if (first.__module__, first.__qualname__) != (module, entry.__qualname__):
            raise ValueError(
                f"{self.kind} '{name}' is registered twice: in {first.__module__} and in {module}. Rename one of them."
            )
        self._entries[name] = entry
        return entry

    def name_of(self, entry: Callable[..., Any]) -> str:
        """Return the name of a class or function that a program gives as ``type``; register it if it is new.

        Raises:
            ValueError: Another entry already has this name.
        """
        known = next((name for name, each in self._entries.items() if each is entry), None)
        if known is not None:
            return known
        name = entry.__name__
        if name in self.table and entry.__module__.startswith("torch."):  # a class of PyTorch must not replace vsr's
            raise ValueError(
                f"expected a {self.kind} with a name of its own, got {entry.__module__}.{name}, and vsr has a {name}, "
                f"too. Write '{name}' as text to take that of vsr, or give yours another name, as in "
                f"`class My{name}({name}): pass`."
            )
        self.register(entry)
        return name

    def override(self, name: str, entry: Callable[..., Any]) -> None:
        """Register ``entry`` under ``name``. If a built-in entry has that name, it moves to ``replaced``."""
        if name in self.table:
            self.replaced[name] = self.get(name)
            del self.table[name]
        self._entries[name] = entry

    def remove(self, name: str) -> None:
        """Remove an entry. If it had replaced a built-in entry, restore the built-in one."""
        del self._entries[name]
        if name in self.replaced:
            self._entries[name] = self.replaced.pop(name)
            self.table[name] = self._entries[name].__module__

    def awaits_import(self, name: str) -> bool:
        """Return whether ``name`` is one of vsr's own entries whose module has not been imported yet."""
        return name in self.table and name not in self._entries

    def names(self) -> list[str]:
        """Return all names, sorted; nothing is imported."""
        return sorted(self.table.keys() | self._entries.keys())

    keys = names  # so that dict(NETWORKS) works

    def items(self) -> list[tuple[str, Callable[..., Any]]]:
        """Return each name with its class or function; this imports all of them."""
        return [(name, self.get(name)) for name in self]

    def __iter__(self) -> Iterator[str]:
        return iter(self.names())

    def __len__(self) -> int:
        return len(self.names())

    def __contains__(self, name: object) -> bool:
        return name in self.table or name in self._entries

    def __getitem__(self, name: str) -> Callable[..., Any]:
        if name not in self:
            raise KeyError(f"unknown {self.kind} {name!r}.{suggest(str(name), self.names())}")
        return self.get(name)

    def __repr__(self) -> str:
        return f"Registry({self.kind!r}: {', '.join(self.names())})"

    def get(self, name: str) -> Callable[..., Any]:
        """Return the class or function ``name``; raise ValueError with a suggestion if it is unknown."""
        if self.awaits_import(name):
            importlib.import_module(self.table[name])  # its decorators fill _entries
        if name not in self._entries:
            raise ValueError(f"unknown {self.kind} '{name}'.{suggest(name, self.names())}")
        return self._entries[name]

    def named(self, option: Option) -> dict[str, Any]:
        """Return an option as a dict whose ``type`` is a name, also if it was a class or a function.

        Raises:
            TypeError: The option is not a dict.
        """
        if not isinstance(option, Mapping) and not hasattr(option, "as_option"):
            name = option if isinstance(option, str) else getattr(option, "__name__", type(option).__name__)
            raise TypeError(f'{self.kind}: expected a dict, got {type(option).__name__}. Write {{"type": "{name}"}}.')
        arguments = dict(option) if isinstance(option, Mapping) else option.as_option()
        if is_definition(arguments.get("type")):
            arguments["type"] = self.name_of(arguments["type"])
        return arguments

    def build(self, option: Option, **context: Any) -> Any:
        """Build the component ``option['type']`` with the other keys as arguments.

        Args:
            option: ``{"type": name, **arguments}``, as in an option file, or a component of loaded options.
            context: Further arguments (scale, seed ...), used if the component has such a parameter and ``option`` does
                not set it.

        Raises:
            ValueError: the type is missing or unknown, or the component has no such argument.
        """
        arguments = self.named(option)
        name = arguments.pop("type", None)
        if not isinstance(name, str):
            raise ValueError(f"{self.kind}: expected a 'type', got {name!r}.{suggest('', self.names())}")
        entry = self.get(name)
        known = parameters_of(entry)
        for key in arguments:
            if key not in known and not takes_any_option(entry):
                raise ValueError(f"{name}: '{key}' is not an argument of this {self.kind}.{suggest(key, known)}")
        arguments = {k: v for k, v in context.items() if k in known} | arguments
        if self.kind in ("metric", "loss") and measures_images(entry, arguments):
            return functools.partial(entry, **arguments)
        return entry(**arguments)


def is_own(table: Registry, name: Any) -> bool:
    """Return whether the user's code has registered this name."""
    return isinstance(name, str) and name not in table.table and name in table.names()


def importable(
    package: Mapping[str, Any], *registries: Registry, **modules: str
) -> tuple[Callable[[str], Any], Callable[[], list[str]]]:
    """Return ``__getattr__`` and ``__dir__`` for a package that imports its components at their first use.

    Args:
        package: The ``globals()`` of the package.
        registries: The registries whose built-in components become attributes of the package.
        modules: Further attributes, each with its module.
    """

    def attribute(name: str) -> Any:
        for registry in registries:
            if name in registry.table:
                return registry.get(name)
            if name in registry.replaced:
                return registry.replaced[name]
        if name in modules:
            return getattr(importlib.import_module(modules[name]), name)
        raise AttributeError(f"module '{package['__name__']}' has no attribute '{name}'")

    def names() -> list[str]:
        return sorted({*package, *modules, *(name for registry in registries for name in registry.table)})

    return attribute, names


NETWORKS = Registry(
    "network",
    {
        "Baseline": "vsr.archs.nafnet_baseline",
        "BaselineLocal": "vsr.archs.nafnet_baseline",
        "BasicVSR": "vsr.archs.basicvsr",
        "BasicVSRPlusPlus": "vsr.archs.basicvsrpp",
        "ConvLSTM": "vsr.archs.convlstm",
        "DUF": "vsr.archs.duf",
        "DnCNN": "vsr.archs.dncnn",
        "ECBSR": "vsr.archs.ecbsr",
        "EDSR": "vsr.archs.edsr",
        "EDVR": "vsr.archs.edvr",
        "EDVR_Concat128Norm": "vsr.archs.memory_edvr",
        "EDVR_Concat256": "vsr.archs.memory_edvr",
        "EDVR_Crop3": "vsr.archs.memory_edvr",
        "EDVR_Crop5": "vsr.archs.memory_edvr",
        "EDVR_NoPCD": "vsr.archs.memory_edvr",
        "EDVR_PixSentence": "vsr.archs.memory_edvr",
        "EDVR_PixSim": "vsr.archs.memory_edvr",
        "EDVR_PixWise": "vsr.archs.memory_edvr",
        "ESPCN": "vsr.archs.espcn",
        "FMANet": "vsr.archs.fmanet",
        "FastDVDnet": "vsr.archs.fastdvdnet",
        "FSRCNN": "vsr.archs.fsrcnn",
        "GatedLKVSR": "vsr.archs.gated_lkvsr",
        "GuidedNAFSSR": "vsr.archs.guided_nafssr",
        "HAT": "vsr.archs.hat",
        "IART": "vsr.archs.iart",
        "IconVSR": "vsr.archs.basicvsr",
        "LKVSR": "vsr.archs.lkvsr",
        "MIAVSR": "vsr.archs.miavsr",
        "MSRResNet": "vsr.archs.msrresnet",
        "MemoryEDVR": "vsr.archs.memory_edvr",
        "MemoryPrediction": "vsr.archs.memory_prediction",
        "MergeNet": "vsr.archs.merge_net",
        "NanoVSR": "vsr.archs.nanovsr",
        "QuickDeblur": "vsr.archs.quick_deblur",
        "RCAN": "vsr.archs.rcan",
        "RIDNet": "vsr.archs.ridnet",
        "RRDBNet": "vsr.archs.rrdbnet",
        "RealBasicVSRNet": "vsr.archs.realbasicvsr",
        "RealViformer": "vsr.archs.realviformer",
        "RecurrentLKVSR": "vsr.archs.recurrent_lkvsr",
        "RelayLKVSR": "vsr.archs.relay_lkvsr",
        "SPAN": "vsr.archs.span",
        "SRVGGNetCompact": "vsr.archs.srvgg",
        "SimVP": "vsr.archs.simvp",
        "SwinIR": "vsr.archs.swinir",
        "TOFlow": "vsr.archs.toflow",
        "TSPANv2": "vsr.archs.tspan",
        "UNetDiscriminatorSN": "vsr.archs.discriminators",
        "VGGStyleDiscriminator": "vsr.archs.discriminators",
        "NAFNet": "vsr.archs.nafnet",
        "NAFNetLocal": "vsr.archs.nafnet",
        "NAFNetSR": "vsr.archs.nafssr",
        "NAFSSR": "vsr.archs.nafssr",
        "SpyNet": "vsr.archs.spynet",
    },
)
# A block maps features to features of the same shape.
BLOCKS = Registry("block", {"NAFBlock": "vsr.archs.nafnet"})
# A fusion exchanges features between the two views of a stereo pair.
FUSIONS = Registry("fusion", {"BiPAM": "vsr.archs.stereo_fusion", "SCAM": "vsr.archs.nafssr"})
MEMORIES = Registry(  # attention over the features of a window
    "memory",
    {
        "none": "vsr.archs.memory_fusion",
        "pixpatch": "vsr.archs.memory_patches",
        "pixsentence": "vsr.archs.memory_fusion",
        "pixsim": "vsr.archs.memory_fusion",
        "pixwise": "vsr.archs.memory_fusion",
    },
)
DATASETS = Registry(
    "dataset",
    {
        "CharadesDataset": "vsr.data.sets.prediction",
        "FMANetDataset": "vsr.data.sets.fmanet",
        "FMANetTestDataset": "vsr.data.sets.fmanet",
        "HumanEvaDataset": "vsr.data.sets.prediction",
        "MixedDataset": "vsr.data.sets.mixed",
        "MovingMNISTDataset": "vsr.data.sets.moving_mnist",
        "NextFrameDataset": "vsr.data.sets.prediction",
        "PairedImageDataset": "vsr.data.sets.paired_image",
        "PairedStereoImageDataset": "vsr.data.sets.paired_stereo_image",
        "PhotoClipDataset": "vsr.data.sets.photo_clips",
        "PhotoClipRecurrentDataset": "vsr.data.sets.photo_clips",
        "PhotoClipTestDataset": "vsr.data.sets.photo_clips",
        "PhotoStereoDataset": "vsr.data.sets.photo_stereo",
        "REDSDataset": "vsr.data.sets.reds",
        "REDSRecurrentDataset": "vsr.data.sets.reds",
        "SingleImageDataset": "vsr.data.sets.single_image",
        "VideoTrainDataset": "vsr.data.sets.video",
        "VideoRecurrentTrainDataset": "vsr.data.sets.video",
        "VideoTestDataset": "vsr.data.sets.video",
        "VideoRecurrentTestDataset": "vsr.data.sets.video",
        "VideoTestVimeo90KDataset": "vsr.data.sets.vimeo90k",
        "Vimeo90KDataset": "vsr.data.sets.vimeo90k",
        "Vimeo90KRecurrentDataset": "vsr.data.sets.vimeo90k",
    },
)
DEGRADATIONS = Registry(
    "degradation",
    {
        "AnalogTape": "vsr.data.degradations.archives",
        "BlurDown": "vsr.data.degradations.blur",
        "DUFDown": "vsr.data.degradations.blur",
        "DV": "vsr.data.degradations.video_compression",
        "FrameAverage": "vsr.data.degradations.blur",
        "GaussianBlur": "vsr.data.degradations.blur",
        "Interlace": "vsr.data.degradations.archives",
        "JPEG": "vsr.data.degradations.stages",
        "MPEG2": "vsr.data.degradations.video_compression",
        "MotionBlur": "vsr.data.degradations.blur",
        "Noise": "vsr.data.degradations.stages",
        "RandomBlur": "vsr.data.degradations.blur",
        "RandomResize": "vsr.data.degradations.stages",
        "Resize": "vsr.data.degradations.stages",
        "Shuffle": "vsr.data.degradations.stages",
        "SincFilter": "vsr.data.degradations.blur",
        "Telecine": "vsr.data.degradations.archives",
        "USM": "vsr.data.degradations.blur",
        "VideoCompression": "vsr.data.degradations.video_compression",
        "WebVideo": "vsr.data.degradations.video_compression",
    },
)
BATCH_AUGMENTS = Registry(
    "batch augmentation",
    {
        "CutBlur": "vsr.data.batch_augment",
        "CutMix": "vsr.data.batch_augment",
        "CutMixup": "vsr.data.batch_augment",
        "Degrade": "vsr.data.degradations.on_device",
        "Mixup": "vsr.data.batch_augment",
        "RGBShuffle": "vsr.data.batch_augment",
        "SharpenGT": "vsr.data.degradations.on_device",
    },
)
LOSSES = Registry(
    "loss",
    {
        "CharbonnierLoss": "vsr.losses.pixel",
        "CleaningLoss": "vsr.losses.inner",
        "DISTSLoss": "vsr.losses.learned",
        "EdgeLoss": "vsr.losses.edge",
        "FFTLoss": "vsr.losses.frequency",
        "GANLoss": "vsr.losses.gan",
        "L1Loss": "vsr.losses.pixel",
        "LPIPSLoss": "vsr.losses.learned",
        "MSELoss": "vsr.losses.pixel",
        "MaskLoss": "vsr.losses.inner",
        "MSSSIMLoss": "vsr.losses.structure",
        "MultiScaleGANLoss": "vsr.losses.gan",
        "PSNRLoss": "vsr.losses.pixel",
        "PerceptualLoss": "vsr.losses.perceptual",
        "SSIMLoss": "vsr.losses.structure",
        "TemporalLoss": "vsr.losses.temporal",
        "WeightedTVLoss": "vsr.losses.total_variation",
    },
)
METRICS = Registry(
    "metric",
    {
        "calculate_aligned_psnr": "vsr.metrics.aligned",
        "calculate_aligned_ssim": "vsr.metrics.aligned",
        "calculate_bad_disparity": "vsr.metrics.stereo_consistency",
        "calculate_clip_iqa": "vsr.metrics.learned",
        "calculate_disparity_error": "vsr.metrics.stereo_consistency",
        "calculate_dists": "vsr.metrics.learned",
        "calculate_fid": "vsr.metrics.learned",
        "calculate_frame_mae": "vsr.metrics.pixel_errors",
        "calculate_frame_mse": "vsr.metrics.pixel_errors",
        "calculate_l1": "vsr.metrics.pixel_errors",
        "calculate_loss": "vsr.metrics.loss",
        "calculate_lpips": "vsr.metrics.learned",
        "calculate_maniqa": "vsr.metrics.noncommercial",
        "calculate_ms_ssim": "vsr.metrics.learned",
        "calculate_musiq": "vsr.metrics.noncommercial",
        "calculate_niqe": "vsr.metrics.niqe",
        "calculate_ntire_score": "vsr.metrics.noncommercial",
        "calculate_psnr": "vsr.metrics.psnr",
        "calculate_psnr_left": "vsr.metrics.psnr",
        "calculate_pyiqa": "vsr.metrics.noncommercial",
        "calculate_skimage_ssim": "vsr.metrics.ssim",
        "calculate_skimage_ssim_left": "vsr.metrics.ssim",
        "calculate_ssim": "vsr.metrics.ssim",
        "calculate_ssim_left": "vsr.metrics.ssim",
        "calculate_warped_psnr": "vsr.metrics.stereo_consistency",
        "calculate_tlp": "vsr.metrics.temporal",
        "calculate_tof": "vsr.metrics.temporal",
        "calculate_vmaf": "vsr.metrics.vmaf",
        "calculate_warping_error": "vsr.metrics.temporal",
    },
)
PROTOCOLS = Registry(  # metrics and totals of a publication
    "protocol", {"FMANet": "vsr.models.systems.fmanet_options", "NTIRE2025": "vsr.metrics.noncommercial"}
)
OPTIMIZERS = Registry(
    "optimizer",
    {
        "Adam": "vsr.optim.optimizers",
        "AdamW": "vsr.optim.optimizers",
        "AdamWScheduleFree": "vsr.optim.optional",
        "Adan": "vsr.optim.optional",
        "Lion": "vsr.optim.optional",
        "SGD": "vsr.optim.optimizers",
        "SOAP": "vsr.optim.optional",
        "Muon": "vsr.optim.muon",
    },
)
SCHEDULERS = Registry(
    "scheduler",
    {
        "ConstantLR": "vsr.optim.schedules",
        "MultiStepLR": "vsr.optim.schedules",
        "MultiStepRestartLR": "vsr.optim.schedules",
        "CosineAnnealingRestartLR": "vsr.optim.schedules",
        "CosineAnnealingRestartCyclicLR": "vsr.optim.schedules",
        "TrueCosineAnnealingLR": "vsr.optim.schedules",
        "OneCycleLR": "vsr.optim.schedules",
        "LinearLR": "vsr.optim.schedules",
        "WarmupStableDecayLR": "vsr.optim.schedules",
        "VibrateLR": "vsr.optim.schedules",
    },
)
MODELS = Registry(
    "model",
    {
        "FMANetModel": "vsr.models.fmanet",
        "ImageModel": "vsr.models.image",
        "PredictionModel": "vsr.models.prediction",
        "StereoModel": "vsr.models.stereo",
        "NoisyVideoModel": "vsr.models.noisy_video",
        "VideoModel": "vsr.models.video",
    },
)
# Option files never name these. vsr.config may not import vsr.compat (a higher layer), so it looks them up here.
FORK_LOADERS = Registry(
    "fork loader", {"load_named_fork": "vsr.compat.forks", "check_own_loop": "vsr.compat.train_script"}
)
