"""Networks of the package spandrel. Most of these tests need it, and a torchvision that fits torch."""

import importlib
import inspect
from pathlib import Path
from typing import Any

import pytest
import torch
from commands import train_main
from torch import nn

import vsr
from vsr.archs import from_spandrel
from vsr.archs.from_spandrel import EXTRA, PUBLISHED, Spandrel, recognise
from vsr.config.findings import refusing
from vsr.inference.export import export_program
from vsr.interfaces import outputs_of
from vsr.models.step.gradients import check_gradients
from vsr.registry import NETWORKS
from vsr.runs.weights.describe import describe_use
from vsr.runs.weights.load import convert

# Fewer blocks than published, of the same width.
FEWER: dict[str, Any] = {"depths": [2], "num_heads": [6], "depth": [2], "n_blocks": 2, "config": [2] * 7, "res_num": 1}


@pytest.fixture
def spandrel() -> Any:
    try:
        return from_spandrel.library()
    except ValueError as error:
        pytest.skip(f"needs spandrel and torchvision: {error}")


def small(arch: str) -> Any:
    known = inspect.signature(from_spandrel._find(arch)[1].__init__).parameters
    arguments = {name: value for name, value in FEWER.items() if name in known}
    if arch == "FDAT":
        arguments = {"num_groups": 1}
    return Spandrel(arch=arch, arguments=arguments)


def test_at_least_15_networks_train_from_scratch() -> None:
    assert len(PUBLISHED) >= 15


@pytest.mark.slow
@pytest.mark.parametrize("arch", PUBLISHED)
def test_a_network_learns_as_a_whole_and_its_weights_are_recognised(arch: str, spandrel: Any) -> None:
    network = small(arch).train()
    side = -(-max(32, network.min_size) // network.size_multiple) * network.size_multiple
    out = network(torch.rand(2, 3, side, side))
    assert out.shape == (2, 3, network.scale * side, network.scale * side)
    out.square().mean().backward()
    assert check_gradients(network)
    option = recognise(network.state_dict())
    assert option is not None
    assert option["arch"] == arch


def test_a_file_opens_without_its_network_being_named(spandrel: Any, tmp_path: Path) -> None:
    torch.manual_seed(0)
    network = small("SAFMN").eval()
    torch.save({"params_ema": network.state_dict()}, tmp_path / "4x.pth")
    loaded = vsr.load_network(tmp_path / "4x.pth")
    x = torch.rand(1, 3, 16, 24)
    expected = spandrel.ModelLoader().load_from_file(tmp_path / "4x.pth").eval()(x)
    with torch.no_grad():
        torch.testing.assert_close(loaded(x).clamp(0, 1), expected)
    restored = vsr.restore(loaded, x[:, :, :13, :18])
    assert restored.shape == (1, 3, 52, 72)
    export_program(loaded, (16, 24))
    convert(tmp_path / "4x.pth", tmp_path / "4x.safetensors")
    assert torch.equal(vsr.load_network(tmp_path / "4x.safetensors")(x), loaded(x))
    imported, named, _ = describe_use(tmp_path / "4x.pth")
    assert imported == "imports: [vsr.archs.from_spandrel]"
    assert named.startswith("network_g: {type: Spandrel, arch: SAFMN, arguments: {")


def test_the_pre_and_postprocessing_of_spandrel_is_part_of_the_network(spandrel: Any, tmp_path: Path) -> None:
    torch.manual_seed(0)
    network = Spandrel(arch="DRUNet", arguments={"in_nc": 4, "nc": [4, 8, 8, 8], "nb": 2}).eval()
    torch.save(network.state_dict(), tmp_path / "net.pth")
    x = torch.rand(1, 3, 16, 24)
    plain = spandrel.ModelLoader().load_from_file(tmp_path / "net.pth")
    loaded = vsr.load_network(tmp_path / "net.pth")
    measured = from_spandrel.measure_noise(x).expand(1, 1, 16, 24)
    with torch.no_grad():
        assert torch.equal(network(x).clamp(0, 1), plain(x))  # given the level 15 as a fourth channel
        assert torch.equal(loaded(x), plain.model(torch.cat((x, measured), 1)))
    export_program(loaded, (16, 24))


def test_networks_of_spandrel_that_do_not_restore_are_refused_by_name(spandrel: Any) -> None:
    with pytest.raises(ValueError, match=r"network_g\.arch: expected .* single images .* got LaMa"):
        Spandrel(arch="LaMa")
    with pytest.raises(ValueError, match=r"network_g: HAT .* {type: HAT, \.\.\.}"):
        Spandrel(arch="HAT")
    with pytest.raises(ValueError, match=r"got 'SAFM'\. Did you mean 'SAFMN'\?"):
        Spandrel(arch="SAFM")
    with pytest.raises(ValueError, match=r"network_g\.arguments: expected .* spandrel's SAFMN"):
        Spandrel(arch="SAFMN", arguments={"upscale": 4})


@pytest.mark.parametrize("kind", [ImportError, RuntimeError])
def test_the_torchvision_that_is_needed_is_named(kind: type[Exception], monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(name: str) -> Any:
        raise kind(f"operator torchvision::nms does not exist ({name})")

    monkeypatch.setattr(importlib, "import_module", fail)
    monkeypatch.setattr(torch, "__version__", "2.13.0+cpu")
    with pytest.raises(ValueError, match=r"nms does not exist.*'spandrel>=0.4.2' torchvision torch==2\.13\.0,"):
        from_spandrel.library()


SMALL_EXTRA: dict[str, dict[str, Any]] = {
    "M3SNet": {"width": 8, "enc_blk_nums": [1, 1, 1, 1]},
    "MIRNet2": {"n_feat": 16},
    "MPRNet": {"n_feat": 8, "scale_unetfeats": 4, "scale_orsnetfeats": 4, "num_cab": 1},
    "Restormer": {"dim": 8, "num_blocks": [1, 1, 1, 1], "num_refinement_blocks": 1},
    "SRFormer": {"depths": [2], "num_heads": [6]},
}


@pytest.fixture
def extra_package(spandrel: Any) -> Any:
    return pytest.importorskip("spandrel_extra_arches")


@pytest.mark.slow
@pytest.mark.parametrize("arch", EXTRA)
def test_a_network_of_the_extra_package_learns_and_its_file_opens(
    arch: str, extra_package: Any, tmp_path: Path
) -> None:
    network = Spandrel(arch=arch, arguments=SMALL_EXTRA.get(arch)).train()
    x = torch.rand(1, 3, 64, 64)
    outputs_of(network(x))["restored"].square().mean().backward()
    assert check_gradients(network)
    of_losses = {"vgg_feat_extractor.mean": torch.zeros(3)} if arch in ("AdaCode", "FeMaSR") else {}
    torch.save({"params": network.state_dict() | of_losses}, tmp_path / "net.pth")
    expected = extra_package.EXTRA_REGISTRY.load(network.state_dict()).eval()(x)
    restored = vsr.restore(vsr.load_network(tmp_path / "net.pth"), x)
    torch.testing.assert_close(restored.clamp(0, 1), expected, atol=1e-4, rtol=0)


def test_names_are_checked_after_a_program_has_installed_the_extra_networks(
    spandrel: Any, extra_package: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    registry = spandrel.MAIN_REGISTRY.copy()
    registry.add(*extra_package.EXTRA_REGISTRY)
    monkeypatch.setattr(spandrel, "MAIN_REGISTRY", registry)
    assert Spandrel(arch="Restormer", arguments=SMALL_EXTRA["Restormer"]).size_multiple == 8
    with pytest.raises(ValueError, match=r"got 'Restomer'\. Did you mean 'Restormer'\?"):
        Spandrel(arch="Restomer")


def test_the_missing_extra_package_is_named(tiny: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(from_spandrel, "has_extra_package", lambda: False)
    with pytest.raises(ValueError, match=r"for Restormer, but it is not installed\. pip install spandrel_extra_arches"):
        Spandrel(arch="Restormer")
    torch.save({"down3_4.body.0.weight": torch.zeros(1)}, tiny.with_name("net.pth"))
    with pytest.raises(ValueError, match="spandrel and spandrel_extra_arches load many more"):
        vsr.load_network(tiny.with_name("net.pth"))


@NETWORKS.register
class Untouched(nn.Module):
    """Returns its input enlarged, as spandrel's DRCT does without an upsampler."""

    temporal, scale, num_frame = "window", 2, 3

    def __init__(self) -> None:
        super().__init__()
        self.unused = nn.Parameter(torch.zeros(1))

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return nn.functional.interpolate(x[:, 1], scale_factor=2)


def test_a_run_is_refused_if_nothing_learns(tiny: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert train_main(["-opt", str(tiny), "--set", "network_g={type: Untouched}"]) == 1
    error = capsys.readouterr().err
    assert "network_g: expected an output that depends on trainable parameters, got one that does not" in error


def test_a_run_is_refused_if_a_part_never_learns() -> None:
    network = nn.ModuleDict({"used": nn.Linear(2, 2), "idle": nn.Linear(2, 2)})
    assert not check_gradients(network)  # nothing has learnt yet
    network["used"](torch.ones(1, 2)).sum().backward()
    with refusing([]), pytest.raises(ValueError, match=r"of the 4 trainable .* none for 2: idle\.weight, idle\.bias"):
        check_gradients(network)
    network["idle"].requires_grad_(False)
    assert check_gradients(network)
