"""Describe what a file contains, and which option takes it."""

import math
import shlex
from pathlib import Path
from typing import Any

import yaml

from vsr.interfaces import spec_of
from vsr.registry import NETWORKS
from vsr.runs.weights.load import find_option, restorer_of
from vsr.runs.weights.settings import trained_with
from vsr.weights.detect import deduce_option
from vsr.weights.files import other_kind, read_file
from vsr.weights.fmanet_weights import is_official
from vsr.weights.key_maps import translate, unwrap
from vsr.weights.read import as_mapping, describe_state, find_network


def describe_file(path: str | Path) -> str:
    """Return the content of a file and the option for it: 'weights of EDSR, for path.pretrain_network_g'.

    Only names and shapes are read; none of the file's code is run.
    """
    path = Path(path)
    if path.is_dir():
        return "a folder"
    if other := other_kind(path):
        return f"{other[0]}. {other[1].removesuffix('.')}"
    try:
        content = read_file(path, device="meta")
    except ValueError:
        return "a file that is damaged, or not a checkpoint"
    parts = as_mapping(content) or {}
    if {"step", "draw", "model"} <= parts.keys():
        return f"a training state of vsr after step {parts['step']}, for path.resume_state"
    if is_official(parts):
        return "weights of FMANet, for path.pretrain_network_g"
    if state := describe_state(content):
        return f"{state[0]}: use {state[1]} in path.pretrain_network_g"
    return _describe_weights(path, content)


def describe_use(path: str | Path, content: str | None = None) -> list[str]:
    """Return lines that show how to use weights (their ``network_g`` and the command), or why they do not load.

    The list is empty unless the file has weights of a restoration network. ``content`` is ``describe_file``'s result.
    """
    if not (content or describe_file(path)).endswith("for path.pretrain_network_g"):
        return []
    try:
        option = find_option(path)
    except ValueError as error:
        return [f"cannot be loaded without options: {str(error).removeprefix(f'{path}: ')}"]
    named = yaml.safe_dump(option, default_flow_style=True, sort_keys=False, width=math.inf).strip()
    restorer = restorer_of(Path(path))
    modules = restorer.imports if restorer else ["vsr.archs.from_spandrel"] if option["type"] == "Spandrel" else []
    imported = [f"imports: [{', '.join(modules)}]"] if modules else []
    command = f"vsr restore INPUT --weights {shlex.quote(str(path))}"
    return [*imported, f"network_g: {named}", *trained_with(Path(path)).lines(), command]


def _describe_weights(path: Path, content: Any) -> str:
    found = find_network(content)
    if found is None:
        return "a file without weights of a network"
    if restorer := restorer_of(path):
        return f"weights of {restorer.network['type']}, for path.pretrain_network_g"
    weights, _ = translate({unwrap(name): value for name, value in found[1].items()})
    try:
        option, _ = deduce_option({name: tuple(value.shape) for name, value in weights.items()})
    except ValueError:
        return "weights of a network, for path.pretrain_network_g"
    kind = spec_of(NETWORKS.get(option["type"])).kind
    place = {"discriminator": "path.pretrain_network_d", "flow": "network_g.spynet_path"}
    return f"weights of {option['type']}, for {place.get(kind, 'path.pretrain_network_g')}"
