"""Pictures under a slider. ``slider.js`` makes it move.

A ``stage`` holds ``layer`` elements of equal size. The layer of the class ``input`` is seen left of the slider.
"""

import base64
from collections.abc import Sequence
from html import escape
from typing import NamedTuple

from vsr.media.images import Frame
from vsr.media.photo_files import Photo, encode_photo

LARGEST_PNG = 1_000_000  # pixels; larger images are embedded as JPEG, a fifth of the size
HINT = (
    '<p class="faint hint">Drag across a picture, or focus it and use the arrow keys. '
    "A double click zooms in on a spot, another one out; drag to move a zoomed picture.</p>\n"
)
ZOOMS = {0: "fit", 1: "1:1", 2: "2:1", 4: "4:1", 8: "8:1"}  # screen pixels for each pixel of a picture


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


def figure(label: str, name: str, text: str, layers: Sequence[Layer]) -> str:
    """Return pictures under a slider, with a caption: a label in bold, a name, and a text in grey."""
    height, width = layers[0].image.shape[:2]
    shown = width * max(1, min(1280 // width, 800 // height))  # small pictures are enlarged by integer factors
    called = f"{label}: {name}" if label else name
    pictures = "".join(
        f'<div class="layer {layer.kind}"><img alt="{escape(f"{called}, {layer.name}")}" src="{_data_url(layer)}">'
        f"<span>{escape(layer.name)}</span></div>\n"
        for layer in layers
    )
    right = ""
    if any(layer.kind == "truth" for layer in layers):
        right = (
            '<button type="button" data-right="restored" aria-pressed="true">right: restored</button>'
            '<button type="button" data-right="truth" aria-pressed="false">right: ground truth</button>'
            '<span class="gap"></span>'
        )
    style = f"--width: {shown}px; --shape: {width} / {height}"
    return (
        f"<figure>\n<figcaption><b>{escape(label)}</b> {escape(name)} "
        f'<span class="faint">{escape(text)}</span></figcaption>\n'
        f'<div class="stage" style="{style}" data-width="{width}" data-name="{escape(called)}">\n{pictures}</div>\n'
        f'<div class="tools">{right}{zoom_buttons()}</div>\n</figure>\n'
    )


def zoom_buttons() -> str:
    """Return the buttons that zoom the pictures beside them."""
    buttons = []
    for zoom, text in ZOOMS.items():
        pressed = "false" if zoom else "true"
        buttons.append(f'<button type="button" data-zoom="{zoom}" aria-pressed="{pressed}">{text}</button>')
    return "".join(buttons)


def _data_url(layer: Layer) -> str:
    """Encode a picture as PNG, or as JPEG without chroma subsampling from 1 megapixel on."""
    kind = "png" if layer.image.shape[0] * layer.image.shape[1] < LARGEST_PNG else "jpeg"
    data = encode_photo(f"layer.{kind}", Photo(layer.image, layer.icc_profile))
    return f"data:image/{kind};base64,{base64.b64encode(data).decode()}"
