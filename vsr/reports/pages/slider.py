"""Pictures under a slider. ``slider.js`` makes it move.

A ``stage`` holds ``layer`` elements of equal size. The layer of the class ``input`` is seen left of the slider.
"""

from collections.abc import Sequence
from typing import NamedTuple

from vsr.media.images import Frame
from vsr.media.photo_files import Photo, encode_photo

LARGEST_PNG = 1_000_000  # pixels; larger images are embedded as JPEG, a fifth of the size


class Layer(NamedTuple):
    """One of the stacked pictures under a slider.

    Args:
        kind: 'restored' is right of the slider, 'truth' replaces it when the reader chooses so, 'input' is on the
            left.
        name: Label on the page.
        image: RGB; all layers of a figure have the same size.
        icc_profile: Colour profile; None: sRGB.
    """

    kind: str
    name: str
    image: Frame
    icc_profile: bytes | None = None

    @property
    def format(self) -> str:
        return "png" if self.image.shape[0] * self.image.shape[1] < LARGEST_PNG else "jpeg"

    def encoded(self) -> bytes:
        """Return the picture as a file of its format; JPEG has no chroma subsampling."""
        return encode_photo(f"layer.{self.format}", Photo(self.image, self.icc_profile))


class Figure(NamedTuple):
    """Pictures under a slider, with a caption: a label in bold, a name, and a text in grey."""

    name: str
    text: str
    layers: Sequence[Layer]
    label: str = ""

    @property
    def shown_width(self) -> int:
        """The width on the page: small pictures are enlarged by integer factors."""
        height, width = self.layers[0].image.shape[:2]
        return width * max(1, min(1280 // width, 800 // height))
