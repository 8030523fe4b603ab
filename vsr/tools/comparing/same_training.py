"""Find how the trainings of two runs differ, apart from their seeds and the options that the user has varied."""

import functools
import itertools
from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass, fields, replace
from pathlib import PureWindowsPath
from typing import Any, NamedTuple

from vsr.config import DatasetOptions
from vsr.config.traits import keys_that_decide
from vsr.runs.budget import read_budget
from vsr.runs.differences import STARTING_WEIGHTS, Difference, differences
from vsr.runs.origin import listed
from vsr.runs.record import NO_WEIGHTS, TRAINING, Record, Start
from vsr.tools.comparing.runs import Run, Training, overlaps
from vsr.utils.names import BEST_WEIGHTS

STEPS = "the steps of training"
EARLY_STOP = "val.early_stop"
LENGTH = (*keys_that_decide("steps"), *keys_that_decide("budget"))
NETWORK = ("network_g", "model_type")
LOADING = keys_that_decide("start")  # these options are ignored, because the loaded weights are compared
# The options of the loader and the degradations. They change the samples, but not the set of training files.
OF_THE_LOADER = tuple(f"datasets.train.{field.name}" for field in fields(DatasetOptions))


class Obstacle(NamedTuple):
    """One thing that keeps two runs from being compared, with the value of each in words."""

    key: str
    one: str
    other: str

    @classmethod
    def of(cls, key: str, one: Any, other: Any) -> "Obstacle":
        """Return the obstacle for two values of an option."""
        return cls(key, listed(one) or "null", listed(other) or "null")


@dataclass(frozen=True, kw_only=True)
class _Intent:
    """The differences between two runs that the user intended.

    Args:
        varied: The key paths of the varied options. These may also differ in the earlier stages.
        any_option: No sweep lists the varied options, so any option may differ, except the training's length.
        from_scratch: One of them may start from random weights.
        equal_time: The runs had the same time budget, so their numbers of steps may differ.
        other_method: The runs are different methods. Each may have its own schedule, batch size and earlier stages.
    """

    varied: Collection[str] = ()
    any_option: bool = False
    from_scratch: bool = False
    equal_time: bool = False
    other_method: bool = False

    def varies(self, *keys: str) -> bool:
        return any(overlaps(key, self.varied) for key in keys)


def training_obstacles(one: Run, other: Run, *, same_row: bool) -> list[Obstacle]:
    """Return how the trainings of two runs differ. Facts that one of the runs has not recorded are ignored.

    Args:
        same_row: Whether the runs are seeds of one variant, so nothing else may differ.
    """
    found = list(_of_trainings(one.trained, other.trained, same_row, one.is_method and other.is_method))
    if one.restored_by or other.restored_by:
        return found
    edited = [run.is_of_edited_network for run in (one, other)]
    if any(edited):
        words = ["edited since the training" if is_edited else "as in the training" for is_edited in edited]
        found.append(Obstacle("the code of network_g", *words))
    if one.is_test and other.is_test and not (one.trained.record.options and other.trained.record.options):
        # The weights have no training record, so compare the code with which the two tests ran.
        found += [_obstacle(each) for each in differences(_code_of(one), _code_of(other)) if each.part == "source"]
    return found


def _code_of(run: Run) -> Record:
    options = {key: run.options.get(key) for key in NETWORK}
    return Record(options=options, source=run.record.source, version=run.record.version)


@functools.lru_cache(maxsize=2**14)  # each column of a table repeats the same calls
def _of_trainings(one: Training, other: Training, same_row: bool, are_methods: bool) -> Sequence[Obstacle]:
    intent = _intent(one, other, same_row=same_row, are_methods=are_methods)
    # Runs that were trained with different code are comparable if the user has accepted both for the same code.
    found: list[Obstacle] | None = None
    for ours, theirs in itertools.product(one.versions, other.versions):
        of_pair = list(_of_stage(ours, theirs, intent))
        if found is None or len(of_pair) < len(found):
            found = of_pair
        if not found:
            break
    of_schedule = [] if intent.other_method else [*_of_early_stop(one, other), *_of_average(one, other)]
    return [*_of_progress(one, other), *of_schedule, *(found or ())]


def _intent(one: Training, other: Training, *, same_row: bool, are_methods: bool) -> _Intent:
    memberships = [each.membership for each in (one, other) if each.membership]
    equal_time = sum(membership.equal_time for membership in memberships) == 2
    if same_row:
        return _Intent(equal_time=equal_time)
    known = [membership.varied for membership in memberships if membership.varied is not None]
    varied = {key.removesuffix(".type") for keys in known for key in keys}  # another type has other arguments
    is_open = len(known) < 2
    if are_methods or (is_open and _method(one.record) != _method(other.record)):
        return _Intent(varied=varied, any_option=True, other_method=True)
    return _Intent(varied=varied, any_option=is_open, from_scratch=is_open, equal_time=equal_time)


def _method(record: Record) -> tuple[str | None, str | None]:
    """Return the classes of network and model. They define a method, and their arguments define its variants."""
    return _option(record, "network_g", "type"), record.options.get("model_type")


def _of_progress(one: Training, other: Training) -> Iterator[Obstacle]:
    """Yield an obstacle if a training ended before its planned step. Equal time budgets do not excuse that."""
    is_cut = one.cut_by or other.cut_by
    if is_cut and one.step and other.step and (one.step, one.cut_by) != (other.step, other.cut_by):
        yield Obstacle(STEPS, one.progress, other.progress)


def _of_early_stop(one: Training, other: Training) -> Iterator[Obstacle]:
    rules = [_option(each.record, "val", "early_stop") for each in (one, other)]
    is_varied = any(each.membership and overlaps(EARLY_STOP, each.membership.varied or ()) for each in (one, other))
    is_known = one.record.options and other.record.options
    if (one.stopped_at or other.stopped_at) and is_known and rules[0] != rules[1] and not is_varied:
        yield Obstacle.of(EARLY_STOP, *rules)


def _of_average(one: Training, other: Training) -> Iterator[Obstacle]:
    """Yield an obstacle if both runs state the same ema_decay, but vsr has lowered it for only one of them."""
    stated = {_option(each.record, "train", "ema_decay") for each in (one, other)}
    ours, theirs = (each.root and read_budget(each.root) for each in (one, other))
    is_varied = any(each.membership and overlaps("accept", each.membership.varied or ()) for each in (one, other))
    if not ours or not theirs or ours.limits_average == theirs.limits_average or len(stated) > 1 or is_varied:
        return
    decay = stated.pop() or 0
    if ours.ema_decay(decay) != replace(ours, limits_average=theirs.limits_average).ema_decay(decay):
        yield Obstacle("the decay of the average", f"{ours.ema_decay(decay):g}", f"{theirs.ema_decay(decay):g}")


def _of_stage(one: Record, other: Record, intent: _Intent) -> Iterator[Obstacle]:
    """Yield the differences of two runs, and those of the stages before them."""
    found = differences(replace(one, start=None), replace(other, start=None), TRAINING)
    options = [each for each in found if each.part == "options" and each.affects != "seed"]
    chosen = [each.key for each in options if not overlaps(each.key, (*LENGTH, *LOADING, EARLY_STOP))]

    if intent.other_method:
        found = [each for each in found if each.part not in ("samples", "edits")]
    else:
        yield from _of_length(one, other, found, intent)
    if not intent.any_option:
        yield from (_obstacle(each) for each in options if each.key in chosen and not intent.varies(each.key))
    for each in found:
        if each.part in ("source", "output") and intent.varies("imports"):  # the sweep varies the imported code
            continue
        if each.part not in ("options", "steps") and not _follows_from(each, chosen, (one, other)):
            yield _obstacle(each)

    if intent.other_method:
        return
    if intent.any_option:  # earlier stages may differ only in the options in which this stage differs
        intent = replace(intent, varied=[*intent.varied, *chosen], any_option=False)
    same_network = not any(overlaps(key, NETWORK) for key in chosen)
    yield from _of_start(one, other, intent, same_network=same_network)


def _follows_from(difference: Difference, chosen: Collection[str], runs: Sequence[Record]) -> bool:
    """Return whether a difference is an expected result of the differing options in ``chosen``."""
    if difference.part == "samples":
        return any(overlaps(key, chosen) for run in runs for key in keys_that_decide("batch", run.options))
    if difference.part == "data":
        of_crops = [key for run in runs for key in keys_that_decide("crops", run.options)]
        same_files = (*OF_THE_LOADER, *of_crops)
        return any(overlaps(key, ["datasets.train"]) and not overlaps(key, same_files) for key in chosen)
    if difference.part == "teacher":
        return overlaps("train.teacher", chosen)
    return False  # if the options differ, only the code that both runs use was compared


def _of_length(one: Record, other: Record, found: Sequence[Difference], intent: _Intent) -> Iterator[Obstacle]:
    if intent.varies(*LENGTH):
        return
    options = [_obstacle(each) for each in found if each.key in LENGTH]
    if one.steps is None or other.steps is None or intent.equal_time:
        yield from options
    elif one.steps != other.steps and (options or not _see_equal_samples(one, other)):
        hours = _option(one, "train", "hours")
        key = f"{STEPS} within train.hours: {hours:g}" if hours and not options else STEPS
        yield Obstacle(key, f"{one.steps:,}", f"{other.steps:,}")
        yield from options


def _see_equal_samples(one: Record, other: Record) -> bool:
    """Return whether train.scale_iterations gave the runs equally many samples, in batches of different sizes."""
    is_scaled = any(_option(each, "train", "scale_iterations") for each in (one, other))
    if not (is_scaled and one.steps and one.samples and other.steps and other.samples):
        return False
    return abs(one.steps * one.samples - other.steps * other.samples) <= max(one.samples, other.samples)


def _option(record: Record, section: str, name: str) -> Any:
    return (record.options.get(section) or {}).get(name)


def _of_fit(one: Start, other: Start, *, same_network: bool) -> Iterator[Obstacle]:
    """Yield an obstacle if pretrained weights did not fit the network, unless both runs had the same mismatch."""
    is_alike = same_network and (one.fits == other.fits or None in (one.fits, other.fits))
    if False in (one.fits, other.fits) and not is_alike:
        words = {True: "fitted", False: "did not fit", None: "unknown"}
        yield Obstacle(f"whether {STARTING_WEIGHTS} fitted network_g", words[one.fits], words[other.fits])


def _of_start(one: Record, other: Record, intent: _Intent, *, same_network: bool) -> Iterator[Obstacle]:
    """Yield how the starting weights differ."""
    if one.start is None or other.start is None:
        return
    yield from _of_fit(one.start, other.start, same_network=same_network)
    digests = (one.start.digest, other.start.digest)
    if digests[0] == digests[1] or intent.varies(STARTING_WEIGHTS):
        return
    paths = [_option(each, "path", "pretrain_network_g") for each in (one, other)]
    if NO_WEIGHTS in digests:
        if not intent.from_scratch:
            yield Obstacle.of(STARTING_WEIGHTS, *paths)
        return

    other_content = Obstacle(f"the weights in {STARTING_WEIGHTS}", *digests)
    same_seed = one.options.get("manual_seed") == other.options.get("manual_seed")
    first, second = one.start.run, other.start.run
    if first is None or second is None:
        # No record shows how these weights were trained. Different files are expected for different networks or seeds,
        # so they count only if network and seed are equal. One path with different weights always counts.
        if paths[0] == paths[1]:
            yield other_content
        elif same_network and same_seed:
            yield Obstacle.of(STARTING_WEIGHTS, *paths)
        return

    for each in _of_stage(first, second, intent):
        yield each._replace(key=f"{each.key} in the run of {STARTING_WEIGHTS}")
    if _is_best(paths[0]) != _is_best(paths[1]):
        yield Obstacle.of(STARTING_WEIGHTS, *paths)
    elif one.start.cut_at != other.start.cut_at:
        steps = [f"step {start.cut_at:,}" if start.cut_at else "its end" for start in (one.start, other.start)]
        yield Obstacle(f"how far the run of {STARTING_WEIGHTS} had come", *steps)
    elif not differences(first, second, TRAINING) and paths[0] == paths[1]:
        yield other_content


def _is_best(option: Any) -> bool:
    if isinstance(option, dict):
        return option.get("weights") == "best"
    return PureWindowsPath(str(option)).name == BEST_WEIGHTS  # PureWindowsPath splits at both / and \


def _obstacle(difference: Difference) -> Obstacle:
    return Obstacle.of(difference.key, difference.before, difference.now)
