import pytest

from vsr.tools.new_recipe import network


@pytest.fixture
def measured_memory() -> None:
    """Let `vsr recipes new` measure the memory of a step, as it does outside the tests."""


@pytest.fixture(autouse=True)
def _assumed_memory(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Skip the two steps that measure the memory. They take longer than most tests, whose samples always fit."""
    if "measured_memory" not in request.fixturenames:
        monkeypatch.setattr(network, "_bytes_per_pixel", lambda *_: 1000.0)
