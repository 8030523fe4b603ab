"""Real-ESRGAN's two targets: sharpened GT for the losses, and GT as it is for the discriminator."""

import copy
from pathlib import Path

import numpy as np
import pytest
import torch
from test_adversary import GAN
from test_restoration import batch, make_model

from vsr.config import load_options
from vsr.config.findings import RefusalError, refusing
from vsr.config.model_rules import check_sharpening
from vsr.data.degradations.blur import USM
from vsr.engine.train import train


def test_the_discriminator_alone_gets_gt_that_is_not_sharpened(tiny: Path) -> None:
    model = make_model(tiny, *GAN, "train.ema_decay=0", "train.batch_augment=[{type: SharpenGT, radius: 5}]")
    assert model.adversary is not None
    network, prepared = copy.deepcopy(model.network_g), model.prepare(batch())
    seen: list[torch.Tensor] = []
    model.adversary.network.register_forward_pre_hook(lambda _, inputs: seen.append(inputs[0]))
    terms = model.train_step([batch()], 1)
    assert torch.equal(seen[1], prepared["gt"])  # after the restored images, for the loss of network_g
    images = np.ascontiguousarray(255 * prepared["gt"].permute(0, 2, 3, 1).numpy())
    sharp = torch.from_numpy(np.stack([USM(radius=5).sharpened(image) for image in images])).permute(0, 3, 1, 2) / 255
    restored = network(prepared["lq"])
    assert terms["pixel"].item() == pytest.approx((restored - sharp).abs().mean().item(), rel=1e-4)
    assert terms["pixel"].item() != pytest.approx((restored - prepared["gt"]).abs().mean().item(), rel=1e-2)


def test_it_must_be_the_last_augmentation(tiny: Path) -> None:
    with pytest.raises(ValueError, match=r"batch_augment\[0\]: expected SharpenGT as the last one"):
        make_model(tiny, "train.batch_augment=[{type: SharpenGT}, {type: RGBShuffle}]")


def test_gt_is_sharpened_only_once(tiny: Path) -> None:
    def sharpening(*, gt: str) -> list[str]:
        return ["train.batch_augment=[{type: SharpenGT}]", f"datasets.train.degradations=[{{type: USM, gt: {gt}}}]"]

    with refusing([]):
        check_sharpening(load_options(tiny, sharpening(gt="false")))
    with pytest.raises(RefusalError, match=r"Set gt: false for USM.*accept: \[sharpened_twice\]"):
        train(load_options(tiny, sharpening(gt="true")))
