"""Refuse the option files of programs whose keys vsr does not translate, in one message."""

import re
from pathlib import Path

from vsr.config.own_language import sets
from vsr.config.reader import MAX_BYTES, Node, OptionError, parse

_COMMENT = re.compile(r'("(?:[^"\\\n]|\\.)*")|//[^\n]*')
_FORMATS = {".py": "Python, the format of mmagic", ".toml": "TOML, the format of neosr"}
_WAY_OUT = "Start from a file in options/train; docs/coming-from-basicsr.md translates the keys of other programs."


def read_other_format(path: str | Path, error: OptionError) -> Node:
    """Read a JSON file with comments, which has failed as YAML with this error; refuse any other file."""
    file = Path(path)
    if file.suffix in _FORMATS and file.is_file():
        raise OptionError([f"{path}: expected an option file in YAML, got {_FORMATS[file.suffix]}. {_WAY_OUT}"])
    if file.is_file() and file.stat().st_size <= MAX_BYTES:
        text = file.read_text(encoding="utf-8-sig", errors="replace")
        if re.match(r"\s*(?://[^\n]*\s*)*\{", text):  # JSON without comments is YAML
            root = parse(_COMMENT.sub(lambda match: match[1] or "", text), str(path))
            if isinstance(root, Node):
                return root
    raise error


def refuse_other_program(path: str | Path, root: Node) -> None:
    """Raise OptionError for the file of a program whose options vsr does not translate."""
    if program := _program(root):
        raise OptionError([f"{path}: expected an option file of vsr, BasicSR or NAFNet, got {program}. {_WAY_OUT}"])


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
