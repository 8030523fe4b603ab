"""Several machines, each with its own torchrun and folder: they compute one run, or report why they cannot."""

import json
import re
import shutil
import time
from pathlib import Path

import cv2
import numpy as np
import pytest
import torch
from kit import ROOT, assert_same_run
from two_machines import (
    TEST,
    TRAIN,
    VSR,
    edit,
    free_port,
    project,
    run,
    started,
    succeed,
    torchrun,
    two_copies,
    wait_for,
)

from vsr.cli.main import main

pytestmark = [pytest.mark.fault, pytest.mark.slow]
RUN = Path("experiments/run")


@pytest.fixture(scope="module")
def undisturbed(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """Return the run folder of two equal machines with a shared folder."""
    machines = two_copies(tmp_path_factory.mktemp("undisturbed"))
    output = succeed(machines, *TRAIN)
    assert "not shared" not in output
    return machines[0] / RUN


def refusal(machines: tuple[Path, Path], *arguments: str, **named: object) -> str:
    """Return the error of a start that both machines must refuse, and only rank 0 must report."""
    first, second = run(machines, *arguments, **named)
    assert 0 not in (first.status, second.status), first.output
    logged = r"(?m)^\d\d:\d\d:\d\d (?:\[rank 1\] )?error: "  # torchrun repeats it at its end
    assert [len(re.findall(logged, each.output)) for each in (first, second)] == [1, 0], first.output + second.output
    assert "step 1/" not in first.output
    return re.split(logged, first.output)[1]


# ---- the check at the start ---------------------------------------------------------------------


def test_other_options_and_then_other_code_are_named(tmp_path: Path) -> None:
    machines = _, second = two_copies(tmp_path)
    edit(second / "lab.py", "nn.ReLU()", "nn.Tanh()")
    changes = ["--set", "train.losses.pixel.type=MSELoss", "logger.print_freq=2"]
    error = refusal(machines, *TRAIN, "--fresh", second=changes)
    assert "(rank 1):" in error
    assert "train.losses.pixel.type is MSELoss, but L1Loss on rank 0" in error
    assert "logger.print_freq is 2, but 1 on rank 0" in error
    assert re.search(r"- .*nn\.ReLU\(\).*\n.*\+ .*nn\.Tanh\(\)", refusal(machines, *TRAIN, by_srun=True))
    assert not (second / RUN).exists()


def test_missing_pictures_and_other_bytes_of_the_same_size_are_named(tmp_path: Path) -> None:
    machines = _, second = two_copies(tmp_path)
    (second / "train/0003.png").unlink()
    for number, folder in enumerate(machines):
        cv2.imwrite(str(folder / "val/extra.bmp"), np.full((32, 32, 3), 100 + number, np.uint8))
    error = refusal(machines, *TRAIN, by_srun=True)
    assert "datasets.train is not that of rank 0: 3 samples now, 4 before; 1 file is gone (gt/0003.png)" in error
    assert "datasets.val is not that of rank 0: 1 file is of other content (gt/extra.bmp)" in error


OWN_SET = """
import numpy
from vsr.registry import DATASETS

@DATASETS.register
class Own:
    def __init__(self, *, file: str):
        self.pictures = numpy.load(file)
    def __len__(self):
        return len(self.pictures)
    def __getitem__(self, index):
        return {"gt": self.pictures[index], "lq": self.pictures[index][:, ::2, ::2].copy()}
"""


@pytest.mark.long
def test_a_set_that_lists_no_files_is_compared_by_those_that_it_names(tmp_path: Path) -> None:
    machines = two_copies(tmp_path)
    pictures = np.random.default_rng(0).random((3, 3, 16, 16), np.float32)
    for folder in machines:
        (folder / "own.py").write_text(OWN_SET)
        np.save(folder / "all.npy", pictures)
        pictures[2] = pictures[2, ::-1].copy()  # BGR has the same sum and norm
    changes = ["imports=[lab, own]", "datasets.train={type: Own, file: all.npy, num_worker_per_gpu: 0}"]
    error = refusal(machines, *TRAIN, "--set", *changes, by_srun=True)
    assert "datasets.train.file names another file than on rank 0" in error


@pytest.mark.parametrize("command", [TRAIN, TEST], ids=["train", "test"])
def test_other_weights_of_the_same_name_are_named(tmp_path: Path, undisturbed: Path, command: tuple[str, ...]) -> None:
    machines = two_copies(tmp_path)
    weights = torch.load(undisturbed / "models/net_g_8.pth", weights_only=True)["params"]
    for folder in machines:
        torch.save({"params": weights}, folder / "start.pth")
        weights["body.2.bias"] += 0.01
    error = refusal(machines, *command, "--set", "path.pretrain_network_g=start.pth", by_srun=True)
    assert "path.pretrain_network_g names another file than on rank 0" in error


@pytest.mark.long
def test_another_version_is_named(tmp_path: Path) -> None:
    machines = _, second = two_copies(tmp_path)
    with (second / "lab.py").open("a") as file:
        file.write("from vsr.engine.machines import agreement\nagreement.__version__ = '0.1.0'\n")
    assert "the version of vsr is 0.1.0, but " in refusal(machines, *TRAIN, by_srun=True)


@pytest.mark.long
def test_another_commit_of_the_same_version_is_named(tmp_path: Path) -> None:
    machines = two_copies(tmp_path)
    for number, folder in enumerate(machines):
        shutil.copytree(ROOT / "vsr", folder / "vsr")  # python -m looks in the current folder first
        with (folder / "vsr/engine/steps.py").open("a") as file:
            file.write(f"COMMIT = {number}\n")
    error = refusal(machines, *TRAIN, by_srun=True, NEW_PYTHON="1")
    assert "vsr itself is of another commit, or was edited" in error


def test_comments_places_and_logs_may_differ(tmp_path: Path, undisturbed: Path) -> None:
    machines = first, second = two_copies(tmp_path)
    edit(second / "lab.py", "    has_trained = False", '    """Mine."""\n    has_trained   = False  # yet')
    (second / "train").rename(second / "moved")
    changes = ["datasets.train.dataroot_gt=moved", "datasets.val.timeout=99", "logger.keep_last=3"]
    succeed(machines, *TRAIN, second=["--set", *changes])
    assert_same_run(first / RUN, undisturbed, 8)


def test_the_same_pictures_in_other_files_cost_one_flag(tmp_path: Path, undisturbed: Path) -> None:
    machines = first, second = two_copies(tmp_path)
    assert main(["data", "lmdb", str(second / "train")]) == 0
    succeed(machines, *TRAIN, "--keep", second=["--set", "datasets.train.dataroot_gt=train.lmdb"])
    assert_same_run(first / RUN, undisturbed, 8)


@pytest.mark.long
def test_initial_weights_that_no_seed_fixes_are_those_of_rank_0(tmp_path: Path) -> None:
    machines = two_copies(tmp_path)
    for folder in machines:
        edit(
            folder / "lab.py",
            "\n    def forward",
            "        self.body[2].bias.data += os.urandom(4)[0] / 1e4 + time.time() % 1 / 1e2\n\n    def forward",
        )
    succeed(machines, *TRAIN, by_srun=True)


def test_other_frames_of_another_program_are_named(tmp_path: Path) -> None:
    machines = _, second = two_copies(tmp_path)
    for folder in machines:
        shutil.copytree(folder / "val", folder / "theirs")
    shutil.copy(second / "train/0001.png", second / "theirs")
    error = refusal(machines, *TEST, "--restored", "theirs", by_srun=True)
    assert "--restored is not that of rank 0: 0001.png" in error


LIBRARY = """
import os, vsr
trained = vsr.train("x.yml")
print("psnr", vsr.test("x.yml").metrics["V"]["psnr"] == trained.metrics["V"]["psnr"])
try:
    vsr.train("x.yml", {"manual_seed": int(os.environ["RANK"])})
except ValueError as error:
    print("caught", error)
"""


@pytest.mark.long
def test_library_calls_work_without_a_shared_folder_and_raise_a_difference(tmp_path: Path) -> None:
    machines = two_copies(tmp_path, shared=False)
    for folder in machines:
        (folder / "program.py").write_text(LIBRARY)
    for ended in run(machines, program=["program.py"]):
        assert ended.status == 0, ended.output
        assert "psnr True" in ended.output
        assert "manual_seed is 1, but 0 on rank 0" in ended.output.partition("caught")[2]


# ---- without a shared folder --------------------------------------------------------------------


def test_a_run_without_a_shared_folder_resumes_and_is_tested_with_all_pictures(
    tmp_path: Path, undisturbed: Path
) -> None:
    machines = first, second = two_copies(tmp_path, shared=False)
    for folder in machines:
        (folder / "in_step_4").write_text("stop")
    output = succeed(machines, *TRAIN)
    assert re.search(r"the run folder \S+ is not shared with \S+ \(rank 1\)", output.partition("step 1/")[0])

    assert "expected the newest state of the run on rank 0" in refusal((second, first), *TRAIN, by_srun=True)
    assert "continuing after step 4" in succeed(machines, *TRAIN, "--set", "val.save_img=true", by_srun=True)
    assert_same_run(first / RUN, undisturbed, 8)
    assert len(list((first / RUN / "visualization").rglob("*.png"))) == 4

    succeed(machines, *TEST, by_srun=True)
    assert len(list((first / "results/run/visualization").rglob("*.png"))) == 4
    assert not [path for name in ("results", "experiments") for path in (second / name).rglob("*.png")]
    tested = (first / "results/run/V.csv").read_text().splitlines()
    validated = (first / RUN / "validation/V.csv").read_text().splitlines()
    assert [line.rpartition(",")[0] for line in tested] == validated  # without the column of the fingerprint


@pytest.mark.long
def test_a_machine_that_has_only_helped_does_not_begin_the_run_again(tmp_path: Path) -> None:
    first, second = two_copies(tmp_path, shared=False)
    third, _ = two_copies(tmp_path / "new", shared=False)
    succeed((first, second), *TRAIN, by_srun=True)
    ended, _ = run((second, third), *TRAIN, by_srun=True)
    assert ended.status == 1
    assert re.search(rf"but they are in \S+:{re.escape(str(first / RUN))}, which is not shared", ended.output)
    succeed((second, first), *TRAIN, "--fresh", "--set", "train.total_iter=2", by_srun=True)
    assert "continuing after step 2" in succeed((second, first), *TRAIN, by_srun=True)


@pytest.mark.long
def test_a_finished_run_without_states_is_measured_again_without_a_shared_folder(tmp_path: Path) -> None:
    machines = first, _ = two_copies(tmp_path, shared=False)
    succeed(machines, *TRAIN, by_srun=True)
    shutil.rmtree(first / RUN / "training_states")
    output = succeed(machines, *TRAIN, "--set", "val.metrics.psnr.crop_border=2", by_srun=True)
    assert "the best weights, of step 8, were measured again" in output
    assert (first / RUN / "models/net_g_best.pth").is_file()


@pytest.mark.long
def test_machines_of_two_processes_each(tmp_path: Path) -> None:
    machines = first, second = two_copies(tmp_path, shared=False)
    program = ["--nproc_per_node=2", *VSR]
    (second / "val/0003.png").rename(second / "kept.png")
    assert "(ranks 2 to 3):\n    datasets.val is not that of rank 0: 3" in refusal(machines, *TRAIN, program=program)
    (second / "kept.png").rename(second / "val/0003.png")
    (first / "in_step_4").write_text("taken back")
    _, staying = run(machines, *TRAIN, program=program)
    assert len(re.findall(r"\[rank \d\] \S+ \(ranks 0 to 1\) got a signal", staying.output)) == 1
    assert "continuing after step" in succeed(machines, *TRAIN, "--set", "val.save_img=true", program=program)
    assert len(list((first / RUN / "visualization").rglob("*.png"))) == 4


def test_all_stages_train_alike_with_and_without_a_shared_folder(tmp_path: Path) -> None:
    roots = []
    for shared in (True, False):
        machines = two_copies(tmp_path / str(shared), shared=shared)
        for folder in machines:
            (folder / "y.yml").write_text("base: x.yml\nname: second\npath: {pretrain_network_g: {stage: x.yml}}\n")
        output = succeed(machines, "train", "-opt", "y.yml", "--all-stages", by_srun=True)
        assert "verdict: psnr" in output
        roots.append(machines[0] / "experiments/second")
    assert_same_run(*roots, 8)
    starts = [json.loads((root / "validation.json").read_text())["start"] for root in roots]
    assert starts[0] == starts[1]


def test_a_folder_that_shows_new_files_late_counts_as_shared(tmp_path: Path) -> None:
    machines = first, second = two_copies(tmp_path, shared=False)
    with started(machines, *TRAIN, by_srun=True, LATENESS="60") as (one, other):
        wait_for(lambda: any((first / RUN).glob(".*.tmp")), one)
        (second / "experiments").symlink_to(first / "experiments", target_is_directory=True)
        assert (one.end().status, other.end().status) == (0, 0)
        assert "not shared" not in one.output


# ---- a machine is lost --------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("lost", "place"),
    [
        (1, "validation"),
        pytest.param(0, "step_4", marks=pytest.mark.long),
        pytest.param(0, "save", marks=pytest.mark.long),
        pytest.param(0, "validation", marks=pytest.mark.long),
        pytest.param(1, "step_4", marks=pytest.mark.long),
    ],
)
def test_a_lost_machine_ends_the_other(tmp_path: Path, undisturbed: Path, lost: int, place: str) -> None:
    machines = two_copies(tmp_path)
    (machines[lost] / f"in_{place}").write_text("lost")
    timeout = 6
    with started(machines, *TRAIN, "--set", f"dist.timeout={timeout}") as both:
        other = both[1 - lost]
        wait_for(lambda: not (machines[lost] / f"in_{place}").exists(), other)
        began = time.monotonic()
        wait_for(lambda: "another process of the run has ended, or does not answer" in other.output, other)
        assert time.monotonic() - began < 3 * timeout
        assert other.end().status == 1
    output = succeed(machines, *TRAIN, by_srun=True)
    assert lost == 0 or f"continuing after step {3 if place == 'step_4' else 8}" in output
    assert_same_run(machines[0] / RUN, undisturbed, 8)


@pytest.mark.long
def test_a_validation_that_is_slower_than_the_timeout_continues(tmp_path: Path) -> None:
    machines = _, second = two_copies(tmp_path)
    (second / "in_validation").write_text("8")
    succeed(machines, *TRAIN, "--set", "dist.timeout=6")


@pytest.mark.long
def test_a_process_that_is_blocked_by_the_folder_of_a_lost_machine_ends(tmp_path: Path) -> None:
    machines = first, _ = two_copies(tmp_path)
    (first / "in_save").write_text("1000")
    with started(machines, *TRAIN, "--set", "dist.timeout=6", by_srun=True) as (one, other):
        wait_for(lambda: not (first / "in_save").exists(), one)
        other.kill()
        ended = one.end()
    assert ended.status == 1
    assert "this one is still blocked" in ended.output


# ---- a machine is taken back --------------------------------------------------------------------


def test_only_the_machine_that_stays_changes_its_status(tmp_path: Path) -> None:
    machines = first, second = two_copies(tmp_path)
    (second / "in_step_4").write_text("taken back")
    staying, leaving = run(machines, *TRAIN)
    assert staying.status == 1
    assert re.search(r"exitcode\s*: 75", staying.output)
    assert "(rank 1) got a signal, and the run has stopped after step 4" in staying.output
    assert "got a signal, and" not in leaving.output
    assert json.loads((first / RUN / "PREEMPTED").read_text())["step"] == 4


def test_a_signal_to_one_task_of_srun_keeps_status_0(tmp_path: Path) -> None:
    machines = first, second = two_copies(tmp_path)
    (second / "in_step_4").write_text("stop")
    succeed(machines, *TRAIN, by_srun=True)
    assert (first / RUN / "PREEMPTED").exists()


@pytest.mark.long
def test_a_machine_comes_back_with_the_command_of_the_manual(tmp_path: Path, undisturbed: Path) -> None:
    first, second = two_copies(tmp_path)
    (second / "in_step_4").write_text("taken back")
    options = ["--nnodes=2", "--max-restarts=100", "--rdzv-backend=c10d", f"--rdzv-endpoint=127.0.0.1:{free_port()}"]
    machines = []

    def start(folder: Path, *, is_host: bool) -> None:
        own = [*options, f"--rdzv-conf=is_host={int(is_host)}"]
        machines.append(torchrun(folder, own, [*VSR, *TRAIN, "--fresh"], TORCH_DISABLE_SHARE_RDZV_TCP_STORE="1"))

    try:
        start(first, is_host=True)
        start(second, is_host=False)
        assert machines[1].end().status == 1
        start(second, is_host=False)
        assert (machines[0].end().status, machines[2].end().status) == (0, 0)
    finally:
        for machine in machines:
            machine.kill()
    assert "continuing after step 4" in (first / RUN / "train.log").read_text()
    assert [path.name for path in (first / "experiments").iterdir()] == ["run"]  # --fresh has applied only once
    assert_same_run(first / RUN, undisturbed, 8)


@pytest.mark.long
def test_three_machines_resume_bit_for_bit(tmp_path: Path) -> None:
    roots = []
    for name in ("whole", "stopped"):
        machines = [*two_copies(tmp_path / name), project(tmp_path / name / "c")]
        (machines[2] / "experiments").symlink_to(machines[0] / "experiments", target_is_directory=True)
        if name == "stopped":
            (machines[0] / "in_step_4").write_text("stop")
            succeed(machines, *TRAIN, by_srun=True)
        succeed(machines, *TRAIN, by_srun=True)
        roots.append(machines[0] / RUN)
    assert_same_run(*roots, 8)


# ---- the first cause ----------------------------------------------------------------------------


def test_a_mistake_of_one_machine_is_reported_on_both_at_once(tmp_path: Path) -> None:
    machines = _, second = two_copies(tmp_path)
    (second / "lab.py").unlink()
    ended = run(machines, *TRAIN, "--set", "dist.timeout=600")
    assert [each.status for each in ended] == [1, 1]
    assert re.search(r"\(rank 1\) could not start: .*No module named 'lab'", ended[0].output, re.DOTALL)
    assert re.search(r"\[rank 1\] error: .*No module named 'lab'", ended[1].output, re.DOTALL)


def test_a_mistake_of_all_machines_is_reported_once(tmp_path: Path) -> None:
    first, second = run(two_copies(tmp_path), *TRAIN, "--set", "train.total_itre=3", by_srun=True)
    assert (first.status, second.status) == (1, 1)
    assert "total_itre" in first.output
    assert second.output == ""


NCCL_FAILS = """
def failing(*_, **__):
    raise torch.distributed.DistBackendError("NCCL error: unhandled cuda error. Last error: invalid device ordinal")
torch.distributed.all_gather = failing
"""


def test_a_fault_of_nccl_in_all_ranks_is_the_root_cause(tmp_path: Path) -> None:
    machines = two_copies(tmp_path)
    for folder in machines:
        with (folder / "lab.py").open("a") as file:
            file.write(NCCL_FAILS)
    for ended in run(machines, *TRAIN):
        assert "invalid device ordinal" in ended.output.partition("Root Cause")[2]
        assert "another process" not in ended.output
