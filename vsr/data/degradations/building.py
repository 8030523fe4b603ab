"""Build a degradation from its option, and answer the usual wrong guesses at its arguments."""

import functools
import logging
from collections.abc import Callable, Iterable, Mapping
from typing import Any

from vsr.config.doubtful import advice_on_noise, check_units, doubts_about, of_noise_alone
from vsr.data.degradations.base import Stage
from vsr.registry import DEGRADATIONS

log = logging.getLogger(__name__)


def build_stage(option: Mapping[str, Any]) -> Stage:
    """Build ``{"type": name, **arguments}``; raise ValueError if the type or an argument is wrong."""
    try:
        stage: Stage = DEGRADATIONS.build({**option, **of_noise_alone(option)})
    except ValueError as error:
        if advice := advice_on_noise(option):
            raise ValueError(f"{error}{advice}") from error
        raise
    return stage


def check_stages(options: Iterable[Any], color: str, is_deep: Callable[[], bool]) -> None:
    """Give a program that passes degradations as dicts the notes that an option file gets."""
    for option in options:
        if isinstance(option, Mapping):
            check_units(option, color, is_deep)
            for doubt in doubts_about(option):
                _log_once(doubt)


@functools.cache
def _log_once(doubt: str) -> None:
    log.info("degradations: %s", doubt)
