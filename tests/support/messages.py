"""Check the parts of an error that users see, but not its wording."""

import re


def assert_parts(message: str, place: str, *parts: str) -> None:
    """Check that a message begins with the option or file, and then has each part in this order.

    The parts are what the program expected, what it got and, where it matters, what to do: names and values.
    """
    pattern = ".*".join(re.escape(part) for part in parts)
    assert re.match(rf"{re.escape(place)}: .*{pattern}", message), f"{message!r} lacks {place}: {parts}"
