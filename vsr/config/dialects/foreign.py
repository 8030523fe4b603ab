"""Recognise files that are not option files of vsr, and report what they are and what to do."""

import re
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from vsr.config.dialects.hints import advice
from vsr.config.own_language import sets
from vsr.config.reader import MAX_BYTES, Node, OptionError, parse, show

_WEIGHTS = "a checkpoint. Use an option file, with path.pretrain_network_g for the checkpoint"
_ARCHIVE = "an archive. Unpack it, and use the .yml file in it"
_BEGINNINGS = (  # (first bytes of a file, what it is)
    (rb"PK\x03\x04.{26}[^\0]{0,200}?/(?:data\.pkl|version|byteorder|\.)", _WEIGHTS),  # PyTorch's zip archives
    (rb"\x80[\x02-\x05]|.{6}\0\0\{\"", _WEIGHTS),  # PyTorch's older format; safetensors
    (rb"PK\x03\x04|\x1f\x8b|BZh\d|\xfd7zXZ|7z\xbc\xaf|Rar!", _ARCHIVE),
    (rb"\x89PNG|\xff\xd8\xff|GIF8|BM.{4}\0|RIFF|II\*\0|MM\0\*", "an image or video. Use a .yml file"),
    (rb"\s*<(?i:!doctype|html)", "a web page. Download the file itself: on GitHub with the button 'Raw'"),
)
_COMMENT = re.compile(r'("(?:[^"\\\n]|\\.)*")|//[^\n]*')
_PYTHON = re.compile(r"^(?:\w+ ?= ?dict\(|_base_ ?=|(?:from [\w.]+ )?import \w+|def \w+\()", re.MULTILINE)
_TABLE = re.compile(r"^\[[\w.]+\]\s*(?:#.*)?$", re.MULTILINE)
_WAY_OUT = "Start from a file in options/train; docs/coming-from-basicsr.md translates the keys of other programs"
_SHOWN = 8  # number of translated keys in the message


def read_other_format(path: str | Path, error: OptionError) -> Node:
    """Read a JSON file with comments, which has failed as YAML with this error; report what any other file is."""
    found = _recognised(Path(path))
    if found is None:
        raise error
    if isinstance(found, str):
        raise OptionError([f"{path}: expected an option file in YAML, got {found}."]) from error
    return found


def refuse_other_program(path: str | Path, root: Node) -> None:
    """Raise OptionError for the file of a program whose options vsr does not translate."""
    if program := _program(root):
        raise OptionError([f"{path}: expected an option file of vsr, BasicSR or NAFNet, got {_other(program, root)}"])


def _recognised(path: Path) -> Node | str | None:
    """Return what a file that is not YAML is, and what to do; or the content of a JSON file with comments."""
    if path.is_dir():
        return None
    with path.open("rb") as file:
        data = file.read(MAX_BYTES)
    for pattern, what in _BEGINNINGS:
        if re.match(pattern, data[:512], re.DOTALL):
            return what
    text = data.decode("utf-8-sig", errors="replace")
    if re.match(r"\s*(?://[^\n]*\s*)*\{", text):  # JSON without comments is YAML
        try:
            root = parse(_COMMENT.sub(lambda match: match[1] or "", text), str(path))
        except OptionError:
            return "invalid JSON. Check commas and quotes, or write YAML"
        return root if isinstance(root, Node) else None
    if _PYTHON.search(text):
        return f"Python, the format of mmagic and MMEditing. {_WAY_OUT}"
    if path.suffix.lower() == ".toml" or _TABLE.search(text):
        import tomllib  # rarely needed

        try:
            return _other("TOML, the format of neosr", tomllib.loads(text)).rstrip(".")
        except tomllib.TOMLDecodeError:
            return "an INI or TOML file. FMA-Net's experiment.cfg needs the suffix .cfg; write other files in YAML"
    return None


def _program(root: Node) -> str:
    """Return the program of an option file, if vsr does not translate its options; else ''."""
    if "netG" in root:
        return "one of KAIR"
    if isinstance(root.get("model"), Node):
        return "one of PaddleGAN" if "dataset" in root else "one of mmagic or MMEditing"
    if root.get("model_type") in ("default", "otf", "image") and "imports" not in root:
        return "one of neosr"
    modes = {str(dataset.get("mode")) for dataset in sets(root)}
    if any(key in root for key in ("use_swa", "use_cem", "use_atg")) or modes & {"LRHROTF", "LRHRC", "LRHRPBR"}:
        return "one of traiNNer"
    own = ("use_amp", "amp_bf16", "use_channels_last", "high_order_degradation")
    if "model_type" not in root and "model" not in root and any(key in root for key in own):
        return "one of traiNNer-redux"
    return ""


def _other(program: str, root: Mapping[str, Any]) -> str:
    """Return the end of the message about another program's file, with the names that its keys have here."""
    scale = root.get("scale")
    # only those with a translated value; the documentation lists the others
    hints = (f"{key}: {show(value)} is {here}" for key, value, here in _translated(root, scale, "") if ":" in here)
    some = list(dict.fromkeys(hints))[:_SHOWN]
    return f"{program}. {_WAY_OUT}{': ' if some else ''}{'; '.join(some)}."


def _translated(section: Mapping[str, Any], scale: Any, above: str) -> Iterator[tuple[str, Any, str]]:
    """Yield (key, value, equivalent in vsr) of all known keys."""
    for key, value in section.items():
        if isinstance(value, Mapping):
            yield from _translated(value, scale, f"{above}{key}.")
        elif here := advice(f"{above}{key}", value, scale, section):
            yield key, value, here.removeprefix(" In vsr it is ").rstrip(".")
