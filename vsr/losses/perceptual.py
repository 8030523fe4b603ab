"""Losses that compare two images by their features in a recognition network."""

import logging
import re
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Literal

import torch
from torch import Tensor, nn

from vsr.interfaces import Loss
from vsr.losses.base import as_rgb, checked_pair, checked_weight, no_autocast
from vsr.registry import LOSSES, suggest
from vsr.utils import files
from vsr.utils.download import digest_in, fetch_once
from vsr.utils.files import cache_root
from vsr.utils.hub import fetch_from_hub
from vsr.utils.old_checkpoints import load_safely
from vsr.utils.optional import require

log = logging.getLogger(__name__)

VggType = Literal["vgg16", "vgg19"]
Criterion = Literal["l1", "l2", "fro"]

# Number of convolutions in each block. A pooling layer follows each block.
_CONVOLUTIONS = {"vgg16": (2, 2, 3, 3, 3), "vgg19": (2, 2, 4, 4, 4)}
_CHANNELS = (64, 128, 256, 512, 512)
# torchvision's weight files. Each name ends in the first digits of the file's SHA-256.
_FILES = {"vgg16": "vgg16-397923af.pth", "vgg19": "vgg19-dcbb9e9d.pth"}
_ADDRESS = "https://download.pytorch.org/models/"


class VGGFeatures(nn.Module):
    """The convolutional part of a VGG, up to the last requested layer, with torchvision's state_dict keys.

    Source: Simonyan and Zisserman, ICLR 2015.

    Args:
        vgg_type: 'vgg16' or 'vgg19'.
        layers: Names of the layers to return: convB_N (before its ReLU), reluB_N or poolB. B is the block, 1 to 5.
    """

    def __init__(self, vgg_type: VggType, layers: Collection[str]) -> None:
        super().__init__()
        self.names = _layer_names(vgg_type)
        for layer in layers:
            if layer not in self.names:
                raise ValueError(f"layer_weights: {vgg_type} has no layer '{layer}'.{suggest(layer, self.names)}")
        self.wanted = set(layers)
        self.names = self.names[: 1 + max(map(self.names.index, layers))]
        channels, self.features = 3, nn.Sequential()
        for before, name in zip(["", *self.names], self.names, strict=False):
            kind, block = name[:4], int(name[4])
            if kind == "conv":
                self.features.append(nn.Conv2d(channels, _CHANNELS[block - 1], 3, padding=1))
                channels = _CHANNELS[block - 1]
            elif kind == "relu":
                self.features.append(nn.ReLU(inplace=before not in self.wanted))
            else:
                self.features.append(nn.MaxPool2d(2))
        self.least_side = 2 ** sum(name[:4] == "pool" for name in self.names)

    def forward(self, images: Tensor) -> dict[str, Tensor]:
        """Return the outputs of the requested layers by name, for normalised images (b, 3, h, w)."""
        outputs = {}
        for name, layer in zip(self.names, self.features, strict=True):
            images = layer(images)
            if name in self.wanted:
                outputs[name] = images
        return outputs


@LOSSES.register
class PerceptualLoss(Loss):
    """Perceptual loss and style loss. The perceptual loss is the distance between the VGG features of two images. The
    style loss is the distance between the Gram matrices of these features.

    perceptual = perceptual_weight * sum over layers of weight * distance of the features;
    style = style_weight * the same sum for the Gram matrices (products of channels, divided by c * h * w).
    ``forward`` returns the sum of both terms, and ``parts`` returns them separately for logging. The VGG's weights come
    from ``weights``, or from torchvision's vgg19-dcbb9e9d.pth (vgg16-397923af.pth) in $VSR_CACHE/weights, in torch's
    hub folder, or in experiments/pretrained_models. Nothing is downloaded unless ``weights`` is a URL. The VGG is
    frozen and runs in float32. Gradients pass through it to the restored image.

    Sources: Johnson et al., ECCV 2016; features before the ReLU: Wang et al., ESRGAN, ECCV workshops 2018.

    Args:
        layer_weights: The VGG layers to compare, each with the weight of its term. Layers have names such as conv5_4
            (before the ReLU), relu3_1 and pool2.
        vgg_type: 'vgg19' or 'vgg16'.
        use_input_norm: Normalise images in [0, 1] with ImageNet's mean and standard deviation.
        range_norm: Set this if the images are in [-1, 1] instead of [0, 1]. They are then converted to [0, 1].
        perceptual_weight: Weight of the perceptual loss; 0: off.
        style_weight: Weight of the style loss; 0: off.
        criterion: Distance between features. 'l1' is the mean absolute difference, 'l2' is the mean squared difference,
            and 'fro' is the Frobenius norm: the square root of the sum of the squared differences.
        weights: Pretrained VGG weights: a file with a state_dict (.pth, .safetensors), a URL, or hf://owner/repo/file.
            A remote file is downloaded once. null: vsr looks for torchvision's file in $VSR_CACHE/weights, in torch's
            hub folder and in experiments/pretrained_models, and downloads nothing.
        sha256: SHA-256 checksum of the weights file, or its first digits. vsr refuses a file with another checksum. A
            URL requires sha256, unless the file name ends in the first digits of the checksum, as torchvision's
            vgg19-dcbb9e9d.pth does.
    """

    mean: Tensor
    std: Tensor

    def __init__(
        self,
        *,
        layer_weights: Mapping[str, float],
        vgg_type: VggType = "vgg19",
        use_input_norm: bool = True,
        range_norm: bool = False,
        perceptual_weight: float = 1.0,
        style_weight: float = 0.0,
        criterion: Criterion = "l1",
        weights: str | None = None,
        sha256: str | None = None,
    ) -> None:
        super().__init__()
        if vgg_type not in _FILES:
            raise ValueError(f"vgg_type: expected 'vgg19' or 'vgg16', got {vgg_type!r}")
        if criterion not in ("l1", "l2", "fro"):
            raise ValueError(f"criterion: expected 'l1', 'l2' or 'fro', got {criterion!r}")
        if not layer_weights:
            raise ValueError("layer_weights: expected at least one layer, got none. Add one, for example conv5_4: 1.")
        factors = {"perceptual_weight": perceptual_weight, "style_weight": style_weight}
        for name, value in factors.items():
            if checked_weight(value, name) < 0:
                raise ValueError(f"{name}: expected 0 or more, got {value}")
        if not any(factors.values()):
            raise ValueError("perceptual_weight and style_weight: expected one above 0, got 0 and 0 (no loss).")
        self.layer_weights = {name: checked_weight(w, f"layer_weights.{name}") for name, w in layer_weights.items()}
        self.perceptual_weight, self.style_weight, self.criterion = perceptual_weight, style_weight, criterion
        self.range_norm = range_norm
        self.vgg = VGGFeatures(vgg_type, self.layer_weights)
        _fill(self.vgg, _located(weights, sha256) if weights else _published(vgg_type))
        self.vgg.requires_grad_(False)
        mean, std = ([0.485, 0.456, 0.406], [0.229, 0.224, 0.225]) if use_input_norm else ([0.0] * 3, [1.0] * 3)
        self.register_buffer("mean", torch.tensor(mean).view(3, 1, 1), persistent=False)
        self.register_buffer("std", torch.tensor(std).view(3, 1, 1), persistent=False)

    def forward(self, pred: Tensor, target: Tensor) -> Tensor:
        """Return the sum of ``parts``, scalar."""
        return torch.stack(tuple(self.parts(pred, target).values())).sum()

    @property
    def part_weights(self) -> dict[str, float]:  # type: ignore[override]  # computed from the others
        """The factors of the terms that are in use."""
        weights = {"perceptual": self.perceptual_weight, "style": self.style_weight}
        return {name: weight for name, weight in weights.items() if weight}

    def parts(self, pred: Tensor, target: Tensor) -> dict[str, Tensor]:
        """Return the weighted terms that are in use, scalars: 'perceptual', 'style'.

        Args:
            pred, target: Images (b, c, h, w) or clips (b, t, c, h, w) of one shape: RGB, grey, or stereo pairs.

        Raises:
            ValueError: the shapes differ, the channels are none of these, or the images are too small.
        """
        pred, target = checked_pair(pred, target)
        least = self.vgg.least_side
        if pred.dim() < 4 or min(pred.shape[-2:]) < least:
            raise ValueError(
                f"pred: expected images (b, 3, h, w) of at least {least} x {least} pixels, which "
                f"{self.vgg.names[-1]} needs, got {tuple(pred.shape)}"
            )
        with no_autocast(pred):
            with torch.no_grad():
                truth = self.vgg(self._normalised(target))
            seen = self.vgg(self._normalised(pred))
            terms = {}
            if self.perceptual_weight:
                terms["perceptual"] = self.perceptual_weight * self._distance(seen, truth)
            if self.style_weight:
                grams = ({name: _gram(f) for name, f in features.items()} for features in (seen, truth))
                terms["style"] = self.style_weight * self._distance(*grams)
        return terms

    def _normalised(self, images: Tensor) -> Tensor:
        images = as_rgb(images).to(self.mean.dtype)
        if self.range_norm:
            images = (images + 1) / 2
        return (images - self.mean) / self.std

    def _distance(self, first: Mapping[str, Tensor], second: Mapping[str, Tensor]) -> Tensor:
        """Return the weighted sum over layers."""
        total = self.mean.new_zeros(())
        for name, weight in self.layer_weights.items():
            difference = first[name] - second[name]
            match self.criterion:
                case "l1":
                    distance = difference.abs().mean()
                case "l2":
                    distance = difference.square().mean()
                case _:
                    distance = difference.norm()
            total = total + weight * distance
        return total


def _layer_names(vgg_type: VggType) -> list[str]:
    """Return the names of all layers in the order of torchvision's ``features``."""
    names = []
    for block, convolutions in enumerate(_CONVOLUTIONS[vgg_type], 1):
        for i in range(1, convolutions + 1):
            names += [f"conv{block}_{i}", f"relu{block}_{i}"]
        names.append(f"pool{block}")
    return names


def _gram(features: Tensor) -> Tensor:
    """Return the Gram matrix: products of all pairs of channels, (b, c, c), divided by c h w."""
    flat = features.flatten(2)
    return flat @ flat.transpose(1, 2) / flat[0].numel()


def _located(weights: str, digest: str | None) -> Path:
    """Return the file given by the option weights, downloaded if needed, after checking its SHA-256."""
    if digest is not None and re.fullmatch("[0-9a-f]{8,64}", digest) is None:
        raise ValueError(f"sha256: expected 8 to 64 hexadecimal digits, got {digest!r}")
    if weights.startswith(("http://", "https://")):
        named = re.search(r"-([0-9a-f]{8,64})\.\w+$", weights)
        if digest is None and named is None:
            raise ValueError(f"sha256: expected the digest of {weights}, because it is downloaded, got none. Add it.")
        return fetch_once(weights, digest or named[1])  # type: ignore[index]
    path = fetch_from_hub(weights) if weights.startswith("hf://") else Path(weights).expanduser()
    if digest is not None and path.is_file() and not (found := files.sha256(path)).startswith(digest):
        raise ValueError(f"{path}: expected a SHA-256 that begins with {digest} (option sha256), got {found}.")
    return path


def _published(vgg_type: VggType) -> Path:
    """Return torchvision's file of this VGG from one of the usual folders."""
    file = _FILES[vgg_type]
    own = cache_root() / "weights" / file
    places = [own, Path(torch.hub.get_dir()) / "checkpoints" / file, Path("experiments/pretrained_models") / file]
    for place in places:
        if place.is_file():
            _check_digest(place, file)
            return place
    raise FileNotFoundError(
        f"PerceptualLoss: expected the weights of {vgg_type}, {file}, in {', '.join(map(str, places))}; found none. "
        f"Download {_ADDRESS}{file} (about 550 MB, its SHA-256 begins with {digest_in(file)}) on a machine with a "
        f"connection: curl -fL --create-dirs -o {own} {_ADDRESS}{file}, or set the option weights to a file or address."
    )


def _check_digest(path: Path, file: str) -> None:
    if not (found := files.sha256(path)).startswith(digest_in(file)):
        raise ValueError(
            f"{path}: expected a SHA-256 that begins with {digest_in(file)}, got {found[:16]}... "
            f"The file is damaged or incomplete. Delete it and download {_ADDRESS}{file} again."
        )


def _fill(vgg: VGGFeatures, path: Path) -> None:
    """Load the needed convolutions from a VGG's state_dict, and ignore its other entries."""
    if not path.is_file():
        raise FileNotFoundError(f"{path}: expected the weights of a VGG (option weights), but the file does not exist.")
    safetensors = require("safetensors.torch", str(path), "safetensors") if path.suffix == ".safetensors" else None
    try:
        content = safetensors.load_file(path) if safetensors else load_safely(path)
    except Exception as error:  # damaged or malicious files cause many kinds of errors
        if isinstance(error, MemoryError) or (isinstance(error, OSError) and error.filename is not None):
            raise
        kind = type(error).__name__  # not the message, which may advise an unsafe way to load the file
        raise ValueError(f"{path}: expected the state_dict of a VGG, could not read it ({kind}).") from error
    own = vgg.state_dict()
    found = content if isinstance(content, dict) else {}
    for name, value in own.items():
        shape = tuple(found[name].shape) if isinstance(found.get(name), Tensor) else None
        if shape != tuple(value.shape):
            raise ValueError(
                f"{path}: expected '{name}' of shape {tuple(value.shape)}, got {shape or 'no such tensor'}. "
                "Is this the state_dict of another network, or another vgg_type?"
            )
    vgg.load_state_dict({name: found[name] for name in own})
    log.info("perceptual loss: VGG weights from %s", path)
