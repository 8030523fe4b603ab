"""Convert decoded frames to pictures: deinterlaced, RGB, upright, all of one size."""

import contextlib
import functools
import gc
import logging
import os
import struct
import sys
import weakref
from collections.abc import Iterable, Iterator
from typing import NamedTuple, cast

import av.error
import cv2
import numpy as np
from av import VideoFrame
from av.filter import Graph
from av.sidedata.sidedata import Type
from av.video.stream import VideoStream
from numpy.typing import NDArray

from vsr.media.colour import RGB, Colour

log = logging.getLogger(__name__)

Picture = NDArray[np.uint8] | NDArray[np.uint16]

# These decoders flag each interlaced frame. For other decoders, the stream's field order is used as well.
_MARKING = ("h264", "mpeg1video", "mpeg2video", "mpeg4", "vc1", "wmv3", "dvvideo", "prores", "dnxhd")
# HEVC has no interlaced frames: each field is stored as a picture of half the height.
_NEVER_INTERLACED = ("hevc", "vp8", "vp9", "av1", "gif", "png", "apng", "webp")
_FIELD_ORDERS = {2: "tff", 3: "bff", 4: "bff", 5: "tff"}  # AVFieldOrder: which field is displayed first
_MOST_IDLE = 4

_BYTES_A_PIXEL = 20  # memory of a graph's frames
_MOST_GARBAGE = 1 << 28  # bytes

_idle: dict[str, Graph] = {}  # unused ffmpeg filter graphs, by their arguments
_dropped: list[weakref.ref[Graph]] = []  # dropped graphs that the garbage collector has not freed yet
_made = 0  # bytes of the graphs created since the last release


def _free_graphs() -> None:
    """Free all unused graphs.

    A forked process would wait forever for their threads, which do not exist there. Python's garbage collector frees
    them late, because it does not know their size.
    """
    global _made
    if _made:
        _idle.clear()
        gc.collect()  # graphs and their filters form reference cycles
        _made = 0


def _free_dropped() -> None:
    """Free the dropped graphs, which ends their threads. Otherwise thousands of videos would pile up threads."""
    while _dropped:
        with contextlib.suppress(IndexError):  # another thread has taken the last one
            graph = _dropped.pop()
            for generation in range(3):  # young generations first: a full collection takes 0.1 s
                if graph() is not None:
                    gc.collect(generation)


if sys.platform != "win32":
    os.register_at_fork(before=_free_graphs)

SMALLEST = 8  # minimum side of a picture that can be interlaced


def deinterlacer(stream: VideoStream) -> str | None:
    """Return the arguments of ffmpeg's ``bwdif`` filter for a stream; None if it cannot contain interlaced frames."""
    context = stream.codec_context
    if context.codec.canonical_name in _NEVER_INTERLACED or min(context.width, context.height) < SMALLEST:
        return None
    order = _FIELD_ORDERS.get(int(context.field_order))
    if order and context.codec.canonical_name not in _MARKING:
        return f"mode=send_frame:parity={order}:deint=all"
    return "mode=send_frame:parity=auto:deint=interlaced"


def _matching_filters(order: str) -> list[tuple[str, str]]:
    """Return the filters that match the fields of film into whole frames, and flag the frames that stay combed.

    Args:
        order: Which field is first: tff, bff, or auto for the frames' marks.
    """
    unmark = [] if order == "auto" else [("setfield", "mode=prog")]
    return [*unmark, ("fieldmatch", f"order={order}:combmatch=full")]


class Shape(NamedTuple):
    """The stored (width, height) of a frame, and the filters that turn it upright."""

    size: tuple[int, int]
    turn: tuple[tuple[str, str], ...]

    @classmethod
    def of(cls, frame: VideoFrame) -> "Shape":
        return cls((frame.width, frame.height), _turning_filters(frame))


class Pictures:
    """Converts frames to pictures, arrays (h, w, 3), one per frame or field.

    A picture of interlaced video depends on the neighbouring frames, any other picture only on its own frame.

    Args:
        name: Name of the video for messages.
        deinterlace: See ``deinterlacer``; '': keep interlaced frames as they are.
        pixels: ffmpeg's pixel format of the output: bgr24, rgb24, or rgb48le for uint16.
        keep_hdr: Keep transfer curve and primaries; False: convert HDR and wide gamuts to BT.709.
        quiet: Do not log that conversion.
        match: The field order (tff, bff or auto) for matching the fields of film before deinterlacing. None: skip it.
        shape: The shape of the video's first frame. None: use the first frame that ``convert`` gets.
    """

    def __init__(
        self,
        name: str,
        deinterlace: str | None,
        pixels: str = "bgr24",
        *,
        keep_hdr: bool = False,
        quiet: bool = False,
        match: str | None = None,
        shape: Shape | None = None,
    ) -> None:
        self._name = name
        self._deinterlace = deinterlace
        self._pixels = pixels
        self._keep_hdr = keep_hdr
        self._quiet = quiet
        self._match = match
        self._shape = shape

    def convert(self, frames: Iterable[VideoFrame]) -> Iterator[Picture]:
        """Yield the pictures of frames.

        Raises:
            ValueError: The frames cannot be deinterlaced or converted; the message names the video and the reason.
        """
        graph = None
        key = ""
        facts = None
        try:
            for frame in frames:
                if facts is None:
                    self._first(frame)
                if frame.interlaced_frame and self._deinterlace is None:
                    raise ValueError(
                        f"{self._name}: expected video that can be deinterlaced, got fields stored as separate "
                        f"pictures of {frame.width}x{frame.height}. Deinterlace it with the program that made it."
                    )
                new = (frame.width, frame.height, frame.format.name, Colour.of(frame))
                if new != facts:
                    if graph is not None:
                        yield from self._last_pictures(graph)
                        self._release(graph, key)
                        graph = None
                    graph, key = self._graph(frame)
                    facts = new
                assert graph is not None
                graph.push(frame)
                yield from _pulled(graph, self._pixels)
            if graph is not None:
                yield from self._last_pictures(graph)
        finally:
            if graph is not None:
                self._release(graph, key)
            del graph
            _free_dropped()

    def _last_pictures(self, graph: Graph) -> Iterator[Picture]:
        """Yield the pictures that a graph holds back. Without deinterlacing there are none."""
        if self._deinterlace:
            graph.push(None)
            yield from _pulled(graph, self._pixels)

    def _release(self, graph: Graph, key: str) -> None:
        """Keep a graph for reuse. Drop a deinterlacing graph, because it holds earlier frames."""
        if self._deinterlace:
            _dropped.append(weakref.ref(graph))
        else:
            _keep(graph, key)

    def _first(self, frame: VideoFrame) -> None:
        self._shape = self._shape or Shape.of(frame)
        if not self._quiet and (wide := Colour.of(frame).beyond_bt709):
            log.info("%s: converting %s to BT.709", self._name, wide)

    def _graph(self, frame: VideoFrame) -> tuple[Graph, str]:
        """Return a graph that converts frames like this one, and its key."""
        assert self._shape is not None
        (width, height), turn = self._shape
        colour = Colour.of(frame)
        pixels = frame.format
        is_rgb = pixels.is_rgb or pixels.has_palette or colour.matrix == RGB
        if (frame.width, frame.height) != (width, height):
            _warn_of_size(self._name, frame.width, frame.height, width, height)
        source = (
            f"video_size={frame.width}x{frame.height}:pix_fmt={pixels.name}:time_base=1/1000:pixel_aspect=1/1:"
            f"colorspace={colour.matrix}:range={colour.range}"
        )
        global _made
        try:
            grey = len(pixels.components) == 1
            colours = colour.to_rgb(frame.width, frame.height, is_rgb=is_rgb, grey=grey, keep_hdr=self._keep_hdr)
            steps = _matching_filters(self._match) if self._match else []
            steps += [("bwdif", self._deinterlace)] if self._deinterlace else []
            # planar first: ffmpeg computes it two and a half times faster than packed pixels
            planes = "gbrp" if self._pixels.endswith("24") else "gbrp16le"
            steps += [("scale", f"w={width}:h={height}:{colours}"), ("format", f"pix_fmts={planes}")]
            if turn or planes != "gbrp":  # else OpenCV packs the planes, which is faster
                steps += [("scale", ""), ("format", f"pix_fmts={self._pixels}"), *turn]
            key = f"{source} {steps}"
            idle = _idle.pop(key, None)
            if idle:
                return idle, key
            if _made > _MOST_GARBAGE:
                _free_graphs()
            graph = Graph()
            _made += _BYTES_A_PIXEL * width * height
            graph.link_nodes(
                graph.add("buffer", source), *(graph.add(*step) for step in steps), graph.add("buffersink")
            )
            graph.configure()
        except (ValueError, av.error.FFmpegError) as error:
            raise ValueError(
                f"{self._name}: expected video that can be converted to RGB, got {pixels.name} frames: {error}. "
                "Convert it to H.264 or FFV1 first."
            ) from error
        return graph, key


@functools.lru_cache(16)
def _warn_of_size(name: str, *sizes: int) -> None:
    log.warning("%s: scaling frames of %dx%d to %dx%d like the first one", name, *sizes)


def _pulled(graph: Graph, pixels: str) -> Iterator[Picture]:
    while True:
        try:
            picture = cast(VideoFrame, graph.pull())
        except (av.error.BlockingIOError, av.error.EOFError):  # it needs the next frame, or is empty
            return
        yield cast("Picture", _packed(picture, pixels) if picture.format.name == "gbrp" else picture.to_ndarray())


def _packed(frame: VideoFrame, pixels: str) -> Picture:
    """Convert planes of green, blue and red to an array in rgb24 or bgr24."""
    rows = (np.frombuffer(cast(bytes, plane), np.uint8).reshape(frame.height, -1) for plane in frame.planes)
    green, blue, red = (plane[:, : frame.width] for plane in rows)
    return cast("Picture", cv2.merge((red, green, blue) if pixels == "rgb24" else (blue, green, red)))


def _keep(graph: Graph, key: str) -> None:
    """Keep a graph for the next video of the same kind: creating one for HDR takes some seconds."""
    _idle[key] = graph
    while len(_idle) > _MOST_IDLE:
        if oldest := _idle.pop(next(iter(_idle)), None):
            _dropped.append(weakref.ref(oldest))


def _turning_filters(frame: VideoFrame) -> tuple[tuple[str, str], ...]:
    """Return the ffmpeg filters, as (name, arguments), that rotate a frame upright; empty if it is upright.

    A camera's display matrix maps the stored pixel (x, y) to (a x + c y, b x + d y). Other angles are rounded to a
    multiple of 90 degrees.
    """
    matrix = frame.side_data.get(Type.DISPLAYMATRIX)
    if matrix is None:
        return ()
    a, b, _, c, d = struct.unpack("=5i", bytes(matrix)[:20])
    if abs(a) + abs(d) >= abs(b) + abs(c):
        steps = [("hflip", a < 0), ("vflip", d < 0)]
    else:  # rows become columns, then flip
        steps = [("transpose", True), ("hflip", c < 0), ("vflip", b < 0)]
    return tuple((name, "dir=cclock_flip" if name == "transpose" else "") for name, wanted in steps if wanted)
