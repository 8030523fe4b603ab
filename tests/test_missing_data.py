"""Missing data of a published set name the command that prepares them; a set with skip_if_missing is dropped."""

import shlex
from pathlib import Path

import pytest

import vsr
from vsr.cli.main import COMMANDS, make_parser
from vsr.config.schema import Component
from vsr.data import build
from vsr.data.build import dataset_of, with_advice


@pytest.fixture(autouse=True)
def _in_an_empty_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


@pytest.mark.parametrize(
    ("recipe", "key", "command"),
    [
        ("train/EDVR/edvr_m_x4_reds", "train", "reds --root datasets/REDS"),
        ("test/EDVR/edvr_m_x4_reds4", "test", "reds --root datasets/REDS"),
        ("test/EDVR/edvr_l_x4_vid4", "test", "vid4"),
        ("train/EDVR/edvr_m_x4_vimeo90k", "train", "vimeo90k"),
        ("train/FMANet/stage1_reds_x4", "train", "reds --root datasets/REDS --flow dis"),
        ("train/NAFNet/nafnet_w32_gopro", "train", "gopro"),
        ("train/NAFNet/nafnet_w32_sidd", "val", "sidd"),
        ("train/NAFSSR/nafssr_t_x2", "train", "flickr1024 Flickr1024.zip --scale 2"),
        ("test/NAFSSR/nafssr_t_x4", "test_2", "stereo kitti2015"),
        ("train/MemoryPrediction/unet_qssep_charades", "train", "charades"),
        ("test/MemoryPrediction/unet_qssep_humaneva", "test", "humaneva"),
    ],
)
@pytest.mark.parametrize("downloaded", [False, True])
def test_the_error_names_the_command(recipe, key, command, downloaded):
    for name in ("REDS/train_sharp", "Charades/Charades_v1_480", "HumanEva/S1") if downloaded else ():
        Path("datasets", name).parent.mkdir(parents=True)
        Path("datasets", f"{name}.zip").touch()
    with pytest.raises((FileNotFoundError, ValueError), match=f"vsr data prepare {command}"):
        dataset_of(vsr.load_options(recipe), key)


def test_every_named_command_exists():
    for arguments in (*build._BY_PATH.values(), *build._BY_TYPE.values()):
        name, *words = shlex.split(arguments)
        assert f"data prepare {name}" in COMMANDS
        make_parser(f"data prepare {name}").parse_args(words)


def test_own_data_get_no_such_advice(tiny):
    with pytest.raises(FileNotFoundError) as error:
        dataset_of(vsr.load_options(tiny, {"datasets.val.dataroot_gt": "mine"}), "val")
    assert "prepare" not in str(error.value)


def test_a_set_that_may_be_missing_is_skipped_unless_an_override_names_its_root(tiny, capsys):
    options = {"base": tiny, "datasets": {"val": {"dataroot_gt": "nowhere", "skip_if_missing": True}}}
    run = vsr.train(options)
    assert (run.metrics, run.weights.name) == ({}, "net_g_8.pth")
    assert capsys.readouterr().err.count("datasets.val: skipped, as nowhere does not exist") == 1
    with pytest.raises(FileNotFoundError, match="mistyped"):
        vsr.train(options, {"datasets.val.dataroot_gt": "mistyped"})


@pytest.mark.parametrize(
    ("root", "wanted"),
    [
        ("datasets/REDS/prepared/train_blur_bicubic/X4", "must include train_blur_bicubic.zip, val_blur_bicubic.zip"),
        ("datasets/UDM10/BDx4", "degradations: [{type: BlurDown}]"),
    ],
)
def test_missing_lq_is_named_with_its_source(tmp_path, monkeypatch, root, wanted):
    monkeypatch.chdir(tmp_path)
    dataset = Component(type="VideoTestDataset", args={"dataroot_lq": root})
    assert wanted in with_advice(FileNotFoundError("missing."), dataset)
