"""Let a model class log pictures and histograms to the writers of its run."""

import contextlib
from collections.abc import Iterator
from typing import Protocol

import numpy as np
import torch
from torch import Tensor

from vsr.data.sample import to_float


class Writers(Protocol):
    """The members of ``vsr.reports.tracking.log.TrainLog`` that a model class uses."""

    def accepts_pictures(self, tag: str) -> bool: ...
    def image(self, tag: str, image: np.ndarray, step: int) -> None: ...
    def histogram(self, tag: str, values: np.ndarray, step: int) -> None: ...


class Showing:
    """The methods with which a model class logs. They do nothing in tests, in trials, and on other ranks than 0."""

    _writers: Writers | None = None

    @torch.compiler.disable
    def log_picture(self, tag: str, picture: Tensor, step: int) -> None:
        """Show a picture (h, w) or (c, h, w), grey or RGB in [0, 1]; those of a batch or a clip side by side."""
        shown = picture.detach()[None] if picture.dim() == 2 else picture.detach()
        if shown.dim() < 3 or shown.shape[-3] not in (1, 3):
            raise ValueError(
                f"log_picture: expected pictures (..., c, h, w) with 1 or 3 channels as '{tag}', got "
                f"{tuple(picture.shape)}. Select channels, or take their mean."
            )
        if self._writers is None or not self._writers.accepts_pictures(tag):
            return
        row = torch.cat(to_float(shown).float().reshape(-1, *shown.shape[-3:]).unbind(), dim=-1)
        levels = row.nan_to_num().clamp(0, 1).mul(255).round().byte().expand(3, -1, -1)
        self._writers.image(tag, levels.permute(1, 2, 0).contiguous().cpu().numpy(), step)

    @torch.compiler.disable
    def log_histogram(self, tag: str, values: Tensor, step: int) -> None:
        """Show the distribution of the finite values of a tensor."""
        if self._writers is None or not self._writers.accepts_pictures(tag):
            return
        numbers = values.detach().float().cpu().numpy()
        finite = numbers[np.isfinite(numbers)]
        if finite.size:
            self._writers.histogram(tag, finite, step)


@contextlib.contextmanager
def logging_to(model: Showing, writers: Writers) -> Iterator[None]:
    """Send what a model logs in this block to the writers of a run."""
    model._writers = writers
    try:
        yield
    finally:
        model._writers = None
