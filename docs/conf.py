"""The documentation as a site. ``sphinx-build -W docs build/site`` writes it; open build/site/index.html."""

import re
from typing import Any

import vsr
from vsr.config.signatures import comments
from vsr.registry import DATASETS, LOSSES, MODELS, NETWORKS, OPTIMIZERS, SCHEDULERS

project = "vsr"
release = vsr.__version__
extensions = ["myst_parser", "sphinx.ext.autodoc", "sphinx.ext.napoleon", "sphinx.ext.viewcode", "sphinx_copybutton"]

html_theme = "furo"
html_title = f"vsr {release}"
html_static_path = ["site.css"]
html_css_files = ["site.css"]
html_copy_source = False
myst_heading_anchors = 4  # the same anchors as on GitHub

autodoc_default_options = {"members": True}
autodoc_member_order = "bysource"
autodoc_typehints = "description"
napoleon_use_ivar = True
vsr.archs.__all__ = sorted(NETWORKS.table)  # they are imported at first use
vsr.losses.__all__ = ["build", *sorted(LOSSES.table)]
vsr.data.__all__ += sorted(DATASETS.table)
vsr.models.__all__ = ["build_model", "RestorationModel", *sorted(MODELS.table)]
vsr.optim.__all__ += [*sorted(OPTIMIZERS.table), *sorted(SCHEDULERS.table)]


def add_contents(app: Any, page: str, source: list[str]) -> None:
    """Fill the side bar with what the start page lists: its headings, and the pages below each."""
    if page == "index":
        for part in re.split(r"^###? ", source[0], flags=re.MULTILINE)[1:]:
            links = re.findall(r"^- \[(.*?)\]\((\S+)\.md\)", part, re.MULTILINE)
            head = ["", "```{toctree}", ":hidden:", f":caption: {part.splitlines()[0]}", ""]
            source[0] += "\n".join([*head, *(f"{title} <{name}>" for title, name in links), "```", ""])


def read_docstring(app: Any, what: str, name: str, thing: Any, options: Any, lines: list[str]) -> None:
    """Read a docstring as plain text with ``code``; add what the comments say of an interface's attributes."""
    if what == "class" and thing.__module__ == "vsr.interfaces":
        meanings = comments(thing).items()
        values = {key: f"``{vars(thing)[key]!r}``; " for key, _ in meanings if key in vars(thing)}
        lines += ["Attributes:", *(f"    {key}: {values.get(key, '')}{text}" for key, text in meanings), ""]
    for number, line in enumerate(lines):
        parts = re.split(r"(``.*?``)", line)  # every second one is code
        parts[::2] = [re.sub(r"[*|]|_(?!\w)", r"\\\g<0>", part) for part in parts[::2]]
        lines[number] = "".join(parts)


def setup(app: Any) -> None:
    """Called by Sphinx."""
    app.connect("source-read", add_contents)
    app.connect("autodoc-process-docstring", read_docstring, priority=400)  # before napoleon
