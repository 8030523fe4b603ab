"""Output on screens that lack characters."""

import io
import sys

import pytest

from vsr.processes import logs


def test_a_screen_of_windows_that_lacks_a_character_shows_a_question_mark(monkeypatch: pytest.MonkeyPatch) -> None:
    written = io.BytesIO()
    monkeypatch.setattr(sys, "stdout", logs._Stream(io.TextIOWrapper(written, encoding="cp1252", newline="")))
    sys.stdout.write("Fr\u00fchling \u2192 \u590f\n")
    sys.stdout.flush()
    assert written.getvalue() == b"Fr\xfchling ? ?\n"
