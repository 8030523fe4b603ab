"""vsr keeps a fork's own methods and values, and refuses what its train.py and its loader would add."""

import logging
from collections.abc import Iterator
from pathlib import Path

import pytest
import torch
from kit import history, run
from small_forks import COPY, OPTIONS, write_fork

from vsr.compat import basicsr
from vsr.compat.forks import unload_fork
from vsr.config import load_options
from vsr.config.load import check_left_out
from vsr.engine.train import train

OF_COPY = ["basicsr=copy", "train.scheduler={type: Halving, gamma: 0.5}", "train.mixing_augs={mixup: true}"]
DATASET, MODEL = "basicsr/data/pair_dataset.py", "basicsr/models/clean_model.py"
BASE = "basicsr/models/base_model.py"

USUAL_LOOP = """
opt['root_path'] = opt['img_path'] = root
opt['path']['resume_state'] = state
train_sampler = EnlargedSampler(train_set)
loader = DataLoader(train_set, collate_fn=None)
train_sampler.set_epoch(epoch)
train_data = prefetcher.next()
model.update_learning_rate(current_iter, warmup_iter=opt['train'].get('warmup_iter', -1))
model.feed_data(train_data, is_val=False)
model.optimize_parameters(current_iter, tb_logger)
log_vars.update(model.get_current_log())
count = len(list(model.net_g.parameters()))
model.save(epoch, current_iter)
model.method_of_another_class()
"""


@pytest.fixture(autouse=True)
def lab(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    monkeypatch.chdir(tmp_path)
    Path("lab.yml").write_text(OPTIONS, encoding="utf-8")
    yield tmp_path / "experiments" / "lab"
    unload_fork()


def write_copy(additions: dict[str, str]) -> None:
    """Write the small copy of BasicSR, with text at the end of some files."""
    write_fork(Path("copy"), COPY | {name: COPY.get(name, "") + text for name, text in additions.items()})


def warnings_for(additions: dict[str, str], caplog: pytest.LogCaptureFixture) -> str:
    write_copy(additions)
    options = load_options("lab.yml", OF_COPY)
    caplog.clear()
    check_left_out(options)
    return caplog.text


def test_the_usual_loop_gets_no_warning(caplog: pytest.LogCaptureFixture) -> None:
    assert not warnings_for({"basicsr/train.py": USUAL_LOOP}, caplog)


@pytest.mark.parametrize(
    ("line", "named"),
    [
        ("model.setup_schedulers()", "the call of model.setup_schedulers"),
        ("model.net_g.module.set_temperature(epoch)", "the call of model.net_g.module.set_temperature"),
        ("model.optimize_parameters(current_iter, epoch)", "epoch as an argument of optimize_parameters"),
        ("model.epoch = epoch", "the assignment to model.epoch"),
        ("train_loader.dataset.sigma += 1", "the assignment to train_loader.dataset.sigma"),
        ("opt['train']['weight'] = 2", "the assignment to opt['train']['weight']"),
        ("param_group['lr'] *= 0.5", "the assignment to param_group['lr']"),
        ("train_data['lq'], train_data['gt'] = cut(train_data)", "the change of train_data['lq']"),
        ("train_data = mixup(train_data)", "the change of train_data"),
        ("model.feed_data(mixup(train_data))", "the batch mixup(train_data)"),
        ("sampler = WeightedRandomSampler(weights, 9)", "WeightedRandomSampler"),
    ],
)
def test_an_addition_to_the_loop_is_named_with_its_line(
    line: str, named: str, caplog: pytest.LogCaptureFixture
) -> None:
    assert f"leaves out: {named} (line 16)" in warnings_for({"basicsr/train.py": USUAL_LOOP + line}, caplog)


@pytest.mark.parametrize("line", ["dict(collate_fn=pad)", "{'collate_fn': pad}", "arguments['collate_fn'] = pad"])
def test_a_collate_function_of_the_loader_is_named(line: str, caplog: pytest.LogCaptureFixture) -> None:
    loader = {"basicsr/data/__init__.py": f"def build_dataloader():\n    {line}\n"}
    assert "the collate function pad (line 2)" in warnings_for(loader, caplog)


def test_a_training_is_refused_for_the_loop_and_for_the_methods_of_the_data_set_that_it_uses() -> None:
    methods = {DATASET: "    as_collate_fn = set_epoch = print\n"}
    write_copy(methods | {"basicsr/train.py": "model.epoch = 1\ntrain_set.set_epoch(1)\n"})
    with pytest.raises(ValueError, match=r"model\.epoch \(line 2\); set_epoch of the data set \(line 3\)\. Move"):
        train(load_options("lab.yml", [*OF_COPY, "train.total_iter=1"]))
    train(load_options("lab.yml", [*OF_COPY, "train.total_iter=1", "accept=[left_out_code]"]))
    write_copy(methods | {"basicsr/train.py": USUAL_LOOP})
    train(load_options("lab.yml", [*OF_COPY, "train.total_iter=1", "name=healthy"]))


def test_tuples_reach_the_classes_also_in_a_resumed_run(lab: Path, caplog: pytest.LogCaptureFixture) -> None:
    check = "        assert repr(self.opt['sizes']) == '((2, 3), [4], 1000)', self.opt['sizes']\n"
    getitem = "    def __getitem__(self, index):\n"
    write_copy({MODEL: check})
    write_fork(Path("copy"), {DATASET: COPY[DATASET].replace(getitem, getitem + check)})
    sizes = "sizes: !!python/tuple [!!python/tuple [2, 3], [4], 1_000]"
    text = OPTIONS.replace("num_worker_per_gpu: 0", f"num_worker_per_gpu: 0, {sizes}")
    Path("lab.yml").write_text(f"{text}{sizes}\n", encoding="utf-8")
    train(load_options("lab.yml", [*OF_COPY, "train.total_iter=1"]))
    caplog.set_level("INFO", "vsr")
    train(load_options(lab / "options.yml", ["train.total_iter=2"]))
    changes = [message for message in caplog.messages if "since the state" in message]
    assert changes == ["since the state: train.total_iter was 1 and is 2 now; the last step was 1 and is 2 now"]


def test_a_copy_keeps_its_methods_and_their_arguments(lab: Path, caplog: pytest.LogCaptureFixture) -> None:
    methods = """
    def reduce_loss_dict(self, terms):
        return {"layers": self.layers}

    def update_learning_rate(self, current_iter):
        self.print_network(self.net_g, title="G")

    def print_network(self, net, title):
        self.layers = len(list(net.children()))
        import counter_of_operations
"""
    saving = """
        self.save_training_state(0, current_iter, best=True)
        torch.save({"own": current_iter}, self.opt["path"]["models"] + "/net_g_best.pth")
"""
    write_copy({BASE: methods, MODEL: saving})
    with caplog.at_level(logging.INFO):
        train(load_options("lab.yml", [*OF_COPY, "train.total_iter=2", "val.val_freq=1"]))
    assert history(lab)[2]["layers"] == 3
    assert "print_network failed: ModuleNotFoundError" in caplog.text
    assert torch.load(lab / "models/own_net_g_best.pth", weights_only=True) == {"own": 2}
    assert "params" in torch.load(lab / "models/net_g_best.pth", weights_only=True)


@pytest.mark.slow
def test_two_processes_log_the_means_that_the_copy_has_reduced(lab: Path) -> None:
    reducing = """
    def reduce_loss_dict(self, terms):
        value = torch.tensor(1.0 + self.opt["rank"])
        torch.distributed.reduce(value, dst=0)
        return {"mean": value.item() / 2 if self.opt["rank"] == 0 else 100.0}
"""
    write_copy({BASE: reducing})
    changes = [*OF_COPY[1:], "find_unused_parameters=true", f"path.experiments_root={lab.parent}", "train.total_iter=1"]
    files = ["-opt", str(Path("lab.yml").absolute()), "--basicsr", str(Path("copy").absolute())]
    status, output = run("train.py", *files, "--set", *changes, world=2)
    assert status == 0, output
    assert history(lab)[1]["mean"] == 1.5


def test_stochastic_depth_may_leave_the_kept_samples_unscaled() -> None:
    torch.manual_seed(0)
    assert basicsr.DropPath(0.5, scale_by_keep=False)(torch.ones(64, 1)).unique().tolist() == [0, 1]
