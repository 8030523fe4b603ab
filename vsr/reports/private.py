"""Remove folders and file names from options and texts that leave the machine."""

import re
import typing
from collections.abc import Mapping
from pathlib import PureWindowsPath
from typing import Any

from vsr.config.traits import Setting, top_level
from vsr.registry import DATASETS
from vsr.utils.logins import FILE_SUFFIX, OUTSIDE, is_path, without_logins
from vsr.utils.names import weights_name
from vsr.weights.published import TABLE

STAND_IN = "private_"  # with a number appended, it replaces a private name
_ABSOLUTE = re.compile(rf"^{OUTSIDE}(?:.*[/\\](?=[^/\\]))?")  # the folders of such a path
_WITHIN = re.compile(rf"""(?<![^\s(=\['"]){OUTSIDE}(?=\S)(?:[^,;:()'"]*[/\\])?""")  # the same within a text


def without_folders(value: Any, place: str = "") -> Any:
    """Return a text, or plain data, in which ``place`` replaces the folders of each full path and each URL."""
    if isinstance(value, Mapping):
        return {key: without_folders(entry, place) for key, entry in without_logins(value).items()}
    if isinstance(value, list):
        return [without_folders(entry, place) for entry in value]
    if not isinstance(value, str):
        return value
    if re.match(r"\w+://", value):
        value = without_logins(value).partition("?")[0]  # any parameter may be a token
    return value if value.startswith("hf://") else _ABSOLUTE.sub(place, value)


def without_folders_within(text: str) -> str:
    """Return a sentence without the folders of the full paths in it."""
    return _WITHIN.sub("", without_logins(text))


class FileNames:
    """Replaces the names of the user's files, folders and clips by private_1, private_2.mp4 and so on."""

    def __init__(self) -> None:
        self._stand_ins: dict[str, str] = {}

    def hide(self, path: str) -> str:
        """Return the stand-in for a path. The names of published weights and of vsr's checkpoints stay."""
        if path in TABLE or path.startswith("hf://"):
            return path
        name = _last_name(path)
        is_published = any(name == _last_name(entry.file) for entry in TABLE.values())
        if is_published or PureWindowsPath(name or ".").match(weights_name("*")):
            return name
        suffix = FILE_SUFFIX.search(name)
        return self._stand_ins.setdefault(path, f"{STAND_IN}{len(self._stand_ins) + 1}{suffix[0] if suffix else ''}")

    def hide_in_options(self, options: Mapping[str, Any]) -> dict[str, Any]:
        """Return plain options with stand-ins."""
        hidden: dict[str, Any] = self._hidden(top_level(options), in_files=False)
        return hidden

    def hide_in_text(self, text: str) -> str:
        """Return a text with the stand-ins for the files that were hidden so far. Other names may be ordinary words."""
        for path, stand_in in self._stand_ins.items():
            if FILE_SUFFIX.search(stand_in):
                text = re.sub(rf"(?<![\w.-])(?:[\w./\\-]*[/\\])?{re.escape(_last_name(path))}\b", stand_in, text)
        return text

    def _hidden(self, setting: Setting, *, in_files: bool) -> Any:
        """Return the value of a setting; ``in_files``: it lies within an option that names files."""
        value = setting.value
        in_files = in_files or bool(setting.trait.locates) or setting.trait.decides == "files"
        if isinstance(value, Mapping):
            of_files = _arguments_for_files(setting)
            return {key: self._hidden(setting.child(key), in_files=in_files or key in of_files) for key in value}
        if isinstance(value, list):
            return [self._hidden(child, in_files=in_files) for child in setting.children()]
        if not isinstance(value, str) or not value or setting.path[-1] in ("type", "name"):
            return value
        if value == setting.declared.default or value in _choices(setting.declared.hint):
            return value
        return self.hide(value) if in_files or is_path(value) else value


def _arguments_for_files(setting: Setting) -> set[str]:
    """Return the arguments of a data set that may name files without a trait. In a user's class, nearly all may."""
    if setting.table != "DATASETS":
        return set()
    if setting.value.get("type") in DATASETS.table:
        return {"extra"}
    return set(setting.value) - {"degradations", "fingerprint"}


def _choices(hint: Any) -> list[Any]:
    """Return the values that the Literals in a type allow."""
    if typing.get_origin(hint) is typing.Literal:
        return list(typing.get_args(hint))
    return [choice for part in typing.get_args(hint) for choice in _choices(part)]


def _last_name(path: str) -> str:
    return PureWindowsPath(without_folders(path)).name  # which also splits at slashes
