"""A PyTorch that lacks a private name costs one feature and one warning. The expected values are PyTorch's own."""

import ast
import collections
import copy
import os
import re
import subprocess
import sys
from types import SimpleNamespace

import pytest
import torch
from hidden_names import SOURCE, hidden, load, names_of_import
from kit import ROOT, final_state, history, write_frames
from offenders import assert_no_offenders, place
from torch.nn.parallel import DistributedDataParallel
from torch.utils import _pytree
from torch.utils.data import DataLoader

import vsr
from vsr.data.loading.workers import WatchedLoader
from vsr.ops import winograd
from vsr.utils import plain_trees, torch_private

NAMES = names_of_import()
PRIVATE = re.compile(r"\._[a-zA-Z]")
OF_TORCHVISION = "torch.ops.torchvision._deform_conv2d_backward"  # its caller has a substitute


def warnings_of(caplog):
    return [record.getMessage() for record in caplog.records if "lacks the private" in record.getMessage()]


def names_of_pytorch(tree):
    """Yield the line and the full name of each import from PyTorch, and of each attribute of what was imported."""
    imported = {"torch": "torch"}
    for node in ast.walk(tree):
        if isinstance(node, ast.Import | ast.ImportFrom):
            prefix = f"{node.module}." if isinstance(node, ast.ImportFrom) else ""
            for alias in node.names:
                if (name := prefix + alias.name).startswith("torch."):
                    imported[alias.asname or alias.name] = name
                    yield node.lineno, name
        elif isinstance(node, ast.Attribute) and node.attr.startswith("_"):
            root, _, rest = ast.unparse(node).partition(".")
            if root in imported:
                yield node.lineno, f"{imported[root]}.{rest}"


@pytest.mark.slow
def test_only_one_module_takes_private_names():
    offenders = [
        f"{place(path, line)}: {name}"
        for path in sorted(set((ROOT / "vsr").rglob("*.py")) - {SOURCE})
        for line, name in names_of_pytorch(ast.parse(path.read_text(encoding="utf-8")))
        if PRIVATE.search(name) and name != OF_TORCHVISION
    ]
    assert_no_offenders("A private name of PyTorch comes from vsr/utils/torch_private.py", offenders)


def test_the_installed_pytorch_has_every_name(caplog):
    private = load()
    private.warn_of_missing()
    private.has_mkldnn_bfloat16()
    assert private.knows_definition(winograd.conv_op)
    assert private.knows_padding(torch.nn.functional.avg_pool2d(torch.ones(1, 2, 2, requires_grad=True), 2).grad_fn)
    assert hasattr(DistributedDataParallel, "_sync_buffers")
    assert warnings_of(caplog) == []


@pytest.mark.parametrize("path", NAMES)
def test_a_missing_name_gives_one_warning(path, caplog):
    with hidden(path):
        private = load()
    assert warnings_of(caplog) == []  # workers import the module, too
    private.warn_of_missing()
    private.warn_of_missing()
    (warning,) = warnings_of(caplog)
    assert f"the private {path.replace(':', '.')}, so " in warning


@pytest.mark.parametrize(
    ("path", "question"),
    [
        ("torch._C:_are_functorch_transforms_active", "are_functorch_transforms_active"),
        ("torch.utils._python_dispatch:_get_current_dispatch_mode_stack", "may_count_flops"),
        ("torch.autograd.forward_ad:_current_level", "may_take_forward_derivatives"),
        ("torch.nn.modules.module:_has_any_global_hook", "has_any_global_hook"),
        ("torch.nn.modules.module:_global_forward_hooks", "may_have_global_forward_hook"),
        ("torch.nn.modules.module:_global_forward_pre_hooks", "may_have_global_forward_hook"),
    ],
)
def test_a_call_counts_as_watched_if_that_is_unknown(path, question):
    assert not getattr(torch_private, question)()
    with hidden(path):
        assert getattr(load(), question)()


@pytest.mark.parametrize(
    ("function", "thing", "expected"),
    [
        ("knows_padding", object(), False),
        ("knows_definition", object(), False),
        ("knows_workers", object(), False),
        ("sync_buffers", object(), None),
        ("expressions_of", SimpleNamespace(expr=4), (4,)),
    ],
)
def test_a_missing_attribute_gives_one_warning(function, thing, expected, caplog):
    ask = getattr(load(), function)
    assert ask(thing) == ask(thing) == expected
    assert len(warnings_of(caplog)) == 1


@pytest.mark.slow
def test_names_that_are_taken_late_give_one_warning_each(caplog):
    private = load()
    private.compiler_settings(recompile_limit=8)
    assert warnings_of(caplog) == []
    with hidden("torch._dynamo:config", "torch:ops.mkldnn._is_mkldnn_bf16_supported"):
        for _ in range(2):
            private.compiler_settings(recompile_limit=8)
            assert not private.has_mkldnn_bfloat16()
    assert len(warnings_of(caplog)) == 1 + torch.backends.mkldnn.is_available()


@pytest.mark.parametrize("path", [path for path in NAMES if "_foreach_" in path])
def test_a_loop_computes_what_foreach_computes(path):
    method = path.removeprefix("torch:_foreach_")
    tensors = [torch.tensor([-1.0, 2.0]), torch.tensor([[0.25]])]
    others = [torch.tensor([3.0, 5.0]), torch.tensor([[-7.0]])]
    arguments = {
        "add_": [others], "sub": [others], "copy_": [tuple(others)], "lerp": [others, 0.25], "mul_": [0.5],
        "div_": [torch.tensor(4.0)], "clamp_min_": [0.5], "clamp_max_": [0.5], "norm": [], "sign": [], "zero_": [],
    }[method]  # fmt: skip
    with hidden(path):
        loop = getattr(load(), f"foreach_{method}")
    expected, got = copy.deepcopy(tensors), copy.deepcopy(tensors)
    results = getattr(torch, f"_foreach_{method}")(expected, *arguments), loop(got, *arguments)
    torch.testing.assert_close(got, expected)
    if not method.endswith("_"):
        torch.testing.assert_close(*results)


@pytest.mark.parametrize("first", [8.0, 2e38])
def test_the_loss_scale_changes_as_by_pytorchs_operator(first):
    with hidden("torch:_amp_update_scale_"):
        substitute = load().amp_update_scale_
    expected = torch.tensor(first), torch.tensor(0, dtype=torch.int32)
    got = copy.deepcopy(expected)
    for overflow in torch.tensor([0.0, 0, 0, 1, 0, 1, 1, 0, 0]):
        torch._amp_update_scale_(*expected, overflow, 2.0, 0.5, 2)
        substitute(*got, overflow, 2.0, 0.5, 2)
        torch.testing.assert_close(got, expected)


def test_plain_trees_agree_with_pytorchs():
    pair = collections.namedtuple("pair", "left right")
    tree = {"b": [1, (2, None)], "a": pair(3, collections.OrderedDict(c="text")), "empty": []}
    leaves, layout = plain_trees.tree_flatten(tree)
    assert leaves == plain_trees.tree_leaves(tree) == _pytree.tree_leaves(tree)
    assert repr(plain_trees.tree_unflatten(leaves, layout)) == repr(tree)
    assert plain_trees.tree_map_only(int, str, tree) == _pytree.tree_map_only(int, str, tree)
    assert plain_trees.tree_map(slice, tree, tree) == _pytree.tree_map(slice, tree, tree)


@pytest.mark.slow
def test_workers_load_and_stop_without_being_watched(monkeypatch):
    assert torch_private.knows_workers(iter(DataLoader(range(1), num_workers=1)))
    monkeypatch.setattr(torch_private, "knows_workers", lambda batches: False)
    loader = WatchedLoader(range(4), key="train", num_workers=1, timeout=60, prefetch_factor=1, batch_size=2)
    batches = iter(loader)
    assert next(batches).tolist() == [0, 1]
    (worker,) = loader._running._workers
    batches.close()
    worker.join(timeout=60)
    assert not worker.is_alive()


WITHOUT_ALL = """
import sys
from hidden_names import hidden, names_of_import

with hidden(*names_of_import()):
    import vsr.utils.torch_private
from vsr.cli.main import main

commands = ["train -opt tiny.yml --set name=without", "test -opt experiments/without", "info -opt tiny.yml"]
sys.exit(any(main(command.split()) for command in commands))
"""
TINY = """
name: with
model_type: VideoModel
scale: 4
datasets:
  train: {name: a, type: VideoRecurrentTrainDataset, dataroot_gt: train, num_frame: 3, gt_size: 64,
          batch_size_per_gpu: 1, num_worker_per_gpu: 0}
  val: {name: b, type: VideoRecurrentTestDataset, dataroot_gt: val, num_worker_per_gpu: 0}
network_g: {type: RecurrentLKVSR, num_feat: 16, num_block: 1}
train:
  total_iter: 3
  losses: {pixel: {type: MSELoss}}
  optim_g: {type: SGD, lr: 0.1}
  clip_grad: {norm: 0.01, value: 0.001}
  ema_decay: 0.5
val:
  metrics: {psnr: {type: calculate_psnr}}
logger: {print_freq: 1, use_tb_logger: false}
"""


@pytest.mark.slow
def test_a_training_without_any_private_name_warns_and_learns_the_same(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for seed, part in enumerate(("train", "val")):
        write_frames(tmp_path / part / "clip", 3, (64, 64), seed=seed)
    (tmp_path / "tiny.yml").write_text(TINY, encoding="utf-8")
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join([str(ROOT), str(ROOT / "tests" / "support")])}
    command = [sys.executable, "-c", WITHOUT_ALL]
    ended = subprocess.run(command, env=environment, capture_output=True, text=True, check=False)
    assert ended.returncode == 0, ended.stderr
    assert re.search(r"parameters +[\d,]+ .*\n +multiply-adds +not counted", ended.stdout)
    vsr.train("tiny.yml")

    without, with_all = tmp_path / "experiments" / "without", tmp_path / "experiments" / "with"
    log = (without / "train.log").read_text(encoding="utf-8")
    for path in NAMES:
        name = re.compile(rf"{re.escape(path.replace(':', '.'))},")
        assert len(name.findall(log)) == len(name.findall(ended.stderr)) == 1, path
    assert len(history(without)) == 3
    torch.testing.assert_close(final_state(without, 3), final_state(with_all, 3))
