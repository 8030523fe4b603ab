"""Small videos for tests, written with PyAV."""

from collections.abc import Callable, Iterable, Mapping, Sequence
from fractions import Fraction
from pathlib import Path
from typing import Any

import av
import numpy as np
from av.filter import Graph

from vsr.media.encoding.writer import kept_priority

CORNERS = {"R": (255, 0, 0), "G": (0, 255, 0), "B": (0, 0, 255), "W": (255, 255, 255)}


def card(height: int = 48, width: int = 64) -> np.ndarray:
    """Return a picture (h, w, 3), RGB, with quarters in red and green above, blue and white below."""
    quarters = [[CORNERS["R"], CORNERS["G"]], [CORNERS["B"], CORNERS["W"]]]
    return np.array(quarters, np.uint8).repeat(height // 2, 0).repeat(width // 2, 1)


def corners(picture: np.ndarray) -> str:
    """Return the colours in the corners of a BGR picture: 'RGBW' is an upright card."""
    names = {tuple(value > 128 for value in colour): name for name, colour in CORNERS.items()}
    points = [picture[y, x, ::-1] for y in (5, -5) for x in (5, -5)]
    return "".join(names.get(tuple(int(value) > 128 for value in point), "?") for point in points)


def counting(count: int, height: int = 48, width: int = 64) -> list[np.ndarray]:
    """Return grey pictures, RGB, that are brighter by 5 from one to the next; see ``numbers``."""
    return [np.full((height, width, 3), 20 + 5 * number, np.uint8) for number in range(count)]


def numbers(pictures: Iterable[np.ndarray]) -> list[int]:
    """Return which pictures of ``counting`` these are."""
    return [round((float(picture.mean()) - 20) / 5) for picture in pictures]


def interlaced(picture: np.ndarray, first: str, pix_fmt: str = "yuv420p") -> av.VideoFrame:
    """Return a picture as a frame that is marked as interlaced, ``first`` field: tff or bff."""
    frame = av.VideoFrame.from_ndarray(picture).reformat(format=pix_fmt, threads=1)
    graph, source = Graph(), f"video_size={frame.width}x{frame.height}:pix_fmt={pix_fmt}:time_base=1/25"
    graph.link_nodes(graph.add("buffer", source), graph.add("setfield", f"mode={first}"), graph.add("buffersink"))
    graph.configure()
    graph.push(frame)
    return graph.pull()


def write_video(
    path: Path,
    pictures: Sequence[np.ndarray | av.VideoFrame],
    *,
    codec: str = "libx264",
    pix_fmt: str = "yuv420p",
    options: Mapping[str, str] | None = None,
    container: Mapping[str, str] | None = None,
    times: Sequence[int] | None = None,
    prepare: Callable[[Any], None] = lambda stream: None,
    format: str | None = None,
    rate: Fraction | int = 25,
) -> Path:
    """Write RGB pictures or frames as a video; return its path.

    Args:
        options: Of the codec.
        container: Options of the container.
        times: Of the frames, in frames at ``rate``; None: 0, 1, 2 ...
        prepare: Is called with the stream before the first frame.
    """
    with av.open(str(path), "w", format=format, options=dict(container or {})) as out:
        stream = out.add_stream(codec, rate=rate, options=dict(options or {}))
        first = pictures[0]
        context = stream.codec_context
        context.height, context.width = (
            first.shape[:2] if isinstance(first, np.ndarray) else (first.height, first.width)
        )
        context.pix_fmt = pix_fmt
        context.thread_count = 1
        prepare(stream)
        with kept_priority():
            context.open(strict=False)
        for number, picture in enumerate(pictures):
            frame = av.VideoFrame.from_ndarray(picture) if isinstance(picture, np.ndarray) else picture
            frame.pts, frame.time_base = (times[number] if times else number), 1 / Fraction(rate)
            out.mux(stream.encode(frame))
        out.mux(stream.encode(None))
    return path
