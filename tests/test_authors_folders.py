"""The folders that the authors' own scripts and downloads make: iPASSR, FMA-Net, EDVR of 2019 and Charades."""

import csv
import re
from pathlib import Path

import cv2
import pytest
import torch
from kit import history, write_frames

import vsr
from vsr.config import load_options
from vsr.data.build import build_dataset
from vsr.engine.train import train
from vsr.reports.published import match_recipe, with_part
from vsr.runs.folder import newest_weights
from vsr.tools.prepare.charades_humaneva import prepare_charades
from vsr.tools.prepare.reds_files import REDS4, clips_below
from vsr.tools.prepare.stereo_sets import prepare_flickr1024, prepare_stereo


@pytest.fixture(autouse=True)
def _in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def write_clips(root, names, *, frames=1, side=8):
    for name in names:
        write_frames(Path(root, name), frames, (side, side), seed=int(name), name="{:08d}")


# --- iPASSR: data/train/GenerateTrainingPatches.m ------------------------------------------------


def write_pair(folder, size=(144, 384)):
    """Write a pair that gives one patch at x4: its LQ has 36 x 96 pixels."""
    for seed, view in enumerate("LR"):
        write_frames(Path(folder), 1, size, seed=seed, name=f"001_{view}")


@pytest.mark.parametrize(("root", "middlebury"), [("train/Flickr1024", "train/Middlebury"), ("train", None)])
def test_the_flat_training_set_of_ipassr_gives_its_patches(root, middlebury):
    write_pair("train/Flickr1024")
    write_pair("train/Middlebury", (288, 768))
    prepare_flickr1024(root, "out", middlebury=middlebury, workers=0)
    assert [path.parent.name for path in sorted(Path("out/patches_x4").glob("*/hr0.png"))] == ["000001", "000002"]


def test_a_held_out_part_of_flickr1024_never_becomes_patches():
    write_pair("Flickr1024/Validation")
    prepare_flickr1024("Flickr1024/Validation", "out", workers=0)
    assert [path.name for path in Path("out").iterdir() if path.is_dir()] == ["val"]


def test_the_test_set_of_ipassr_is_named_and_lq_does_not_become_gt():
    for folder in ("hr", "lr_x4"):
        write_pair(f"test/Flickr1024/{folder}/0001")
    with pytest.raises(FileNotFoundError, match="is a test set of iPASSR, which needs no preparation"):
        prepare_flickr1024("test/Flickr1024", "out", workers=0)
    with pytest.raises(ValueError, match="which is named like the LQ of hr"):
        prepare_stereo("folder", "test/Flickr1024/lr_x4", "out", workers=0)
    Path("test/Flickr1024/hr").rename("input")
    assert prepare_stereo("folder", "input", "out", workers=0)


# --- FMA-Net: preprocessing/generate_reds4.py ----------------------------------------------------


@pytest.mark.parametrize("top", ["REDS4", "renamed"])
def test_the_clips_that_fmanet_has_moved_keep_their_origin(top):
    write_clips(f"{top}/train_sharp/train/train_sharp", ["001", "240", "251"])
    write_clips(f"{top}/val_sharp/val/val_sharp", REDS4)
    found = clips_below(Path(top))
    assert list(found["train_sharp"]) == ["000", "001", "011", "015", "020"]
    assert {name: clip.folder.name for name, clip in found["val_sharp"].items()} == {"000": "240", "011": "251"}


@pytest.mark.parametrize(
    ("root", "others", "is_reds4"),
    [
        ("val_sharp/val/val_sharp", [], True),
        ("val/train_sharp", ["001"], True),
        ("val_sharp/val/val_sharp", ["001"], False),
        ("REDS/val/gt", ["001"], False),
    ],
)
def test_the_published_result_stands_only_beside_reds4(root, others, is_reds4):
    write_clips(root, [*REDS4, *others])
    Path("links").mkdir()
    for name in REDS4:
        Path("links", name).symlink_to(Path(root, name).absolute())
    match = match_recipe(load_options("test/EDVR/edvr_m_x4_reds4"), "test")
    for folder in (root, "links"):
        section = {"type": "VideoRecurrentTestDataset", "dataroot_gt": folder, "clips": list(REDS4)}
        checked = with_part(match, build_dataset(section, scale=4, seed=0, key="test"))
        assert bool(checked.results) == is_reds4
        assert ("is from the training part, train_sharp" in checked.other_data) != is_reds4


def test_blurred_lq_of_fmanets_folders_gets_no_result_of_sharp_lq():
    def changed(folder):
        options = load_options("test/EDVR/edvr_m_x4_reds4", [f"datasets.test.dataroot_lq={folder}/X4"])
        return list(match_recipe(options, "test").changed)

    assert changed("val_sharp_bicubic") == []
    assert changed("val_blur_bicubic") == ["datasets.test.dataroot_lq"]


# --- EDVR of 2019: codes/models/base_model.py and Video_base_model.py ----------------------------

OF_2019 = """
name: old
use_tb_logger: false
model: video_base
distortion: sr
scale: 4
gpu_ids: [0]
datasets:
  train: {mode: REDS, dataroot_GT: gt, dataroot_LQ: lq, N_frames: 3, n_workers: 0, batch_size: 1, GT_size: 32}
network_G: {which_model_G: EDVR, nf: 4, nframes: 3, groups: 1, front_RBs: 1, back_RBs: 1, w_TSA: true}
train: {lr_G: 1.0e-4, beta1: 0.9, beta2: 0.99, niter: 11, ft_tsa_only: 2, pixel_criterion: cb, pixel_weight: 1.0}
logger: {print_freq: 1, save_checkpoint_freq: 1}
"""
NAMES_OF_2019 = (
    (r"^conv_l(\d)_(\d)", r"fea_L\1_conv\2"), (r"offset_conv(\d)\.l(\d)", r"L\2_offset_conv\1"),
    (r"dcn_pack\.l(\d)", r"L\1_dcnpack"), (r"feat_conv\.l(\d)", r"L\1_fea_conv"),
    (r"\.conv_offset\.", ".conv_offset_mask."), ("temporal_attn1", "tAtt_2"), ("temporal_attn2", "tAtt_1"),
    ("feat_fusion", "fea_fusion"), ("spatial_attn_l", "sAtt_L"), ("spatial_attn_add", "sAtt_add_"),
    ("spatial_attn", "sAtt_"), ("^fusion", "tsa_fusion"), ("^reconstruction", "recon_trunk"), ("^conv_hr", "HRconv"),
)  # fmt: skip


def name_of_2019(name):
    for now, then in NAMES_OF_2019:
        name = re.sub(now, then, name)
    return name


@pytest.mark.slow
@pytest.mark.parametrize("overrides", [[], ["path.resume_state=experiments/old/training_state/10.state"]])
def test_a_run_of_2019_continues_with_the_moments_of_each_parameter(overrides):
    write_clips("gt", ["001"], frames=3, side=32)
    Path("lq/001").mkdir(parents=True)
    for file in Path("gt/001").iterdir():
        cv2.imwrite(f"lq/001/{file.name}", cv2.resize(cv2.imread(str(file)), (8, 8), interpolation=cv2.INTER_AREA))
    Path("old.yml").write_text(OF_2019, encoding="utf-8")
    options = load_options("old.yml", overrides)
    # Another order than vsr's, and moments that tell the parameters apart and outweigh the next gradient.
    parameters = dict(reversed(list(vsr.build_network(options.network_g.as_option()).named_parameters())))
    moments = {name: 1e12 * number for number, name in enumerate(parameters, start=1)}
    groups = [[p for name, p in parameters.items() if name.startswith("fusion") == is_tsa] for is_tsa in (False, True)]
    adam = torch.optim.Adam([{"params": group} for group in groups], 1e-4)
    for name, parameter in parameters.items():
        squares = torch.full_like(parameter, moments[name])
        adam.state[parameter] = {"step": 10, "exp_avg": torch.zeros_like(parameter), "exp_avg_sq": squares}
    run = Path("experiments/old")
    for folder in ("models", "training_state"):
        (run / folder).mkdir(parents=True)
    for step in (9, 10):
        state = {"epoch": 0, "iter": step, "schedulers": [{"last_epoch": step}], "optimizers": [adam.state_dict()]}
        torch.save(state, run / f"training_state/{step}.state")
        torch.save({name_of_2019(name): p.data for name, p in parameters.items()}, run / f"models/{step}_G.pth")
    assert newest_weights(run / "models").name == "10_G.pth"

    for _ in range(2):  # the second start finds the run's own state
        train(options)
    assert list(history(run)) == [11]
    model = torch.load(run / "training_states/11.state")["model"]
    torch.testing.assert_close(dict(model["network_g"]), {name: p.data for name, p in parameters.items()})
    for number, name in enumerate(model["optimizer"]["names"]):
        after = model["optimizer"]["state"][number]["exp_avg_sq"]
        assert after.mean().item() == pytest.approx(0.99 * moments[name], rel=1e-4), name
    assert (run / "models/10_G.pth").is_file()


# --- Charades: Charades_v1_train.csv and Charades_v1_test.csv ------------------------------------


def test_the_official_lists_of_charades_keep_people_apart_and_earlier_lists_stay():
    people = {f"{number:05d}": f"P{number % 6}" for number in range(24)}
    write_clips("download/frames", people)

    def prepare(root):
        lines = prepare_charades("download/frames", root, workers=0)
        files = {part: Path(root, f"{part}_list.csv") for part in ("train", "val", "test")}
        lists = {part: file.read_text(encoding="utf-8").split()[1:] for part, file in files.items()}
        return lists, any("mix people" in line for line in lines)

    by_hash, is_mixed = prepare("earlier")
    assert is_mixed
    for part in ("train", "test"):
        with open(f"download/Charades_v1_{part}.csv", "w", newline="", encoding="utf-8") as file:
            rows = [(clip, who, "Sits, eats.") for clip, who in people.items() if (who == "P0") == (part == "test")]
            csv.writer(file).writerows([("id", "subject", "script"), *rows])
    assert prepare("earlier") == (by_hash, True)

    lists, is_mixed = prepare("new")
    train_people, val_people, test_people = ({people[clip] for clip in clips} for clips in lists.values())
    assert (len(train_people), len(val_people), test_people, is_mixed) == (4, 1, {"P0"}, False)
    assert sorted(clip for clips in lists.values() for clip in clips) == list(people)
    assert train_people.isdisjoint(val_people | test_people)
