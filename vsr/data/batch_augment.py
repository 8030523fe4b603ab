"""Augmentation of whole batches on the device: Mixup, CutMix, CutBlur, channel shuffling.

A batch has float images ``lq`` (b, ..., c, h, w) and ``gt`` (b, ..., c, s*h, s*w). Other entries with the size of LQ or
GT, such as masks, are augmented with them. The pixels stay on the device, and only a few random numbers are drawn on
the CPU. These numbers depend only on (seed, step, rank), so a resumed run gets the same augmentations.
"""

import copy
from collections.abc import Collection, Mapping, Sequence
from typing import Any

import numpy as np
import torch
import torch.nn.functional as F
from torch import Tensor

from vsr.config.findings import found
from vsr.data.checks import check_prob, check_range
from vsr.data.files.reading import reading_as, require_rgb
from vsr.interfaces import size_factor, with_defaults
from vsr.interfaces.network_io import flows_among
from vsr.registry import BATCH_AUGMENTS

Rng = np.random.Generator
# Check for this many steps that maps move with the images. A random flip does not occur in every step.
CHECKED_STEPS = 20
# Pixel positions are divided by this power of two, so that they stay exact and lie in [0, 1], like image values.
_POSITION_UNIT = 2**14


class BatchAugment:
    """One augmentation of a batch.

    Attributes:
        prob: Probability of changing a batch.
        mixes: Whether it needs other samples of the batch.
        keeps_real: Whether the discriminator gets the GT from before this augmentation, as the batch entry ``real``.
            Such an augmentation must be the last in the list.
        moves_pixels: Whether it flips or shifts the images. If it does, or if it mixes, it is applied to masks, too.
            Flow vectors are rotated with the pixels. The augmentation must keep the order of the frames.
        needs_gt: Whether it requires GT. If not, it gets a copy of LQ as ``gt`` when the batch has no GT.
        adds: Names of the entries that ``apply_to_batch`` adds.
    """

    prob: float
    mixes = False
    keeps_real = False
    moves_pixels = False
    needs_gt = False
    adds: tuple[str, ...] = ()

    def apply(self, lq: Tensor, gt: Tensor, rng: Rng) -> tuple[Tensor, Tensor]:
        raise NotImplementedError

    def note_loaded(self, batch: Mapping[str, Any]) -> None:
        """Look at a batch as it was loaded, before any augmentation changes it."""

    def apply_to_batch(self, batch: Mapping[str, Any], rng: Rng) -> dict[str, Any]:
        """Return the augmented batch. Other entries, such as masks, go through ``apply`` with a copy of ``rng``."""
        result = dict(batch)
        for name in further_images(batch):
            if self.changes(batch[name]):
                result[name] = self._apply_to_entry(batch[name], batch["lq"], copy.deepcopy(rng))
        result["lq"], result["gt"] = self.apply(batch["lq"], batch["gt"], rng)
        return result

    def changes(self, entry: Tensor) -> bool:
        """Return whether a further entry of the size of LQ or GT has to change with the images."""
        return self.mixes or self.moves_pixels

    def _apply_to_entry(self, entry: Tensor, lq: Tensor, rng: Rng) -> Tensor:
        if entry.shape[-2:] == lq.shape[-2:]:
            return self.apply(entry, entry, rng)[0]
        return self.apply(lq, entry, rng)[1]


def with_attributes(augment: object) -> BatchAugment:
    """Fill in default attributes from ``BatchAugment``, because a user's class need not inherit from it."""
    return with_defaults(augment, BatchAugment, prob=1.0)


def further_images(batch: Mapping[str, Any]) -> list[str]:
    """Return the names of the other entries, such as masks, that hold a map of LQ's or GT's size for each sample."""
    lq = batch["lq"]
    return [
        name
        for name, entry in batch.items()
        if name not in ("lq", "gt") and isinstance(entry, Tensor)
        if size_factor(entry, lq.shape, None, batched=True) is not None and len(entry) == len(lq)
    ]


@BATCH_AUGMENTS.register
class Mixup(BatchAugment):
    """Mixup: blend each sample x with another sample y, as m x + (1 - m) y. A batch has one weight m.

    Source: Zhang et al., mixup (ICLR 2018); Restormer and NAFNet call alpha mixup_beta.

    Args:
        alpha: The weight m is drawn from the distribution Beta(alpha, alpha).
        prob: Probability of applying the augmentation to a batch.
    """

    mixes = True

    def __init__(self, *, alpha: float = 1.2, prob: float = 1.0) -> None:
        check_range("alpha", (alpha, alpha), above=0)
        self.alpha, self.prob = alpha, check_prob(prob)

    def apply(self, lq: Tensor, gt: Tensor, rng: Rng) -> tuple[Tensor, Tensor]:
        share = float(rng.beta(self.alpha, self.alpha))
        other = _partners(rng, lq)
        return _blend(lq, other, share), _blend(gt, other, share)


@BATCH_AUGMENTS.register
class CutMix(BatchAugment):
    """CutMix: replace a rectangle of each sample by the same rectangle of another sample. All samples of a batch use
    the same rectangle.

    Source: Yun et al., CutMix (ICCV 2019); for restoration Yoo et al. (CVPR 2020).

    Args:
        alpha: Controls the size of the rectangle. The rectangle covers the fraction 1 - m of the image area, where m is
            drawn from the distribution Beta(alpha, alpha). It is then cut off at the image borders.
        prob: Probability of applying the augmentation to a batch.
    """

    mixes = True

    def __init__(self, *, alpha: float = 1.0, prob: float = 1.0) -> None:
        check_range("alpha", (alpha, alpha), above=0)
        self.alpha, self.prob = alpha, check_prob(prob)

    def apply(self, lq: Tensor, gt: Tensor, rng: Rng) -> tuple[Tensor, Tensor]:
        side = float(np.sqrt(1 - rng.beta(self.alpha, self.alpha)))
        mask = _rectangle(rng, lq, side)
        other = _partners(rng, lq)
        return torch.where(mask, lq[other], lq), torch.where(_enlarged(mask, gt, lq), gt[other], gt)


@BATCH_AUGMENTS.register
class CutMixup(BatchAugment):
    """CutMixup: blend a rectangle of each sample, or everything outside it, with another sample.

    Source: Yoo et al. (CVPR 2020).

    Args:
        alpha: Controls the size of the rectangle, as in CutMix: the rectangle covers the fraction 1 - m of the image
            area, where m is drawn from the distribution Beta(alpha, alpha).
        mixup_alpha: The blending weight is drawn from the distribution Beta(mixup_alpha, mixup_alpha), once for each
            batch.
        prob: Probability of applying the augmentation to a batch.
    """

    mixes = True

    def __init__(self, *, alpha: float = 1.0, mixup_alpha: float = 1.2, prob: float = 1.0) -> None:
        check_range("alpha", (alpha, alpha), above=0)
        check_range("mixup_alpha", (mixup_alpha, mixup_alpha), above=0)
        self.alpha, self.mixup_alpha, self.prob = alpha, mixup_alpha, check_prob(prob)

    def apply(self, lq: Tensor, gt: Tensor, rng: Rng) -> tuple[Tensor, Tensor]:
        side = float(np.sqrt(1 - rng.beta(self.alpha, self.alpha)))
        share = float(rng.beta(self.mixup_alpha, self.mixup_alpha))
        mask = _rectangle(rng, lq, side)
        other = _partners(rng, lq)
        if rng.random() < 0.5:
            mask = ~mask
        mixed_lq = _blend(lq, other, share)
        mixed_gt = _blend(gt, other, share)
        return torch.where(mask, mixed_lq, lq), torch.where(_enlarged(mask, gt, lq), mixed_gt, gt)


@BATCH_AUGMENTS.register
class CutBlur(BatchAugment):
    """CutBlur: replace a rectangle of LQ, or everything outside it, by downscaled GT, which needs no restoration.

    Use it if LQ has blur, noise or compression. If LQ is only downscaled GT, CutBlur hardly changes it.
    Source: Yoo et al. (CVPR 2020).

    Args:
        alpha: Mean side of the rectangle, as a fraction of the side of the image. The fraction is drawn from a normal
            distribution with this mean and a standard deviation of 0.01.
        prob: Probability of applying the augmentation to a batch.
    """

    needs_gt = True

    def __init__(self, *, alpha: float = 0.7, prob: float = 1.0) -> None:
        check_range("alpha", (alpha, alpha), above=0, most=1)
        self.alpha, self.prob = alpha, check_prob(prob)

    def apply(self, lq: Tensor, gt: Tensor, rng: Rng) -> tuple[Tensor, Tensor]:
        if gt.dim() != lq.dim():
            raise ValueError(
                "train.batch_augment: expected a GT frame for each LQ frame for CutBlur, got windows with one. "
                "Use a VideoRecurrent... data set, or remove it."
            )
        check_same_channels(lq, gt, "CutBlur")
        mask = _rectangle(rng, lq, float(np.clip(self.alpha + 0.01 * rng.standard_normal(), 0, 1)))
        if rng.random() < 0.5:
            mask = ~mask
        return torch.where(mask, _reduced(gt, lq), lq), gt


@BATCH_AUGMENTS.register
class RGBShuffle(BatchAugment):
    """Permute the colour channels at random. A batch uses one order for LQ and GT, all frames and both stereo views.

    Further entries with three channels count as RGB images.

    Args:
        prob: Probability of applying the augmentation to a batch.
    """

    def __init__(self, *, prob: float = 1.0) -> None:
        require_rgb("train.batch_augment", "RGBShuffle")
        self.prob = check_prob(prob)

    def apply(self, lq: Tensor, gt: Tensor, rng: Rng) -> tuple[Tensor, Tensor]:
        check_colours(gt, "RGBShuffle")
        if lq.shape[-3] % 3:
            check_same_channels(lq, gt, "RGBShuffle")
        order = torch.from_numpy(rng.permutation(3)).to(lq.device, non_blocking=True)
        return _reordered(lq, order), _reordered(gt, order)

    def changes(self, entry: Tensor) -> bool:
        return entry.dim() >= 4 and entry.shape[-3] in (3, 6)  # an RGB image, or two views


def build_batch_augments(
    options: Sequence[Mapping[str, Any]], *, batch_size: int | None, color: str = "rgb"
) -> list[BatchAugment]:
    """Build the augmentations of ``train.batch_augment``.

    Args:
        options: One dict per augmentation, with ``type`` and its arguments.
        batch_size: Samples of a batch; None: not known.
        color: color from the option file.

    Raises:
        ValueError: An augmentation is unknown, has an invalid argument, or mixes samples at batch size 1.
    """
    augments: list[BatchAugment] = []
    for number, option in enumerate(options):
        try:
            with reading_as(color):
                augments.append(BATCH_AUGMENTS.build(option))
        except ValueError as error:
            reason = str(error).removeprefix("train.batch_augment: ")
            raise ValueError(f"train.batch_augment[{number}]: {reason}") from error
        if with_attributes(augments[-1]).keeps_real and number < len(options) - 1:
            raise ValueError(f"train.batch_augment[{number}]: expected {option['type']} as the last one. Move it down.")
        if with_attributes(augments[-1]).mixes and batch_size == 1:
            raise ValueError(
                f"datasets.train.batch_size_per_gpu: expected 2 or more for {option['type']} (train.batch_augment), "
                "got 1: there is no other sample to mix with. Increase it, or remove the augmentation."
            )
    return augments


def augment_batch(
    augments: Sequence[BatchAugment],
    batch: Mapping[str, Any],
    seeds: Sequence[int],
    flows: Collection[str] = (),
    *,
    maps: Collection[str] = (),
) -> dict[str, Any]:
    """Return a batch with new images, which depend only on ``seeds`` and the batch.

    Args:
        flows: Names of the entries that are flows, besides 'flow'.
        maps: Names of the entries that must stay aligned with the images. The check synchronises with the GPU.
    """
    if augments and "gt" not in batch:
        return _augmented_without_gt(augments, batch, seeds, flows, maps)
    result = dict(batch)
    for number, augment in enumerate(augments):
        rng = np.random.default_rng([*seeds, number])
        if with_attributes(augment).keeps_real:
            result["real"] = result["gt"]
        if rng.random() >= with_attributes(augment).prob:
            continue
        unmoved = [name for name in further_images(result) if name in maps] if maps and _is_silent(augment) else []
        before = result["gt"].amax(-3) if unmoved else None
        if isinstance(augment, BatchAugment):
            augment.note_loaded(batch)
            result = _applied_with_flows(augment, result, rng, flows)
        else:  # a user's class need not inherit
            result["lq"], result["gt"] = augment.apply(result["lq"], result["gt"], rng)
        if before is not None and _is_rearranged(before, result["gt"].amax(-3)):
            found(
                "unmoved_maps",
                f"train.batch_augment: {type(augment).__name__} moves the pixels of LQ and GT, but not those of "
                f"{', '.join(unmoved)}. Inherit from BatchAugment, and set moves_pixels = True",
            )
    return result


def _augmented_without_gt(
    augments: Sequence[BatchAugment],
    batch: Mapping[str, Any],
    seeds: Sequence[int],
    flows: Collection[str],
    maps: Collection[str],
) -> dict[str, Any]:
    for augment in augments:
        if with_attributes(augment).needs_gt:
            raise ValueError(
                f"train.batch_augment: expected ground truth for {type(augment).__name__}, got none in datasets.train. "
                "Remove the augmentation, or set dataroot_gt."
            )
    result = augment_batch(augments, {**batch, "gt": batch["lq"].clone()}, seeds, flows, maps=maps)
    del result["gt"]
    return result


def _applied_with_flows(
    augment: BatchAugment, batch: Mapping[str, Any], rng: Rng, declared: Collection[str]
) -> dict[str, Any]:
    """Return the augmented batch, with flow vectors that match the augmented frames."""
    if type(augment).apply_to_batch is not BatchAugment.apply_to_batch:  # the class handles all entries itself
        return augment.apply_to_batch(batch, rng)
    names = flows_among({name: batch[name] for name in further_images(batch)}, declared)
    if not (augment.mixes or augment.moves_pixels):  # flows with 6 channels must not be treated as colours
        return augment.apply_to_batch(batch, rng) | {name: batch[name] for name in names}
    sources = {}
    for name in names if augment.moves_pixels else ():
        sources[name] = augment._apply_to_entry(_positions(batch[name]), batch["lq"], copy.deepcopy(rng))
    result = augment.apply_to_batch(batch, rng)
    return result | {name: _turned(result[name], moved) for name, moved in sources.items()}


def _positions(flow: Tensor) -> Tensor:
    """Return the (x, y) of each pixel, divided by _POSITION_UNIT, in the shape of the flow (..., 2n, h, w)."""
    rows, columns = (torch.arange(side, device=flow.device) / _POSITION_UNIT for side in flow.shape[-2:])
    grid = torch.stack(torch.meshgrid(columns, rows, indexing="xy"))
    return grid.repeat(*flow.shape[:-3], flow.shape[-3] // 2, 1, 1)


def _turned(flow: Tensor, sources: Tensor) -> Tensor:
    """Transform the vectors of an augmented flow. ``sources`` is ``_positions`` after the same augmentation.

    The position differences between neighbouring pixels reveal any flip, rotation or zoom. Their median ignores seams
    and borders.
    """
    # Sorted, because torch.median along an axis is refused in deterministic runs on a GPU.
    differences = [sources.diff(dim=axis).flatten(-2).sort().values for axis in (-1, -2)]
    steps = [_POSITION_UNIT * values[..., values.shape[-1] // 2] for values in differences]
    (x_by_column, y_by_column), (x_by_row, y_by_row) = (
        step.unflatten(-1, (-1, 2))[..., None, None].unbind(-3) for step in steps
    )
    determinant = x_by_column * y_by_row - x_by_row * y_by_column
    dx, dy = flow.unflatten(-3, (-1, 2)).unbind(-3)
    turned = [(y_by_row * dx - x_by_row * dy) / determinant, (x_by_column * dy - y_by_column * dx) / determinant]
    is_known = determinant != 0  # false if most of the image was erased
    vectors = [new.where(is_known, old) for new, old in zip(turned, (dx, dy), strict=True)]
    return torch.stack(vectors, -3).flatten(-4, -3)


def _is_silent(augment: BatchAugment) -> bool:
    """Return whether a user's augmentation fails to declare how other entries, such as masks, must change."""
    classes = [kind for kind in type(augment).__mro__ if kind is not BatchAugment]
    is_ours = any(kind.__module__.startswith("vsr.") for kind in classes)
    states = any(name in vars(kind) for kind in classes for name in ("mixes", "moves_pixels", "apply_to_batch"))
    return not (is_ours or (states and isinstance(augment, BatchAugment)))


def _is_rearranged(before: Tensor, after: Tensor) -> bool:
    """Return whether two tensors have the same values in other places, as after a flip, a turn or a roll."""
    return not torch.equal(before, after) and torch.equal(before.flatten().sort().values, after.flatten().sort().values)


def check_same_channels(lq: Tensor, gt: Tensor, name: str) -> None:
    """Raise ValueError if LQ has other channels than GT, for an augmentation that treats them as colours."""
    if lq.shape[-3] != gt.shape[-3]:
        raise ValueError(
            f"train.batch_augment: expected LQ with the {gt.shape[-3]} channels of GT for {name}, got {lq.shape[-3]}. "
            "Remove it, or give further channels to the network as extra_inputs."
        )


def check_colours(images: Tensor, name: str) -> None:
    """Raise ValueError if images (..., c, h, w) are grey, for an augmentation that needs RGB."""
    if images.shape[-3] < 3:
        raise ValueError(f"train.batch_augment: expected no {name} with color: gray, as it needs RGB. Remove it.")


def _partners(rng: Rng, lq: Tensor) -> Tensor:
    return torch.from_numpy(rng.permutation(lq.shape[0])).to(lq.device, non_blocking=True)


def _blend(images: Tensor, other: Tensor, share: float) -> Tensor:
    """Blend each sample with its partner. For labels and boolean masks, take the sample with the larger weight."""
    if images.is_floating_point():
        return torch.lerp(images[other], images, share)
    return images if share >= 0.5 else images[other]


def _rectangle(rng: Rng, lq: Tensor, side: float) -> Tensor:
    """Return a mask (h, w), True in a rectangle around a random point, clipped at the borders; ``side`` is relative."""
    mask = torch.zeros(lq.shape[-2:], dtype=torch.bool)
    spans = []
    for length in mask.shape:
        centre, half = int(rng.integers(length)), side * length / 2
        spans.append(slice(max(0, round(centre - half)), min(length, round(centre + half))))
    mask[spans[0], spans[1]] = True
    return mask.to(lq.device, non_blocking=True)


def _enlarged(mask: Tensor, gt: Tensor, lq: Tensor) -> Tensor:
    scale = gt.shape[-1] // lq.shape[-1]
    return mask.repeat_interleave(scale, 0).repeat_interleave(scale, 1)


def _reduced(gt: Tensor, lq: Tensor) -> Tensor:
    if gt.shape == lq.shape:
        return gt
    flat = F.interpolate(gt.flatten(0, -4), size=lq.shape[-2:], mode="bicubic", antialias=True, align_corners=False)
    return flat.clamp(0, 1).reshape(lq.shape)


def _reordered(images: Tensor, order: Tensor) -> Tensor:
    """Permute channels (dimension -3) in groups of three."""
    return images.unflatten(-3, (-1, 3)).index_select(-3, order).flatten(-4, -3)
