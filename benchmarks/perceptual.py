"""vsr's perceptual losses and metrics beside their authors' code, with trained weights on real pictures.

    python benchmarks/perceptual.py --pictures Set5 --basicsr BasicSR

--pictures: a folder of photos. Each is compared with three worse versions of itself: blurred, noisy and compressed.
--basicsr: a checkout of XPixelGroup/BasicSR. Two of its files are run.
Needs torchvision, torchmetrics, huggingface_hub, and the authors' packages lpips and DISTS-pytorch.

Both sides get torchvision's VGG-16 from the Hugging Face Hub. AlexNet is not there: its row has the authors' heads on
a random network, and checks the code only. The exit status is 1 if a value or a gradient differs by more than 0.1 %.
"""

import argparse
import importlib
import sys
from collections.abc import Callable, Iterator
from pathlib import Path
from statistics import fmean
from types import ModuleType
from typing import Any, NamedTuple
from unittest import mock

import cv2
import numpy as np
import torch
import torchvision
from safetensors.torch import load_file
from torch import Tensor

sys.path.insert(0, str(Path(__file__).parent.parent))

from vsr import losses, metrics
from vsr.media.images import read_image
from vsr.utils.hub import fetch_from_hub

VGG16 = "hf://timm/vgg16.tv_in1k/model.safetensors"
SIDE = 128  # pixels of the crop in the middle of each photo
TOLERANCE = 1e-3
FIVE_LAYERS = {"conv1_2": 0.1, "conv2_2": 0.1, "conv3_3": 1.0, "conv4_3": 1.0, "conv5_3": 1.0}  # as in Real-ESRGAN
PERCEPTUAL_LOSSES = {
    "conv5_3": {"layer_weights": {"conv5_3": 1.0}},
    "five layers": {"layer_weights": FIVE_LAYERS},
    "relu2_2 and style, l2": {"layer_weights": {"relu2_2": 1.0}, "style_weight": 50.0, "criterion": "l2"},
}
Distance = Callable[[Tensor, Tensor], Any]  # of two images (1, 3, h, w) in [0, 1]


class Row(NamedTuple):
    name: str
    ours: Distance
    theirs: Distance
    is_loss: bool


def pairs(folder: Path) -> Iterator[tuple[Tensor, Tensor]]:
    """Yield (worse version, photo), each (1, 3, h, w) in [0, 1]."""
    generator = np.random.default_rng(0)
    for file in sorted(folder.glob("*.png")):
        photo = read_image(file)
        top, left = (max(0, side - SIDE) // 2 for side in photo.shape[:2])
        photo = photo[top : top + SIDE, left : left + SIDE].copy()
        blurred = cv2.GaussianBlur(photo, (0, 0), 1.6)
        noisy = (photo + generator.normal(0, 15, photo.shape)).clip(0, 255).astype(np.uint8)
        compressed = cv2.imdecode(cv2.imencode(".jpg", photo, [cv2.IMWRITE_JPEG_QUALITY, 15])[1], cv2.IMREAD_COLOR)
        for worse in (blurred, noisy, compressed):
            yield as_batch(worse), as_batch(photo)


def as_batch(picture: np.ndarray) -> Tensor:
    return torch.from_numpy(picture).permute(2, 0, 1)[None].contiguous() / 255


def replace_backbones() -> None:
    """Let torchvision, and so both sides, build VGG-16 with the Hub's weights and one and the same AlexNet."""
    vgg = torchvision.models.vgg16()
    weights = load_file(fetch_from_hub(VGG16))
    vgg.features.load_state_dict({key: weights[f"features.{key}"] for key in vgg.features.state_dict()})
    alexnet = torchvision.models.alexnet()
    torchvision.models.vgg16 = torchvision.models.vgg.vgg16 = lambda *_, **__: vgg
    torchvision.models.alexnet = lambda *_, **__: alexnet
    mock.patch("vsr.utils.perceptual_networks.fetch_backbone").start()


def basicsr_loss(checkout: Path) -> Any:
    """Return BasicSR's PerceptualLoss, without running the __init__.py files, which import all of BasicSR."""
    for package in ("basicsr", "basicsr.archs", "basicsr.losses", "basicsr.utils"):
        sys.modules[package] = ModuleType(package)
        sys.modules[package].__path__ = [str(checkout.joinpath(*package.split(".")))]
    return importlib.import_module("basicsr.losses.basic_loss").PerceptualLoss


def summed(loss: Distance) -> Distance:
    """Return the sum of the perceptual and the style term of BasicSR's loss."""
    return lambda worse, photo: sum(term for term in loss(worse, photo) if term is not None)


def of_frames(metric: Any) -> Distance:
    """Return a metric of vsr, which takes frames (3, h, w), as a function of batches of one."""
    return lambda worse, photo: metric(worse[0], photo[0])


def rows(checkout: Path) -> Iterator[Row]:
    import DISTS_pytorch  # after replace_backbones
    import lpips

    their_loss = basicsr_loss(checkout)
    for name, option in PERCEPTUAL_LOSSES.items():
        ours = losses.build({"type": "PerceptualLoss", "vgg_type": "vgg16", "weights": VGG16, **option})
        yield Row(f"PerceptualLoss, {name}", ours, summed(their_loss(vgg_type="vgg16", **option)), is_loss=True)

    for net, name in (("vgg", "VGG-16"), ("alex", "random AlexNet")):
        network = lpips.LPIPS(net=net, verbose=False)

        def theirs(worse: Tensor, photo: Tensor, network: Any = network) -> Tensor:
            return network(worse, photo, normalize=True).mean()

        metric = metrics.build({"type": "calculate_lpips", "net": net})
        yield Row(f"calculate_lpips, {name}", of_frames(metric), theirs, is_loss=False)
        if net == "vgg":
            yield Row(f"LPIPSLoss, {name}", losses.build({"type": "LPIPSLoss"}), theirs, is_loss=True)

    dists = DISTS_pytorch.DISTS(load_weights=False)  # it would look for them in sys.prefix
    dists.load_state_dict(torch.load(Path(DISTS_pytorch.__file__).with_name("weights.pt"), weights_only=True), False)
    yield Row("calculate_dists", of_frames(metrics.build({"type": "calculate_dists"})), dists, is_loss=False)
    with_gradient = lambda worse, photo: dists(worse, photo, require_grad=True)  # noqa: E731
    yield Row("DISTSLoss", losses.build({"type": "DISTSLoss"}), with_gradient, is_loss=True)


def measured(distance: Distance, worse: Tensor, photo: Tensor, *, is_loss: bool) -> tuple[float, Tensor | None]:
    """Return the value, and for a loss its gradient at the worse picture."""
    with torch.set_grad_enabled(is_loss):
        worse = worse.clone().requires_grad_(is_loss)
        value = distance(worse, photo)
    return (value.item(), torch.autograd.grad(value, worse)[0]) if is_loss else (float(value), None)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--pictures", type=Path, required=True)
    parser.add_argument("--basicsr", type=Path, required=True)
    arguments = parser.parse_args()
    pictures = list(pairs(arguments.pictures))
    if not pictures:
        parser.error(f"--pictures: expected PNG files in {arguments.pictures}, got none.")
    replace_backbones()

    print("| vsr | mean: vsr | mean: authors | largest relative difference | of the gradient |\n|---|---|---|---|---|")
    worst = 0.0
    for row in rows(arguments.basicsr):
        ours, theirs, of_values, of_gradients = [], [], [], []
        for pair in pictures:
            our_value, our_gradient = measured(row.ours, *pair, is_loss=row.is_loss)
            their_value, their_gradient = measured(row.theirs, *pair, is_loss=row.is_loss)
            ours.append(our_value)
            theirs.append(their_value)
            of_values.append(abs(our_value / their_value - 1))
            if row.is_loss:
                of_gradients.append(((our_gradient - their_gradient).norm() / their_gradient.norm()).item())
        worst = max(worst, *of_values, *of_gradients)
        gradient = f"{max(of_gradients):.0e}" if of_gradients else ""
        print(f"| {row.name} | {fmean(ours):.5g} | {fmean(theirs):.5g} | {max(of_values):.0e} | {gradient} |")
    return int(worst > TOLERANCE)


if __name__ == "__main__":
    sys.exit(main())
