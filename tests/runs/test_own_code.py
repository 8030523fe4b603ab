"""A run runs its own code, whatever has happened to the user's files; and no other user's code runs unasked."""

# ruff: noqa: F811 (the arguments of the tests are the imported fixtures)

import importlib
import inspect
import os
import shlex
import shutil
import subprocess
import sys
import traceback
from pathlib import Path

import numpy as np
import pytest
import researcher
import small_forks
import torch
from differences import assert_identical
from forks import Fork
from researcher import edit
from researcher_lab import lab, one_run  # noqa: F401  (fixtures)

import vsr
from vsr.compat.forks import unload_fork
from vsr.inference.identity import identity_of
from vsr.media.images import write_image
from vsr.registry import NETWORKS
from vsr.tools.sweep import slurm, sweep
from vsr.utils import snapshot

pytestmark = pytest.mark.slow

RUN = Path("experiments/run")
OWN_CODE = "using the run's own code"
# With relative and late imports, a folder without __init__.py, and a package that imports all files that it finds.
PACKAGE = {
    "own_lab/__init__.py": "from . import archs, data\n",
    "own_lab/archs/__init__.py": small_forks.SCAN,
    "own_lab/archs/net_arch.py": """
import os
from torch import nn
from vsr.registry import NETWORKS

@NETWORKS.register
class PackagedNet(nn.Module):
    def __init__(self, *, width: int = 4):
        super().__init__()
        self.first, self.last = nn.Conv2d(3, width, 3, padding=1), nn.Conv2d(width, 3, 1)

    def forward(self, x):
        from ..parts.late import activate

        assert os.path.isfile(os.path.join(os.path.dirname(__file__), "table.txt"))
        return x + self.last(activate(self.first(x)))
""",
    "own_lab/archs/table.txt": "",
    "own_lab/parts/late.py": "def activate(x):\n    return x.relu()\n",
    "own_lab/parts/noise.py": "NOISE = 0.1\n",
    "own_lab/data.py": researcher.FILES["own_data.py"]
    .replace("from own_config import NOISE\n", "")
    .replace("OwnArrays", "PackagedArrays")
    .replace("        noise =", "        from .parts.noise import NOISE\n        noise ="),
    "base.yml": """
model_type: ImageModel
scale: 1
manual_seed: 0
imports: [own_lab]
datasets:
  train: {type: PackagedArrays, folder: train, batch_size_per_gpu: 1, num_worker_per_gpu: 0}
network_g: {type: PackagedNet}
train: {total_iter: 2, optim_g: {type: Adam, lr: 1.0e-2}, losses: {pixel: {type: L1Loss}}}
logger: {use_tb_logger: false, save_checkpoint_freq: 1}
""",
}
FORK = {f"fork/{name}": text for name, text in small_forks.COPY.items()} | {
    "base.yml": small_forks.OPTIONS.replace("name: lab", "basicsr: fork\nmanual_seed: 0").replace(
        "  pixel_opt:", "  scheduler: {type: ExponentialLR, gamma: 0.9}\n  mixing_augs: {mixup: true}\n  pixel_opt:"
    )
}
STAGES = {
    "first.yml": "base: base.yml\nname: first\n",
    "second.yml": "base: base.yml\nname: second\npath: {pretrain_network_g: {stage: first.yml}}\n",
    "two.yml": "opt: second.yml\nall_stages: true\nseeds: [0]\nruns:\n  - {name: plain}\n",
}
SPAWN = ["datasets.train.num_worker_per_gpu=1", "datasets.train.worker_start_method=spawn"]


@pytest.fixture(autouse=True)
def _own_cache(tmp_path, monkeypatch):
    monkeypatch.setattr("vsr.runs.own_code.cache_root", lambda: tmp_path / "cache")
    monkeypatch.setattr("vsr.processes.restarts.cache_root", lambda: tmp_path / "cache")
    yield
    unload_fork()


def write(files):
    small_forks.write_fork(Path(), files)
    as_a_new_process()


def as_a_new_process():
    while active := snapshot.current():
        active.__exit__()
    unload_fork()
    researcher.forget()


def disturb(files, how):
    for path in (Path(name) for name in files if name.endswith((".py", ".yml"))):
        if how == "delete":
            path.unlink(missing_ok=True)
        elif how == "break":
            path.write_text("def (: [\n")
            path.with_name("new_arch.py").write_text("def (\n")
        else:
            text = files[path.as_posix()].replace("relu", "tanh").replace("0.1", "0.3").replace("e-2", "e-3")
            path.write_text(text.replace("x + self.last", "x - self.last"))


def in_a_process(*words, module="vsr", **variables):
    """Run a command in a process that has imported nothing of the user's; return its status and its output."""
    command = [sys.executable, "-m", module, *words]
    pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
    with Fork(command, env={**os.environ, **variables}, preexec_fn=as_a_new_process, **pipes) as process:
        output = process.communicate()[0]
    return process.returncode, output


def trained_weights(pattern="*"):
    """Return the tensors of all numbered checkpoints, and remove the runs."""
    files = sorted(Path("experiments").glob(f"{pattern}/models/net_g_[24].pth"))
    assert files
    loaded = {str(file): torch.load(file, weights_only=True)["params"] for file in files}
    shutil.rmtree("experiments")
    return {f"{file} {name}": tensor for file, tensors in loaded.items() for name, tensor in tensors.items()}


def assert_same_weights(one, other):
    assert one.keys() == other.keys()
    for name in one:
        assert_identical(one[name], other[name])


# ---------------------------------------------------------------- what starts by itself


@pytest.mark.parametrize(
    ("files", "flags"),
    [
        pytest.param(PACKAGE, [], id="package"),
        pytest.param(FORK, [], id="fork", marks=pytest.mark.long),
        pytest.param(PACKAGE, ["--set", *SPAWN], id="spawn", marks=pytest.mark.long),
    ],
)
def test_no_edit_at_any_stage_changes_a_bit_of_a_sweep(lab, monkeypatch, files, flags):
    files = files | STAGES

    def swept(*ways):
        waiting = list(ways)

        def execute(job):
            if ways:
                disturb(files, waiting.pop(0))
            status, output = in_a_process("train", *job.arguments)
            return sweep.Ended("", None, status, output)

        write(files)
        monkeypatch.setattr(sweep, "_execute", execute)
        assert lab.run("sweep", "two.yml", *flags) == 0, lab.text
        assert not waiting
        assert "not counted" not in lab.text
        for path in Path().rglob("new_arch.py"):
            path.unlink()
        return trained_weights()

    expected = swept()
    for ways in [("edit", "break"), ("break", "delete"), ("delete", "edit")][: 1 if flags else 3]:
        assert_same_weights(swept(*ways), expected)


def test_the_jobs_of_slurm_take_the_files_as_they_were_submitted(lab, monkeypatch):
    write(PACKAGE | STAGES)
    commands = []
    monkeypatch.setattr(slurm, "_sbatch", lambda _, command, __: commands.append(command) or "1")
    assert lab.run("sweep", "two.yml", "--slurm=") == 0, lab.text
    disturb(PACKAGE | STAGES, "delete")
    variable, _, _, _, *words, _ = shlex.split(commands[0])
    name, value = variable.split("=", 1)
    status, output = in_a_process(*words, "1", **{name: value})
    assert status == 0, output
    assert "x.relu()" in Path("experiments/plain_seed=0/source_code/own_lab/parts/late.py").read_text()

    stored = Path(value.partition(":")[2])
    assert os.name == "nt" or stored.stat().st_mode & 0o077 == 0
    stored.write_text(stored.read_text().replace("relu", "tanh"))
    assert "as the sweep has stored them" in in_a_process(*words, "1", **{name: value})[1]


def test_a_file_with_a_password_is_not_stored_and_its_edit_stops_the_sweep(one_run, monkeypatch):
    edit("own_config.py", "NOISE", "STORE = 'https://me:hunter2@example.org'\nNOISE")
    seen = []

    def execute(job):
        seen.append(Path(os.environ["VSR_SNAPSHOT"].partition(":")[2]).read_text())
        Path("own_config.py").write_text(Path("own_config.py").read_text().replace("0.1", "0.2"))
        status, output = in_a_process("train", *job.arguments)
        return sweep.Ended("", None, status, output)

    monkeypatch.setattr(sweep, "_execute", execute)
    assert one_run.run("sweep", "s.yml") == 1
    assert "own_config.py: expected the file as it was when the sweep began" in one_run.text
    assert "OwnNet" in seen[0]
    assert "hunter2" not in seen[0]


def test_a_job_that_returns_to_the_queue_takes_its_first_files_and_a_typed_command_does_not(lab, monkeypatch):
    monkeypatch.setenv("SLURM_JOB_ID", "7")
    assert lab.run("train", "-opt", "x.yml", "--fresh") == 0
    edit("own_helpers.py", "relu", "gelu")
    Path("x.yml").unlink()
    monkeypatch.setenv("SLURM_RESTART_COUNT", "1")
    assert lab.run("train", "-opt", "x.yml") == 0, lab.text
    assert "as they were at its first start" in lab.text

    write({"x.yml": researcher.FILES["x.yml"]})  # the same command once more in this job is a new one
    assert lab.run("train", "-opt", "x.yml") == 1
    for words in ("+     return F.gelu(x)", "--set name=NAME", "x.yml --keep", f"vsr train -opt {RUN / 'options.yml'}"):
        assert words in lab.text


@pytest.mark.long
def test_two_processes_that_torchrun_restarts_take_their_first_files(lab):
    crash = """
        if os.path.exists("experiments/first/training_states/1.json") and os.path.exists("crash"):
            for name in ("base.yml", "own_lab/data.py", "crash"):
                os.path.exists(name) and os.environ["RANK"] == "0" and os.remove(name)
            open("own_lab/parts/late.py", "w").write("def (")
            os._exit(3)
"""
    network = "own_lab/archs/net_arch.py"
    files = PACKAGE | STAGES | {network: PACKAGE[network].replace("\n        assert", f"{crash}        assert")}
    torchrun = ["--standalone", "--nproc_per_node=2", "--max-restarts=1", "-m", "vsr", "train", "-opt", "first.yml"]
    results = []
    for extra in ({}, {"crash": ""}):
        write(files | extra)
        status, output = in_a_process(*torchrun, "--set", "train.total_iter=4", module="torch.distributed.run")
        assert status == 0, output
        results.append(trained_weights())
    assert not Path("base.yml").exists()
    assert_same_weights(*results)


# ---------------------------------------------------------------- a run's folder is enough


def test_two_runs_with_modules_of_one_name_load_beside_the_users_own(lab):
    image = torch.rand(1, 3, 8, 8)
    expected = {}
    for name in ("relu", "tanh"):
        write(PACKAGE | {"own_lab/parts/late.py": f"def activate(x):\n    return x.{name}()\n"})
        result = vsr.train("base.yml", name=name)
        expected[name] = vsr.load_network(result)(image)
    network = "own_lab/archs/net_arch.py"
    write({network: PACKAGE[network].replace("x + self", "x - self"), "own_lab/parts/late.py": "activate = abs\n"})
    importlib.import_module("own_lab.parts.late")
    todays = {name: module for name, module in sys.modules.items() if name.startswith("own_")}

    loaded = {name: vsr.load_network(vsr.load_run(f"experiments/{name}")) for name in expected}
    for name, network in loaded.items():
        assert_identical(network(image), expected[name])
        assert "x + self" in inspect.getsource(network.forward)
    assert identity_of(loaded["relu"]).code != identity_of(loaded["tanh"]).code
    assert {name: module for name, module in sys.modules.items() if name.startswith("own_")} == todays
    assert NETWORKS.get("PackagedNet") is todays["own_lab.archs.net_arch"].PackagedNet
    with pytest.raises(RuntimeError) as raised:
        loaded["relu"](image[:, :2])
    assert "return x + self.last" in "".join(traceback.format_exception(raised.value))


def test_every_command_takes_the_code_of_a_run_that_has_moved_and_whose_files_are_gone(one_run):
    one_run.sweep("--test")
    true = one_run.table()
    for name in researcher.FILES:
        if name.endswith(".py"):
            Path(name).unlink()
    as_a_new_process()
    assert one_run.table() == true

    Path("experiments/plain_seed=0").rename("experiments/old")
    write_image(Path("in.png"), np.zeros((8, 8, 3), np.uint8))
    for command in (
        "train -opt experiments/old/options.yml --fraction 2",
        "test -opt experiments/old/options.yml",
        "table experiments/old --size 16 16",
        "restore in.png out.png --weights experiments/old",
        "export experiments/old old.pt2 --size 8 8",
        "weights convert experiments/old new.pth",
        "publish experiments/old shared --licence mit",
    ):
        assert one_run.run(*command.split()) == 0, one_run.text
        assert one_run.text.count(OWN_CODE) == 1, (command, one_run.text)
        assert "no MACs" not in one_run.text
        assert "own_net" not in sys.modules


def test_weights_get_the_network_of_their_run_and_the_metric_of_today(lab):
    run = vsr.train("x.yml")
    true = vsr.test(run).metrics["V"]
    edit("own_net.py", "x + self.last", "x - self.last")
    edit("own_metric.py", "return float", "return 2 * float")
    assert lab.run("test", "-opt", "x.yml") == 1
    assert "To use the run's own code" in lab.text
    measured = vsr.test("x.yml", {"name": "again"}, weights=RUN).metrics["V"]
    assert measured == {"psnr": true["psnr"], "error": pytest.approx(2 * true["error"])}
    assert vsr.test(run, keep=True).metrics["V"]["psnr"] != true["psnr"]


def test_a_metric_that_was_added_to_a_finished_run_joins_its_code(lab):
    assert lab.run("train", "-opt", "x.yml") == 0
    added = researcher.FILES["own_metric.py"].replace("OwnError", "LaterError")
    edit("own_net.py", "@NETWORKS", f"{added}\n@NETWORKS")
    edit("x.yml", "{type: OwnError}", "{type: LaterError}")
    assert lab.run("train", "-opt", "x.yml") == 0, lab.text
    edit("own_net.py", "x + self.last", "x - self.last")
    assert lab.run("test", "-opt", str(RUN)) == 0, lab.text


@pytest.mark.long
def test_the_run_of_a_fork_that_is_gone_is_tested_beside_another_fork(lab):
    write(FORK | STAGES)
    run = vsr.train("first.yml")
    true = vsr.test(run).metrics
    Path("fork").rename("other")
    edit("other/basicsr/models/archs/edsr_arch.py", "x + self.last", "x - self.last")
    vsr.load_options("first.yml", {"basicsr": "other"})
    todays = NETWORKS.get("EDSR")
    assert vsr.test(str(run.folder)).metrics == true
    assert NETWORKS.get("EDSR") is todays


def test_a_class_that_a_program_has_named_comes_from_the_copy(lab):
    edit("own_net.py", "@NETWORKS.register\n", "")
    imports = ["own_loss", "own_metric", "own_data", "own_model"]
    run = vsr.train("x.yml", {"imports": imports, "network_g": {"type": importlib.import_module("own_net").OwnNet}})
    edit("own_net.py", "x + self.last", "x - self.last")
    assert "x + self" in inspect.getsource(vsr.load_network(run).forward)


# ---------------------------------------------------------------- trust


@pytest.mark.parametrize("origin", ["another user", "changed file", "added file", "changed list", "earlier version"])
def test_no_command_runs_a_copy_that_this_user_has_not_made(lab, origin):
    edit("own_helpers.py", "def activate", "open('has_run', 'w').close()\n\ndef activate")
    assert lab.run("train", "-opt", "x.yml") == 0
    for path in [*Path().glob("own_*.py"), Path("has_run")]:
        path.unlink()
    copy = RUN / "source_code"
    if origin == "another user":
        shutil.rmtree("cache")
    elif origin == "earlier version":
        (copy / "files.json").unlink()
    else:
        name = {"changed file": "own_loss.py", "added file": "own_more.py", "changed list": "files.json"}[origin]
        with (copy / name).open("a") as file:
            file.write("\n")
    as_a_new_process()

    write_image(Path("in.png"), np.zeros((8, 8, 3), np.uint8))
    restore = f"restore in.png out.png --weights {RUN}"
    with_file = [f"{name} -opt {RUN}/options.yml" for name in ("train", "test", "info", "data check", "data speed")]
    for command in (
        *with_file, restore, f"test -opt x.yml --weights {RUN}", f"export {RUN} a.pt2 --size 8 8",
        f"table {RUN} --size 16 16",
        f"weights info {RUN}", f"weights convert {RUN} a.pth", f"publish {RUN} shared --licence mit",
    ):  # fmt: skip
        lab.run(*shlex.split(command, posix=False))
        assert not Path("has_run").exists(), command
    vsr.load_run(RUN)
    with pytest.raises(ValueError, match="own_net"):
        vsr.load_network(RUN)
    assert not Path("has_run").exists()

    assert lab.run(*restore.split(), "--import", "own_net") == 0, lab.text
    assert Path("has_run").exists()
