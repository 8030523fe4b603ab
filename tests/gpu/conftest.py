import pytest
import second_device


@pytest.fixture
def gpu(request):
    """The simulated device, which counts launches and waits."""
    if not request.config.getoption("--simulated-gpu"):
        pytest.skip("runs with --simulated-gpu")
    return second_device.install()
