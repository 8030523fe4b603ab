"""vsr doctor: it reports what runs and why; its exit status is 1 if there is a problem."""

import json
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import torch
from kit import ROOT
from ops.conftest import Workshop, workshop  # noqa: F401  (a fixture)
from torch import Tensor
from torch._subclasses.fake_tensor import FakeTensorMode

from vsr.cli.main import run_command
from vsr.ops import library
from vsr.processes import rendezvous
from vsr.tools import doctor
from vsr.utils import nvidia
from vsr.utils.precision import tf32


def double(x: Tensor) -> Tensor:
    return x * 2


@pytest.fixture
def tiny_case(monkeypatch: pytest.MonkeyPatch) -> Iterator[torch.library.Library]:
    """An operator, vsr::doubled, instead of all real ones; yields the library that registers kernels."""
    monkeypatch.setattr(doctor, "SECONDS", 0.0)
    monkeypatch.setattr(doctor, "devices", lambda: [torch.device("cpu")])
    case = doctor.Case("doubled", "5", (torch.arange(5.0),), double)
    monkeypatch.setattr(doctor, "cases", lambda: [case])
    with torch.library._scoped_library("vsr", "FRAGMENT") as ours:
        ours.define("doubled(Tensor x) -> Tensor")
        yield ours


def run(capsys: pytest.CaptureFixture[str]) -> tuple[int, dict[str, Any], dict[str, Any]]:
    """Return the exit status, the report, and its first row."""
    status = run_command("doctor", ["--json"])
    report = json.loads(capsys.readouterr().out)
    return status, report, report["ops"][0]


def test_every_op_with_a_compiled_kernel_has_a_case() -> None:
    compiled = re.findall(r'm\.impl\("(\w+)"', "".join(path.read_text() for path in (ROOT / "csrc").glob("*.c*")))
    in_the_trial = {"deform_gather", "deform_scatter"}  # the parts of the column kernel, which only GPUs have
    with_a_case = {case.op for case in doctor.cases()}
    assert with_a_case | in_the_trial == {op.removesuffix("_cuda") for op in compiled}


@pytest.mark.parametrize("number", range(len(doctor.cases())))
def test_the_real_cases_fit_their_ops_and_definitions(number: int) -> None:
    case = doctor.cases()[number]
    with FakeTensorMode() as mode:
        arguments = [mode.from_tensor(a) if isinstance(a, Tensor) else a for a in case.arguments]
        got, expected = getattr(torch.ops.vsr, case.op)(*arguments), case.definition(*arguments)
    shapes = [[t.shape for t in ([value] if isinstance(value, Tensor) else value)] for value in (got, expected)]
    assert shapes[0] == shapes[1]


def test_a_compiled_kernel_that_agrees_is_timed_beside_its_definition(
    workshop: Workshop,  # noqa: F811
    tiny_case: torch.library.Library,
    capsys: pytest.CaptureFixture[str],
) -> None:
    tiny_case.impl("doubled", lambda x: x + x + 1e-5, "CPU")
    status, report, row = run(capsys)
    assert (status, report["problems"], row["path"]) == (0, [], "compiled")
    assert row["why"] == f"cache: {library.find('cpu').library}"
    assert row["ms"] > 0
    assert row["definition_ms"] > 0
    assert row["difference"] == pytest.approx(1e-5, rel=0.1)
    assert run_command("doctor", []) == 0
    output = capsys.readouterr().out
    assert " times  1.0e-05" in output
    assert f"cpu: compiled, cache: {library.find('cpu').library}" in output


@pytest.mark.parametrize(
    ("wrong", "message"),
    [
        (lambda x: x * 2.01, r"differs by 4.0e-02, 8.0e-04 would be accepted"),
        (lambda x: x * float("nan"), r"differs by nan"),
    ],
)
def test_a_kernel_that_differs_is_a_problem(
    workshop: Workshop,  # noqa: F811
    tiny_case: torch.library.Library,
    capsys: pytest.CaptureFixture[str],
    wrong: Any,
    message: str,
) -> None:
    tiny_case.impl("doubled", wrong, "CPU")
    status, report, _ = run(capsys)
    assert status == 1
    assert message in report["problems"][0]
    assert run_command("doctor", []) == 1
    assert "PROBLEM: doubled on cpu: differs" in capsys.readouterr().out


def test_a_kernel_that_fails_is_a_problem(
    workshop: Workshop,  # noqa: F811
    tiny_case: torch.library.Library,
    capsys: pytest.CaptureFixture[str],
) -> None:
    def fail(x: Tensor) -> Tensor:
        raise RuntimeError("no kernel image is available for execution on the device")

    tiny_case.impl("doubled", fail, "CPU")
    status, report, _ = run(capsys)
    assert status == 1
    assert report["problems"] == ["doubled on cpu: no kernel image is available for execution on the device"]


@pytest.mark.parametrize(
    ("value", "status", "why"),
    [("auto", 0, "no C++ compiler"), ("off", 0, "VSR_OPS=off"), ("require", 1, "no C++ compiler")],
)
def test_the_reason_for_slow_code_is_reported_and_is_an_error_only_with_vsr_ops_require(
    workshop: Workshop,  # noqa: F811
    tiny_case: torch.library.Library,
    capsys: pytest.CaptureFixture[str],
    monkeypatch: pytest.MonkeyPatch,
    value: str,
    status: int,
    why: str,
) -> None:
    monkeypatch.setenv("VSR_OPS", value)
    monkeypatch.setenv("CXX", "no-such-compiler")
    got, report, row = run(capsys)
    assert got == status
    assert row["path"] == "definition"
    assert why in row["why"]
    assert row["definition_ms"] > 0
    assert "CXX is no-such-compiler" in report["installed"]["C++ compiler"]
    assert len(report["problems"]) == status
    assert f"VSR_OPS={value}" in report["installed"]["settings"]


@pytest.mark.parametrize(
    ("failed", "ops", "status"), [("kernel", "auto", 0), ("kernel", "require", 1), ("definition", "auto", 1)]
)
def test_a_gpu_kernel_with_a_fallback_is_only_a_warning(monkeypatch, capsys, failed, ops, status):
    right = {"float32": {"forward": 1.0, "backward": 2.0}}
    verdict = {"definition": right, "kernel": right, failed: {"float32": "illegal instruction"}}
    monkeypatch.setenv("VSR_OPS", ops)
    monkeypatch.setattr(doctor, "devices", lambda: [torch.device("cpu"), torch.device("cuda")])
    monkeypatch.setattr(doctor, "cases", list)
    monkeypatch.setattr(doctor, "installed", dict)
    monkeypatch.setattr(doctor, "gpu_problem", lambda device: "")
    monkeypatch.setattr(doctor.deform_choice, "verdict", lambda device, again: verdict)
    assert run_command("doctor", []) == status
    assert f"{'PROBLEM' if status else 'WARNING'}: cuda: the trial of '{failed}' failed" in capsys.readouterr().out


def test_an_invalid_setting_is_reported(monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    monkeypatch.setenv("VSR_OPS", "on")
    assert run_command("doctor", []) == 1
    assert "VSR_OPS: expected auto, require or off, got 'on'" in capsys.readouterr().err


def test_a_broken_torchvision_is_found_and_not_imported(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "torchvision").mkdir()
    (tmp_path / "torchvision" / "__init__.py").write_text("raise RuntimeError('operator nms does not exist')\n")
    monkeypatch.syspath_prepend(str(tmp_path))
    monkeypatch.delitem(sys.modules, "torchvision", raising=False)  # an earlier test may have imported a real one
    assert "not needed" in doctor.torchvision()
    assert "not installed" not in doctor.torchvision()
    assert "torchvision" not in sys.modules


def test_a_broken_library_is_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "broken_one.py").write_text("raise ImportError('libGL.so.1: cannot open shared object file')\n")
    monkeypatch.syspath_prepend(str(tmp_path))
    assert doctor.version("broken_one") == "cannot be imported: libGL.so.1: cannot open shared object file"


def test_a_cache_that_cannot_be_written_is_named(workshop: Workshop) -> None:  # noqa: F811
    assert doctor.cache() == f"{workshop.cache}, writable"
    assert list(workshop.cache.iterdir()) == []
    workshop.cache.rmdir()
    workshop.cache.write_text("a file in the way")
    assert "not writable: " in doctor.cache()
    assert "VSR_CACHE" in doctor.cache()


@pytest.mark.parametrize(("returned", "output"), [('"avx2"', "kernels for avx2"), ("0", "not VSR_CPU_ISA=avx512")])
def test_the_instruction_set_in_use_is_reported(
    workshop: Workshop,  # noqa: F811
    monkeypatch: pytest.MonkeyPatch,
    returned: str,
    output: str,
) -> None:
    monkeypatch.setenv("VSR_CPU_ISA", "avx512")
    workshop.source.write_text(f'extern "C" const char* vsr_cpu_isa() {{ return {returned}; }}\n')
    assert doctor.installed()["CPU"].endswith(output)


def test_a_gpu_machine_is_described(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A simulated machine with a driver, whose host name has a loopback address, as on Debian."""
    version = tmp_path / "version"
    version.write_text(
        "NVRM version: NVIDIA UNIX x86_64 Kernel Module  570.86.15  Wed Jan 15 2025\nGCC version: 12.2.0\n"
    )
    monkeypatch.setattr(nvidia, "DRIVER", version)
    assert doctor.driver().startswith("NVIDIA 570.86.15")
    monkeypatch.setattr(nvidia, "DRIVER", tmp_path / "none")
    monkeypatch.setenv("PATH", str(tmp_path))
    assert doctor.driver() == "no NVIDIA driver found"

    monkeypatch.setattr(torch.cuda, "is_available", lambda: False)
    monkeypatch.setenv("TORCH_CUDA_ARCH_LIST", "7.5 8.0 9.0+PTX")
    assert doctor.gpu_kernels().endswith("vsr: none loaded; would be compiled for 7.5 8.0 9.0+PTX")

    with tf32(False):
        assert doctor.tf32_state().startswith("products off, convolutions off, kernels off, until")
    with tf32(True):
        assert doctor.tf32_state().startswith("products on, convolutions on, kernels on, until")


def test_the_interface_of_gloo_is_reported(monkeypatch: pytest.MonkeyPatch) -> None:
    here = [("lo", "127.0.0.1"), ("ib0", "10.0.0.1")]
    monkeypatch.setattr(rendezvous, "addresses_here", lambda: iter(here))
    monkeypatch.setattr(rendezvous, "address_towards", lambda host: "10.0.0.1" if host == "node1" else "127.0.1.1")
    for name in ("MASTER_ADDR", rendezvous.INTERFACE_VARIABLE):
        monkeypatch.delenv(name, raising=False)
    assert doctor.gloo_interface().startswith(
        "127.0.1.1, the address of this machine's host name: other machines cannot reach it"
    )
    monkeypatch.setenv("MASTER_ADDR", "node1")
    assert doctor.gloo_interface() == "ib0 (10.0.0.1), on the route to MASTER_ADDR, node1"
    monkeypatch.setenv(rendezvous.INTERFACE_VARIABLE, "eth0")
    assert doctor.gloo_interface() == "eth0, set by GLOO_SOCKET_IFNAME, which does not exist"
