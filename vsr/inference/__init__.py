"""Inference with any callable: padding, tiles, self-ensemble, and windows over streams of frames."""

from vsr.inference.arrays import Settings as Keywords  # noqa: F401
from vsr.inference.arrays import restore as restore
from vsr.inference.calls import Precision as Precision
from vsr.inference.calls import computing as computing
from vsr.inference.calls import infer as infer
from vsr.inference.fallback import Tiling as Tiling
from vsr.inference.frames import check_restores as check_restores
from vsr.inference.frames import device_of as device_of
from vsr.inference.frames import stated_channels as stated_channels
from vsr.inference.parts import AHEAD as AHEAD
from vsr.inference.parts import BEHIND as BEHIND
from vsr.inference.parts import Clip as Clip
from vsr.inference.parts import restore_part as restore_part
from vsr.inference.tiles import Restorer as AnyNetwork  # noqa: F401
from vsr.inference.tiles import frames_first as frames_first
