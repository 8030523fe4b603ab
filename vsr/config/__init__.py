"""Read, check and write option files.

Read ``schema.py`` first, which defines the options, and then ``load.py``. The package may import ``processes``,
``interfaces``, ``utils`` and ``registry``.
"""

from vsr.config.dump import dump_options, hash_options
from vsr.config.fields import Trait
from vsr.config.load import load_options
from vsr.config.reader import OptionError
from vsr.config.schema import (
    ClipGradOptions,
    Component,
    DatasetOptions,
    DatasetPart,
    DistOptions,
    FreezeOptions,
    LoggerOptions,
    MetricOptions,
    MlflowOptions,
    OffsetWatchOptions,
    Options,
    PathOptions,
    PredictionOptions,
    StageOptions,
    TrackioOptions,
    TrainOptions,
    ValOptions,
    VisdomOptions,
    WandbOptions,
)

__all__ = [
    "ClipGradOptions",
    "Component",
    "DatasetOptions",
    "DatasetPart",
    "DistOptions",
    "FreezeOptions",
    "LoggerOptions",
    "MetricOptions",
    "MlflowOptions",
    "OffsetWatchOptions",
    "OptionError",
    "Options",
    "PathOptions",
    "PredictionOptions",
    "StageOptions",
    "TrackioOptions",
    "TrainOptions",
    "Trait",
    "ValOptions",
    "VisdomOptions",
    "WandbOptions",
    "dump_options",
    "hash_options",
    "load_options",
]
