"""Read damaged videos: decode what is possible, and keep the number of frames."""

import itertools
from collections.abc import Generator
from pathlib import Path

import av.error
from av import VideoFrame

from vsr.media.ending import whole_packets
from vsr.media.opening import packets_of
from vsr.media.reader import open_stream
from vsr.media.timeline import Timeline


def decode_all(path: Path, time: int | None = None) -> Generator[VideoFrame]:
    """Yield all frames that the decoder returns, including those with damaged parts.

    Args:
        time: Start at the key frame with this time, in the stream's units; None: start at the beginning.

    Raises:
        ValueError: The file cannot be opened.
    """
    with open_stream(path) as (container, stream):
        stream.codec_context.options = {}  # remove the option that makes some decoders stop at damage
        if time is not None:
            container.seek(time, stream=stream)
        for packet in itertools.chain(whole_packets(path, stream, packets_of(container, [stream])), [None]):
            try:
                yield from stream.decode(packet)
            except (av.error.FFmpegError, MemoryError):  # dav1d reports damaged data as MemoryError
                continue


def mended_frames(path: Path, start: int, stop: int | None, timeline: Timeline) -> Generator[VideoFrame]:
    """Yield the frames from number ``start`` up to ``stop``, replacing missing ones with the frame before."""
    number, stop = start, min(len(timeline.times) if stop is None else stop, len(timeline.times))
    latest: VideoFrame | None = None
    for frame in decode_all(path, timeline.times[timeline.key_before(start, 1)]):
        found = None if frame.pts is None else timeline.numbers.get(frame.pts)
        if found is None:
            continue
        while number < min(found, stop):
            yield latest or frame
            number += 1
        if number == stop:
            return
        latest = frame
        if found == number:
            yield frame
            number += 1
    while latest and number < stop:
        yield latest
        number += 1
