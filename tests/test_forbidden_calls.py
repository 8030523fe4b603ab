"""No code of vsr runs what a file or a user's text contains. The source is read, and nothing is run."""

import ast
from pathlib import Path

import pytest
from offenders import assert_no_offenders

ROOT = Path(__file__).parents[1]
LIBRARY = sorted((ROOT / "vsr").rglob("*.py"))
ENTRIES = [*(ROOT / "scripts").rglob("*.py"), *ROOT.glob("*.py")]


def imports(tree):
    """Yield the line and the name of every import, inside functions too, as 'torch.nn'."""
    for node in ast.walk(tree):
        if isinstance(node, ast.Import | ast.ImportFrom):
            base = f"{node.module}." if isinstance(node, ast.ImportFrom) else ""
            yield from ((alias.lineno, base + alias.name) for alias in node.names)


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

    found = {name: line for line, name in imports(tree) if name.split(".")[0] in PICKLES or name in RUN_CODE}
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
