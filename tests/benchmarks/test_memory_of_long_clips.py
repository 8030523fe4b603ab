import platform
from pathlib import Path

import pytest

# `vsr restore` takes up to 7 % more after 40 frames, while its chunks and queues fill. An untuned heap adds 14 %.
MOST_GROWTH = {"restore": 1.10, "test": 1.05}
FILLED_FRAMES = 150


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="measured with glibc only")
@pytest.mark.parametrize("command", ["restore", "test"])
@pytest.mark.parametrize("name", ["EDVR", "BasicVSR"])
def test_the_memory_of_the_process_does_not_grow_with_the_clip(name, command, monkeypatch):
    monkeypatch.syspath_prepend(Path(__file__).parents[2] / "benchmarks")
    from long_clips import NETWORKS, measure

    short, filled, long = (measure(command, NETWORKS[name], (48, 48), frames) for frames in (40, FILLED_FRAMES, 400))
    assert long <= MOST_GROWTH[command] * short
    assert long <= 1.05 * filled
