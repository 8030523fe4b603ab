"""Networks of the package spandrel (MIT): DAT, DRCT, ATD, PLKSR and others, for training, restoring and exporting.

Their weights can be loaded without naming the network. In an option file::

    imports: [vsr.archs.from_spandrel]
    network_g: {type: Spandrel, arch: DAT, arguments: {upscale: 4}}

The package spandrel_extra_arches adds Restormer, MPRNet and others, whose licences may restrict their use.
If vsr has the network itself (SwinIR, HAT, SPAN, ESRGAN ...), use that one.
"""

import functools
import importlib
import importlib.util
import logging
from collections.abc import Mapping
from typing import Any, cast

import torch
from torch import Tensor, nn
from torch.nn import functional as F

from vsr.registry import NETWORKS, suggest

log = logging.getLogger(__name__)

_TRANSFORMER = {
    "embed_dim": 180,
    "depths": [6] * 6,
    "num_heads": [6] * 6,
    "mlp_ratio": 2.0,
    "upsampler": "pixelshuffle",
}
# Networks that their authors trained from scratch: the licence of the code, and the arguments that differ from the
# defaults of spandrel's classes. 'arguments' in an option file overrides both.
PUBLISHED: dict[str, tuple[str, dict[str, Any]]] = {
    "ATD": (
        "Apache-2.0",
        {
            **_TRANSFORMER, "embed_dim": 210, "window_size": 16, "category_size": 256, "num_tokens": 128,
            "reducted_dim": 20, "upscale": 4,
        },
    ),
    "CRAFT": ("Apache-2.0", {"upscale": 4}),
    "DAT": (
        "Apache-2.0",
        {"split_size": [8, 32], "depth": [6] * 6, "num_heads": [6] * 6, "expansion_factor": 4.0, "upscale": 4},
    ),
    "DCTLSA": ("Apache-2.0", {"upscale": 4}),
    "DITN_Real": ("Apache-2.0", {"upscale": 4}),
    "DRCT": ("MIT", {**_TRANSFORMER, "window_size": 16, "upscale": 4}),
    "FDAT": ("MIT", {"scale": 4}),
    "KBNet_s": ("MIT", {}),
    "MoESR": ("MIT", {"scale": 4}),
    "MoSR": ("MIT", {"upscale": 4}),
    "OmniSR": ("Apache-2.0", {"res_num": 5, "up_scale": 4}),
    "PLKSR": ("MIT", {"ccm_type": "DCCM", "upscaling_factor": 4}),
    "RGT": (
        "Apache-2.0",
        {"depth": [6] * 8, "num_heads": [6] * 8, "mlp_ratio": 2.0, "split_size": [8, 32], "upscale": 4},
    ),
    "RealPLKSR": ("MIT", {"upscaling_factor": 4}),
    "SAFMN": ("Apache-2.0", {"dim": 36, "upscaling_factor": 4}),
    "SCUNet": ("Apache-2.0", {}),
    "Swin2SR": ("Apache-2.0", {**_TRANSFORMER, "window_size": 8, "upscale": 4}),
}  # fmt: skip
EXTRA_PACKAGE = "spandrel_extra_arches"
# The networks of that package, with the arguments of their authors that differ from the defaults of its classes
EXTRA: dict[str, dict[str, Any]] = {
    "AdaCode": {},
    "FeMaSR": {},
    "M3SNet": {},
    "MIRNet2": {},
    "MPRNet": {"n_feat": 96, "scale_unetfeats": 48, "scale_orsnetfeats": 32},  # for deblurring
    "Restormer": {},
    "SRFormer": {**_TRANSFORMER, "img_size": 48, "window_size": 24, "upscale": 4},
}
_EXTRA_NAMES = {"AdaCodeSRNet_Contrast": "AdaCode", "FeMaSRNet": "FeMaSR", "MIRNet_v2": "MIRNet2"}  # by class
# Classes whose networks need more than an image (a mask, noise, a change of colour space), or images of a fixed size
_NOT_PLAIN = frozenset(
    ("CodeFormer", "DDColor", "GFPGANv1Clean", "IPT", "LaMa", "MAT", "RestoreFormer", "UnetUpsampler")
)
_BLOCK = 8  # side of the blocks in which noise is measured
_FLAT = (0.1 / 255) ** 2  # blocks with less variance are ignored: black bars and blown highlights show no noise
_SPREAD = 1.5  # the variances of blocks that show only noise stay below this multiple of their mean
_ROUNDS = 8


def library() -> Any:
    """Return the package spandrel.

    Raises:
        ValueError: spandrel or torchvision is missing, or torchvision does not match torch.
    """
    try:
        return importlib.import_module("spandrel")
    except (ImportError, RuntimeError) as error:  # a mismatched torchvision raises RuntimeError
        release = torch.__version__.partition("+")[0]  # naming it lets pip choose a torchvision for it
        raise ValueError(
            f"spandrel: expected the package and a torchvision for torch {torch.__version__}, got: {error}. "
            f"pip install -U 'spandrel>=0.4.2' torchvision torch=={release}, with the --index-url that torch came "
            "from, if any"
        ) from None  # the traceback of an editable install would take the place of this advice


def _registry() -> Any:
    """Return spandrel's architectures, with those of the extra package if it is installed."""
    registry = library().MAIN_REGISTRY.copy()  # do not modify spandrel's global registry
    if has_extra_package():
        try:
            extra = importlib.import_module(EXTRA_PACKAGE)
        except ImportError as error:
            raise ValueError(
                f"{EXTRA_PACKAGE}: expected a package that imports, got: {error}. pip install -U {EXTRA_PACKAGE}"
            ) from None
        registry.add(*extra.EXTRA_REGISTRY, ignore_duplicates=True)
    return registry


def has_extra_package() -> bool:
    return importlib.util.find_spec(EXTRA_PACKAGE) is not None


def listing() -> str:
    """Return the networks that can be trained from scratch as published, with the licence of their code."""
    published = ", ".join(f"{name} ({licence})" for name, (licence, _) in PUBLISHED.items())
    return f"{published}. With {EXTRA_PACKAGE}, each under its authors' own licence: {', '.join(EXTRA)}"


def recognise(weights: Mapping[str, Tensor]) -> dict[str, Any] | None:
    """Return the option of the network to which a state_dict belongs, or None if spandrel does not know it.

    Raises:
        ValueError: The network is not for single images, or spandrel is not installed.
    """
    package = library()
    registry = _registry()
    try:
        with torch.device("cpu"):  # some networks read their own buffers during construction
            facts = registry.load(dict(weights))
    except (package.UnsupportedModelError, KeyError, ValueError, RuntimeError, AssertionError):
        return None
    model = facts.model
    arch = _name_of(type(model))
    _check_plain(arch, square=facts.size_requirements.square)
    arguments = {name: _plain(value) for name, value in model.hyperparameters.items() if _is_plain(value)}
    option = {"type": "Spandrel", "arch": arch, "arguments": arguments}
    return {**option, "noise_level": None} if _takes_noise_level(model) else option


@NETWORKS.register
def Spandrel(  # noqa: N802  (a type)
    *, arch: str, arguments: Mapping[str, Any] | None = None, noise_level: float | None = 15.0
) -> nn.Module:
    """Build a network of spandrel that maps an image to an image.

    Args:
        arch: A key of ``PUBLISHED`` or of ``EXTRA``, or the name of another class of spandrel.
        arguments: Arguments of the class; they override those in these two tables.
        noise_level: Standard deviation of the noise, on a scale of 0 to 255, that DRUNet and FDnCNN get with each
            image. None: estimate it from the image, which their published weights need. Training may use any constant.

    Raises:
        ValueError: The network is unknown, does not accept these arguments, or spandrel is not installed.
    """
    arch = _EXTRA_NAMES.get(arch, arch)
    support, kind = _find(arch)
    published = PUBLISHED[arch][1] if arch in PUBLISHED else EXTRA.get(arch, {})
    try:
        with torch.device("cpu"):
            network: Any = kind(**{**published, **(arguments or {})})
            facts = support.architecture.load(dict(network.state_dict()))
    except (TypeError, AssertionError, ValueError, KeyError, RuntimeError, NotImplementedError) as error:
        reason = str(error).partition("\n")[0]
        raise ValueError(f"network_g.arguments: expected the arguments of spandrel's {arch}, but {reason}") from error
    _check_plain(arch, square=facts.size_requirements.square)
    _make_plain(network)
    network.kind, network.temporal = "restoration", "image"
    network.scale, network.num_in_ch = facts.scale, facts.input_channels
    network.size_multiple = facts.size_requirements.multiple_of
    network.min_size = max(1, facts.size_requirements.minimum)
    if _takes_noise_level(network):
        network.register_forward_pre_hook(functools.partial(_add_noise_level, level=noise_level))
        if noise_level is None:
            network.min_size = max(network.min_size, _BLOCK)
        else:
            log.info("%s: gets the noise level %g of 255; noise_level: null measures it instead", arch, noise_level)
    return cast(nn.Module, network.to(torch.get_default_device()))


def _check_plain(arch: str, *, square: bool = False) -> None:
    if arch in _NOT_PLAIN or square:
        raise ValueError(
            f"network_g.arch: expected a network for single images of any size, got {arch}. Use spandrel itself."
        )


def _make_plain(network: Any) -> None:
    """Make a network map an image to an image, as spandrel's wrapper does. Freeze parameters without a gradient."""
    name = type(network).__name__
    if name in ("FBCNN", "MMRRDBNet_test"):
        network.register_forward_hook(_take_first)
    if name == "MPRNet":
        network.register_forward_hook(_name_stages)
    if _name_of(type(network)) in ("AdaCode", "FeMaSR"):
        log.info("%s: its codebooks are not trained, because spandrel's class has no loss for them", name)
        network.quantize_group.requires_grad_(False)
    if name == "MixDehazeNet":
        network.register_forward_hook(_shift)
    for block in network.modules():
        if type(block).__name__ == "SimplifiedDATBlock":  # in FDAT each block has two gates, but uses only one
            getattr(block.inter, "sg" if block.btype == "spatial" else "cg").requires_grad_(False)


def _takes_noise_level(network: nn.Module) -> bool:
    return type(network).__name__ == "DRUNet" or getattr(network, "mode", None) == "FDnCNN"


def _add_noise_level(_: nn.Module, images: tuple[Tensor], *, level: float | None) -> Tensor:
    (image,) = images
    deviation = measure_noise(image).to(image.dtype) if level is None else level / 255
    return torch.cat((image, deviation * torch.ones_like(image[:, :1])), 1)


def measure_noise(images: Tensor) -> Tensor:
    """Return the standard deviation (b, 1, 1, 1) of the white noise in images (b, c, h, w).

    Second differences along both axes keep such noise, and remove ramps and straight edges (J. Immerkaer, Fast noise
    variance estimation, 1996). Texture remains, so each round drops the blocks that vary more than noise explains.
    """
    images = images.detach().float()
    rows = images[..., 2:, :] - 2 * images[..., 1:-1, :] + images[..., :-2, :]
    residual = (rows[..., 2:] - 2 * rows[..., 1:-1] + rows[..., :-2]) / 6
    variances = F.avg_pool2d(residual.square().mean(1, keepdim=True), _BLOCK, ceil_mode=True)
    is_calm = variances > _FLAT
    for _ in range(_ROUNDS):
        count = is_calm.sum((2, 3), keepdim=True).clamp(min=1)
        variance = (variances * is_calm).sum((2, 3), keepdim=True) / count
        is_calm = is_calm & (variances < _SPREAD * variance)
    return variance.sqrt()


def _take_first(_: nn.Module, images: tuple[Tensor], outputs: tuple[Tensor, ...]) -> Tensor:
    return outputs[0]


def _name_stages(_: nn.Module, images: tuple[Tensor], outputs: tuple[Tensor, ...]) -> dict[str, Tensor]:
    """Name the results of MPRNet, which returns its last stage first."""
    return dict(zip(("restored", "stage2", "stage1"), outputs, strict=True))


def _shift(_: nn.Module, images: tuple[Tensor], output: Tensor) -> Tensor:
    """Map [-1, 1] to [0, 1]."""
    return output * 0.5 + 0.5


def _find(arch: str) -> tuple[Any, Any]:
    """Return spandrel's entry and the class of a network."""
    _check_plain(arch)
    if arch in EXTRA and not has_extra_package():
        raise ValueError(
            f"network_g.arch: expected the package {EXTRA_PACKAGE} for {arch}, but it is not installed. "
            f"pip install {EXTRA_PACKAGE}, and read the licence of {arch}, which may forbid commercial use."
        )
    if arch in NETWORKS.table and arch != "DnCNN":  # spandrel's class of this name is also FDnCNN
        raise ValueError(f"network_g: {arch} is one of vsr's own networks. Use {{type: {arch}, ...}}")
    for support in _registry():
        parts = vars(importlib.import_module(type(support.architecture).__module__)).values()
        for kind in parts:
            if isinstance(kind, type) and issubclass(kind, nn.Module) and _name_of(kind) == arch:
                return support, kind
    known = [*PUBLISHED, *EXTRA]
    raise ValueError(f"network_g.arch: expected a network of spandrel, got '{arch}'.{suggest(arch, known)}")


def _name_of(kind: type) -> str:
    return _EXTRA_NAMES.get(kind.__name__, kind.__name__)


def _is_plain(value: Any) -> bool:
    """Return whether a value can be written in an option file."""
    if isinstance(value, list | tuple):
        return all(map(_is_plain, value))
    return value is None or isinstance(value, bool | int | float | str)


def _plain(value: Any) -> Any:
    return [_plain(part) for part in value] if isinstance(value, list | tuple) else value
