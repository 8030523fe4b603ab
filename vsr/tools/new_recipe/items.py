"""The clips or photos that `vsr recipes new` has found for a data set, and the list of those that it skips."""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from vsr.data.files.roots import Clip, absolute, holds_lmdb, list_roots
from vsr.data.files.shots import Shot
from vsr.data.files.storage import Storage
from vsr.data.files.video_decoding import video_pictures
from vsr.data.inspect.pairing.roles import TRAIN
from vsr.media.images import Frame
from vsr.utils.text import amount, some

Size = tuple[int, int]  # height, width


@dataclass(frozen=True)
class Item:
    """A clip, a shot or a photo.

    Attributes:
        size: The size of the GT, without black bars.
        clip: The clip that the item is, or belongs to; None for a photo.
        shot: The frames of a shot and their region in that clip.
        lq_clip: The LQ of that clip.
        partners: The names of a photo's LQ files.
        frame_bytes: The bytes that one frame, GT and LQ together, takes in the cache of decoded videos.
    """

    name: str
    frames: int
    size: Size
    clip: Clip | None = None
    shot: Shot | None = None
    lq_clip: Clip | None = None
    partners: tuple[str, ...] = ()
    frame_bytes: float = 0

    @property
    def footage(self) -> tuple[Clip, Shot]:
        """The item's clip and shot. A photo has neither."""
        assert self.clip is not None
        assert self.shot is not None
        return self.clip, self.shot


@dataclass(frozen=True)
class Material:
    """The clips or photos of a data set.

    Attributes:
        kind: videos, stacks, frames or photos.
        arguments: The arguments of the data set that find and select them.
        scale: GT size / LQ size of pairs; None: there is no LQ.
        unusable: Clips of GT that the data set must not open.
        has_unpaired_lq: Some LQ clips have no GT.
        has_scenes: Some items are scenes that share a folder. Only a list can select them.
        split: TRAIN, VAL or TEST.
        has_chosen_files: Photos are chosen by the names of their files, and not by their folders.
        roots: The chosen folders of photos. dataroot_gt is the folder that holds them all.
    """

    kind: str
    items: Sequence[Item]
    arguments: dict[str, Any]
    scale: float | None
    storage: Storage
    unusable: Sequence[str] = ()
    has_unpaired_lq: bool = False
    has_scenes: bool = False
    split: str = TRAIN
    has_chosen_files: bool = False
    roots: Sequence[Path] = ()

    @property
    def has_shots(self) -> bool:
        return self.kind != "photos" and "meta_info_file" in self.arguments

    @property
    def is_lmdb(self) -> bool:
        return any(holds_lmdb(absolute(root)) for root in list_roots(self.arguments["dataroot_gt"]))

    @property
    def noun(self) -> str:
        if self.kind == "photos":
            return "photo"
        return "shot" if self.has_shots else "clip"

    def using(self, items: Sequence[Item], **arguments: Any) -> "Material":
        return replace(self, items=items, arguments={**self.arguments, **arguments})

    def picture(self, clip: Clip, position: int) -> Frame:
        return picture_at(self.storage, clip, position, self.arguments.get("deinterlace"))

    def stored_frames(self, item: Item, part: slice) -> Iterator[Frame]:
        """Yield consecutive frames of a clip or a shot. Videos are decoded at their full bit depth."""
        clip, shot = item.footage
        positions = shot.frames[part]
        if not clip.is_video:
            return (self.storage.read(clip.path(position)) for position in positions)
        pictures = video_pictures(clip.folder, positions[0], positions[-1], True, self.arguments.get("deinterlace"))
        return (picture[..., ::-1] for picture in pictures)  # they are decoded as BGR


def picture_at(storage: Storage, clip: Clip, position: int, deinterlace: str | None) -> Frame:
    """Return one frame of a clip, RGB (h, w, 3), without decoding a video into the cache."""
    if not clip.is_video:
        return storage.read(clip.path(position))
    for picture in video_pictures(clip.folder, position, position, False, deinterlace):
        return picture[..., ::-1].copy()  # it is decoded as BGR
    raise ValueError(f"{clip.folder}: expected a frame number {position}, got none. Copy the video again.")


# --- what is not used ------------------------------------------------------------------------------


@dataclass
class LeftOut:
    """Collects the names of skipped data by (noun, reason), and remarks on the data that are used."""

    names: dict[tuple[str, str], list[str]] = field(default_factory=lambda: defaultdict(list))
    remarks: list[str] = field(default_factory=list)

    def add(self, noun: str, reason: str, names: Iterable[str]) -> None:
        self.names[noun, reason] += names

    def without_test(self, error: ValueError) -> None:
        """Record why the test set cannot be used. The training does not need it."""
        reason = str(error).removeprefix("--data: ").removeprefix("--task: ")
        self.remarks.append(f"warning: left out the test set: {reason}")

    def lines(self) -> Iterator[str]:
        for (noun, reason), found in self.names.items():
            if names := list(dict.fromkeys(found)):  # the test set may serve for validation, too
                yield f"left out {amount(len(names), noun)} ({some(names, 5)}): {reason}"
