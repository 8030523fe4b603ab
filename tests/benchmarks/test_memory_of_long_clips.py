import platform
from pathlib import Path

import pytest


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="measured with glibc only")
@pytest.mark.parametrize("command", ["restore", "test"])
@pytest.mark.parametrize("name", ["EDVR", "BasicVSR"])
def test_the_process_takes_as_much_memory_for_400_frames_as_for_40(name, command, monkeypatch):
    monkeypatch.syspath_prepend(Path(__file__).parents[2] / "benchmarks")
    from long_clips import NETWORKS, measure

    short, long = (measure(command, NETWORKS[name], (48, 48), frames) for frames in (40, 400))
    assert long <= 1.05 * short
