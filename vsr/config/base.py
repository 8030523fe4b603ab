"""Read an option file and the files that it inherits from by ``base: other.yml``. ``merging.py`` merges them.

A file of a program whose keys vsr does not translate is refused here, with one message instead of one for each key.
"""

import os
import re
from collections.abc import Sequence
from pathlib import Path

from vsr.config.own_language import is_cfg, may_be_of_another_program, sets
from vsr.config.packaged import Kind, find_base, is_same
from vsr.config.reader import MAX_BYTES, Node, OptionError, one_line, parse, read_file, show
from vsr.utils import snapshot

MAX_CHAIN = 10  # files
_COMMENT = re.compile(r'("(?:[^"\\\n]|\\.)*")|//[^\n]*')
_FORMATS = {".py": "Python, the format of mmagic", ".toml": "TOML, the format of neosr"}
_WAY_OUT = "Start from a file in options/train; docs/coming-from-basicsr.md translates the keys of other programs."


def read_chain(source: str | Path | Node, overrides: Sequence[Node] = (), kind: Kind | None = None) -> list[Node]:
    """Read an option file, or take the nodes of a dict, and read its bases; return all with the lowest base first.

    ``find_base`` locates each base, using ``kind``. If a file is FMA-Net's experiment.cfg, keys in its format, such as
    ``training.stage``, are removed from the inheriting files and from ``overrides``, and applied to it.
    """
    chain = [source if isinstance(source, Node) else _read(source, overrides, kind)]
    files = [] if isinstance(source, Node) else [Path(source)]
    while "base" in chain[0]:
        name, mark = chain[0].take("base")
        if not isinstance(name, str) or not name:
            raise OptionError([f"{mark}: expected the path of an option file, got {show(name)}. Name one file."])
        # A file for training can be tested, too, and must then get the same base.
        kind_of_base = "train" if any(map(_trains, chain)) else kind
        file = find_base(name, files[0] if files else None, mark, kind_of_base)
        if not snapshot.is_file(file):
            found = f"found {'a folder' if os.path.isdir(file) else 'nothing'} at {one_line(str(file))}"
            advice = "The path is relative to this file." if files else "`vsr recipes list` prints the recipes."
            raise OptionError([f"{mark}: expected an option file, {found}. {advice}{mark.hint}"])
        if any(is_same(file, each) for each in files) or len(files) == MAX_CHAIN:
            names = " -> ".join(each.name for each in [*reversed(files), file])
            raise OptionError([f"{mark}: expected at most {MAX_CHAIN} files, each once, got {names}."])
        files.insert(0, file)
        try:
            chain.insert(0, _read(file, [*chain, *overrides], kind))
        except OptionError as error:
            raise OptionError([*error.problems, f"{mark}: expected a base that can be read, got {file}."]) from error
    return chain


def _read(path: str | Path, above: Sequence[Node], kind: Kind | None) -> Node:
    """Read one option file, and refuse other files. ``above`` has the files and overrides that are merged into it."""
    if is_cfg(path):
        from vsr.config.dialects.fmanet_cfg import read_cfg

        return read_cfg(path, above, for_test=kind == "test")
    try:
        root = read_file(path, of_fork=any(layer.get("basicsr") for layer in above), once=True)
    except OptionError as error:
        root = _read_other_format(path, error)
    if may_be_of_another_program(root) and (program := _program(root)):
        raise OptionError([f"{path}: expected an option file of vsr, BasicSR or NAFNet, got {program}. {_WAY_OUT}"])
    return root


def _trains(layer: Node) -> bool:
    return layer.get("train") is not None or layer.at("datasets", "train") is not None


def _read_other_format(path: str | Path, error: OptionError) -> Node:
    """Read a file as JSON with comments, after reading it as YAML has raised ``error``. Refuse any other format."""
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
