"""Read, check and write option files.

Read ``schema.py`` first, which defines the options, and then ``load.py``, which takes a file through these steps:

    reader, base, merging    read the YAML and the files that it inherits from, and merge them with the overrides
    dialects/                translate the keys of other programs; vsr's own files skip this step
    check, rules             check the type of each value, and then its range and whether the options fit together

``dump.py`` writes options, and ``convert.py`` rewrites a file of another program in vsr's keys. The package may import
``processes``, ``interfaces``, ``utils`` and ``registry``.
"""

from typing import TYPE_CHECKING

from vsr.config.fields import Component as Component
from vsr.config.fields import Trait as Trait
from vsr.config.schema import LoggerOptions as LoggerOptions
from vsr.config.schema import MlflowOptions as MlflowOptions
from vsr.config.schema import Options as Options
from vsr.config.schema import PathOptions as PathOptions
from vsr.config.schema import PredictionOptions as PredictionOptions
from vsr.config.schema import StageOptions as StageOptions
from vsr.config.schema import TrackioOptions as TrackioOptions
from vsr.config.schema import VisdomOptions as VisdomOptions
from vsr.config.schema import WandbOptions as WandbOptions
from vsr.config.sections.datasets import DatasetOptions as DatasetOptions
from vsr.config.sections.train import ClipGradOptions as ClipGradOptions
from vsr.config.sections.train import FreezeOptions as FreezeOptions
from vsr.config.sections.train import OffsetWatchOptions as OffsetWatchOptions
from vsr.config.sections.train import TrainOptions as TrainOptions
from vsr.config.sections.val import MetricOptions as MetricOptions
from vsr.config.sections.val import ValOptions as ValOptions
from vsr.registry import importable

if TYPE_CHECKING:
    from vsr.config.dump import dump_options as dump_options
    from vsr.config.load import load_options as load_options
    from vsr.config.reader import OptionError as OptionError

# These names are imported at their first use, because the data preparation commands need only the sections.
__getattr__, __dir__ = importable(
    globals(), dump_options="vsr.config.dump", load_options="vsr.config.load", OptionError="vsr.config.reader"
)
