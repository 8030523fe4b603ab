from types import SimpleNamespace

import pytest

from vsr.utils import progress
from vsr.utils.progress import Progress, duration_text, size_text


def test_progress_lines_have_count_speed_and_remaining_time(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    clock = iter([100.0, 100.5, 110.0, 120.0])  # begin, two steps, end
    monkeypatch.setattr(progress, "time", SimpleNamespace(monotonic=clock.__next__))
    with caplog.at_level("INFO", "vsr"):
        progressing = Progress("frames of a", 100, unit="frames", done=40)
        progressing.step(5)  # half a second: too early for a line
        progressing.step(15, ", 1.0 MB")
        progressing.end()
    assert [record.getMessage() for record in caplog.records] == [
        "frames of a: 60 of 100 frames, 2.0 per second, 1.0 MB, 20 s left",
        "frames of a: 60 frames in 20 s (1.0 per second)",
    ]


@pytest.mark.parametrize(
    ("seconds", "text"),
    [
        (0, "0 s"),
        (0.42, "0.4 s"),
        (89, "89 s"),
        (100, "1.7 min"),
        (600, "10 min"),
        (9000, "2.5 h"),
        (72 * 3600, "72 h"),
        (300 * 3600, "12.5 days"),
    ],
)
def test_format_of_durations(seconds: float, text: str) -> None:
    assert duration_text(seconds) == text


@pytest.mark.parametrize(
    ("count", "text"), [(900, "900 B"), (2_340_000, "2.34 MB"), (82e9, "82.0 GB"), (2e12, "2.00 TB")]
)
def test_sizes_are_printed_in_readable_units(count: int, text: str) -> None:
    assert size_text(count) == text


def test_slow_work_has_a_speed_above_zero(caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(progress, "time", SimpleNamespace(monotonic=iter([0.0, 40.0]).__next__))
    with caplog.at_level("INFO", "vsr"):
        Progress("a", 10, unit="frames").step()
    assert caplog.messages == ["a: 1 of 10 frames, 0.025 per second, 6 min left"]
