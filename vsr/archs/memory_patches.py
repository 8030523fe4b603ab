"""A memory that finds moved content: it compares patches, and reads each other frame separately.

Shapes: b batch, m slots (the other frames), c channels, d channels of keys, h w size of the features.
"""

import math
from collections.abc import Iterator

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs.blocks import check_positive
from vsr.ops.pooling import padded_avg_pool
from vsr.registry import MEMORIES

EQUAL = 1e-12  # added to squared distances, so that equal patches do not give log(0)


@MEMORIES.register
class pixpatch(nn.Module):  # noqa: N801
    """Local attention by patch distance: each pixel attends to crop x crop positions around it in each other frame.

    A position's weight is proportional to distance ** -sharpness. The distance is the mean squared difference of two
    patches of keys, and the sharpness is learned. So only ratios of distances matter, not the scale of the features.
    Like the other memories, it has no effect before training.

    Args:
        channels: c.
        slots: Frames of the window.
        center: The index of the query's own frame, which is not read.
        mem_dim: d.
        crop: Side of the square of positions; odd. The memory follows motion of up to crop // 2 pixels.
        patch: Side of the patches that are compared; odd.
        sharpness: Initial value of the learned exponent.

    Raises:
        ValueError: An argument is out of range, or the window has only one frame.
    """

    def __init__(
        self,
        *,
        channels: int,
        slots: int,
        center: int,
        mem_dim: int = 8,
        crop: int = 5,
        patch: int = 7,
        sharpness: float = 10.0,
    ) -> None:
        super().__init__()
        check_positive(mem_dim=mem_dim)
        for name, side in (("crop", crop), ("patch", patch)):
            if side < 1 or side % 2 == 0:
                raise ValueError(f"{name}: expected an odd number, the side of a square around a pixel, got {side}.")
        if not 0 < sharpness < math.inf:
            raise ValueError(f"sharpness: expected a number above 0, got {sharpness}.")
        self.slots = [slot for slot in range(slots) if slot != center]
        if not self.slots:
            raise ValueError("num_frame: expected 3 or more, as pixpatch reads only other frames, got 1.")
        self.crop = crop
        self.patch = patch
        self.embed = nn.Conv2d(channels, mem_dim, 1, bias=False)  # embeds query and keys; a bias would cancel out
        self.log_sharpness = nn.Parameter(torch.tensor(math.log(sharpness)))
        self.out = nn.Conv2d(len(self.slots) * channels, channels, 1, bias=False)
        nn.init.zeros_(self.out.weight)

    def forward(self, features: Tensor, query: Tensor, slots: Tensor) -> Tensor:
        """Return the features (b, c, h, w), extended by what ``look_up`` reads for ``query``."""
        found, _ = self.look_up(query, slots)
        extension: Tensor = self.out(found.flatten(1, 2).to(features.dtype))
        return features + extension

    def look_up(self, query: Tensor, slots: Tensor) -> tuple[Tensor, Tensor]:
        """Read for a query (b, c, h, w) from all frames of the window (b, t, c, h, w).

        Returns:
            The other frames, aligned to the query (b, m, c, h, w), and the weights (b, m, crop^2, h, w). Positions are
            ordered row by row from the upper left. The weights of one frame sum to 1.
        """
        values = torch.stack([slots[:, slot] for slot in self.slots], 1)
        keys = self.embed(values.flatten(0, 1)).unflatten(0, values.shape[:2])
        weights = self._weights(self.embed(query), keys)
        found = torch.zeros_like(values, dtype=weights.dtype)
        for position, moved in enumerate(self._moved(values)):
            found = found + weights[:, :, position, None] * moved
        return found, weights

    def _weights(self, query: Tensor, keys: Tensor) -> Tensor:
        """Compare a query (b, d, h, w) with the surroundings of its pixels in the keys (b, m, d, h, w)."""
        precise = torch.promote_types(query.dtype, torch.float32)  # in float16 the squares of small features vanish
        query = query.to(precise).unsqueeze(1)
        distances = torch.stack([(query - moved).square().mean(2) for moved in self._moved(keys.to(precise))], 2)
        of_patches = padded_avg_pool(distances.flatten(1, 2), self.patch, 1, self.patch // 2, count_include_pad=False)
        logits = -self.log_sharpness.exp() * (of_patches.view_as(distances) + EQUAL).log()
        return logits.softmax(2)

    def _moved(self, frames: Tensor) -> Iterator[Tensor]:
        """Yield the frames (b, m, c, h, w) shifted by each of the crop x crop offsets, with replicate padding."""
        height, width = frames.shape[-2:]
        padded = F.pad(frames.flatten(0, 1), [self.crop // 2] * 4, mode="replicate").unflatten(0, frames.shape[:2])
        for top in range(self.crop):
            for left in range(self.crop):
                yield padded[..., top : top + height, left : left + width]
