"""Misses and false alarms of ``vsr data scan`` in a spliced video, beside ffmpeg's scdet; and its speed.

python benchmarks/shots.py bikes.mp4:30,76,137,187,242 carphone.mp4 ...     real videos, each with its own cuts
python benchmarks/shots.py --size 1080 1920 --pieces 12 VIDEO ...           for the speed

Pieces of 20 to 50 frames from the videos' shots are joined by cuts, by jumps of a second or more within a shot, by
fades through black and by dissolves, both of 6 to 30 frames. Every third piece has a flash of one to three frames. The
result gets bars, and is encoded by libx264 at CRF 23.

A joint is missed if one shot of the result has frames from both sides of it. A false alarm divides a piece into two
shots. Blurred and repeated frames are kept, as no truth is known for them.
"""

import argparse
import itertools
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from pathlib import Path

import av
import cv2
import numpy as np
from av.filter import Graph

from vsr.data.files.shots import read_shots
from vsr.media.reader import read_pictures
from vsr.tools.prepare.scan.folder import LIST, scan

JOINTS = ("cut", "cut", "jump", "fade", "dissolve")
RATE = 25
Joint = tuple[str, int, int]  # kind, last pure frame before it, first pure frame after it


def real_shots(videos: list[str], size: tuple[int, int]) -> list[list[np.ndarray]]:
    """Return the shots of 'FILE' or 'FILE:CUT,CUT' that are long enough, at most 640 pixels wide."""
    shots = []
    for video in videos:
        file, _, cuts = video.partition(":")
        small = (min(size[1], 640), size[0] * min(size[1], 640) // size[1])
        frames = [cv2.resize(f, small, interpolation=cv2.INTER_AREA) for f in read_pictures(Path(file), 0, 299)]
        ends = [0, *map(int, filter(None, cuts.split(","))), len(frames)]
        shots += [frames[first:stop] for first, stop in itertools.pairwise(ends) if stop - first >= 40]
    return shots


def spliced(shots: list[list[np.ndarray]], pieces: int, seed: int) -> tuple[list[np.ndarray], list[Joint], int]:
    """Return the frames, the joints, and the number of flashes."""
    rng = np.random.default_rng(seed)
    frames, joints, flashes = list(shots[0][:30]), [], 0
    number, stop, pure = 0, 30, 30  # of the last piece: its shot, its end there, its frames outside joints
    while len(joints) < pieces - 1:
        kind, length = str(rng.choice(JOINTS)), int(rng.integers(20, 51))
        other = number if kind == "jump" else int(rng.choice([n for n in range(len(shots)) if n != number]))
        mixed = int(rng.integers(6, 31)) if kind in ("fade", "dissolve") else 0
        first = stop + RATE + int(rng.integers(RATE)) if kind == "jump" else int(rng.integers(len(shots[other])))
        piece = shots[other][first : first + mixed + length]
        if len(piece) < mixed + length or pure < mixed + 12:
            continue
        begin = len(frames) - mixed
        for i, weight in enumerate(np.linspace(0, 1, mixed + 2)[1:-1]):
            weights = (
                (1 - weight, weight) if kind == "dissolve" else (max(0, 1 - 2.2 * weight), max(0, 2.2 * weight - 1.2))
            )
            frames[begin + i] = cv2.addWeighted(frames[begin + i], weights[0], piece[i], weights[1], 0)
        joints.append((kind, begin - 1, len(frames)))
        if len(joints) % 3 == 0:
            at, flashes = mixed + int(rng.integers(4, 8)), flashes + 1
            for i in range(at, at + int(rng.integers(1, 4))):
                piece[i] = cv2.convertScaleAbs(piece[i], alpha=rng.uniform(1.2, 2), beta=rng.uniform(30, 90))
        frames += piece[mixed:]
        number, stop, pure = other, first + len(piece), length
    return frames, joints, flashes


def encode(frames: list[np.ndarray], path: Path, size: tuple[int, int]) -> None:
    bar = size[0] // 8
    with av.open(str(path), "w") as out:
        stream = out.add_stream("libx264", rate=RATE, options={"crf": "23", "preset": "veryfast"})
        stream.height, stream.width = size
        for frame in frames:
            picture = np.pad(cv2.resize(frame, (size[1], size[0] - 2 * bar)), ((bar, bar), (0, 0), (0, 0)))
            out.mux(stream.encode(av.VideoFrame.from_ndarray(picture, format="bgr24")))
        out.mux(stream.encode())


def scdet(path: Path) -> Iterator[int]:
    """Yield the frames that begin a shot for ffmpeg's filter, at its default threshold."""
    with av.open(str(path)) as container:
        graph = Graph()
        source = graph.add_buffer(template=container.streams.video[0])
        graph.link_nodes(source, graph.add("scdet"), graph.add("buffersink")).configure()
        for number, frame in enumerate(container.decode(video=0)):
            graph.push(frame)
            if "lavfi.scd.time" in graph.pull().metadata:
                yield number


def report(name: str, shots: list[range], joints: list[Joint], total: int) -> None:
    missed = Counter(kind for kind, last, first in joints if any(last in shot and first in shot for shot in shots))
    kept = {frame for shot in shots for frame in shot}
    mixed = {frame for _, last, first in joints for frame in range(last + 1, first)}
    false = [
        other.start
        for one, other in itertools.pairwise(shots)
        if not any(one[-1] < first and other[0] > last for _, last, first in joints)
    ]
    counts = Counter(kind for kind, *_ in joints)
    print(f"{name}: missed {', '.join(f'{missed[kind]} of {counts[kind]} {kind}s' for kind in sorted(counts))}")
    print(f"  {len(false)} false alarms")
    print(
        f"  kept {len(kept - mixed)} of {total - len(mixed)} pure and {len(kept & mixed)} of {len(mixed)} mixed frames"
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("videos", nargs="+", metavar="VIDEO[:CUT,...]")
    parser.add_argument("--size", type=int, nargs=2, default=(180, 320), metavar=("HEIGHT", "WIDTH"))
    parser.add_argument("--pieces", type=int, default=201)
    parser.add_argument("--seed", type=int, default=0)
    given = parser.parse_args()
    frames, joints, flashes = spliced(real_shots(given.videos, given.size), given.pieces, given.seed)
    with tempfile.TemporaryDirectory() as folder:
        video, total = Path(folder, "spliced.mp4"), len(frames)
        encode(frames, video, given.size)
        start = time.process_time()
        scan(str(video), Path(folder, "scan"), keep=("blurred", "repeated"))
        seconds = time.process_time() - start
        print(f"{total} frames, {flashes} flashes; {1000 * seconds / total:.1f} ms of processor time per frame")
        shots = read_shots(str(Path(folder, "scan", LIST)), ["spliced"])["spliced"]
        report("vsr data scan", [shot.frames for shot in shots], joints, total)
        ends = itertools.pairwise([0, *scdet(video), total])
        report("scdet", list(itertools.starmap(range, ends)), joints, total)


if __name__ == "__main__":
    main()
