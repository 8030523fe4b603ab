"""The scores of benchmarks/live_action.py, on errors of a known size."""

import importlib

import numpy as np
import pytest
from kit import ROOT


def test_half_the_error_gains_6_db_and_a_tint_is_a_shift(monkeypatch):
    monkeypatch.syspath_prepend(ROOT / "benchmarks")
    score = importlib.import_module("live_action").score
    truth = np.full((4, 32, 32, 3), 100, np.uint8)
    error = np.random.default_rng(0).integers(-4, 5, truth.shape)
    plain, better = ((truth + factor * error).astype(np.uint8) for factor in (2, 1))

    assert score(better, plain, truth)[:3] == pytest.approx((6.02, 6.02, 0.5), abs=0.01)
    assert score(plain + np.uint8([0, 3, 0]), plain, truth).shift == 3
