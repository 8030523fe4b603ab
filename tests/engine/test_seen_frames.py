"""A test refuses the frames that its weights were trained on, wherever they lie now, and no others."""

import shutil
from dataclasses import replace
from pathlib import Path

import cv2
import numpy as np
import pytest
from kit import write_frames

import vsr
from vsr.config.findings import RefusalError
from vsr.data.build import build_dataset
from vsr.data.inspect.overlap import recorded_frames
from vsr.data.inventory import content_of, inventory

TRAINING = {
    "name": "first",
    "model_type": "VideoModel",
    "scale": 2,
    "imports": ["tiny_networks"],
    "datasets": {
        "train": {
            "type": "VideoTrainDataset", "dataroot_gt": "data/train", "num_frame": 3, "gt_size": 16,
            "num_worker_per_gpu": 0,
        }
    },
    "network_g": {"type": "WindowNet", "num_frame": 3, "width": 4},
    "train": {"total_iter": 2, "pixel_opt": {"type": "L1Loss"}, "optim_g": {"type": "Adam", "lr": 1e-4}},
    "logger": {"use_tb_logger": False, "save_checkpoint_freq": 1},
}  # fmt: skip
RUN = "experiments/first"
SEEN = r"datasets\.test: expected frames that the weights were not trained on.*accept: \[trained_test_set\]"


def measure(root, weights=RUN, *overrides):
    section = {"type": "VideoTestDataset", "dataroot_gt": str(root), "num_frame": 3, "padding": "replicate"}
    options = {
        **{key: TRAINING[key] for key in ("name", "model_type", "scale", "imports", "network_g")},
        "datasets": {"test": {**section, "num_worker_per_gpu": 0}},
        "val": {"save_img": False, "metrics": {"psnr": {"type": "calculate_psnr"}}},
    }
    return len(vsr.test(options, overrides, weights=weights).records["test"])


def assert_refused(*arguments):
    with pytest.raises(RefusalError, match=SEEN) as refusal:
        measure(*arguments)
    return str(refusal.value)


def renamed_copy(clip, target):
    Path(target).mkdir(parents=True)
    for number, file in enumerate(sorted(Path(clip).iterdir())):
        shutil.copy(file, f"{target}/{number:04d}.png")
    return Path(target).parent


@pytest.fixture(scope="module")
def trained(tmp_path_factory):
    project = tmp_path_factory.mktemp("trained")
    for seed, clip in enumerate(["train/a", "train/b", "held/a", "more/c"]):
        write_frames(project / "data" / clip, 4, (32, 32), seed=seed)
    with pytest.MonkeyPatch.context() as patch:
        patch.chdir(project)
        vsr.train(TRAINING)
    return project


@pytest.fixture
def project(trained, tmp_path, monkeypatch):
    monkeypatch.chdir(shutil.copytree(trained, tmp_path / "project"))
    return tmp_path / "project"


@pytest.mark.slow
def test_every_way_to_the_weights_refuses_the_training_clips_before_anything_is_written(project):
    checkpoint = f"{RUN}/models/net_g_1.pth"
    Path("link.pth").symlink_to(project / checkpoint)
    assert str(project / RUN) in assert_refused("data/train")
    assert_refused("data/train", checkpoint)
    assert_refused("data/train", "link.pth")
    assert_refused("data/train", None, f"path.pretrain_network_g={checkpoint}")
    assert not Path("results").exists()

    assert measure("data/held") == 4  # its clip has the name of a training clip
    assert measure("data/train", RUN, "accept=[trained_test_set]") == 8
    assert measure("data/train", RUN, "datasets.test.allow_val_overlap=true") == 8


@pytest.mark.slow
def test_a_copy_in_another_format_is_found_from_another_working_folder(project, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("copy/other").mkdir(parents=True)
    for file in (project / "data/train/b").iterdir():
        cv2.imwrite(f"copy/other/{file.stem}.bmp", cv2.imread(str(file)))
    assert "has the same pixels" in assert_refused("copy", project / RUN)
    assert measure(project / "data/held", project / RUN) == 4


@pytest.mark.slow
def test_the_record_stands_for_data_that_have_moved_or_changed(project):
    Path("data/train").rename("moved")
    assert "has the bytes that b/0000.png had there" in assert_refused(renamed_copy("moved/b", "copy/other"))
    assert measure("data/held") == 4

    shutil.copytree("data/held", "data/train")  # today's content of the folder is not what the run has seen
    assert measure("data/train") == 4

    shutil.copy("moved/a/0000.png", "data/held/a/0000.png")  # one frame in common, such as a title
    assert measure("data/held") == 4

    shutil.rmtree(f"{RUN}/training_states")  # nothing is known
    assert measure("moved") == 8


@pytest.mark.slow
def test_a_fine_tuning_has_seen_the_data_of_its_start(project):
    second = ["name=second", "datasets.train.dataroot_gt=data/more", f"path.pretrain_network_g={RUN}"]
    vsr.train(TRAINING, second)
    assert "first, the run that they have started from" in assert_refused("data/train", "experiments/second")
    assert measure("data/held", "experiments/second") == 4

    Path("data/train").rename("moved")
    assert_refused("moved", "experiments/second")
    Path("moved").rename("data/train")
    shutil.rmtree(RUN)
    assert_refused("data/train", "experiments/second")


@pytest.mark.slow
def test_a_run_that_was_resumed_with_other_data_has_seen_both_but_only_from_then_on(project):
    vsr.train(TRAINING, ["datasets.train.dataroot_gt=data/more", "train.total_iter=3"], keep=True)
    assert_refused("data/train")
    assert_refused("data/more")
    assert measure("data/more", f"{RUN}/models/net_g_2.pth") == 4


@pytest.mark.slow
def test_a_moved_clip_array_is_known_unless_the_run_has_held_out_some_of_its_frames(project):
    frames = np.random.default_rng(0).integers(256, size=(8, 32, 32, 3), dtype=np.uint8)
    Path("stacks").mkdir()
    np.save("stacks/take.npy", frames)
    vsr.train(TRAINING, ["name=whole", "datasets.train.dataroot_gt=stacks"])
    vsr.train(TRAINING, ["name=part", "datasets.train.dataroot_gt=stacks", "datasets.train.frames=[0,3]"])
    last_frames = "datasets.test.frames=[4,7]"
    assert measure("stacks", "experiments/part", last_frames) == 4
    Path("stacks").rename("moved")
    assert measure("moved", "experiments/part", last_frames) == 4
    assert_refused("moved", "experiments/whole", last_frames)


def test_the_sizes_of_a_large_set_show_clips_of_which_no_bytes_are_recorded(clips):
    def windows(root):
        section = {"type": "VideoTestDataset", "dataroot_gt": str(root), "num_frame": 3, "padding": "replicate"}
        return build_dataset(section, scale=2, seed=0, key="test")

    recorded = replace(content_of(inventory(windows(clips / "train"))), sampled={})
    shutil.copytree(clips / "train/b", clips / "copy/b")
    shutil.copytree(clips / "val/c", clips / "other/b")
    assert "5 files of equal names and sizes" in recorded_frames(
        recorded, windows(clips / "copy"), has_whole_videos=True
    )
    assert recorded_frames(recorded, windows(clips / "other"), has_whole_videos=True) == ""
