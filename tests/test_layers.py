"""Allowed imports between modules, and forbidden calls: read from the source, nothing is run.

vsr.cli
vsr.jobs        vsr.calls
vsr.engine      vsr.prepare   vsr.compat
vsr.reports
vsr.models
vsr.weights
vsr.archs       vsr.data      vsr.losses  vsr.metrics  vsr.optim  vsr.inference  vsr.runs   (never each other)
vsr.ops         vsr.config    vsr.media
vsr.processes
vsr.interfaces  vsr.registry  vsr.utils  vsr.runs.names

Within vsr.data: build, sets, degradations, loading, files, and below them what all of these use.
"""

import ast
import subprocess
import sys
from collections.abc import Iterator
from graphlib import TopologicalSorter
from pathlib import Path

import pytest
from offenders import assert_no_offenders

ROOT = Path(__file__).parents[1]
LAYERS = {
    "plain_trees": -5,
    "torch_private": -4,
    "network_spec": -3,
    "network_io": -2,
    "propagation": -1,  # the loop of RecurrentNetwork
    "interfaces": 0,
    "registry": 0,  # imports nothing of vsr; its `suggest` serves every error message
    "runs.names": 0,  # the names of a run's files; it imports nothing of vsr
    "guesses": 1,
    "utils": 1,
    "processes": 2,
    "ops": 3,
    "config": 3,
    "media": 3,
    "archs": 4,
    "data": 4,
    "losses": 4,
    "metrics": 4,
    "optim": 4,
    "inference": 4,
    "runs": 4,  # low enough for vsr.weights, which finds checkpoints in run folders
    "weights": 5,
    "models": 6,
    "reports": 7,
    "compat": 8,
    "engine": 8,
    "prepare": 8,
    "results": 8.5,
    "calls": 9,
    "jobs": 9,
    "recipes": 9,
    "doctor": 10,
    "info": 10,
    "cli": 11,
    "__main__": 12,
}
DATA = {  # floors within vsr.data; modules that are not here lie below
    "refusals": 7,
    "build": 6, "sources": 6, "copies": 6,
    "fingerprint": 5, "inventory": 5, "overlap": 5, "known_files": 5, "pairing": 5,
    "file_list": 5, "named_files": 5, "part_overlap": 5,
    "sets": 4,
    "degradations": 3,
    "loading": 2, "batch_augment": 2,
    "files": 1,
}  # fmt: skip
LIBRARY = sorted((ROOT / "vsr").rglob("*.py"))
ENTRIES = [*(ROOT / "scripts").rglob("*.py"), *ROOT.glob("*.py")]


def imports(tree: ast.AST, package: str) -> Iterator[tuple[int, str]]:
    """Yield the line and the name of every import, inside functions too, as 'torch.nn' or 'vsr.ops'.

    Args:
        package: Where the source stands, 'vsr.archs', for relative imports.
    """
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            yield from ((alias.lineno, alias.name) for alias in node.names)
        elif isinstance(node, ast.ImportFrom):
            parents = package.split(".")[: len(package.split(".")) + 1 - node.level] if node.level else []
            base = ".".join([*parents, *([node.module] if node.module else [])])
            yield from ((alias.lineno, f"{base}.{alias.name}") for alias in node.names)


def room(path: str) -> str:
    """Return the part of its package that a file belongs to: 'sets' for 'data/sets/video.py', '' for the package."""
    return Path(path).with_suffix("").parts[1].replace("__init__", "")


def layer_name(module: str) -> str:
    """Return the key of LAYERS for a name below vsr: 'ops' for 'ops.warp.warp'."""
    parts = module.split(".")
    with_own_layer = ".".join(parts[:2])
    return with_own_layer if with_own_layer in LAYERS else parts[0]


def broken_rule(name: str, path: str) -> str | None:
    """Return why a library file ('archs/edvr.py') may not import a name, or `None` if it may."""
    own = layer_name(".".join(Path(path).with_suffix("").parts))
    if not name.startswith("vsr."):
        if own == "archs" and name.split(".")[0] not in {"torch", *sys.stdlib_module_names}:
            return "a network imports torch, vsr.ops, vsr.registry, vsr.interfaces and its siblings only"
        if own == "utils" and name.startswith("torch.nn"):
            return "vsr.utils knows no networks"
        return None

    other = layer_name(name.removeprefix("vsr."))
    if other == "__version__":
        return None
    if other != own and LAYERS.get(other, 99) >= LAYERS[own]:
        return f"vsr.{other} does not lie below vsr.{own}"
    if own == other == "data" and DATA.get(name.split(".")[2], 0) > DATA.get(room(path), 0) and room(path):
        return f"vsr.data.{name.split('.')[2]} does not lie below vsr.data.{room(path)}"
    if Path(path).parent.name == "archs" and name.startswith(("vsr.archs.fast", "vsr.ops.library")) and room(path):
        return "fast paths are put on a network from outside"
    if own == "inference" and other == "media":
        return "vsr.inference takes tensors, not files"
    if Path(path).name == "parts.py" and name.startswith("vsr.utils.old_checkpoints"):
        return None  # it holds no network, and reads their files
    if own == "archs" and other not in ("archs", "ops", "registry", "interfaces", "propagation", "torch_private"):
        return "a network file is to be read alone"
    return None


def broken_rules(source: str, path: str) -> list[str]:
    """Return 'line: name: reason' for each import of a library file that breaks the rules above."""
    package = ".".join(["vsr", *Path(path).parent.parts])
    return [
        f"{line}: {name}: {reason}"
        for line, name in imports(ast.parse(source), package)
        if (reason := broken_rule(name, path))
    ]


SAFE_LOADERS = ("SafeLoader", "CSafeLoader")
RUN_CODE = {  # imports of these, too, so that another name does not hide them
    "eval", "exec", "builtins.eval", "builtins.exec", "os.system", "os.popen", "subprocess.getoutput",
    "subprocess.getstatusoutput", "yaml.unsafe_load", "yaml.unsafe_load_all", "yaml.full_load", "yaml.full_load_all",
    "yaml.load_all", "torch.hub.load", "joblib.load", "pandas.read_pickle", "shutil.unpack_archive", "tempfile.mktemp",
}  # fmt: skip
PICKLES = ("pickle", "cPickle", "_pickle", "cloudpickle", "dill", "marshal", "shelve")
UNPICKLER = ROOT / "vsr/data/files/plain_pickle.py"
METHODS = {  # of whatever object: archives that are unpacked unseen; pickles that go over the wire
    "extractall", "all_gather_object", "gather_object", "broadcast_object_list", "scatter_object_list",
    "send_object_list", "recv_object_list", "getoutput", "mktemp",
}  # fmt: skip


def forbidden_calls(source: str) -> list[str]:
    """Return what could run what a file or a user's text contains: calls, mentions and imports, as 'line: name'."""
    tree = ast.parse(source)
    names = {"np": "numpy"}  # name in the source -> module or function
    for node in ast.walk(tree):
        if isinstance(node, ast.Import | ast.ImportFrom):
            base = f"{node.module}." if isinstance(node, ast.ImportFrom) else ""
            names |= {alias.asname: f"{base}{alias.name}" for alias in node.names if alias.asname}
            names |= {alias.name: f"{base}{alias.name}" for alias in node.names if base and not alias.asname}

    def full(node: ast.AST) -> str:
        text = node.id if isinstance(node, ast.Name) else ast.unparse(node)  # unparse is slow, and most nodes are names
        first, dot, rest = text.partition(".")
        return f"{names.get(first, first)}{dot}{rest}"

    found = {name: line for line, name in imports(tree, "") if name.split(".")[0] in PICKLES or name in RUN_CODE}
    allowed: set[int] = set()  # the torch.load and yaml.load that are called as they should be
    for node in ast.walk(tree):
        if not isinstance(node, ast.Call):
            continue
        name, keywords = full(node.func), {k.arg: ast.unparse(k.value) for k in node.keywords}
        if keywords.get("shell", "False") != "False":
            found[f"{name}(shell=...)"] = node.lineno
        if name == "torch.load" and keywords.get("weights_only") == "True":
            allowed.add(id(node.func))
        loaders = [keywords.get("Loader", ""), *map(ast.unparse, node.args[1:2])]
        if name == "yaml.load" and any(loader.rpartition(".")[2] in SAFE_LOADERS for loader in loaders):
            allowed.add(id(node.func))
        if name == "numpy.load" and keywords.get("allow_pickle", "False") != "False":
            found["np.load(allow_pickle=...)"] = node.lineno
    for node in ast.walk(tree):
        if not isinstance(node, ast.Name | ast.Attribute) or id(node) in allowed:
            continue
        name = full(node)
        last = name.rpartition(".")[2]
        if name in RUN_CODE or ("." in name and last in METHODS):
            found.setdefault(name, node.lineno)
        if name in ("torch.load", "yaml.load"):
            found[f"{name}, not the safe way"] = node.lineno
    return [f"{line}: {name}" for name, line in found.items()]


def test_imports_go_downwards_only() -> None:
    offenders = []
    for path in LIBRARY:
        inside = path.relative_to(ROOT / "vsr").as_posix()
        if inside == "__init__.py":  # names of every layer, imported at first use: see the test of `import vsr` below
            continue
        if inside.split("/")[0].removesuffix(".py") in LAYERS:
            offenders += [f"vsr/{inside}:{found}" for found in broken_rules(path.read_text(encoding="utf-8"), inside)]
        else:
            offenders.append(f"vsr/{inside}:1: a new package. Add it to LAYERS")
    assert_no_offenders("A module imports only from lower layers", offenders)


def test_no_modules_import_each_other_in_a_circle() -> None:
    files = {
        ".".join(path.relative_to(ROOT).with_suffix("").parts): path for path in LIBRARY if path.stem != "__init__"
    }
    graph = {}
    for module, path in files.items():
        names = {name for _, name in imports(ast.parse(path.read_text(encoding="utf-8")), module.rpartition(".")[0])}
        graph[module] = files.keys() & {*names, *(name.rpartition(".")[0] for name in names)}
    assert len(list(TopologicalSorter(graph).static_order())) == len(files)


def test_nothing_runs_what_a_file_contains() -> None:
    offenders = [
        f"{path.relative_to(ROOT).as_posix()}:{found}"
        for path in [*LIBRARY, *ENTRIES]
        for found in forbidden_calls(path.read_text(encoding="utf-8"))
        if not (path == UNPICKLER and found.endswith(": pickle"))
    ]
    assert_no_offenders("No code runs what a file or a user's text contains", offenders)


def test_the_one_import_of_pickle_only_derives_an_unpickler() -> None:
    tree = ast.parse(UNPICKLER.read_text(encoding="utf-8"))
    (use,) = (node for node in ast.walk(tree) if isinstance(node, ast.Name) and node.id == "pickle")
    (unpickler,) = (node for node in tree.body if isinstance(node, ast.ClassDef) and use in ast.walk(node))
    assert [ast.unparse(base) for base in unpickler.bases] == ["pickle.Unpickler"]
    assert use in ast.walk(unpickler.bases[0])
    assert "find_class" in [node.name for node in unpickler.body if isinstance(node, ast.FunctionDef)]


@pytest.mark.parametrize(
    ("path", "line"),
    [
        ("archs/net.py", "from vsr.data import video"),
        ("archs/net.py", "import numpy as np"),
        ("archs/net.py", "from vsr.media.images import read_image"),
        ("archs/net.py", "def f():\n    import vsr.losses.pixel"),
        ("ops/warp.py", "from vsr import config"),
        ("ops/warp.py", "from ..models import video"),
        ("utils/seeds.py", "from torch import nn"),
        ("utils/seeds.py", "import torch.nn.functional as F"),
        ("registry.py", "from vsr.utils import images"),
        ("engine/train.py", "from vsr import load_options"),
        ("media/reader.py", "from vsr.data.files.images import stem"),
        ("models/video.py", "from vsr.reports.results import Record"),
        ("runs/folder.py", "from vsr.reports.results import Record"),
    ],
)
def test_an_import_upwards_or_sideways_is_found(path: str, line: str) -> None:
    assert len(broken_rules(line, path)) == 1


@pytest.mark.parametrize(
    ("path", "line"),
    [
        ("archs/net.py", "import math\nimport torch\nfrom torch import nn\nfrom vsr.archs.blocks import conv"),
        ("archs/net.py", "from .blocks import conv\nfrom vsr.ops.warp import warp\nfrom vsr.registry import NETWORKS"),
        ("data/video.py", "import cv2\nfrom vsr.media.images import read_image\nfrom vsr.config.schema import Options"),
        ("engine/train.py", "from vsr import __version__\nfrom vsr.models.video import VideoModel"),
    ],
)
def test_an_import_downwards_passes(path: str, line: str) -> None:
    assert broken_rules(line, path) == []


@pytest.mark.parametrize(
    "line",
    [
        "import pickle",
        "import pickle as p",
        "from pickle import loads",
        "import marshal",
        "eval('1')",
        "exec(text)",
        "run = eval",
        "os.system('ls')",
        "import os as o\no.system('ls')",
        "from os import system",
        "os.popen('ls')",
        "subprocess.run('ls', shell=True)",
        "subprocess.run('ls', shell=given)",
        "subprocess.getoutput(f'scontrol show hostname {nodes}')",
        "torch.load(path)",
        "torch.load(path, weights_only=False)",
        "torch.load(path, weights_only=given)",
        "from torch import load\nload(path)",
        "import torch as t\nt.load(path)",
        "partial(torch.load, weights_only=True)(path)",
        "yaml.load(text, Loader=yaml.Loader)",
        "yaml.load(text)",
        "yaml.load(unsafe_text, yaml.FullLoader)",
        "yaml.unsafe_load(text)",
        "yaml.full_load(text)",
        "np.load(path, allow_pickle=True)",
        "from numpy import load\nload(path, allow_pickle=True)",
        "zipfile.ZipFile(path).extractall(folder)",
        "tar.extractall(folder, filter='data')",
        "shutil.unpack_archive(path, folder)",
        "torch.distributed.all_gather_object(parts, value)",
        "torch_dist.broadcast_object_list(values)",
        "dist.gather_object(value)",
        "from torch.distributed import gather_object\ngather_object(value)",
        "tempfile.mktemp()",
    ],
)
def test_a_forbidden_call_is_found(line: str) -> None:
    assert len(forbidden_calls(line)) == 1


def test_harmless_calls_pass() -> None:
    harmless = """
import yaml, torch
from yaml import SafeLoader
network.eval()
torch.load(p, weights_only=True)
yaml.load(t, Loader=SafeLoader)
yaml.load(t, yaml.CSafeLoader)
yaml.safe_load(t)
np.load(p)
np.load(p, allow_pickle=False)
subprocess.run(['ls'], shell=False)
archive.extractfile(member)
tempfile.mkstemp()
torch.distributed.all_gather(parts, value)
torch.jit.load, loader.load(p)
re.compile(text)
"""
    assert forbidden_calls(harmless) == []


def test_importing_vsr_imports_no_network_and_no_heavy_library() -> None:
    code = "import sys, vsr; print(' '.join(sys.modules))"
    run = subprocess.run([sys.executable, "-c", code], cwd=ROOT, stdout=subprocess.PIPE, text=True, check=True)
    loaded = run.stdout.split()
    heavy = {"cv2", "av", "lmdb", "tensorboard", "torchvision", "PIL", "scipy", "matplotlib"}
    assert "vsr" in loaded
    assert [m for m in loaded if m.split(".")[0] in heavy or m.startswith(("vsr.archs.", "vsr.models."))] == []
