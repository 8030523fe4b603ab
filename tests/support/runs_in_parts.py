"""Load the options of a test's run, and interrupt its training."""

from pathlib import Path

import pytest

from vsr.config import load_options
from vsr.engine.train import train
from vsr.models.restoration import RestorationModel


class StopHereError(BaseException):
    pass


def options_of(tiny: Path, *overrides: str, name: str = "tiny"):
    return load_options(tiny, [f"name={name}", *overrides])


def interrupted(monkeypatch: pytest.MonkeyPatch, options, before: int) -> None:
    """Train until just before a step."""
    original = RestorationModel.train_step

    def stopping(self, batches, step):
        if step == before:
            raise StopHereError
        return original(self, batches, step)

    with monkeypatch.context() as patch:
        patch.setattr(RestorationModel, "train_step", stopping)
        with pytest.raises(StopHereError):
            train(options)
