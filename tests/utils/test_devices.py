"""Which device is chosen, with GPUs that torch is made to find."""

from unittest.mock import Mock

import pytest
import torch

from vsr.optim import take_step
from vsr.processes import dist
from vsr.utils.devices import choose_device


@pytest.fixture(autouse=True)
def _no_choice_of_the_users(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("VSR_DEVICE", raising=False)
    have(monkeypatch)


def have(monkeypatch: pytest.MonkeyPatch, *kinds: str) -> None:
    """Let torch find these kinds of GPUs and no others."""
    for kind, backend in (("cuda", torch.cuda), ("xpu", torch.xpu), ("mps", torch.backends.mps)):
        monkeypatch.setattr(backend, "is_available", lambda found=kind in kinds: found)


@pytest.mark.parametrize(
    ("kinds", "chosen"), [((), "cpu"), (("mps",), "mps"), (("xpu",), "xpu"), (("mps", "xpu", "cuda"), "cuda")]
)
def test_the_best_kind_of_gpu_is_chosen(kinds: tuple[str, ...], chosen: str, monkeypatch: pytest.MonkeyPatch) -> None:
    have(monkeypatch, *kinds)
    assert choose_device() == torch.device(chosen)


def test_a_named_device_takes_precedence_over_vsr_device_and_the_best_one(monkeypatch: pytest.MonkeyPatch) -> None:
    have(monkeypatch, "cuda", "mps")
    monkeypatch.setenv("VSR_DEVICE", "cpu")
    assert choose_device() == torch.device("cpu")
    assert choose_device("cuda:1") == torch.device("cuda", 1)


@pytest.mark.parametrize("name", ["cuda", "gpu", "meta"])
def test_a_device_that_is_not_here_is_refused_with_those_that_are(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    have(monkeypatch, "mps")
    with pytest.raises(ValueError, match=f"device: expected mps or cpu.* got '{name}'"):
        choose_device(name)
    monkeypatch.setenv("VSR_DEVICE", name)
    with pytest.raises(ValueError, match="VSR_DEVICE: expected mps or cpu"):
        choose_device()


def test_mps_is_used_by_a_single_process_only(monkeypatch: pytest.MonkeyPatch) -> None:
    have(monkeypatch, "mps")
    monkeypatch.setenv("WORLD_SIZE", "1")
    assert dist.init(60) == torch.device("mps")
    monkeypatch.setenv("WORLD_SIZE", "2")
    monkeypatch.setattr(torch.distributed, "is_initialized", lambda: True)  # there are no other processes here
    assert dist.init(60) == torch.device("cpu")


class _OnMps:
    """A scalar on an Apple GPU, as far as ``take_step`` looks at it."""

    device = torch.device("mps")

    def __init__(self, value: bool) -> None:
        self.value = value

    def __bool__(self) -> bool:
        return self.value


@pytest.mark.parametrize("skipped", [True, False])
def test_a_skipped_step_changes_nothing_where_the_optimiser_ignores_the_flag(skipped: bool) -> None:
    optimizer = Mock()
    take_step(optimizer, _OnMps(skipped))
    assert optimizer.step.call_count == (0 if skipped else 1)


def test_numbers_that_make_a_cpu_slow_count_as_zero() -> None:
    torch.set_flush_denormal(False)
    assert torch.tensor([1e-39]).mul(2) > 0
    choose_device("cpu")
    assert torch.tensor([1e-39]).mul(2) == 0
