"""The frame of self-contained HTML pages, with the style and the script for their charts and sliders."""

import base64
import hashlib
from html import escape
from pathlib import Path

END_OF_PAGE = "</body>\n</html>\n"


def asset(name: str) -> str:
    """Return the text of a script or style sheet of this package."""
    return Path(__file__).with_name(name).read_text(encoding="utf-8")


STYLE = asset("base.css") + asset("chart.css") + asset("slider.css")
SCRIPT = asset("base.js") + asset("chart.js") + asset("slider.js")


def start_page(
    title: str, *, script: str = "", style: str = "", images: str = "data:", media: str = "", refresh: int = 0
) -> str:
    """Return the beginning of a page that loads nothing from elsewhere; its content security policy forbids it.

    Without JavaScript, the pictures of a slider stand below each other, and charts are missing.

    Args:
        title: Also the heading.
        script: JavaScript in addition to that of all pages; the policy allows no other.
        style: CSS in addition to that of all pages.
        images: Allowed sources of pictures, in the syntax of the policy.
        media: Allowed sources of videos; '': no videos.
        refresh: Seconds between reloads by the browser; 0: never.
    """
    script = SCRIPT + script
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


def wide_table(head: str, body: str) -> str:
    """Return a table that scrolls sideways if the page is too narrow."""
    return f'<div class="wide"><table><thead>{head}</thead><tbody>\n{body}</tbody></table></div>\n'
