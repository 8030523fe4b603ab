"""Clips as folders of pictures."""

import os
from pathlib import Path

import numpy as np
import pytest
import torch
from videos import counting, write_video

from vsr.jobs.job import RestoreJob
from vsr.jobs.videos.frame_files import FrameFolder, FrameSequence
from vsr.media.photo_files import Photo, read_photo, write_photo
from vsr.media.source import VideoSource


def job(weight: float = 1, **options: bool) -> RestoreJob:
    return RestoreJob.of(torch.nn.PReLU(init=weight), **options)


def write_frames(folder: Path, names: list[str], kind: type = np.uint8, channels: int = 3) -> Path:
    """Write frames whose level is their place among the names."""
    folder.mkdir()
    for level, name in enumerate(names):
        write_photo(folder / name, Photo(np.full((4, 6, channels), level, kind), b"profile"))
    return folder


def test_frames_come_in_natural_order_in_any_part(tmp_path: Path) -> None:
    names = [f"frame{i}.png" for i in range(12)]
    folder = FrameFolder(write_frames(tmp_path / "in", names))
    (tmp_path / "in" / ".hidden.png").write_bytes(b"")
    (tmp_path / "in" / "notes.txt").write_bytes(b"")
    assert (folder.frames, folder.width, folder.height, folder.bits, folder.names) == (12, 6, 4, 8, names)
    assert [int(frame.max()) for frame in folder.read()] == list(range(12))
    assert [int(frame.max()) for frame in folder.read(3, 5)] == [3, 4]


def test_grey_and_deeper_frames_are_read_alike(tmp_path: Path) -> None:
    write_frames(tmp_path / "in", ["0.png", "1.png"], channels=1)
    write_photo(tmp_path / "in" / "2.png", Photo(np.full((4, 6, 3), 514, np.uint16)))
    frames = list(FrameFolder(tmp_path / "in").read())
    assert {(frame.shape, frame.dtype.name) for frame in frames} == {((4, 6, 3), "uint16")}
    assert [int(frame.max()) for frame in frames] == [0, 257, 514]


def test_a_frame_of_another_size_is_named_at_the_start(tmp_path: Path) -> None:
    write_frames(tmp_path / "in", ["0.png", "1.png"])
    write_photo(tmp_path / "in" / "2.png", Photo(np.zeros((5, 6, 3), np.uint8)))
    with pytest.raises(ValueError, match=r"2.png: expected 6x4 like 0.png, got 6x5"):
        FrameFolder(tmp_path / "in")
    (tmp_path / "empty").mkdir()
    (tmp_path / "empty" / "a.exr").write_bytes(b"")
    with pytest.raises(ValueError, match=r"empty: expected pictures .*a\.exr"):
        FrameFolder(tmp_path / "empty")


def test_a_sequence_has_the_names_of_its_source_and_continues(tmp_path: Path) -> None:
    source = FrameFolder(write_frames(tmp_path / "in", ["a1.png", "a2.png", "a10.png"], np.uint16))
    parts, frames = [range(2), range(2, 3)], list(source.read())
    FrameSequence(job(), source, tmp_path / "out").write(parts[0], frames[:2])
    sequence = FrameSequence(job(), source, tmp_path / "out")
    assert [sequence.has(part) for part in parts] == [True, False]
    assert list(sequence.free(parts)) == parts[1:]
    sequence.write(parts[1], frames[2:])
    result = read_photo(tmp_path / "out" / "a10.png")
    np.testing.assert_array_equal(result.pixels, frames[2])
    assert (result.pixels.dtype, result.icc_profile) == (np.uint16, b"profile")
    assert list(FrameSequence(job(0.5, overwrite=True), source, tmp_path / "out").free(parts)) == parts
    os.utime(tmp_path / "in" / "a1.png", (1, 1))
    assert list(FrameSequence(job(), source, tmp_path / "out").free(parts)) == []
    write_photo(tmp_path / "in" / "a1.png", Photo(frames[1]))
    assert list(FrameSequence(job(), source, tmp_path / "out").free(parts)) == parts


def test_a_sequence_is_named_by_a_pattern_or_numbered(tmp_path: Path) -> None:
    frame = np.zeros((4, 6, 3), np.uint8)
    source = VideoSource(write_video(tmp_path / "in.mp4", counting(12)))
    FrameSequence(job(), source, tmp_path / "a" / "f_%03d.jpg").write(range(10, 12), [frame, frame])
    FrameSequence(job(), source, tmp_path / "b").write(range(1), [frame])
    assert {path.name for path in tmp_path.glob("*/[!.]*")} == {"f_011.jpg", "f_012.jpg", "frame_000001.png"}
    for pattern in ("%d_%d.png", "%s.png", "%5d.gif"):
        with pytest.raises(ValueError, match="expected"):
            FrameSequence(job(), source, tmp_path / pattern)


def test_a_sequence_never_replaces_its_source(tmp_path: Path) -> None:
    source = FrameFolder(write_frames(tmp_path / "in", ["0.png"]))
    with pytest.raises(ValueError, match=r"0.png: .* an input file"):
        FrameSequence(job(), source, tmp_path / "in")
