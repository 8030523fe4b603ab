"""How the weights of a run were trained, also if the checkpoint has no record of it."""

import dataclasses
import logging
from pathlib import Path
from typing import Any

from vsr.config import Options, PredictionOptions
from vsr.media.array_settings import range_text
from vsr.runs.folder import is_of_run, read_options, root_of
from vsr.utils.names import weights_name
from vsr.weights.trained_with import TrainedWith, stored_with

log = logging.getLogger(__name__)


def trained_with(path: Path) -> TrainedWith:
    """Return the training settings in a checkpoint. If it has none, take them from the options in its run folder."""
    stored = stored_with(path)
    if stored is None and is_of_run(path) and path.match(weights_name("*")):  # excludes a discriminator's weights
        return TrainedWith.of(read_options(root_of(path)))
    return stored or TrainedWith()


def completed(options: Options, path: Path) -> Options:
    """Add a checkpoint's value ranges and test_type to the options of a test, unless the options set their own."""
    trained = trained_with(path)
    then, now = trained.arrays, options.arrays
    if (then.range or then.lq_range) and now.range is None and now.lq_range is None:
        of_gt, of_lq = (None if ends is None else list(ends) for ends in (then.range, then.lq_range))
        unbounded, floats = now.unbounded or then.unbounded, now.floats or then.floats
        arrays = dataclasses.replace(now, range=of_gt, lq_range=of_lq, unbounded=unbounded, floats=floats)
        options = dataclasses.replace(options, arrays=arrays)
        log.info("arrays.range: using %s, with which %s was trained", range_text(then.range), path)
    prediction = options.prediction or PredictionOptions()
    test_type: Any = trained.prediction.test_type if trained.prediction else prediction.test_type
    if prediction.test_type == PredictionOptions().test_type != test_type:
        options = dataclasses.replace(options, prediction=dataclasses.replace(prediction, test_type=test_type))
        log.info("prediction.test_type: using %s, with which %s was trained", test_type, path)
    return options
