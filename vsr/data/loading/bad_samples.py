"""Replace unreadable training samples by others: ``on_bad_sample: skip``."""

import contextlib
import json
import logging
import re
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import AbstractContextManager
from pathlib import Path
from typing import Any

import numpy as np

from vsr.data.sample_arrays import Item, index_and_draw
from vsr.interfaces.sets import Wrapper
from vsr.media.images import IMAGE_SUFFIXES
from vsr.utils.text import amount

log = logging.getLogger(__name__)

REPLACEMENTS = 10  # attempts per sample; if all fail, more than a few files are damaged
SHOWN = 20  # errors that are logged individually
_OF_A_SAMPLE = re.compile(r"(^|: )sample ", re.MULTILINE)  # matches the prefix that ``naming`` adds to an error
_OF_A_FILE = re.compile(rf"({'|'.join(map(re.escape, IMAGE_SUFFIXES))}): expected an? (\w+ )?image", re.IGNORECASE)
_CHECK = "`vsr data check -opt FILE --full` finds all bad files"


def with_advice_on_bad_samples(on_bad_sample: str) -> AbstractContextManager[None]:
    """Extend the error of a bad training sample by advice: how to find all bad files, and how to skip them."""
    if on_bad_sample == "skip":
        return contextlib.nullcontext()
    return _with_advice(_OF_A_SAMPLE, "datasets.train.on_bad_sample: skip draws other samples in their place")


def with_advice_on_bad_files() -> AbstractContextManager[None]:
    """Add similar advice to errors about files that a run reads at its start, where on_bad_sample does not apply."""
    return _with_advice(_OF_A_FILE, "exclude_clips or a list in meta_info_file leaves them out")


@contextlib.contextmanager
def _with_advice(fault: re.Pattern[str], way_around: str) -> Iterator[None]:
    try:
        yield
    except (ValueError, OSError) as error:
        text = str(error).rstrip().rstrip(".")
        if _CHECK in text or not fault.search(text):
            raise
        kind = next(kind for kind in (FileNotFoundError, OSError, ValueError) if isinstance(error, kind))
        raise kind(f"{text}. {_CHECK}, and {way_around}.") from error


class ReplacingDataset(Wrapper):
    """A training set that replaces samples that cannot be read by others.

    The replacement for (index, draw) is drawn from (seed, draw, index), so that it is the same in any worker
    and after a resume, as long as the same files are damaged. Everything else comes from the data set.

    A sample has an additional entry, ``replaced``: '', or the errors as JSON, a list of (message, fault), where the
    fault is the message without the sample's key. ``BadSamples`` removes it from batches.

    Args:
        dataset: A training set, indexed by (index, draw).
        seed: Random seed of the run.
    """

    def __init__(self, dataset: Any, *, seed: int) -> None:
        super().__init__(dataset)
        self._seed = seed

    def __getitem__(self, item: Item) -> dict[str, Any]:
        """Return a sample.

        Raises:
            ValueError: Neither the sample nor any of REPLACEMENTS others can be read.
        """
        index, draw = index_and_draw(item)
        # The 2 separates these random numbers from those of the sample, (seed, draw, index), and of MixedDataset.
        rng = np.random.default_rng((2, self._seed, draw, index))
        wrong: list[tuple[str, str]] = []
        while True:
            try:
                sample = self.dataset[index, draw]
            except (ValueError, OSError) as error:
                wrong.append((str(error), _fault(error)))
                if len(wrong) > REPLACEMENTS:
                    raise ValueError(
                        f"on_bad_sample: expected a few bad samples, but {len(wrong)} in a row cannot be read. "
                        f"The first: {wrong[0][0]}"
                    ) from error
                index = int(rng.integers(len(self)))
            else:
                return {**sample, "replaced": json.dumps(wrong) if wrong else ""}


def _fault(error: BaseException) -> str:
    """Return the part of an error message about the file, without prefixes such as the sample's key."""
    cause = error.__cause__
    while isinstance(cause, ValueError | OSError) and str(cause) and str(error).endswith(str(cause)):
        error, cause = cause, cause.__cause__
    return str(error)


class BadSamples:
    """Logs and counts replaced samples, and stops the run if too many files are damaged.

    Args:
        report: A text file to which every fault is appended once; faults already in it are not logged again.
        limit: Maximum number of faults in this process since it started. A damaged frame counts once, however many
            windows contain it and however often these are drawn.
    """

    def __init__(self, report: Path, limit: int) -> None:
        self._report, self._limit = report, limit
        self._met: Counter[str] = Counter()
        self._known = set(_lines(report))
        self._writable = True

    def watched(self, batches: Iterable[dict[str, Any]]) -> Iterator[dict[str, Any]]:
        """Yield the batches without ``replaced``.

        Raises:
            ValueError: There are more faults than the limit.
        """
        for batch in batches:
            for replaced in filter(None, batch.pop("replaced", ())):
                for message, fault in json.loads(replaced):
                    self._meet(message, fault)
            yield batch

    def close(self) -> None:
        """Log how many samples were replaced."""
        if self._met:
            log.warning(
                "datasets.train: %d samples were replaced, for %s in the data (%s)",
                self._met.total(), amount(len(self._met), "fault"), self._report,
            )  # fmt: skip

    def _meet(self, message: str, fault: str) -> None:
        self._met[fault] += 1
        if self._met[fault] > 1:
            return
        if (line := " ".join(fault.split())) not in self._known:
            self._known.add(line)
            self._write(line)
            if len(self._met) <= SHOWN:  # logged as an error, because other ranks only log errors
                log.error("datasets.train: replaced a sample that cannot be read: %s", message)
            elif len(self._met) == SHOWN + 1:
                log.error("datasets.train: more samples cannot be read; %s lists all", self._report)
        if len(self._met) > self._limit:
            raise ValueError(
                f"datasets.train.max_bad_samples: expected at most {self._limit} faults in the data, got more; "
                f"{self._report} lists all. Repair or exclude these files, or raise the limit. "
                f"The first: {next(iter(self._met))}"
            )

    def _write(self, line: str) -> None:
        try:
            with self._report.open("a", encoding="utf-8") as file:
                file.write(f"{line}\n")
        except OSError as error:  # the report is optional
            if self._writable:
                log.error("%s: cannot be written, and will be incomplete: %s", self._report, error.strerror)
            self._writable = False


def _lines(report: Path) -> list[str]:
    try:
        return report.read_text(encoding="utf-8", errors="replace").splitlines()
    except OSError:
        return []
