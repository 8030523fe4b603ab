"""`vsr recipes new`: the files that it writes load, and their data sets can be built and do not overlap."""

from pathlib import Path
from typing import Any

import cv2
import numpy as np
import pytest
import torch
from edited_film import BAR, HEIGHT, WIDTH, pan, with_bars
from kit import validations
from videos import write_video

from vsr import build_network
from vsr.cli.main import main
from vsr.cli.recipes.new import TASKS
from vsr.config import Options, load_options
from vsr.data.build import build_dataset
from vsr.data.files import video_cache
from vsr.data.overlap import shared_frames
from vsr.media.reader import read_pictures
from vsr.prepare.recipe import material
from vsr.prepare.recipe import network as choosing
from vsr.prepare.recipe.option_file import SCALES, write_recipe
from vsr.prepare.scan.folder import scan, scan_folder
from vsr.weights.load import read_weights

CPU = torch.device("cpu")
IMAGE = {"type": "SRVGGNetCompact", "num_feat": 4, "num_conv": 1, "upscale": 2}
WINDOW = {"type": "EDVR", "num_feat": 8, "num_frame": 3, "deformable_groups": 2, "scale": 2, "with_tsa": False}
WINDOW |= {"num_extract_block": 1, "num_reconstruct_block": 1}


@pytest.fixture(autouse=True)
def _here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for module in (material, video_cache):  # not by VSR_CACHE, which would compile the kernels again
        monkeypatch.setattr(module, "cache_root", lambda: tmp_path / "cache")


def weights(option: dict[str, Any]) -> str:
    torch.save({"params": build_network(option).state_dict()}, "start.pth")
    return "start.pth"


def images(folder: str, pictures: list[np.ndarray], name: str = "{}.png") -> None:
    Path(folder).mkdir(parents=True)
    for number, picture in enumerate(pictures):
        Path(folder, name.format(number)).write_bytes(cv2.imencode(".png", picture)[1].tobytes())


def photos(count: int) -> list[np.ndarray]:
    return [pan(seed, 1)[0] for seed in range(count)]


def new(data: str, start: dict[str, Any] | None = IMAGE, task: str = "x2") -> tuple[Options, Any, Any]:
    """Write mine.yml; return its options and data sets, after taking a sample of each."""
    write_recipe(Path("mine.yml"), data=data, task=task, device=CPU, weights=start and weights(start), force=True)
    options = load_options("mine.yml")
    train, val = (build_dataset(part, scale=options.scale, seed=0, key=key) for key, part in options.datasets.items())
    for sample in (train[0], val[0]):
        assert sample["gt"].shape[-1] == SCALES[task] * sample["lq"].shape[-1]
    assert not shared_frames(train, val)
    return options, train, val


def test_the_command_offers_every_task() -> None:
    assert tuple(SCALES) == TASKS


def test_a_single_video_is_divided_in_time() -> None:
    write_video(Path("my: film #1.mp4").absolute(), pan(0, 30))
    options, train, val = new("my: film #1.mp4", WINDOW)
    assert options.datasets["train"].dataset.type == "VideoTrainDataset"
    assert options.path.pretrain_network_g == "start.pth"
    assert (len(train), val[0]["frames"][0], len(val[0]["frames"])) == (19, "00000024", 6)


def test_frames_are_clips_of_which_one_is_kept_aside_and_unfit_ones_are_excluded() -> None:
    for number, name in enumerate(["000", "001", "002", "010"]):
        images(f"data/{name}", pan(number, 9))
    images("data/short", pan(5, 2))
    images("data/small", [frame[:20] for frame in pan(6, 9)])
    _, train, val = new("data", WINDOW)
    assert len(val.clip_names) == 1
    assert sorted(train.clip_names + val.clip_names) == ["000", "001", "002", "010"]


def test_of_two_short_clips_one_is_kept_aside() -> None:
    images("data/a", pan(0, 6))
    images("data/b", pan(1, 6))
    _, train, val = new("data", WINDOW)
    assert (train.clip_names, val.clip_names) == (["b"], ["a"])


def test_the_shots_of_a_scan_are_used_as_far_as_the_cache_holds_them(monkeypatch: pytest.MonkeyPatch) -> None:
    write_video(Path("film.mp4"), with_bars([*pan(0, 50), *pan(1, 20)]))
    scan("film.mp4", scan_folder("film.mp4"), deinterlace="off")
    monkeypatch.setenv("VSR_CACHE_GB", "0.0001")
    options, train, val = new("film.mp4")
    assert (train.clip_names, val.clip_names, len(train)) == (["film@0"], ["film@50"], 37)
    assert val[0]["gt"].shape[-2:] == (HEIGHT - 4, WIDTH)
    assert options.datasets["val"].dataset.args["deinterlace"] == "off"


def test_photos_get_lists_without_small_ones_and_without_a_copy_in_validation() -> None:
    images("photos", [*photos(5), photos(3)[2], photos(4)[3], photos(1)[0][:16]])
    options, train, val = new("photos")
    assert options.model_type == "ImageModel"
    assert sorted(train.keys + val.keys) == list("0123456")


def test_photos_are_moved_for_a_video_network() -> None:
    images("photos", photos(4))
    options, train, _ = new("photos", WINDOW)
    assert options.datasets["train"].dataset.type == "PhotoClipDataset"
    assert len(train[0]["lq"]) == 3


def test_pairs_and_a_given_split_are_found_and_need_no_degradations() -> None:
    for part, pictures in (("Train", photos(4)), ("val", photos(6)[4:])):
        images(f"data/{part}/HR", pictures)
        images(f"data/{part}/LR", [picture[::2, ::2] for picture in pictures], "{}x2.png")
    options, train, val = new("data")
    assert (len(train), len(val), options.datasets["train"].degradations) == (4, 2, [])
    with pytest.raises(ValueError, match="--task: expected pairs of scale 4 for x4, got 2"):
        new("data", None, "x4")


def test_large_ground_truth_is_halved_and_a_grey_network_gets_grey_images() -> None:
    images("photos", [cv2.resize(photo, (800, 800), interpolation=cv2.INTER_NEAREST) for photo in photos(2)])
    options, _, val = new("photos", IMAGE | {"upscale": 1, "num_in_ch": 1, "num_out_ch": 1}, "denoise")
    assert (options.color, val[0]["lq"].shape[-2:]) == ("gray", (400, 400))


def test_the_batch_and_then_the_crop_shrink_with_the_free_memory(monkeypatch: pytest.MonkeyPatch) -> None:
    network = build_network(IMAGE | {"num_feat": 16})
    sample = 32 * 32 * choosing._bytes_per_pixel(network, CPU)
    assert sample > 32 * 32 * 16 * 4 * 4  # four tensors of 16 channels in float32 are kept for the gradients
    fixed = choosing.COPIES * sum(parameter.nbytes for parameter in network.parameters())
    for samples, expected in ((100, (4, 1, 32)), (2.5, (2, 1, 32)), (0.7, (1, 1, 24))):
        monkeypatch.setattr(choosing, "free_memory", lambda _, n=samples: (n * sample + fixed) / choosing.USED)
        assert choosing.fitting_sizes(network, CPU, side=500, frames=1) == expected


def test_what_cannot_train_is_refused_and_no_file_is_replaced() -> None:
    images("one", photos(1))
    with pytest.raises(ValueError, match="--data: expected two photos"):
        new("one")
    with pytest.raises(ValueError, match="--from: expected scale 4 for this --task, got weights of scale 2"):
        new("one", IMAGE, "x4")
    assert not list(Path().glob("mine*"))
    Path("mine_val.txt").write_text("mine")
    with pytest.raises(FileExistsError, match=r"mine_val\.txt"):
        write_recipe(Path("mine.yml"), data="one", task="x2", device=CPU)


@pytest.mark.slow
@pytest.mark.parametrize("task", ["x4", "deblur", "decompress"])
@pytest.mark.parametrize("kind", ["photos", "frames"])
def test_each_task_has_a_network_and_degradations(task: str, kind: str) -> None:
    images("data", photos(4) if kind == "photos" else pan(0, 18))
    options, train, _ = new("data", None, task)
    assert options.model_type == ("ImageModel" if kind == "photos" else "VideoModel")
    assert options.datasets["train"].degradations == options.datasets["val"].degradations != []
    assert not torch.equal(train[0]["lq"], train[0]["gt"])


@pytest.mark.slow
def test_four_commands_lead_from_a_film_with_cuts_and_bars_to_a_restored_video() -> None:
    write_video(Path("film.mp4"), with_bars([frame for seed in range(4) for frame in pan(seed, 9)]))
    write_video(Path("old.mp4"), [frame[::2, ::2].copy() for frame in with_bars(pan(9, 4))])
    for command in (
        "data scan film.mp4",
        f"recipes new mine.yml --data film.mp4 --task x2 --from {weights(WINDOW)} --steps 10",
        "train -opt mine.yml",
        "restore old.mp4 new.mp4 --weights experiments/mine",
    ):
        assert main(command.split()) == 0
    before, after = read_weights("start.pth"), read_weights("experiments/mine")
    assert 0 < max(float((after[name] - before[name]).abs().max()) for name in before) < 0.01
    assert len(validations(Path("experiments/mine"))) == 3
    assert [frame.shape for frame in read_pictures(Path("new.mp4"))] == [(HEIGHT + 2 * BAR, WIDTH, 3)] * 4
