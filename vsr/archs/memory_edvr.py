"""EDVR with a memory: its fused features are extended by those read from the frames of the window.

This network has no publication and no weights. Its variants come from a comparison of memories, of which only the names
and sizes are known. The mathematics is vsr's interpretation, based on end-to-end memory networks
(``vsr.ops.memory_reads``): the query is the centre frame's features at level 1, the slots are the frames' features,
aligned by PCD if it is used, and the result is fused with the features before the reconstruction.

``forward`` and ``extract`` are EDVR's. The memory enters in ``MemoryEDVR.reconstruct``.
"""

from collections.abc import Mapping, Sequence
from typing import Annotated, Any, ClassVar

from torch import Tensor, nn

from vsr.archs.blocks import ResidualBlockNoBN, option_of
from vsr.archs.edvr import EDVR, PCDAlignment
from vsr.archs.memory_fusion import Memory
from vsr.archs.memory_patches import pixpatch
from vsr.registry import MEMORIES, NETWORKS


@NETWORKS.register
class MemoryEDVR(EDVR):
    """EDVR with a memory, which has no effect at first: training can start from EDVR's weights.

    All of EDVR's tensors have EDVR's names; a checkpoint of EDVR lacks ``memory.*`` only.

    Args:
        num_feat: Feature channels; None: 64, or the value of the named variant.
        memory: Type of the memory with its arguments; None: pixwise with crop 3, or that of the named variant.
        with_pcd: Align the frames by deformable convolutions (PCD) before the fusion and the memory. False: only the
            memory follows motion, and no compiled code is needed. None: true, or the value of the named variant.
    """

    checkpointed: tuple[type[nn.Module], ...] = (ResidualBlockNoBN, PCDAlignment, Memory, pixpatch)
    variant: ClassVar[dict[str, Any]] = {"num_feat": 64, "with_pcd": True, "memory": {"type": "pixwise", "crop": 3}}

    def __init__(
        self,
        *,
        num_in_ch: int = 3,
        num_out_ch: int = 3,
        num_feat: int | None = None,
        num_frame: int = 5,
        deformable_groups: int = 8,
        num_extract_block: int = 5,
        num_reconstruct_block: int = 10,
        center_frame_idx: int | None = None,
        hr_in: bool = False,
        with_predeblur: bool = False,
        with_tsa: bool = True,
        memory: Annotated[str | Mapping[str, Any] | None, "MEMORIES"] = None,
        with_pcd: bool | None = None,
        flow_guided: bool = False,
    ) -> None:
        if num_feat is None:
            num_feat = self.variant["num_feat"]
        if with_pcd is None:
            with_pcd = self.variant["with_pcd"]
        if memory is None:
            memory = self.variant["memory"]
        if flow_guided and not with_pcd:
            raise ValueError("flow_guided: expected with_pcd: true beside it, as the flow guides PCD, got false.")
        super().__init__(
            num_in_ch=num_in_ch,
            num_out_ch=num_out_ch,
            num_feat=num_feat,
            num_frame=num_frame,
            deformable_groups=deformable_groups if with_pcd else 1,  # has no effect without PCD
            num_extract_block=num_extract_block,
            num_reconstruct_block=num_reconstruct_block,
            center_frame_idx=center_frame_idx,
            hr_in=hr_in,
            with_predeblur=with_predeblur,
            with_tsa=with_tsa,
            flow_guided=flow_guided,
        )
        self.with_pcd = with_pcd
        if not with_pcd:
            del self.conv_l2_1, self.conv_l2_2, self.conv_l3_1, self.conv_l3_2, self.pcd_align
        halves_size = with_pcd or with_tsa or with_predeblur
        if not halves_size:
            self.size_multiple = 1
            self.min_size = 1
        option = option_of(memory)
        self.memory = MEMORIES.build(option, channels=num_feat, slots=num_frame, center=self.center_frame_idx)

    def _pyramid(self, first: Tensor) -> list[Tensor]:
        if self.with_pcd:
            return super()._pyramid(first)
        return [self.feature_extraction(first)]  # only PCD reads the coarser levels

    def reconstruct(self, pyramid: Sequence[Tensor], center: Tensor) -> Tensor:
        """Restore the centre frame (b, num_in_ch, H, W) from the window's pyramid of (b, t, c, ...) levels."""
        level1 = pyramid[0]
        slots = self._align(pyramid) if self.with_pcd else level1
        fused = self._fuse(slots)
        query = level1[:, self.center_frame_idx]
        fused = self.memory(fused, query, slots)
        return self._enlarge(fused, center)


def _variant(num_feat: int, *, with_pcd: bool = True, **memory: Any) -> dict[str, Any]:
    return {"num_feat": num_feat, "with_pcd": with_pcd, "memory": memory}


@NETWORKS.register
class EDVR_PixSim(MemoryEDVR):  # noqa: N801
    """MemoryEDVR of 64 channels with one weight for each frame."""

    variant = _variant(64, type="pixsim")


@NETWORKS.register
class EDVR_PixWise(MemoryEDVR):  # noqa: N801
    """MemoryEDVR of 64 channels in which each pixel attends to the same position in each frame."""

    variant = _variant(64, type="pixwise", crop=0)


@NETWORKS.register
class EDVR_PixSentence(MemoryEDVR):  # noqa: N801
    """MemoryEDVR of 64 channels that searches all positions of all frames."""

    variant = _variant(64, type="pixsentence")


@NETWORKS.register
class EDVR_Concat256(MemoryEDVR):  # noqa: N801
    """MemoryEDVR of 128 channels, crop 3, whose features and memory are concatenated to 256 channels."""

    variant = _variant(128, type="pixwise", crop=3, fusion="concat")


@NETWORKS.register
class EDVR_Concat128Norm(MemoryEDVR):  # noqa: N801
    """EDVR_Concat256 that compares normalised keys (cosine similarity)."""

    variant = _variant(128, type="pixwise", crop=3, fusion="concat", norm=True)


@NETWORKS.register
class EDVR_Crop3(MemoryEDVR):  # noqa: N801
    """MemoryEDVR of 128 channels, crop 3."""

    variant = _variant(128, type="pixwise", crop=3)


@NETWORKS.register
class EDVR_Crop5(MemoryEDVR):  # noqa: N801
    """MemoryEDVR of 128 channels, crop 5."""

    variant = _variant(128, type="pixwise", crop=5)


@NETWORKS.register
class EDVR_NoPCD(MemoryEDVR):  # noqa: N801
    """EDVR_Crop5 without alignment of the frames."""

    variant = _variant(128, with_pcd=False, type="pixwise", crop=5)
