"""Treat a folder of frames as a video without other tracks."""

from collections.abc import Generator
from fractions import Fraction
from pathlib import Path

from vsr.jobs.frame_files import FrameFolder
from vsr.media.colour import UNKNOWN, Colour
from vsr.media.pictures import Picture
from vsr.media.source import VideoSource


class FrameVideo(VideoSource):
    """The properties and frames of a folder of pictures, in sRGB."""

    def __init__(self, path: str | Path | FrameFolder, rate: float) -> None:
        if not rate > 0:
            raise ValueError(f"fps: expected a number above 0, got {rate}.")
        self.folder = path if isinstance(path, FrameFolder) else FrameFolder(path)
        self.path = self.folder.path
        self.frames = self.folder.frames
        self.bits = self.folder.bits
        self.grey = self.folder.grey
        self.width = self.folder.width
        self.height = self.folder.height
        self.rate = Fraction(rate).limit_denominator(1001)  # 23.976 is 24000 / 1001
        self.time_base = 1 / self.rate
        self.times = tuple(range(self.frames))
        self.start = Fraction(0)
        self.end = self.frames
        self.pixel_aspect = Fraction(1)
        self.rotation = 0
        self.colour = Colour(UNKNOWN, 0, UNKNOWN, UNKNOWN)
        self.hdr = self.light = None
        self.interlaced = self.captions = self.alpha = False
        self.tracks = ()
        self.chapters = []
        self.metadata = {}
        self.track_metadata = {}

    def read(self, first: int = 0, stop: int | None = None) -> Generator[Picture]:
        yield from self.folder.read(first, stop)
