"""Published folders: they open as networks, and contain no paths of the author's machine."""

import shutil
import sys
from pathlib import Path

import pytest
import torch
import yaml
from differences import assert_identical
from run_folders import write_run

import vsr
from vsr.cli.main import main
from vsr.registry import LOSSES
from vsr.reports.private import FileNames
from vsr.runs.weights.find import find_weights
from vsr.tools.comparing.runs import read_compared
from vsr.tools.publish import model_card, shared

pytest.importorskip("safetensors")
STORED = Path(__file__).parents[1] / "compat" / "stored" / "experiments" / "edvr"


@pytest.fixture
def own_loss(monkeypatch):
    """Let the stored option file import its module, and forget that afterwards."""
    monkeypatch.syspath_prepend(str(STORED.parents[1]))
    yield
    sys.modules.pop("compat_parts", None)
    LOSSES._entries.pop("OwnLoss", None)


@pytest.mark.usefixtures("own_loss")
def test_a_published_folder_opens_as_the_same_network(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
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


def test_the_names_of_files_and_clips_get_stand_ins() -> None:
    train = {"type": "VideoTrainDataset", "name": "Mine", "dataroot_gt": "anna.mp4", "exclude_clips": ["bath", "bed"]}
    options = {
        "datasets": {
            "train": train | {"extra": {"mask": "faces"}, "num_frame": 5},
            "val": {"type": "VideoTestDataset", "dataroot_gt": "anna.mp4", "padding": "replicate"},
            "test": {"type": "OwnSet", "patient": "miller"},
        },
        "network_g": {"type": "Own", "backbone": "google/vit", "flow": "clinic.pth"},
        "train": {"teacher": {"weights": "basicvsr_reds4"}},
    }
    names = FileNames()
    hidden_train = {"dataroot_gt": "private_1.mp4", "exclude_clips": ["private_2", "private_3"]}
    assert names.hide_in_options(options) == {
        "datasets": {
            "train": train | hidden_train | {"extra": {"mask": "private_4"}, "num_frame": 5},
            "val": {"type": "VideoTestDataset", "dataroot_gt": "private_1.mp4", "padding": "replicate"},
            "test": {"type": "OwnSet", "patient": "private_5"},
        },
        "network_g": {"type": "Own", "backbone": "google/vit", "flow": "private_6.pth"},
        "train": {"teacher": {"weights": "basicvsr_reds4"}},
    }
    assert names.hide_in_text("own (weights: nets/clinic.pth), bed") == "own (weights: private_6.pth), bed"


@pytest.mark.slow
def test_pictures_and_file_names_are_published_only_with_the_flag(tiny: Path, tmp_path: Path) -> None:
    start = tmp_path / "hospital.pth"
    torch.save(vsr.build_network(vsr.load_options(tiny).network_g).state_dict(), start)
    run = vsr.train(tiny, {"train.total_iter": 1, "path.pretrain_network_g": start})
    psnr = vsr.test(run).metrics["val"]["psnr"]
    published = {}
    for name, flags in (("totals", []), ("all", ["--pictures"])):
        assert main(["publish", str(run.folder), str(tmp_path / name), "--licence", "mit", *flags]) == 0
        published[name] = b"".join(path.read_bytes() for path in (tmp_path / name).iterdir())
    assert f"{psnr:.2f} |".encode() in published["totals"]
    for private in (b"data:image/", b"hospital"):
        assert private in published["all"]
        assert private not in published["totals"]


def test_the_card_names_every_part_of_a_mixed_training_set(tmp_path: Path) -> None:
    run = write_run(tmp_path / "run", [20.0])
    parts = [{"type": "REDSDataset", "dataroot_gt": "datasets/REDS"}, {"type": "Vimeo90KDataset", "dataroot_gt": "v"}]
    options = {"network_g": {"type": "EDVR"}, "model_type": "VideoModel"}
    options["datasets"] = {"train": {"type": "MixedDataset", "datasets": parts}}
    of_weights = {"results": read_compared(run), "step": 10, "folder": "run", "names": FileNames()}
    card = model_card(read_compared(run), options, Path("net_g_10.pth"), "mit", report=False, **of_weights)
    assert "- MixedDataset\n- REDSDataset, `datasets/REDS`\n- Vimeo90KDataset, `v`\n" in card
