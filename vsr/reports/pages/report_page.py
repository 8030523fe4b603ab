"""Self-contained HTML pages: frame, style, and pictures under a slider."""

import base64
import hashlib
from collections.abc import Sequence
from html import escape
from typing import NamedTuple

from vsr.media.images import Frame
from vsr.media.photo_files import Photo, encode_photo

LARGEST_PNG = 1_000_000  # pixels; larger images are embedded as JPEG, a fifth of the size
END_OF_PAGE = "</body>\n</html>\n"
HINT = (
    '<p class="faint hint">Drag across a picture, or focus it and use the arrow keys. '
    "A double click zooms in on a spot, another one out.</p>\n"
)

STYLE = """
:root { color-scheme: light dark; --text: #1d2126; --faint: #626a73; --back: #fff; --panel: #f5f6f8; --line: #d9dde2;
  --restored: #0b62c4; --beside: #b3570a; --good: #107038; --bad: #b3261e; }
@media (prefers-color-scheme: dark) { :root { --text: #e6e8eb; --faint: #9aa3ad; --back: #15181c; --panel: #1e2227;
  --line: #343a41; --restored: #6db3ff; --beside: #f0a35e; --good: #63cf8d; --bad: #ff8a80; } }
* { box-sizing: border-box; }
body { margin: 0 auto; padding: 1.5rem 1rem 4rem; max-width: 1320px; background: var(--back); color: var(--text);
  font: 16px/1.5 system-ui, sans-serif; }
h1 { margin: 0 0 1rem; font-size: 1.6rem; line-height: 1.25; overflow-wrap: anywhere; }
h2 { margin: 3rem 0 .25rem; padding-top: .75rem; border-top: 1px solid var(--line); font-size: 1.3rem;
  overflow-wrap: anywhere; }
h3 { margin: 2rem 0 .5rem; font-size: 1.05rem; }
p { margin: .25rem 0 .75rem; }
.faint { color: var(--faint); font-size: .9rem; }
.facts { display: grid; grid-template-columns: max-content minmax(0, 1fr); gap: .15rem 1.25rem; margin: 0;
  padding: .75rem 1rem; background: var(--panel); border-radius: 8px; }
.facts dt { color: var(--faint); } .facts dd { margin: 0; overflow-wrap: anywhere; }
.wide { overflow-x: auto; }
table { border-collapse: collapse; font-variant-numeric: tabular-nums; }
th, td { padding: .3rem .7rem; text-align: right; white-space: nowrap; border-bottom: 1px solid var(--line); }
th:first-child, td:first-child { text-align: left; }
thead th { font-weight: 600; } thead tr:nth-child(2) th { font-weight: 400; color: var(--faint); }
th.group { text-align: center; } td.first, th.first, th.group { border-left: 1px solid var(--line); }
tr.total td { font-weight: 700; border-bottom: 0; border-top: 2px solid var(--line); }
.good { color: var(--good); } .bad { color: var(--bad); }
details { margin: .75rem 0; } summary { cursor: pointer; }
svg { display: block; width: 100%; min-width: 600px; max-width: 1000px; height: auto;
  font: 12px system-ui, sans-serif; }
svg text { fill: var(--faint); } svg .name { fill: var(--text); font-weight: 600; }
svg .grid { stroke: var(--line); } svg .clip { stroke: var(--faint); stroke-dasharray: 3 4; }
svg .line { fill: none; stroke-width: 1.8; stroke-linejoin: round; }
svg .restored { stroke: var(--restored); }
svg :is(.bicubic, .input, .copy) { stroke: var(--beside); stroke-dasharray: 5 3; }
svg .dot.restored { fill: var(--restored); } svg .dot:is(.bicubic, .input, .copy) { fill: var(--beside); }
figure { margin: 0 0 2rem; } figcaption { margin-bottom: .4rem; overflow-wrap: anywhere; }
figcaption b { text-transform: capitalize; }
img { display: block; width: 100%; height: auto; image-rendering: pixelated; }
.shrunk img { image-rendering: auto; }  /* fewer screen pixels than image pixels: dropping some would alias */
.layer { margin: 0 0 1rem; max-width: var(--width); }
.stage { display: flex; flex-direction: column; } .input { order: -1; }
.hint, .stage + .tools, .handle, .stage input { display: none; } .js .hint { display: block; }
.js .stage { display: block; position: relative; overflow: hidden; max-width: var(--width); border-radius: 4px;
  cursor: ew-resize; touch-action: pan-y pinch-zoom; user-select: none; -webkit-user-select: none; }
.js .layer { margin: 0; max-width: none; } .js .layer + .layer { position: absolute; inset: 0; }
.js .input { clip-path: inset(0 calc(100% - var(--at)) 0 0); }
.js .truth { visibility: hidden; } .js .true .truth { visibility: visible; }
.js .layer img { transform: scale(var(--zoom, 1)); transform-origin: var(--x, 50%) var(--y, 50%);
  pointer-events: none; }
.js .layer span { position: absolute; right: .5rem; bottom: .5rem; padding: .05rem .5rem; border-radius: 4px;
  background: rgb(0 0 0 / .65); color: #fff; font-size: .8rem; }
.js .input span { right: auto; left: .5rem; }
.js .handle { display: block; position: absolute; top: 0; bottom: 0; left: var(--at); width: 2px; margin-left: -1px;
  background: #fff; box-shadow: 0 0 3px #000; pointer-events: none; }
.js .handle::after { content: "\\2194"; position: absolute; top: 50%; left: 50%; width: 2rem; height: 2rem;
  transform: translate(-50%, -50%); border-radius: 50%; background: #fff; color: #222; text-align: center;
  line-height: 2rem; box-shadow: 0 0 4px rgb(0 0 0 / .7); }
.js .stage input { display: block; position: absolute; inset: 0; width: 100%; height: 100%; margin: 0; opacity: 0;
  pointer-events: none; }  /* the stage follows the pointer; the input is for the keyboard and for screen readers */
.js .stage:has(:focus-visible) { outline: 3px solid var(--restored); outline-offset: 2px; }
.js .stage + .tools { display: flex; flex-wrap: wrap; gap: .4rem; margin-top: .5rem; align-items: center; }
button { padding: .35rem .8rem; border: 1px solid var(--line); border-radius: 6px; background: var(--panel);
  color: var(--text); font: inherit; font-size: .9rem; cursor: pointer; }
button[aria-pressed=true] { background: var(--restored); border-color: var(--restored); color: var(--back); }
.tools .gap { width: .8rem; }
"""

SCRIPT = """
'use strict';
document.documentElement.classList.add('js');
document.addEventListener('DOMContentLoaded', () => document.querySelectorAll('figure').forEach(figure => {
  const stage = figure.querySelector('.stage'), input = stage.querySelector('input');
  const images = [...stage.querySelectorAll('img')], buttons = [...figure.querySelectorAll('button')];
  let zoom = 0;  // screen pixels for each image pixel; 0: the whole picture fits
  const show = () => stage.style.setProperty('--at', input.value + '%');
  const resize = () => {
    const whole = stage.clientWidth / images[0].naturalWidth;
    const factor = zoom ? Math.max(zoom / whole, 1) : 1;
    stage.style.setProperty('--zoom', factor);
    stage.classList.toggle('shrunk', whole * factor * devicePixelRatio < 1);
  };
  const press = (group, button) => buttons.filter(b => b.dataset[group] !== undefined)
    .forEach(b => b.setAttribute('aria-pressed', b === button));
  const setZoom = value => {
    zoom = value;
    press('zoom', buttons.find(b => Number(b.dataset.zoom) === value));
    resize();
  };
  const follow = event => {
    const box = stage.getBoundingClientRect();
    input.value = 100 * (event.clientX - box.left) / box.width;
    show();
  };
  input.addEventListener('input', show);
  input.addEventListener('keydown', event => {
    const step = {ArrowLeft: -2, ArrowDown: -2, ArrowRight: 2, ArrowUp: 2}[event.key];
    if (!step) return;
    event.preventDefault();
    input.value = Number(input.value) + step * (event.shiftKey ? 5 : 1);
    show();
  });
  stage.addEventListener('pointerdown', event => {
    if (event.button) return;
    event.preventDefault();
    input.focus({preventScroll: true});
    stage.setPointerCapture(event.pointerId);
    follow(event);
  });
  stage.addEventListener('pointermove', event => { if (stage.hasPointerCapture(event.pointerId)) follow(event); });
  stage.addEventListener('dblclick', event => {
    if (zoom) return setZoom(0);
    const box = stage.getBoundingClientRect();
    stage.style.setProperty('--x', 100 * (event.clientX - box.left) / box.width + '%');
    stage.style.setProperty('--y', 100 * (event.clientY - box.top) / box.height + '%');
    setZoom(4);
  });
  figure.addEventListener('click', event => {
    const button = event.target.closest('button');
    if (!button) return;
    if (button.dataset.zoom !== undefined) return setZoom(Number(button.dataset.zoom));
    press('right', button);
    stage.classList.toggle('true', button.dataset.right === 'truth');
  });
  Promise.all(images.map(image => image.decode().catch(() => undefined))).then(resize);
  addEventListener('resize', resize);
  show();
}));
"""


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


def start_page(
    title: str, *, script: str = SCRIPT, style: str = "", images: str = "data:", media: str = "", refresh: int = 0
) -> str:
    """Return the beginning of a page that loads nothing from elsewhere; its content security policy forbids it.

    It also works without JavaScript: the pictures are then placed below each other.

    Args:
        title: Also the heading.
        script: The only script that the policy allows.
        style: CSS in addition to that of all pages.
        images: Allowed sources of pictures, in the syntax of the policy.
        media: Allowed sources of videos; '': no videos.
        refresh: Seconds between reloads by the browser; 0: never.
    """
    script_hash = base64.b64encode(hashlib.sha256(script.encode()).digest()).decode()
    policy = f"default-src 'none'; img-src {images}; style-src 'unsafe-inline'; script-src 'sha256-{script_hash}'"
    policy += f"; media-src {media}" if media else ""
    again = f'<meta http-equiv="refresh" content="{refresh}">\n' if refresh else ""
    return (
        f'<!DOCTYPE html>\n<html lang="en">\n<head>\n<meta charset="utf-8">\n'
        f'<meta http-equiv="Content-Security-Policy" content="{policy}">\n'
        f'<meta name="viewport" content="width=device-width, initial-scale=1">\n{again}<title>{escape(title)}</title>\n'
        f"<style>{STYLE}{style}</style>\n<script>{script}</script>\n</head>\n<body>\n<h1>{escape(title)}</h1>\n"
    )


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
    zooms = "".join(
        f'<button type="button" data-zoom="{zoom}" aria-pressed="{"false" if zoom else "true"}">{text}</button>'
        for zoom, text in ((0, "fit"), (1, "1:1"), (2, "2:1"), (4, "4:1"))
    )
    return (
        f"<figure>\n<figcaption><b>{escape(label)}</b> {escape(name)} "
        f'<span class="faint">{escape(text)}</span></figcaption>\n'
        f'<div class="stage" style="--width: {shown}px; --at: 50%">\n{pictures}<div class="handle"></div>\n'
        f'<input type="range" min="0" max="100" step="any" value="50" '
        f'aria-label="{escape(called)}: how much of the picture shows the {escape(layers[-1].name)}"></div>\n'
        f'<div class="tools">{right}{zooms}</div>\n</figure>\n'
    )


def _data_url(layer: Layer) -> str:
    """Encode a picture as PNG, or as JPEG without chroma subsampling from 1 megapixel on."""
    kind = "png" if layer.image.shape[0] * layer.image.shape[1] < LARGEST_PNG else "jpeg"
    data = encode_photo(f"layer.{kind}", Photo(layer.image, layer.icc_profile))
    return f"data:image/{kind};base64,{base64.b64encode(data).decode()}"


def wide_table(head: str, body: str) -> str:
    """Return a table that scrolls sideways if the page is too narrow."""
    return f'<div class="wide"><table><thead>{head}</thead><tbody>\n{body}</tbody></table></div>\n'
