"""``DataRecord``: what a run keeps of the files of a data set, and whether two sets have the same content."""

from dataclasses import dataclass, field

from vsr.runs.origin import digest_of


@dataclass(frozen=True, kw_only=True)
class DataRecord:
    """The files of a data set, wherever they lie. Only a probe opens them, and fills the last four fields.

    Args:
        names: Digest of their names.
        sized: How many of them have a known size: all of a small set, and a sample of a large one.
        sizes: Digest of these sizes.
        named: For a user's own set a digest of the files that its arguments name; '': unknown.
        blocks: Digest of a sample of their bytes; '': unknown.
        pixels: The fingerprint of the set, which decodes a sample of its images; '': unknown.
        decoded_sizes: Digest of the sizes of those images' files.
        all_decoded: Whether that sample is the whole set.
    """

    samples: int
    names: str
    sized: int
    sizes: str
    named: str = ""
    blocks: str = field(default="", compare=False)
    pixels: str = field(default="", compare=False)
    decoded_sizes: str = field(default="", compare=False)
    all_decoded: bool = field(default=False, compare=False)

    def __str__(self) -> str:
        digest = digest_of([self.names, self.sizes, self.blocks + self.named, self.pixels])
        return f"{self.samples:,} samples (files {digest})"

    def has_same_bytes(self, other: "DataRecord") -> bool:
        """Return whether the files are the same, as far as both records show it."""
        same_sizes = self.sized != other.sized or self.sizes == other.sizes
        same_blocks = not (self.blocks and other.blocks) or self.blocks == other.blocks
        same_named = not (self.named and other.named) or self.named == other.named
        same_names = (self.samples, self.names) == (other.samples, other.names)
        return same_names and same_sizes and same_blocks and same_named

    def has_same_content(self, other: "DataRecord") -> bool:
        """Return whether the sets have the same images, though these may be compressed in another way."""
        has_blocks = bool(self.blocks and other.blocks)
        has_pixels = bool(self.pixels and other.pixels)
        if self.has_same_bytes(other):
            return has_blocks or not has_pixels or self.pixels == other.pixels  # an LMDB has no blocks
        if (self.samples, self.names) != (other.samples, other.names) or not has_pixels or self.pixels != other.pixels:
            return False
        # If the decoded files are untouched, the change lies in others, and is no recompression of the set.
        return other.all_decoded or self.decoded_sizes != other.decoded_sizes
