from pathlib import Path

import pytest
import second_device


@pytest.fixture
def gpu():
    """The simulated device, which counts launches and waits."""
    return second_device.install()


def pytest_collection_modifyitems(config, items):
    """Drop the tests for the simulated device from a process without it; test_simulated_device.py runs them."""
    if not config.getoption("--simulated-gpu"):
        here = Path(__file__).parent
        items[:] = [item for item in items if not (item.path.parent == here and "gpu" in item.fixturenames)]
