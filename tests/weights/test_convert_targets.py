"""`vsr weights convert` loses no file, and loading names what does not fit."""

import os
from pathlib import Path

import pytest
import torch

import vsr
from vsr.cli.main import main
from vsr.runs.weights.describe import describe_use
from vsr.runs.weights.load import convert
from vsr.weights.fill import fill


def tensors(seed: int = 0, blocks: int = 1) -> dict[str, torch.Tensor]:
    torch.manual_seed(seed)
    return vsr.build_network({"type": "MSRResNet", "num_feat": 4, "num_block": blocks, "upscale": 2}).state_dict()


@pytest.fixture
def source(tmp_path: Path) -> Path:
    torch.save({"params": tensors(), "params_ema": tensors(1), "folder": str(tmp_path)}, tmp_path / "a.pth")
    return tmp_path / "a.pth"


@pytest.mark.parametrize("link", [None, os.symlink, os.link])
def test_the_source_is_never_replaced(source: Path, link, capsys: pytest.CaptureFixture[str]) -> None:
    before, other = source.read_bytes(), source.with_name("b.pth") if link else source
    if link:
        link(source, other)
    for first, second in ((source, other), (other, source)):
        assert main(["weights", "convert", str(first), str(second), "--overwrite"]) != 0
        assert "got one that is converted" in capsys.readouterr().err
    assert source.read_bytes() == other.read_bytes() == before


@pytest.mark.parametrize("name", ["b.pth", "b.safetensors"])
def test_another_file_is_only_replaced_on_request(source: Path, name: str) -> None:
    target = source.with_name(name)
    command = ["weights", "convert", str(source), str(target)]
    assert main(command) == main(command) == 0
    written = target.read_bytes()
    assert source.parent.name.encode() not in written
    assert main([*command, "--param_key", "params"]) != 0
    assert target.read_bytes() == written
    assert main([*command, "--param_key", "params", "--overwrite"]) == 0
    assert torch.equal(vsr.load_network(target).conv_first.weight, tensors()["conv_first.weight"])


def test_a_file_with_the_same_weights_and_more_is_kept(source: Path) -> None:
    copy = source.with_name("copy.pth")
    copy.write_bytes(source.read_bytes())
    with pytest.raises(FileExistsError, match="--overwrite"):
        convert(source, copy, "params", overwrite=False)


def test_loading_what_fits_states_the_share_that_stays_random(caplog: pytest.LogCaptureFixture) -> None:
    network = torch.nn.Sequential(torch.nn.Linear(1, 1, bias=False), torch.nn.Linear(1, 3, bias=False))
    with pytest.raises(
        ValueError, match="strict_load_g: false to load what matches: 75% of the parameters stay RANDOM"
    ):
        fill(network, {"0.weight": torch.ones(1, 1)}, source="a.pth")
    fill(network, {"0.weight": torch.ones(1, 1)}, source="a.pth", strict=False)
    assert "75% of the parameters stay RANDOM" in caplog.text


def test_networks_that_resemble_one_of_vsr_are_not_taken_for_it(tmp_path: Path) -> None:
    names = ("conv_1.weight", "block_1.c1_r.weight", "block_1.esa.conv1.weight")
    torch.save({name: torch.ones(1, 1, 1, 1) for name in names}, tmp_path / "rlfn.pth")
    assert describe_use(tmp_path / "rlfn.pth")[0].startswith("cannot be loaded without options")
    torch.save(tensors() | {"attention.weight": torch.ones(4)}, tmp_path / "fork.pth")
    (line,) = describe_use(tmp_path / "fork.pth")
    assert line.startswith("cannot be loaded without options")
    assert "1 unexpected: attention.weight" in line


@pytest.mark.parametrize(("validated", "seed"), [("raw", 0), ("ema", 1)])
def test_a_run_is_loaded_with_the_weights_that_it_validated(source: Path, validated: str, seed: int) -> None:
    source.with_name("options.yml").write_text(
        "name: a\nmodel_type: ImageModel\nscale: 2\ndatasets: {val: {type: PairedImageDataset, dataroot_gt: gt}}\n"
        f"network_g: {{type: MSRResNet, num_feat: 4, num_block: 1, upscale: 2}}\nval: {{weights: {validated}}}\n"
    )
    assert torch.equal(vsr.load_network(source).conv_first.weight, tensors(seed)["conv_first.weight"])


def test_a_folder_stands_for_its_weights(source: Path) -> None:
    assert torch.equal(vsr.load_network(source.parent).conv_first.weight, tensors(1)["conv_first.weight"])
    with pytest.raises(FileExistsError, match="got one that is converted"):
        convert(source.parent, source)
