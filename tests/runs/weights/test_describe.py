"""How a file is described in errors if another kind was expected."""

from pathlib import Path
from typing import Any

import pytest
import torch

import vsr
from vsr.cli.main import main
from vsr.runs.weights.describe import describe_file


def weights(name: str, **arguments: Any) -> dict[str, torch.Tensor]:
    return vsr.build_network({"type": name, **arguments}).state_dict()


@pytest.mark.parametrize(
    ("content", "phrase"),
    [
        (lambda: {"params": weights("EDSR", num_feat=4, num_block=1)}, "weights of EDSR, for path.pretrain_network_g"),
        (
            lambda: weights("UNetDiscriminatorSN", num_feat=4),
            "weights of UNetDiscriminatorSN, for path.pretrain_net",
        ),
        (lambda: weights("SpyNet"), "weights of SpyNet, for network_g.spynet_path"),
        (lambda: {"mine.weight": torch.zeros(1)}, "weights of a network, for path.pretrain_network_g"),
        (lambda: {"step": 8, "draw": 16, "model": {}}, "a training state of vsr after step 8, for path.resume_state"),
        (
            lambda: {"epoch": 0, "iter": 6, "optimizers": [], "schedulers": []},
            "a training state of BasicSR, which has no weights: use the run's models/net_g_6.pth in path.pretrain_",
        ),
        (lambda: {"model_D_state_dict": {"a.b": torch.zeros(1)}}, "weights of FMANet, for path.pretrain_network_g"),
        (lambda: {"epoch": 3}, "a file without weights of a network"),
    ],
)
def test_a_file_of_torch_is_described(content: Any, phrase: str, tmp_path: Path) -> None:
    torch.save(content(), tmp_path / "file")
    assert describe_file(tmp_path / "file").startswith(phrase)


def test_other_files_are_described(tmp_path: Path) -> None:
    (tmp_path / "net.onnx").write_bytes(b"model")
    (tmp_path / "page.pth").write_text("<html>")
    (tmp_path / "notes.pth").write_text("notes")
    assert describe_file(tmp_path / "net.onnx").startswith("an ONNX model")
    assert describe_file(tmp_path / "page.pth").startswith("a web page")
    assert describe_file(tmp_path / "notes.pth") == "a file that is damaged, or not a checkpoint"
    assert describe_file(tmp_path) == "a folder"
    with pytest.raises(FileNotFoundError):
        describe_file(tmp_path / "none")


def test_the_command_takes_run_folders_and_published_names(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "run" / "models").mkdir(parents=True)
    network = vsr.build_network({"type": "MSRResNet", "num_feat": 4, "num_block": 1, "upscale": 2})
    torch.save({"params": network.state_dict()}, tmp_path / "run" / "models" / "net_g_8.pth")
    assert main(["weights", "info", str(tmp_path / "run"), "basicvsr_reds4"]) == 0
    found = capsys.readouterr().out
    assert "net_g_8.pth: weights of MSRResNet" in found
    assert found.count("basicvsr_reds4: BasicVSR") == 1
    assert main(["weights", "info", str(tmp_path / "none.pth")]) == 1
    assert "found nothing there" in capsys.readouterr().err
