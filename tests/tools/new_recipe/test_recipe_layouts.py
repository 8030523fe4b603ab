"""`vsr recipes new` takes the pairs and the split of the usual layouts, and LQ or a test set is never GT unnoticed."""

import logging
import zlib
from pathlib import Path

import cv2
import pytest
import torch
from edited_film import pan
from videos import write_video

import vsr
from vsr import build_network
from vsr.config import load_options
from vsr.data.build import dataset_of
from vsr.data.fingerprint import images_of
from vsr.data.inspect.pairing.roles import misleading_name, role_of
from vsr.tools.new_recipe.option_file import SCALES, write_recipe
from vsr.tools.prepare.check import check_data
from vsr.tools.prepare.subimages import Grid, extract_subimages


@pytest.fixture(autouse=True)
def _here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def write(pattern, seeds, reduced=1, frames=4):
    """Write a clip for each seed; the pattern has {clip} and {frame}."""
    for seed in seeds:
        for number, frame in enumerate(pan(seed, frames)):
            path = Path("data", pattern.format(clip=seed, frame=number) + ".png")
            path.parent.mkdir(parents=True, exist_ok=True)
            frame[0, 0] = list(zlib.crc32(pattern.encode()).to_bytes(4, "big")[:3])  # LQ is no copy of GT
            cv2.imwrite(str(path), frame[::reduced, ::reduced])


def new(task="deblur", data="data", warns=False, **more):
    """Return the summary, and the files (GT, LQ) below data of the training set and of the validation set."""
    network = {"type": "SRVGGNetCompact", "num_feat": 4, "num_conv": 1, "upscale": SCALES[task]}
    torch.save({"params": build_network(network).state_dict()}, "start.pth")
    device = torch.device("cpu")
    lines = write_recipe(Path("mine.yml"), data=data, task=task, device=device, weights="start.pth", force=True, **more)
    options = load_options("mine.yml")
    sets = [dataset_of(options, key) for key in ("train", "val")]
    top = f"{Path('data').absolute().as_posix()}/"
    files = [
        [
            tuple(path and Path(path).as_posix().removeprefix(top) for path in image.pair[:2])
            for image in images_of(each)
        ]
        for each in sets
    ]
    said = "\n".join(lines)
    assert ("warning" in said) == warns
    return said, *files


def expected(gt, lq, seeds):
    return [
        tuple(each and each.format(clip=seed, frame=frame) + ".png" for each in (gt, lq))
        for seed in seeds
        for frame in range(4)
    ]


LAYOUTS = {
    "flat GoPro": ("{split}/target/s{clip}-{frame}", "{split}/input/s{clip}-{frame}", "test"),
    "GoPro": ("{split}/{clip}/sharp/{frame}", "{split}/{clip}/blur/{frame}", "test"),
    "REDS": ("{split}/{split}_sharp/{clip}/{frame}", "{split}/{split}_blur/{clip}/{frame}", "val"),
    "REDS, each archive apart": (
        "{split}_sharp/{split}/{split}_sharp/{clip}/{frame}", "{split}_blur/{split}/{split}_blur/{clip}/{frame}", "val"
    ),
    "in a folder": ("SIDD/{split}/groundtruth/{clip}/{frame}", "SIDD/{split}/input/{clip}/{frame}", "val"),
    "split inside": ("GT/{split}/{clip}/{frame}", "LQ/{split}/{clip}/{frame}", "test"),
    "RealBlur": ("{split}/{clip}/gt/gt_{frame}", "{split}/{clip}/blur/blur_{frame}", "testing"),
    "SIDD": ("{split}/{clip}/{clip}_GT_SRGB_{frame}", "{split}/{clip}/{clip}_NOISY_SRGB_{frame}", "val"),
}  # fmt: skip


@pytest.mark.slow
@pytest.mark.long_except("*-None", "GoPro-photos", "flat GoPro-photos", "SIDD-photos")
@pytest.mark.parametrize("kind", [None, "photos"])
@pytest.mark.parametrize("layout", LAYOUTS)
def test_pairs_and_split_are_taken(layout, kind):
    gt, lq, held_out = LAYOUTS[layout]
    wanted = []
    for split, seeds in (("train", (0, 1, 2)), (held_out, (3, 4))):
        patterns = [pattern.replace("{split}", split) for pattern in (gt, lq)]
        for pattern in patterns:
            write(pattern, seeds)
        wanted.append(expected(*patterns, seeds))
    said, train, val = new(kind=kind)
    assert [train, val] == wanted
    assert ("validation uses the test set" in said) == held_out.startswith("test")
    assert ("test" in load_options("mine.yml").datasets) == held_out.startswith("test")


@pytest.mark.parametrize(
    ("gt", "lq"), [("{clip}/sharp/{frame}", "{clip}/blur/{frame}"), ("hr/s{clip}_F{frame}", "lr/s{clip}_F{frame}")]
)
def test_without_a_split_a_whole_clip_is_kept_aside(gt, lq):
    for pattern in (gt, lq):
        write(pattern, range(5))
    _, train, val = new()
    assert len(val) == 4
    assert sorted(train + val) == expected(gt, lq, range(5))


def test_the_task_chooses_among_kinds_of_lq_and_the_user_among_those_of_one_scale():
    for split, seeds in (("train", (0, 1)), ("val", (2,))):
        for kind, reduced in (("sharp", 1), ("blur", 1), ("sharp_bicubic/X4", 4), ("blur_bicubic/X4", 4)):
            write(f"{split}/{split}_{kind}/{{clip}}/{{frame}}", seeds, reduced)
    write("test/test_blur/{clip}/{frame}", [3])
    said, train, _ = new()
    assert train[0] == ("train/train_sharp/0/0.png", "train/train_blur/0/0.png")
    assert "left out 5 folders (test, " in said
    with pytest.raises(ValueError, match="Add --lq data/train/train_blur_bicubic/X4 or --lq data/train/train_sharp_b"):
        new("x4")
    _, _, val = new("x4", lq="data/train/train_blur_bicubic/X4")
    assert val[0] == ("val/val_sharp/2/0.png", "val/val_blur_bicubic/X4/2/0.png")


def test_blur_gamma_is_taken_only_on_request():
    for kind in ("sharp", "blur", "blur_gamma"):
        write(f"{{clip}}/{kind}/{{frame}}", range(3))
    assert {Path(lq).parent.name for _, lq in new()[1]} == {"blur"}
    assert {Path(lq).parent.name for _, lq in new(lq="data/0/blur_gamma")[1]} == {"blur_gamma"}


def test_numbered_clips_that_are_named_like_a_test_keep_their_partners():
    for side in ("gt", "lq"):
        write(f"{side}/test{{clip}}/{{frame}}", range(3))
    said, train, val = new(warns=True)
    assert sorted(train + val) == expected("gt/test{clip}/{frame}", "lq/test{clip}/{frame}", range(3))
    assert "warning: all GT is named like a test set" in said


def test_two_named_roots_are_split_too():
    for side in "ab":
        write(f"{side}/train/{{clip}}/{{frame}}", (0, 1))
        write(f"{side}/test/{{clip}}/{{frame}}", [2])
    _, train, val = new(data="data/a", lq="data/b")
    assert (len(train), val[0]) == (8, ("a/test/2/0.png", "b/test/2/0.png"))


@pytest.mark.parametrize("kind", [None, "photos"])
def test_folders_named_like_lq_or_a_test_set_are_left_out_among_others(kind):
    for seed, name in enumerate(("a", "b", "train_station", "low_tide", "blurry", "my_test")):
        write(f"{name}/{{frame}}", [seed])
    said, train, val = new(kind=kind)
    assert {Path(gt).parent.name for gt, _ in train + val} == {"a", "b", "train_station", "low_tide"}
    assert "(blurry): named like LQ" in said
    assert "(my_test): named like a test set" in said


def test_lq_beside_a_folder_of_an_unknown_name_is_refused_with_what_to_type():
    write("mine/{clip}/{frame}", (0, 1))
    write("input/{clip}/{frame}", (0, 1))
    with pytest.raises(ValueError, match="give --data data/mine --lq data/input"):
        new()


def test_one_refusal_says_all_that_numbered_photos_in_pairs_need():
    for split, seed, count in (("Train", 0, 12), ("Test", 1, 4)):
        write(f"{split}/Normal/{{frame:03}}", [seed], frames=count)
        write(f"{split}/Low/{{frame:03}}", [seed], frames=count)
    with pytest.raises(ValueError, match=r"--data 'data/\*/Normal' --lq 'data/\*/Low'.* --kind photos"):
        new()
    _, train, val = new(data="data/*/Normal", lq="data/*/Low", kind="photos")
    assert train == [(f"Train/Normal/{number:03}.png", f"Train/Low/{number:03}.png") for number in range(12)]
    assert {Path(gt).parent.as_posix() for gt, _ in val} == {"Test/Normal"}


@pytest.mark.parametrize("data", ["data", "data/test", "data/test/input"])
def test_the_only_data_are_used_with_a_warning(data):
    write("test/input/{clip}/{frame}", (0, 1))
    write("test/target/{clip}/{frame}", (0, 1))
    assert "warning: the network learns from --data as GT, but" in new(data=data, warns=True)[0]


@pytest.mark.slow
def test_videos_pair_up_by_their_names():
    Path("data").mkdir()
    for seed in range(3):
        for side, darker in (("gt", 0), ("lq", 9)):
            write_video(Path(f"data/film{seed}_{side}.mp4").absolute(), [frame - darker for frame in pan(seed, 6)])
    said, train, val = new()
    assert "LQ data/film0_lq.mp4, data/film2_lq.mp4" in said
    assert (len(train), len(val)) == (12, 6)


def hand_written(kind, root="data"):
    section = {"type": kind, "dataroot_gt": root, "gt_size": 16, "batch_size_per_gpu": 1}
    section |= {} if kind == "PairedImageDataset" else {"num_frame": 3}
    network = {"type": "SRVGGNetCompact", "upscale": 2}
    return load_options(
        {"name": "a", "model_type": "VideoModel", "scale": 2, "datasets": {"train": section}, "network_g": network}
    )


@pytest.mark.parametrize("kind", ["PairedImageDataset", "VideoTrainDataset"])
def test_the_check_of_a_hand_written_file_names_lq_among_its_gt(kind):
    for seed, folder in ((0, "train/input"), (0, "train/target"), (1, "test/target")):
        write(f"{folder}/{{frame}}", [seed])
    assert "train/input is named like the LQ of train/target" in check_data(hand_written(kind))[0].problems[0]
    assert check_data(hand_written(kind, "data/train/target"))[0].ok


def test_lq_is_cut_together_with_its_gt_only_if_both_have_one_size():
    write("HR/{frame}", [0])
    write("LR/{frame}", [0])
    extract_subimages(["data"], ["crops"], grid=Grid(16, 16, 0), dry_run=True)
    write("LR/{frame}", [0], reduced=2)
    with pytest.raises(ValueError, match="LR is named like the LQ of HR"):
        extract_subimages(["data"], ["crops"], grid=Grid(16, 16, 0), dry_run=True)


def test_scenes_in_one_folder_share_no_window():
    write("s{clip}_Frame{frame}", range(3))
    dataset = dataset_of(hand_written("VideoTrainDataset"), "train")
    assert [clip.main.files for clip in dataset.clips.clips] == [
        tuple(f"s{seed}_Frame{frame}.png" for frame in range(4)) for seed in range(3)
    ]


@pytest.mark.parametrize(
    ("name", "side", "split"),
    [
        ("DIV2K_valid_LR_bicubic", "LQ", "val"), ("train_sharp_bicubic", "LQ", "train"), ("GTmod12", "GT", ""),
        ("LRbicx4", "LQ", ""), ("BDx4", "LQ", ""), ("blur4", "LQ", ""), ("ground_truth", "GT", ""),
        ("low_resolution", "LQ", ""), ("TrainHR", "GT", "train"), ("eval15", "", "val"), ("gt.lmdb", "GT", ""),
        ("low_tide", "", ""), ("CHRISTMAS", "", ""), ("contest", "", ""), ("the_test_of_time", "", ""),
    ],
)  # fmt: skip
def test_names_of_published_sets_are_read(name, side, split):
    assert role_of(name)[:2] == (side, split)


def test_the_inputs_of_kaggle_are_no_lq():
    assert not misleading_name(Path("/kaggle/input/div2k"))


@pytest.mark.slow
def test_a_run_logs_accepted_lq_as_gt_and_metrics_without_a_validation_set(caplog):
    write("blur/{frame}", [0])
    write("sharp/{frame}", [0])
    train = {"total_iter": 1, "losses": {"pixel": {"type": "L1Loss"}}, "optim_g": {"type": "Adam", "lr": 1e-4}}
    changes = {"train": train, "val.metrics.psnr.type": "calculate_psnr", "model_type": "ImageModel"}
    changes["accept"] = ["lq_as_gt"]
    with caplog.at_level(logging.INFO, "vsr"):
        vsr.train(hand_written("PairedImageDataset"), {**changes, "datasets.train.num_worker_per_gpu": 0})
    assert "blur is named like the LQ of sharp" in caplog.text
    assert "val.metrics: nothing is measured" in caplog.text
