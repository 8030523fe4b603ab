"""Record what `vsr recipes new` does not use, and what else it has to say about the data."""

from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass, field

from vsr.utils.text import amount, some


@dataclass
class LeftOut:
    """The names of what is not used, by the noun for them and the reason; and remarks on what is used."""

    names: dict[tuple[str, str], list[str]] = field(default_factory=lambda: defaultdict(list))
    remarks: list[str] = field(default_factory=list)

    def add(self, noun: str, reason: str, names: Iterable[str]) -> None:
        self.names[noun, reason] += names

    def without_test(self, error: ValueError) -> None:
        """Record why the test set cannot be used. The training does not need it."""
        reason = str(error).removeprefix("--data: ").removeprefix("--task: ")
        self.remarks.append(f"warning: left out the test set: {reason}")

    def lines(self) -> Iterator[str]:
        for (noun, reason), found in self.names.items():
            if names := list(dict.fromkeys(found)):  # the test set may serve for validation, too
                yield f"left out {amount(len(names), noun)} ({some(names, 5)}): {reason}"
