"""Find the clips of one partition of a data set for prediction, and the frames that it uses."""

import logging
import os
import sys
from collections.abc import Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Literal, NamedTuple

from vsr.data.files.images import RootStorage
from vsr.data.files.listing import without_garbage_collection
from vsr.data.files.names import each_once, gap_lines, gaps, log_left_out
from vsr.data.files.problems import report, reported
from vsr.data.files.roots import Clip, existing
from vsr.data.files.short_clips import note_early_ends, require_used, used_range
from vsr.data.files.video_cache import frames_of_video, list_frames, reserve_videos
from vsr.data.sets.prediction_lists import PARTITIONS, Naming, list_name, named_once, read_list, split_by_hash

log = logging.getLogger(__name__)

MANY_VIDEOS = 100  # number of videos above which the log recommends preparing the frames


class Layout(NamedTuple):
    """How a data set arranges its clips.

    Args:
        folders: Possible folders with clips in dataroot; the first existing one is used.
        own_name: Returns a clip's name in keys and lists, from its relative path.
        unlisted: Which clips a partition has if there are no lists at all.
    """

    folders: tuple[str, ...]
    own_name: Naming
    unlisted: Literal["by hash", "all", "refused"]


@dataclass(frozen=True)
class Choice:
    """The options that choose clips and frames; see the data sets in prediction.py."""

    layout: Layout
    partition: str
    meta_info_file: str | None
    frames: Sequence[int] | None
    allow_gaps: bool
    deinterlace: str | None

    @without_garbage_collection()
    def clips(self, dataroot: str, storage: RootStorage) -> list[Clip]:
        """Return the partition's clips in natural order of their names, videos decoded."""
        root = existing(_as_written(dataroot), "dataroot")
        clips_root = self._clips_root(root, storage)
        found = storage.clips(str(clips_root), "dataroot")
        paths = named_once(found, self.layout.own_name, root=clips_root)  # below clips_root, by the name of the clip
        lists_folder = root
        if clips_root == root and root.name.removesuffix(".lmdb") in self.layout.folders:
            lists_folder = root.parent  # dataroot is the folder of clips itself, so the lists are beside it
        names = set(self._names(list(paths), lists_folder, clips_root))
        chosen = {name: found[path] for name, path in paths.items() if name in names}
        log_left_out(f"partition {self.partition}", paths, chosen, "clips")
        if not chosen:
            raise ValueError(
                f"partition: expected clips of '{self.partition}' in '{clips_root}', got none of its {len(found)}. "
                f"Name them in {list_name(self.partition)} or meta_info_file."
            )
        videos = [clip.folder for clip in chosen.values() if clip.is_video]
        if len(videos) > MANY_VIDEOS:
            log.info(
                "dataroot: %d videos are decoded at full size into the cache. Faster: `vsr data prepare charades` and "
                "`vsr data prepare humaneva` extract their frames once, as JPEG, in several processes", len(videos),
            )  # fmt: skip
        lengths = {name: len(clip.files) for name, clip in chosen.items() if not clip.is_video}
        require_used(lengths, {}, self.frames, omit=f"remove them from {list_name(self.partition)} or meta_info_file")
        if self.frames:
            note_early_ends([name for name, length in lengths.items() if length <= self.frames[-1]], self.frames)
        reserve_videos(videos, whole=self.frames is None, deinterlace=self.deinterlace)
        opened = []
        for name, clip in chosen.items():
            with reported():
                opened.append(self._opened(name, clip))
        return opened

    def _clips_root(self, root: Path, storage: RootStorage) -> Path:
        """Return the first of ``folders`` that exists in dataroot, or else dataroot itself."""
        names = list(self.layout.folders)
        if storage.expects_lmdb:
            names = [f"{folder}.lmdb" for folder in self.layout.folders] + names
        for name in names:
            if (root / name).exists():
                return root / name
        return root

    def _names(self, known: list[str], lists_folder: Path, clips_root: Path) -> list[str]:
        """Return those of the ``known`` names that belong to the partition."""
        if self.meta_info_file is not None:
            file = existing(self.meta_info_file, "meta_info_file")
            if not file.is_file():
                raise ValueError(f"meta_info_file: expected a csv file, got the folder '{self.meta_info_file}'.")
        else:
            file = lists_folder / list_name(self.partition)
            lists = [name for name in map(list_name, PARTITIONS) if (lists_folder / name).is_file()]
            if not lists:
                return self._unlisted(known, lists_folder)
            if file.name not in lists:
                raise FileNotFoundError(
                    f"partition: expected {file.name} beside {lists[0]} in '{lists_folder}', got none. "
                    "Add it, or set meta_info_file."
                )
        return read_list(file, dict.fromkeys(known), self.layout.own_name, root=clips_root)

    def _unlisted(self, known: list[str], lists_folder: Path) -> list[str]:
        if self.layout.unlisted == "refused":
            raise FileNotFoundError(
                f"partition: expected {list_name(self.partition)} in '{lists_folder}', got none. Let "
                "`vsr data prepare humaneva` write the lists, or name one in meta_info_file."
            )
        return known if self.layout.unlisted == "all" else split_by_hash(known)[self.partition]

    def _opened(self, name: str, clip: Clip) -> Clip:
        """Return a clip with the files of the frames that the set uses."""
        if clip.is_video:
            folder, files = self._decoded(name, clip.folder)
        else:
            folder, files = clip.folder, self._used_images(name, clip)
        shared = tuple(map(sys.intern, files))  # ten thousand clips share names such as 0000000.jpg
        return Clip(name, folder, shared, numbered=clip.numbered)

    def _decoded(self, name: str, video: Path) -> tuple[Path, tuple[str, ...]]:
        """Decode the used frames of a video into the cache; return their folder and their files."""
        if self.frames is None:
            return frames_of_video(video, deinterlace=self.deinterlace)
        folder, files = list_frames(video, deinterlace=self.deinterlace)
        used = used_range(name, len(files), None, self.frames)
        frames_of_video(video, used.start, used.stop - 1, deinterlace=self.deinterlace)
        return folder, files[used]

    def _used_images(self, name: str, clip: Clip) -> tuple[str, ...]:
        """Return the files of the used frames of a folder; ``report`` one that is there twice, or missing."""
        files = tuple(each_once(clip.files, clip.folder))
        files = files[used_range(name, len(files), None, self.frames)]
        missing = [] if self.allow_gaps else gaps(files)
        if missing:
            before, after, lost = missing[0]
            error = ValueError(
                f"{clip.folder}: expected frames without a gap, since intervals are counted in frames, but {after} "
                f"follows {before}: {lost} missing; {len(missing)} gaps in total. Complete the clip, take it off the "
                "lists, or set allow_gaps: true."
            )
            report(error, gap_lines(Clip(name, clip.folder, files)))
        return files


def _as_written(root: str) -> str:
    """Return the root, or the only folder beside it whose name differs only in upper and lower case."""
    path = Path(os.path.expanduser(root))
    if path.exists() or not path.parent.is_dir():
        return root
    alike = [other for other in path.parent.iterdir() if other.name.lower() == path.name.lower()]
    return str(alike[0]) if len(alike) == 1 else root
