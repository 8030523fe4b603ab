"""The log of a training run: a bar or lines on the screen, log.jsonl, TensorBoard, other trackers."""

import json
import logging
import math
import os
import sys
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import TYPE_CHECKING, Any

import numpy as np
import torch
from torch import Tensor
from tqdm import tqdm

from vsr.config import LoggerOptions
from vsr.models.step.criteria import Term, readings
from vsr.models.step.offset_watch import PREFIX as OFFSET
from vsr.processes import dist
from vsr.reports.tracking.signs_of_life import SignsOfLife
from vsr.utils.log_names import IN_LOG, apart_from
from vsr.utils.names import LOG, TENSORBOARD
from vsr.utils.optional import summary_writer_class
from vsr.utils.progress import duration_text

if TYPE_CHECKING:
    from vsr.reports.tracking.trackers import Sender

try:
    import resource
except ImportError:  # Windows
    resource = None  # type: ignore[assignment]

log = logging.getLogger(__name__)

LARGE_OFFSET = 10.0  # pixels; smaller offsets of a deformable convolution are only in log.jsonl and the curves
EVIDENCE = 100  # the wait for data is summed over this many steps
MUCH_WAITING = 0.1  # a wait above this share of their time is reported


class TrainLog:
    """Collects the values that steps return, without waiting for the device, and logs them every print_freq steps.

    All processes construct it and call ``step``; only rank 0 writes. A failing log never stops the
    run: the first error of each kind is logged as a warning.

    Args:
        options: Logging interval and trackers.
        folder: Where log.jsonl and tb/ go.
        start: Steps done before; total: steps of the whole run.
    """

    def __init__(self, options: LoggerOptions, folder: Path, start: int, total: int) -> None:
        self.options = options
        self.folder = folder
        self.start = start
        self.total = total
        self.begin_phase(total, 0, {})
        self._begin_interval()
        self._step_end = self._since
        self.data_advice = ""  # the hint that is logged if the loop waits for data; it depends on the loader
        self._warned_of_data = False
        self._judged: list[tuple[float, float]] = []  # seconds of the wait, and of the whole step
        self._wait = 0.0  # seconds, for the present batch
        self._warned_of_pictures = False
        self._writer: Any = None
        self._failed: set[str] = set()
        self._trackers: list[Sender] = []
        if dist.is_main():
            self._trackers = start_trackers(options, folder, resumed=start > 0)
        shown = dist.is_main() and sys.stderr is not None and sys.stderr.isatty()
        self._bar = tqdm(initial=start, total=total, unit="step", disable=not shown, dynamic_ncols=True)
        self.signs_of_life = SignsOfLife(start, total, has_bar=shown)

    def begin_phase(self, last: int, later: float, terms: Mapping[str, Term], samples: int | None = None) -> None:
        """Begin a phase of progressive training. Its ``last`` step is logged, so that no mean spans two phases.

        ``later`` is the expected duration of the later phases, in steps of this phase. ``samples`` is the total batch
        size of all processes; None: each has as many samples as this one. ``terms`` describes the losses, by name.
        """
        self._last = last
        self._later = later
        self._terms = terms
        self._samples = samples

    def _begin_interval(self) -> None:
        """Begin the steps whose means make the next log line."""
        self._sums: dict[str, Tensor] = {}
        self._counts: dict[str, int] = {}
        self._count = 0
        self._data_time = 0.0
        self._since = time.perf_counter()

    def data_ready(self) -> None:
        """Call when a batch has arrived: the time since the last step counts as waiting for data."""
        self._wait = time.perf_counter() - self._step_end
        self._data_time += self._wait

    def step(
        self,
        step: int,
        terms: dict[str, Tensor],
        *,
        rate: float,
        keys: list[str],
        groups: Sequence[Mapping[str, Any]] = (),
    ) -> bool:
        """Count a step; every print_freq steps, log the means since the last log line.

        Args:
            step: The step, from 1.
            terms: Scalars on the device, as ``train_step`` returns them.
            keys: The keys of the step's samples on this process.
            groups: The parameter groups of the optimiser; if there are several, the rate of each is logged under its
                name.

        Returns:
            Whether the step was logged, so that the host has waited for the device.
        """
        for name, value in terms.items():
            self._sums[name] = self._sums.get(name, 0) + value
            self._counts[name] = self._counts.get(name, 0) + 1  # some terms are missing in some steps
        self._count += 1
        self._bar.update()
        # The first batch also waits for the workers to start.
        seconds = time.perf_counter() - self._step_end - (self._data_time if step == self.start + 1 else 0)
        due = step % self.options.print_freq == 0 or step == self._last
        if due:
            self._log(step, rate, keys, groups)
        if dist.is_main():
            self.signs_of_life.step(step, seconds, rate=rate, steps_left=self._steps_left(step), is_logged=due)
            if step > self.start + 1:
                self._warn_of_waiting(time.perf_counter() - self._step_end)  # the log may have waited for the device
        self._step_end = time.perf_counter()
        return due

    def _steps_left(self, step: int) -> float:
        """Return the remaining time after ``step``, in steps of the current phase."""
        return self._last - step + self._later

    def _log(self, step: int, rate: float, keys: list[str], groups: Sequence[Mapping[str, Any]]) -> None:
        sums = torch.stack(list(self._sums.values()))
        values = dist.mean(sums / sums.new_tensor(list(self._counts.values())))
        numbers = dict(zip(self._sums, values.tolist(), strict=True))  # the host waits for the device here
        seconds = (time.perf_counter() - self._since) / self._count
        data_seconds = self._data_time / self._count
        self._begin_interval()
        if not dist.is_main():
            return

        read = readings(numbers, self._terms)
        of_terms = {f"{kind}/{name}": value for name, kinds in read.items() for kind, value in kinds.items()}
        numbers = {IN_LOG.stored(name): value for name, value in apart_from(of_terms, numbers).items()} | of_terms
        rates = {"lr": rate}
        if len(groups) > 1:
            rates |= {f"lr/{group['name']}": float(group["lr"]) for group in groups}
        times = {"time": seconds, "data_time": data_seconds}
        megabytes = memory()
        samples = self._samples or len(keys) * dist.world_size()
        entry: dict[str, Any] = {"step": step, **rates, **numbers, **times, "memory": megabytes, "samples": samples}
        if self.options.log_keys:
            entry["keys"] = keys

        parts = [f"step {step}/{self.total}", _format_rates(rates), self._format_numbers(numbers, read)]
        parts.append(f"{seconds:.3f} s/step (data {data_seconds:.3f})")
        if megabytes is not None:
            parts.append(f"{megabytes:.0f} MB")
        parts.append(f"left {duration_text(self._steps_left(step) * seconds)}")
        log.info("%s", "  ".join(parts))

        self.write(entry)
        curves = {**numbers, **rates, **times}
        self.scalars({_curve_tag(name): value for name, value in curves.items()}, step)

    def _warn_of_waiting(self, step_seconds: float) -> None:
        """Count a step. Every EVIDENCE steps, check the wait for data. A long wait is reported once per run."""
        self._judged.append((self._wait, step_seconds))
        if len(self._judged) < EVIDENCE:
            return
        waited, seconds = map(sum, zip(*self._judged, strict=True))
        self._judged.clear()
        if waited > MUCH_WAITING * seconds and not self._warned_of_data:
            self._warned_of_data = True
            log.info("the loop waits for data %.0f%% of the time. %s", 100 * waited / seconds, self.data_advice)

    def _format_numbers(self, numbers: Mapping[str, float], read: Mapping[str, Mapping[str, float]]) -> str:
        """Return the losses with their readings for the log line, and the largest offset if it is remarkable."""
        plain = {name: value for name, value in numbers.items() if "/" not in name}
        if any(name != "total" and value == plain.get("total") for name, value in plain.items()):  # a single loss
            del plain["total"]
        parts = [f"{name} {value:.4g}{self._in_brackets(name, read)}" for name, value in plain.items()]
        offsets = {
            name: value for name, value in numbers.items() if name.startswith(OFFSET) and not value < LARGE_OFFSET
        }
        if offsets:
            largest = max(offsets, key=lambda name: (math.isnan(offsets[name]), offsets[name]))  # NaN first
            parts.append(f"offset {offsets[largest]:.4g} pixels (deformable layer {largest.removeprefix(OFFSET)})")
        return "  ".join(parts)

    def _in_brackets(self, name: str, read: Mapping[str, Mapping[str, float]]) -> str:
        """Return the readings of a loss for the log line: only those that add something to its value."""
        kinds = read.get(name, {})
        words = [f"{kind} {kinds[kind]:.4g}" for kind in ("mean", "dB") if kind in kinds]
        if not words and "raw" in kinds and self._terms[name].weight != 1:
            words = [f"raw {kinds['raw']:.4g}"]
        if len(read) > 1 and "share" in kinds:
            words.append(f"{kinds['share']:.0%}")
        if name in self._terms and name in self._terms[name].without_gradient:
            words.append("no gradient")
        return f" ({', '.join(words)})" if words else ""

    def pause(self) -> None:
        """Call after validation and checkpoints, to exclude their time from the steps."""
        self._since += time.perf_counter() - self._step_end
        self._step_end = time.perf_counter()

    def write(self, entry: dict[str, Any]) -> None:
        """Append one line to log.jsonl. Values that are not finite become null, because JSON cannot hold them."""
        if dist.is_main():
            finite = {k: None if isinstance(v, float) and not math.isfinite(v) else v for k, v in entry.items()}
            self.guarded(LOG, self._append, json.dumps(finite), again=True)

    def _append(self, line: str) -> None:
        with (self.folder / LOG).open("a+b") as file:
            if file.seek(0, os.SEEK_END):
                file.seek(-1, os.SEEK_END)
                if file.read(1) != b"\n":  # a killed run left an incomplete line
                    line = f"\n{line}"
            file.write(f"{line}\n".encode())

    def scalars(self, values: Mapping[str, float], step: int) -> None:
        """Add a point to each curve in TensorBoard and the trackers."""
        for tag, value in values.items():
            self._tensorboard("add_scalar", tag, value, step)
        for tracker in self._trackers:
            tracker.scalars(values, step)

    def image(self, tag: str, image: np.ndarray, step: int) -> None:
        """Show a picture, uint8 (h, w, 3) RGB. It may show the user's data, so trackers get it only on request."""
        self.local_image(tag, image, step)
        for tracker in self._trackers if self.options.tracker_pictures else ():
            tracker.image(tag, image, step)

    def local_image(self, tag: str, image: np.ndarray, step: int) -> None:
        """Show a picture only in TensorBoard, whose files stay in the run folder."""
        self._tensorboard("add_image", tag, image, step, dataformats="HWC")

    def histogram(self, tag: str, values: np.ndarray, step: int) -> None:
        """Log a histogram of finite numbers. The trackers get it as a picture, because not all support histograms."""
        self._tensorboard("add_histogram", tag, values, step)
        if self._trackers:
            from vsr.reports.tracking.trackers import histogram_picture

            picture = histogram_picture(values)
            for tracker in self._trackers:
                tracker.image(tag, picture, step)

    def accepts_pictures(self, tag: str, *, is_histogram: bool = False) -> bool:
        """Return whether this process logs a picture or a histogram of the model class; warn once if it is lost."""
        is_shown = self.shows_pictures or (is_histogram and bool(self._trackers))
        if dist.is_main() and not is_shown and not self._warned_of_pictures:
            self._warned_of_pictures = True
            option = "tracker_pictures" if self._trackers else "use_tb_logger"
            log.warning("%s: is not logged, as the run has no writer for it. Set logger.%s: true", tag, option)
        return is_shown

    def _tensorboard(self, method: str, *arguments: Any, **keywords: Any) -> None:
        if self.options.use_tb_logger and dist.is_main():
            self.guarded("TensorBoard", lambda: getattr(self._open_writer(), method)(*arguments, **keywords))

    def _open_writer(self) -> Any:
        if self._writer is None:
            self._writer = summary_writer_class()(str(self.folder / TENSORBOARD), purge_step=self.start + 1)
        return self._writer

    def guarded(self, what: str, write: Any, *arguments: Any, again: bool = False) -> None:
        """Write something that must not stop the run: log the first failure, then give up or retry (``again``)."""
        if what in self._failed and not again:
            return
        try:
            write(*arguments)
        except Exception as error:  # disk errors, and whatever the installed TensorBoard raises
            if what not in self._failed:
                self._failed.add(what)
                left = "without the failed entries" if again else "without it from now on"
                log.warning("could not write %s: %s; the run continues %s", what, error, left)

    @property
    def shows_pictures(self) -> bool:
        """Whether this process logs pictures anywhere."""
        to_trackers = self.options.tracker_pictures and bool(self._trackers)
        return dist.is_main() and (self.options.use_tb_logger or to_trackers)

    def close(self) -> None:
        self._bar.close()
        if self._writer is not None:
            self.guarded("TensorBoard", self._writer.close)
        for tracker in self._trackers:
            tracker.close()


def start_trackers(options: LoggerOptions, folder: Path, *, resumed: bool) -> "list[Sender]":
    """Start the trackers besides TensorBoard that the options name; call on rank 0 alone."""
    if not (options.visdom or options.wandb or options.mlflow or options.trackio):
        return []
    from vsr.reports.tracking.trackers import connect_trackers

    return connect_trackers(options, folder, resumed=resumed)


def _format_rates(rates: Mapping[str, float]) -> str:
    """Return the learning rate, followed by those of the optimiser's groups if there are several."""
    of_groups = [f"{name.removeprefix('lr/')} {value:.3g}" for name, value in rates.items() if name != "lr"]
    text = f"lr {rates['lr']:.3g}"
    return f"{text} ({', '.join(of_groups)})" if of_groups else text


def _curve_tag(name: str) -> str:
    return name if name.startswith(OFFSET) else f"train/{name}"


def memory() -> float | None:
    """Return this process's peak memory in MB: of the GPU if one is in use, else resident memory; None: unknown."""
    if torch.cuda.is_available():
        return torch.cuda.max_memory_allocated() / 1e6
    if sys.platform == "win32" or resource is None:
        return None
    return resource.getrusage(resource.RUSAGE_SELF).ru_maxrss / (1e6 if sys.platform == "darwin" else 1e3)
