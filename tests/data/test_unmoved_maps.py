"""An augmentation of the user's must not flip the images and leave the network's maps as they are."""

import pytest
import torch

from vsr.config.findings import RefusalError, refusing
from vsr.data.batch_augment import BatchAugment, augment_batch


class Flip:
    def apply(self, lq, gt, rng):
        return lq.flip(-1), gt.flip(-1)


class StatedFlip(Flip, BatchAugment):
    prob, moves_pixels = 1.0, True


class Recolour:
    def apply(self, lq, gt, rng):
        return lq.flip(-3), gt.flip(-3)


def augmented(augment, maps):
    images = torch.arange(96.0).view(2, 3, 4, 4) / 96
    batch = {"lq": images, "gt": images, "mask": images[:, :1], "sigma": torch.ones(2)}
    with refusing([]):
        return augment_batch([augment], batch, (0, 1), maps=maps)


def test_a_flip_that_leaves_a_map_behind_is_refused():
    with pytest.raises(RefusalError, match=r"Flip moves .* not those of mask.* accept: \[unmoved_maps\]"):
        augmented(Flip(), ["mask", "sigma"])


@pytest.mark.parametrize(("augment", "maps", "band"), [(StatedFlip(), ["mask"], 0), (Recolour(), ["mask"], 2)])
def test_a_map_that_stays_aligned_is_not(augment, maps, band):
    batch = augmented(augment, maps)
    assert torch.equal(batch["mask"][:, 0], batch["gt"][:, band])


def test_a_number_has_no_pixels_to_move():
    assert augmented(Flip(), ["sigma"])["gt"][0, 0, 0, 0] == 3 / 96
