"""Everything that the manual and the examples show can be imported."""

import json
import pkgutil
import re

from kit import ROOT

PAGES = [ROOT / "README.md", *ROOT.glob("docs/*.md"), *ROOT.glob("examples/**/*.*")]
IMPORT = re.compile(r"from (vsr[\w.]*) import (\([\w\s,]+\)|[\w, ]+)")
MEMBERS = re.compile(r"automodule:: (\S+)\n +:members: ([\w, ]+(?:\n {6}[\w, ]+)*)")
DOTTED = re.compile(r"(?<![\w./-])vsr(?:\.\w+)+")
NO_NAMES = {"vsr.py", "vsr.git", "vsr.sif", "vsr.zip", "vsr.trained_with"}  # files, and a key of metadata


def text_of(page):
    text = page.read_text(encoding="utf-8")
    if page.suffix == ".ipynb":
        return "\n".join("".join(cell["source"]) for cell in json.loads(text)["cells"])
    return text


def names_in(text):
    names = set(DOTTED.findall(text))
    for module, listed in IMPORT.findall(text) + MEMBERS.findall(text):
        names |= {f"{module}.{name.split()[0]}" for name in listed.strip("()").split(",") if name.strip()}
    return names - NO_NAMES


def exists(name):
    try:
        pkgutil.resolve_name(name)
    except (ImportError, AttributeError):
        return False
    return True


def test_every_name_that_is_shown_exists():
    texts = [text_of(page) for page in PAGES if page.suffix in (".md", ".py", ".ipynb")]
    names = set().union(*map(names_in, texts))
    assert {"vsr.archs.VGGStyleDiscriminator", "vsr.media.images.write_image", "vsr.restore"} <= names
    assert [name for name in sorted(names) if not exists(name)] == []


def test_the_api_page_lists_the_members_of_each_module():
    page = text_of(ROOT / "docs" / "api.md")
    assert len(MEMBERS.findall(page)) == page.count("automodule")
