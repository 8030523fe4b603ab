"""Render the HTML pages in ``templates/``. Every value is escaped, so users' names stay text."""

import base64
import functools
import hashlib
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

from vsr.utils.files import atomic_write

if TYPE_CHECKING:
    import jinja2

FOLDER = Path(__file__).parent


def render(template: str, /, **values: object) -> bytes:
    """Return a page in UTF-8."""
    return b"".join(_pieces(template, values))


def write_html(path: Path, template: str, /, **values: object) -> None:
    """Write a page atomically. Values may be generators, so that not all pictures are in memory at once."""
    with atomic_write(path) as file:
        file.writelines(_pieces(template, values))


def _pieces(template: str, values: dict[str, object]) -> Iterator[bytes]:
    for piece in _environment().get_template(template).generate(values):
        yield piece.encode(errors="replace")  # the name of a file may be in another encoding


@functools.cache
def _environment() -> "jinja2.Environment":
    import jinja2  # slow to import

    environment = jinja2.Environment(
        loader=jinja2.FileSystemLoader(FOLDER / "templates"),
        autoescape=True,
        undefined=jinja2.StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        keep_trailing_newline=True,
    )
    environment.policies["json.dumps_kwargs"] = {"separators": (",", ":")}
    environment.globals["assets"] = _assets
    environment.filters["base64"] = _base64
    environment.filters["sha256"] = lambda text: _base64(hashlib.sha256(text.encode()).digest())
    return environment


def _assets(*names: str) -> str:
    """Return scripts or style sheets of this package as one text."""
    return "".join((FOLDER / name).read_text(encoding="utf-8") for name in names)


def _base64(data: bytes) -> str:
    return base64.b64encode(data).decode()
