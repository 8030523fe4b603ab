"""``DataRecord``: what a run keeps of the files of a data set, and whether two sets have the same content."""

from dataclasses import dataclass

from vsr.runs.origin import digest_of


@dataclass(frozen=True, kw_only=True)
class DataRecord:
    """The files of a data set, wherever they lie.

    Args:
        names: Digest of their names.
        sized: How many of them have a known size: all of a small set, and a sample of a large one.
        sizes: Digest of these sizes.
        named: For a user's own set a digest of the files that its arguments name; '': unknown.
        sampled: Digest of a sample of their bytes; '': unknown.
    """

    samples: int
    names: str
    sized: int
    sizes: str
    named: str = ""
    sampled: str = ""

    def __str__(self) -> str:
        return f"{self.samples:,} samples (files {digest_of([self.names, self.sizes, self.named, self.sampled])})"

    @property
    def has_files(self) -> bool:
        """Whether anything but the number of samples is known."""
        return bool(self.sized or self.named)

    def has_same_content(self, other: "DataRecord") -> bool:
        """Return whether the files are the same, as far as both records show it."""
        same_names = (self.samples, self.names) == (other.samples, other.names)
        same_sizes = self.sized != other.sized or self.sizes == other.sizes
        digests = [(self.named, other.named), (self.sampled, other.sampled)]
        return same_names and same_sizes and all(one == two for one, two in digests if one and two)
