"""Quick networks and inputs for tests of ``vsr restore``."""

from types import SimpleNamespace

import numpy as np
import torch
from torch.nn import functional as F

from vsr.interfaces import Network
from vsr.media.photo_files import Photo, read_photo, write_photo
from vsr.media.source import VideoSource


class Script(SimpleNamespace):
    def __deepcopy__(self, _):
        """Nothing happens in the copy that a job runs on noise."""
        return Script(calls=0, breaks_at=None, events={})


class Doubled(Network):
    """Repeats each pixel 2x2 times, times a weight. It raises KeyboardInterrupt at one call, and runs ``events``."""

    scale = 2

    def __init__(self, breaks_at=None, *, weight=1.0, events=None):
        super().__init__()
        self.weight = torch.nn.Parameter(torch.full((1,), weight))
        # In an object that is no part of the network's identity: a job that breaks is continued by one that does not.
        self.script = Script(calls=0, breaks_at=breaks_at, events=events or {})

    @property
    def calls(self):
        return self.script.calls

    def forward(self, x):
        self.script.calls += 1
        if self.calls == self.script.breaks_at:
            raise KeyboardInterrupt
        self.script.events.get(self.calls, lambda: None)()
        frames = x.flatten(0, -4)
        return F.interpolate(frames * self.weight, scale_factor=2).unflatten(0, x.shape[:-3])


class DoubledClip(Doubled):
    temporal = "clip"


def frames_of(path):
    return [np.asarray(frame) for frame in VideoSource(path).read()]


def photo(path, level=0):
    """Write a photo of one level."""
    path.parent.mkdir(parents=True, exist_ok=True)
    write_photo(path, Photo(np.full((12, 16, 3), level, np.uint8)))
    return path


def level_of(path):
    return int(read_photo(path).pixels.max())
