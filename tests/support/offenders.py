"""The failure of a rule that many files must keep."""

from collections.abc import Iterable


def assert_no_offenders(rule: str, offenders: Iterable[str]) -> None:
    """Fail with the rule and every place that breaks it. ``assert offenders == []`` would show only the first.

    Args:
        rule: What is expected, as a sentence without its full stop.
        offenders: One text for each place, in the form ``file:line: what stands there``.
    """
    __tracebackhide__ = True
    lines = list(offenders)
    if lines:
        raise AssertionError("\n".join([f"{rule}. Offenders ({len(lines)}):", *lines]))
