"""A memory module for networks: embeddings, one or more reads (hops), and fusion with the features.

The types ``pixsim``, ``pixwise`` and ``pixsentence`` differ in their read (``vsr.ops.memory_reads``). They are
registered in ``vsr.registry.MEMORIES``, and an option file selects one by name, with its arguments. The network itself
passes the arguments ``channels``, ``slots`` and ``center``.
"""

import math
from collections.abc import Callable
from functools import partial
from typing import Literal

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs.blocks import check_positive
from vsr.ops.memory_reads import check_crop, read_everywhere, read_neighbourhood, read_similarity
from vsr.registry import MEMORIES

Read = Callable[..., tuple[Tensor, Tensor]]  # (q, k, v, scale=) -> (o, weights)
Fusion = Literal["add", "concat"]


class Memory(nn.Module):
    """Attend from a query to the features (b, m, c, h, w) of all slots, and fuse the result into features (b, c, h, w).

    Query, keys and values come from 1x1 convolutions, shared by all slots. The result goes through ``out``, a 1x1
    convolution. Its weights for that result start at zero, so the memory has no effect at first. The embeddings of
    query and keys start with equal weights, whereas memory networks tie them permanently (Sukhbaatar et al., 2.2).

    Args:
        channels: c.
        slots: m.
        center: The slot of the query's own frame.
        read: A read function of ``vsr.ops.memory_reads``, with its arguments bound.
        mem_dim: Channels of keys and values; None: c.
        norm: Compare by cosine similarity, times a learned factor from 1 to 100, initially 10.
        fusion: How the read result o is fused. 'add': out(o) + features. 'concat': out([features, o]).
        hops: Number of successive reads. Each adds its result to the query of the next.
        exclude_center: Do not read the query's own frame.
        temporal_encoding: Add a learned encoding to the keys and values of each slot, so that the position of a frame
            in the window counts, too.

    Raises:
        ValueError: An argument is out of range, or the centre is the only slot, but excluded.
    """

    def __init__(
        self,
        *,
        channels: int,
        slots: int,
        center: int,
        read: Read,
        mem_dim: int | None = None,
        norm: bool = False,
        fusion: Fusion = "add",
        hops: int = 1,
        exclude_center: bool = False,
        temporal_encoding: bool = False,
    ) -> None:
        super().__init__()
        mem_dim = channels if mem_dim is None else mem_dim
        check_positive(mem_dim=mem_dim, hops=hops)
        if fusion not in ("add", "concat"):
            raise ValueError(f"fusion: expected 'add' or 'concat', got {fusion!r}.")
        self.slots = list(range(slots))
        if exclude_center:
            self.slots = [slot for slot in self.slots if slot != center]
        if not self.slots:
            raise ValueError("exclude_center: expected false, as the memory has no other frame, got true.")
        self.read = read
        self.hops = hops
        self.fusion = fusion
        self.normalizes = norm
        self.encodes_time = temporal_encoding

        self.embed_q = nn.Conv2d(channels, mem_dim, 1)
        self.embed_k = nn.Conv2d(channels, mem_dim, 1)
        self.embed_v = nn.Conv2d(channels, mem_dim, 1)
        # Start with equal weights: with independent projections, the initial weights would be unrelated to similarity.
        self.embed_k.load_state_dict(self.embed_q.state_dict())
        if norm:
            self.log_temperature = nn.Parameter(torch.tensor(math.log(10.0)))
        if temporal_encoding:
            self.temporal_k = nn.Parameter(0.1 * torch.randn(len(self.slots), mem_dim, 1, 1))
            self.temporal_v = nn.Parameter(0.1 * torch.randn(len(self.slots), mem_dim, 1, 1))
        self.out = _fusion_layer(fusion, channels, mem_dim)

    def forward(self, features: Tensor, query: Tensor, slots: Tensor) -> Tensor:
        """Return the features (b, c, h, w), extended by what ``look_up`` reads for ``query``."""
        found, _ = self.look_up(query, slots)
        found = found.to(features.dtype)
        if self.fusion == "add":
            return features + self.out(found)
        return self.out(torch.cat((features, found), 1))

    def look_up(self, query: Tensor, slots: Tensor) -> tuple[Tensor, Tensor]:
        """Read for a query (b, c, h, w) from slots (b, m, c, h, w); return the last hop's result and weights."""
        if len(self.slots) < slots.shape[1]:
            slots = torch.stack([slots[:, slot] for slot in self.slots], 1)
        q = self.embed_q(query)
        k = self.embed_k(slots.flatten(0, 1)).unflatten(0, slots.shape[:2])
        v = self.embed_v(slots.flatten(0, 1)).unflatten(0, slots.shape[:2])
        if self.encodes_time:
            k = k + self.temporal_k
            v = v + self.temporal_v
        scale = None
        if self.normalizes:
            k = _unit(k, 2)
            scale = self.log_temperature.float().exp().clamp(1, 100)

        def hop(q: Tensor) -> tuple[Tensor, Tensor]:
            if self.normalizes:
                q = _unit(q, 1)
            return self.read(q, k, v, scale=scale)

        found, weights = hop(q)
        for _ in range(self.hops - 1):
            q = q + found
            found, weights = hop(q)
        return found, weights


@torch.no_grad()
def _fusion_layer(fusion: Fusion, channels: int, mem_dim: int) -> nn.Conv2d:
    """Return the convolution ``out``, with weights that ignore the memory and leave the features as they are."""
    layer = nn.Conv2d(mem_dim if fusion == "add" else channels + mem_dim, channels, 1)
    for parameter in layer.parameters():
        parameter.zero_()
    if fusion == "concat":
        layer.weight[:, :channels, 0, 0] = torch.eye(channels, device=layer.weight.device)
    return layer


def _unit(x: Tensor, dim: int) -> Tensor:
    """Normalise the vectors along ``dim`` to length 1, at least in float32."""
    return F.normalize(x.to(torch.promote_types(x.dtype, torch.float32)), dim=dim, eps=1e-6)


@MEMORIES.register
class pixsim(Memory):  # noqa: N801
    """Attention over whole frames: each frame gets one weight. See ``read_similarity``."""

    def __init__(
        self,
        *,
        channels: int,
        slots: int,
        center: int,
        mem_dim: int | None = None,
        crop: Literal[0] = 0,
        norm: bool = False,
        fusion: Fusion = "add",
        hops: int = 1,
        exclude_center: bool = False,
        temporal_encoding: bool = False,
    ) -> None:
        if crop != 0:
            raise ValueError(f"crop: expected 0, as pixsim weighs whole frames, got {crop}. Or take pixwise.")
        super().__init__(
            channels=channels,
            slots=slots,
            center=center,
            read=read_similarity,
            mem_dim=mem_dim,
            norm=norm,
            fusion=fusion,
            hops=hops,
            exclude_center=exclude_center,
            temporal_encoding=temporal_encoding,
        )


@MEMORIES.register
class pixwise(Memory):  # noqa: N801
    """Local attention: each pixel attends to the crop x crop positions around it, in all frames.

    ``read_neighbourhood`` computes it.

    Args:
        crop: Side of the square; odd, or 0 for the pixel itself.
    """

    def __init__(
        self,
        *,
        channels: int,
        slots: int,
        center: int,
        mem_dim: int | None = None,
        crop: int = 0,
        norm: bool = False,
        fusion: Fusion = "add",
        hops: int = 1,
        exclude_center: bool = False,
        temporal_encoding: bool = False,
    ) -> None:
        check_crop(crop)
        super().__init__(
            channels=channels,
            slots=slots,
            center=center,
            read=partial(read_neighbourhood, crop=crop),
            mem_dim=mem_dim,
            norm=norm,
            fusion=fusion,
            hops=hops,
            exclude_center=exclude_center,
            temporal_encoding=temporal_encoding,
        )


@MEMORIES.register
class pixsentence(Memory):  # noqa: N801
    """Global attention: each pixel attends to all positions in all frames. See ``read_everywhere``.

    Args:
        crop: Must be 0: the search is not limited to a neighbourhood.
        per_sentence: Search each frame separately, then weight the frames.
        chunk: Pixels to process at a time, which limits the memory; 0: all.
        key_stride: Search only every n-th position of each row and column: n^2 times as fast.
    """

    def __init__(
        self,
        *,
        channels: int,
        slots: int,
        center: int,
        mem_dim: int | None = None,
        crop: Literal[0] = 0,
        norm: bool = False,
        fusion: Fusion = "add",
        hops: int = 1,
        per_sentence: bool = False,
        exclude_center: bool = False,
        temporal_encoding: bool = False,
        chunk: int = 512,
        key_stride: int = 1,
    ) -> None:
        if crop != 0 or chunk < 0:
            raise ValueError(
                f"crop, chunk: expected 0, and a number from 0 up, got {crop} and {chunk}. Or take pixwise."
            )
        check_positive(key_stride=key_stride)
        read = partial(read_everywhere, per_sentence=per_sentence, chunk=chunk, key_stride=key_stride)
        super().__init__(
            channels=channels,
            slots=slots,
            center=center,
            read=read,
            mem_dim=mem_dim,
            norm=norm,
            fusion=fusion,
            hops=hops,
            exclude_center=exclude_center,
            temporal_encoding=temporal_encoding,
        )


@MEMORIES.register
class none(nn.Module):  # noqa: N801
    """No memory: the baseline of a comparison. With ``with_pcd: false`` it gives an EDVR that does not align."""

    def __init__(self, *, channels: int, slots: int, center: int) -> None:
        super().__init__()
        del channels, slots, center

    def forward(self, features: Tensor, query: Tensor, slots: Tensor) -> Tensor:
        del query, slots
        return features
