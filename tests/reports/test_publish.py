"""Published folders: they open as networks, and contain no paths of the author's machine."""

import shutil
from pathlib import Path

import pytest
import yaml
from differences import assert_identical
from run_folders import write_run

import vsr
from vsr.cli.main import main
from vsr.reports.publish import model_card, shared
from vsr.reports.runs import read_run
from vsr.weights.find import find_weights

pytest.importorskip("safetensors")
STORED = Path(__file__).parents[1] / "compat" / "stored" / "experiments" / "edvr"


def test_a_published_folder_opens_as_the_same_network(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.syspath_prepend(str(STORED.parents[1]))  # its option file imports a module there
    run = tmp_path / "experiments" / "edvr"
    shutil.copytree(STORED, run)
    target = tmp_path / "shared" / "edvr"
    assert main(["publish", str(run), str(target), "--licence", "cc-by-4.0"]) == 0
    published, trained = (vsr.load_network(find_weights(folder)).state_dict() for folder in (target, run))
    assert_identical(published, trained)
    files = {path.name: path.read_bytes() for path in target.iterdir()}
    assert set(files) == {"README.md", "example.py", "model.safetensors", "options.yml"}
    assert yaml.safe_load(files["README.md"].decode().split("---")[1])["license"] == "cc-by-4.0"
    assert not any(str(tmp_path).encode() in content for content in files.values())
    assert main(["publish", str(run), str(target), "--licence", "mit"]) == 1  # what is there stays
    assert "expected a new or an empty folder" in capsys.readouterr().err
    assert {path.name: path.read_bytes() for path in target.iterdir()} == files


def test_shared_options_name_no_folder_account_or_server() -> None:
    options = {
        "name": "run",
        "datasets": {"train": {"dataroot_gt": "/home/me/REDS/train_sharp", "mix": [{"dataroot_gt": r"D:\me\Vid4"}]}},
        "network_g": {"type": "BasicVSR", "spynet_path": "~/weights/spynet.pth", "scale": 4},
        "extra": {"a": "../../home/me/a/", "b": "https://me:secret@server/b.pth?token=a/b", "c": "hf://lab/net"},
        "path": {"experiments_root": "/home/me/runs"},
        "logger": {"wandb": {"entity": "me"}, "mlflow": {"tracking_uri": "https://me:secret@server"}},
    }
    assert shared(options) == {
        "name": "run",
        "datasets": {"train": {"dataroot_gt": "datasets/train_sharp", "mix": [{"dataroot_gt": "datasets/Vid4"}]}},
        "network_g": {"type": "BasicVSR", "spynet_path": "spynet.pth", "scale": 4},
        "extra": {"a": "a/", "b": "b.pth", "c": "hf://lab/net"},
    }


def test_the_card_names_every_part_of_a_mixed_training_set(tmp_path: Path) -> None:
    run = write_run(tmp_path / "run", [20.0])
    parts = [{"type": "REDSDataset", "dataroot_gt": "datasets/REDS"}, {"type": "Vimeo90KDataset", "dataroot_gt": "v"}]
    options = {"network_g": {"type": "EDVR"}, "model_type": "VideoModel"}
    options["datasets"] = {"train": {"type": "MixedDataset", "datasets": parts}}
    card = model_card(read_run(run), options, Path("net_g_10.pth"), "mit", report=False)
    assert "- MixedDataset\n- REDSDataset, `datasets/REDS`\n- Vimeo90KDataset, `v`\n" in card
