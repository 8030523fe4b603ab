"""`vsr recipes new`: the files that it writes load, and their data sets can be built and do not overlap."""

import re
import sys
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
from vsr.data.inspect.overlap import shared_frames
from vsr.media.reader import read_pictures
from vsr.runs.weights.load import read_weights
from vsr.tools.new_recipe import forecast, option_file, split
from vsr.tools.new_recipe import network as choosing
from vsr.tools.new_recipe.option_file import write_recipe
from vsr.tools.new_recipe.tasks import SCALES, degradations_for
from vsr.tools.prepare.lmdb_writer import Recipe, make_lmdb
from vsr.tools.prepare.scan.folder import scan, scan_folder

CPU = torch.device("cpu")
IMAGE = {"type": "SRVGGNetCompact", "num_feat": 4, "num_conv": 1, "upscale": 2}
WINDOW = {"type": "EDVR", "num_feat": 8, "num_frame": 3, "deformable_groups": 2, "scale": 2, "with_tsa": False}
WINDOW |= {"num_extract_block": 1, "num_reconstruct_block": 1}
CLIP = {"type": "RecurrentLKVSR", "num_feat": 16, "num_block": 1, "scale": 2}


@pytest.fixture(autouse=True)
def _here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for module in (split, video_cache):  # not by VSR_CACHE, which would compile the kernels again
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


def new(
    data: str, start: dict[str, Any] | None = IMAGE, task: str = "x2", *, spreads: bool = False, **more: Any
) -> tuple[Options, Any, Any]:
    """Write mine.yml and print the summary; return its options and data sets, after taking a sample of each.

    Args:
        spreads: Keep spread_degradations, which degrades dozens of samples to choose those for validation.
    """
    start_file = start and weights(start)
    lines = write_recipe(Path("mine.yml"), data=data, task=task, device=CPU, weights=start_file, force=True, **more)
    sys.stdout.write("\n".join(lines))
    options = load_options("mine.yml", [] if spreads else ["datasets.val.spread_degradations=false"])
    train, val = (build_dataset(part, scale=options.scale, seed=0, key=key) for key, part in options.datasets.items())
    for sample in (train[0], val[0]):
        assert sample["gt"].shape[-1] == SCALES[task] * sample["lq"].shape[-1]
    assert not shared_frames(train, val)
    return options, train, val


def test_the_command_offers_every_task() -> None:
    assert tuple(SCALES) == TASKS


@pytest.mark.parametrize(
    ("start", "task", "optimiser"),
    [(None, "x2", "Muon"), (IMAGE, "x2", "Adam"), pytest.param(None, "denoise", "Adam", marks=pytest.mark.slow)],
    ids=["scratch", "fine-tuning", "large network on a CPU"],
)
def test_only_a_training_from_scratch_takes_muon(start: dict[str, Any] | None, task: str, optimiser: str) -> None:
    images("photos", photos(4))
    options, _, _ = new("photos", start, task, steps=200)
    assert (options.train.optim_g.type, options.train.warmup_iter) == (optimiser, 10)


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
    images("data/b", pan(1, 7))
    _, train, val = new("data", WINDOW)
    assert (train.clip_names, val.clip_names) == (["b"], ["a"])


def test_the_shots_of_a_scan_are_used_until_it_is_outdated(capsys: pytest.CaptureFixture[str]) -> None:
    Path("data").mkdir()
    write_video(Path("data/film.mp4"), with_bars([*pan(0, 50), *pan(1, 20)]))
    scan("data", scan_folder("data"), deinterlace="off")
    write_video(Path("data/later.mp4"), pan(2, 9))
    options, train, val = new("data")
    assert (train.clip_names, val.clip_names) == (["film@0"], ["film@50"])
    assert val[0]["gt"].shape[-2:] == (HEIGHT - 4, WIDTH)
    assert options.datasets["val"].dataset.args["deinterlace"] == "off"
    assert "left out 1 clip (later): no shot in" in capsys.readouterr().out
    write_video(Path("data/film.mp4"), with_bars([*pan(1, 20), *pan(0, 50)]))
    with pytest.raises(ValueError, match="has changed since"):
        new("data")
    Path("data/film.mp4").unlink()
    with pytest.raises(ValueError, match="got film, which it does not have"):
        new("data")


def test_validation_avoids_a_piece_of_a_scene_that_is_trained_on() -> None:
    images("film", [*pan(0, 26), *pan(1, 12), *pan(2, 12)])
    Path("film_scan").mkdir()
    spans = ("0-9", "10-15", "16-25", "26-37", "38-49")
    lines = [f"film 50 ({HEIGHT},{WIDTH},3) frames {span} rows 0-63 columns 0-95\n" for span in spans]
    Path("film_scan/shots.txt").write_text("".join(lines))
    assert new("film")[2].clip_names in (["film@26"], ["film@38"])


def test_of_a_long_film_excerpts_are_taken_that_fit_the_cache(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    write_video(Path("film.mp4"), pan(0, 200))
    monkeypatch.setenv("VSR_CACHE_GB", str(2 * 40 * 1.5 * HEIGHT * WIDTH / 1e9))  # half of it holds 40 frames
    new("film.mp4", WINDOW)
    decoded = sorted(int(file.stem) for file in Path("cache").rglob("*.*") if file.stem.isdecimal())
    assert 20 <= len(decoded) <= 40
    assert (decoded[0] < 50, decoded[-1] > 150) == (True, True)
    assert re.search(r"training first decodes about [\d.]+ kB", capsys.readouterr().out)


def test_a_library_is_taken_for_what_it_mostly_is_unless_the_user_says_otherwise(
    capsys: pytest.CaptureFixture[str],
) -> None:
    images("library/2020", photos(6), "IMG_{}.png")
    write_video(Path("library/2020/clip.mp4"), pan(9, 30))
    assert new("library")[0].model_type == "ImageModel"
    assert "left out 1 video (clip.mp4): --kind videos" in capsys.readouterr().out
    assert new("library", kind="videos")[1].clip_names == ["2020/clip"]
    images("library/frames", pan(8, 130))
    assert new("library")[1].clip_names == ["frames"]
    assert "left out 1 folder (2020): named or sized like photos" in capsys.readouterr().out
    assert len(new("library", kind="photos")[1]) == 126
    images("fast", photos(12))
    with pytest.raises(ValueError, match=r"12 images of one size in fast: 0.png to 11.png. Add --kind frames"):
        new("fast")
    assert new("fast", kind="frames")[1].clip_names == ["fast"]


def test_clips_that_a_data_set_would_refuse_are_left_out_and_named(capsys: pytest.CaptureFixture[str]) -> None:
    for seed, name in enumerate(("a", "b", "c", "gap", "sizes", "fewer", "only_gt", "large")):
        frames = pan(seed, 6)
        images(f"data/gt/{name}", frames, "{}_GT.png")
        step = 1 if name == "large" else 2
        images(f"data/lq/{name}", [frame[::step, ::step] for frame in frames], "{}_LQ.png")
    Path("data/gt/gap/3_GT.png").unlink()
    Path("data/lq/fewer/5_LQ.png").unlink()
    Path("data/lq/only_gt").rename("data/lq/only_lq")
    cv2.imwrite("data/gt/sizes/5_GT.png", pan(4, 6)[5][:50])
    Path("data/gt/broken.mp4").write_bytes(b"no video")
    Path("data/lq/broken.mp4").write_bytes(b"no video")
    _, train, val = new("data", WINDOW)
    assert sorted(train.clip_names + val.clip_names) == ["a", "b", "c"]
    said = capsys.readouterr().out
    assert all(f"{name})" in said for name in ("gap", "sizes", "fewer", "only_gt", "only_lq", "large", "broken"))


def test_pairs_of_photos_may_have_a_suffix_on_each_side_and_scale_3(capsys: pytest.CaptureFixture[str]) -> None:
    pictures = [photo[:63] for photo in photos(6)]
    images("data/gt", pictures, "{}_GT.png")
    images("data/lq", [picture[::3, ::3] for picture in pictures[:5]], "{}_small.png")
    Path("data/gt/4_GT.png").write_bytes(b"no image")
    with pytest.raises(ValueError, match=r"got 3\. Choose --task x3"):
        new("data")
    _, train, val = new("data", IMAGE | {"upscale": 3}, "x3")
    assert (len(train), len(val)) == (3, 1)
    said = capsys.readouterr().out
    assert all(f"({name})" in said for name in ("4_GT.png", "5_GT.png", "4_small.png"))


@pytest.mark.parametrize(("file", "name"), [(".hidden.yml", "hidden"), ("-x .yml", "x"), ("~.yml", "run")])
def test_the_run_gets_a_name_that_training_accepts(file: str, name: str) -> None:
    images("photos", photos(2))
    write_recipe(Path(file).absolute(), data="photos", task="x2", device=CPU, weights=weights(IMAGE))
    assert load_options(Path(file).absolute()).name == name


def test_a_stopped_command_can_be_repeated() -> None:
    images("photos", photos(2))
    for _ in range(2):
        write_recipe(Path("mine.yml"), data="photos", task="x2", device=CPU, weights=weights(IMAGE))
        Path("mine.yml").unlink()


def test_photos_get_lists_without_small_ones_and_without_a_copy_in_validation() -> None:
    images("photos", [*photos(5), photos(3)[2], photos(4)[3], photos(1)[0][:16]])
    options, train, val = new("photos")
    assert options.model_type == "ImageModel"
    assert sorted(train.keys + val.keys) == list("0123456")


def test_photos_are_moved_for_a_video_network() -> None:
    images("photos", photos(4))
    options, train, _ = new("photos", WINDOW, spreads=True)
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


@pytest.mark.usefixtures("measured_memory")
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
    images("two", photos(2))
    Path("mine_val.txt").write_text("mine")
    with pytest.raises(FileExistsError, match=r"mine_val\.txt"):
        write_recipe(Path("mine.yml"), data="two", task="x2", device=CPU, weights=weights(IMAGE))


@pytest.mark.slow
@pytest.mark.parametrize("task", ["x3", "deblur", "decompress"])
@pytest.mark.parametrize("kind", ["photos", "frames"])
@pytest.mark.long_except("photos-deblur", "frames-decompress")
def test_each_task_has_a_network_and_degradations(task: str, kind: str) -> None:
    images("data", photos(4) if kind == "photos" else pan(0, 45))
    options, train, _ = new("data", None, task, kind=kind)
    assert options.model_type == ("ImageModel" if kind == "photos" else "VideoModel")
    assert options.datasets["train"].degradations == options.datasets["val"].degradations != []
    assert not torch.equal(train[0]["lq"], train[0]["gt"])
    for_photos = {"x3": "MSRResNet", "deblur": "QuickDeblur", "decompress": "NAFNet"}[task]
    for_frames = {"x3": "GatedLKVSR", "deblur": "QuickDeblur", "decompress": "EDVR"}[task]
    assert options.network_g.type == (for_photos if kind == "photos" else for_frames)
    assert options.network_g.args.get("flow_guided", False) == (options.network_g.type == "EDVR")


@pytest.mark.parametrize("pairs", [False, True])
def test_clips_are_denoised_by_lkvsr(pairs: bool) -> None:
    for folder in ("data/gt", "data/lq") if pairs else ("data",):
        for seed in range(2):
            images(f"{folder}/{seed}", pan(seed, 7))
    options, train, _ = new("data", None, "denoise")
    assert options.network_g.type == "LKVSR"
    assert train[0]["lq"].shape == (5, 3, 48, 48)


@pytest.mark.parametrize(
    ("task", "gain", "noise", "network"),
    [("denoise", 1, 40, "LKVSR"), ("denoise", 0.25, 2, "EDVR"), ("x2", 1, 0, "LKVSR"), ("x2", 0.25, 2, "GatedLKVSR")],
)
def test_darker_lq_gets_a_network_that_can_brighten_it(task: str, gain: float, noise: int, network: str) -> None:
    step = 2 if task == "x2" else 1
    for seed in range(2):
        frames = pan(seed, 7)
        images(f"data/gt/{seed}", frames)
        blurred = np.stack([cv2.blur(frame, (15, 15))[::step, ::step] for frame in frames])
        noisy = np.random.default_rng(seed).normal(gain * blurred, noise)
        images(f"data/lq/{seed}", list(noisy.clip(0, 255).astype(np.uint8)))
    assert new("data", None, task)[0].network_g.type == network


@pytest.mark.parametrize("pairs", [False, True])
def test_clips_are_deblurred_frame_by_frame_at_the_rate_of_the_race(pairs: bool) -> None:
    for folder in ("data/gt", "data/lq") if pairs else ("data",):
        for seed in range(2):
            images(f"{folder}/{seed}", pan(seed, 7))
    options, train, _ = new("data", None, "deblur")
    assert (options.network_g.type, options.train.optim_g.args["lr"]) == ("QuickDeblur", 2e-3)
    assert len(train[0]["lq"]) == 1


@pytest.fixture
def for_a_gpu(monkeypatch: pytest.MonkeyPatch) -> Any:
    """Write mine.yml for five photos and a card of some capability; return the summary."""

    def write(capability: tuple[int, int] = (8, 9)) -> str:
        monkeypatch.setattr(option_file, "fitting_sizes", lambda *_, **__: choosing.Sizes(batch=2, frames=1, crop=8))
        monkeypatch.setattr(option_file, "device_name", str)
        monkeypatch.setattr(torch.cuda, "get_device_capability", lambda _: capability)
        images("photos", photos(5))
        lines = write_recipe(Path("mine.yml"), data="photos", task="x2", device=torch.device("cuda"), kind="photos")
        return "\n".join(lines)

    return write


@pytest.mark.parametrize(
    ("capability", "agrees", "precision"),
    [((7, 5), True, "float16"), ((7, 5), False, "float32"), ((8, 9), True, "float32")],
)
def test_a_gpu_without_tf32_trains_in_float16_if_a_step_agrees(
    for_a_gpu: Any, monkeypatch: pytest.MonkeyPatch, capability, agrees, precision
) -> None:
    monkeypatch.setattr(option_file, "agrees_in_float16", lambda *_: agrees)
    assert ("a step in float16 gave other values" in for_a_gpu(capability)) != agrees
    assert load_options("mine.yml").training.precision == precision


@pytest.mark.parametrize(("gain", "agrees"), [(1, True), (1e6, False)])
def test_the_trial_of_float16_finds_an_overflow(gain: float, agrees: bool) -> None:
    network = build_network(IMAGE)
    next(network.parameters()).data *= gain
    assert choosing.agrees_in_float16(network, CPU) == agrees


def test_the_trial_of_float16_has_the_weights_that_the_training_starts_from() -> None:
    network = build_network(IMAGE)
    next(network.parameters()).data *= 1e6
    torch.save({"params": network.state_dict()}, "large.pth")
    chosen = choosing.choose_network(2, photos=True, weights="large.pth")
    assert not choosing.agrees_in_float16(chosen.with_weights(), CPU)


def test_the_advice_for_photos_beyond_the_memory_gives_the_same_samples(
    for_a_gpu: Any, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(option_file, "free_memory", lambda _: 10**4)
    assert "`vsr data lmdb photos --encoding tiles` makes them quick to read" in for_a_gpu()
    assert main(["data", "lmdb", "photos", "--encoding", "tiles", "--workers", "1"]) == 0
    advised = ["datasets.train.dataroot_gt=photos.lmdb", "datasets.train.io_backend={type: lmdb}"]
    sections = [load_options("mine.yml", overrides).datasets["train"] for overrides in ([], advised)]
    before, after = (build_dataset(section, scale=2, seed=0, key="train") for section in sections)
    assert len(before) == len(after)
    assert torch.equal(before[1, 0]["gt"], after[1, 0]["gt"])


@pytest.mark.parametrize(("free", "is_kept"), [(10**9, True), (10**4, False)])
def test_a_gpu_gets_its_photos_from_memory_if_they_fit(
    for_a_gpu: Any, monkeypatch: pytest.MonkeyPatch, free: int, is_kept: bool
) -> None:
    monkeypatch.setattr(option_file, "free_memory", lambda _: free)
    assert ("vsr data lmdb" in for_a_gpu()) != is_kept
    section = load_options("mine.yml").datasets["train"]
    assert (section.dataset.args["cache_data"], section.num_worker_per_gpu) == (is_kept, "auto")
    assert build_dataset(section, scale=2, seed=0, key="train")[0]["lq"].shape == (3, 8, 8)


def test_a_new_recurrent_network_is_stable_and_larger_on_a_gpu() -> None:
    on_cpu, on_gpu = (choosing.choose_network(4, photos=False, weights=None, on_cpu=cpu) for cpu in (True, False))
    assert (on_cpu.network.stable, on_gpu.network.stable) == (True, True)
    assert on_cpu.network.num_feat < on_gpu.network.num_feat


@pytest.mark.parametrize(
    ("task", "new_network", "start"),
    [("x2", False, "builtin_live_x2"), ("x4", False, "builtin_live_x4"), ("x3", False, None), ("x2", True, None)],
)
def test_clips_start_from_the_built_in_weights_of_their_scale(task, new_network, start, capsys) -> None:
    images("data/clip", pan(0, 20))
    options, train, _ = new("data", None, task, new_network=new_network)
    assert train[0]["gt"].shape[:2] == (5, 3)  # every frame that is loaded teaches
    assert options.path.pretrain_network_g == start
    assert options.network_g.type == ("LKVSR" if start else "GatedLKVSR")
    printed = capsys.readouterr().out
    assert (f"built-in weights {start}; --new-network" in printed) == bool(start)
    assert printed.startswith("this fine-tuning gains little (0.00 to") == bool(start)


def test_the_smaller_built_in_weights_learn_from_whole_clips_too() -> None:
    assert choosing.choose_network(4, photos=False, weights="builtin_x4").on_clips


@pytest.mark.parametrize(
    ("lengths", "start", "frames", "clips", "warns"),
    [
        ([7] * 5, None, 5, 4, False),
        ([15] * 3, CLIP | {"type": "GatedLKVSR", "stable": True}, 5, 2, False),
        ([15] * 3, CLIP, 15, 2, False),
        ([45, 7, 7], CLIP, 15, 1, False),
        ([4] * 5, CLIP, 4, 4, True),
    ],
    ids=["new, on septuplets", "stable", "long clips", "one clip and scraps", "short clips"],
)
def test_a_network_that_feeds_its_features_back_gets_long_samples(lengths, start, frames, clips, warns, capsys) -> None:
    for seed, length in enumerate(lengths):
        images(f"data/{seed}", pan(seed, length))
    _, train, _ = new("data", start, new_network=start is None)
    assert (len(train[0]["lq"]), len(train.clip_names)) == (frames, clips)
    assert ("may become unstable" in capsys.readouterr().out) == warns


def test_short_clips_for_validation_do_not_stop_the_command(capsys) -> None:
    images("data/train/a", pan(0, 45))
    images("data/val/b", pan(1, 7))
    assert new("data", CLIP)[2].clip_names == ["b"]
    assert "the clips allow samples of only 7 frames" in capsys.readouterr().out


def test_deblurring_names_its_blurs_and_validates_on_no_sharp_clip(capsys) -> None:
    images("data/train/a", pan(9, 2))
    for seed in range(8):
        images(f"data/val/clip{seed}", pan(seed, 2))
    _, train, val = new("data", None, "deblur", kind="frames", spreads=True)
    assert {"MotionBlur", "RandomBlur"} < {type(stage).__name__ for stage in train.degradations.stages}
    assert (
        "motion blur, compression and slight noise; expect no gain on frames that are out of" in capsys.readouterr().out
    )
    assert max(cv2.PSNR(val[i]["lq"].numpy(), val[i]["gt"].numpy()) for i in range(8)) < 40


@pytest.mark.slow
@pytest.mark.parametrize("data", ["film.mp4", "photos", "pairs"])
@pytest.mark.long_cases("photos")
def test_the_command_times_its_file_without_decoding_the_training_set(data, monkeypatch, capsys) -> None:
    monkeypatch.setattr(forecast, "TRIAL", 0.01)
    write_video(Path("film.mp4"), pan(0, 40))
    images("photos", photos(3))
    images("pairs/gt", photos(3))
    images("pairs/lq", [photo[::2, ::2] for photo in photos(3)])
    assert main(f"recipes new mine.yml --data {data} --task x2 --from {weights(IMAGE)}".split()) == 0
    assert "it will train for about" in capsys.readouterr().out
    assert all(int(file.stem) >= 32 for file in Path("cache").rglob("*.*") if file.stem.isdecimal())
    assert not Path("experiments").exists()


@pytest.mark.parametrize("task", SCALES)
def test_every_task_trains_with_compression(task: str) -> None:
    assert "VideoCompression" in degradations_for(task, video=True)[-1]
    assert "JPEG" in degradations_for(task, video=False)[-1]


@pytest.mark.slow
@pytest.mark.parametrize("new_network", [False, True])
@pytest.mark.long_cases("True")
@pytest.mark.usefixtures("measured_memory")
def test_the_files_for_video_train(new_network: bool) -> None:
    images("data/clip", pan(0, 20))
    new("data", None, steps=2, new_network=new_network)
    assert main(["train", "-opt", "mine.yml", "--set", "datasets.train.num_worker_per_gpu=0"]) == 0
    assert validations(Path("experiments/mine"))[2, "val"]["psnr"] > 15


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.usefixtures("measured_memory")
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


def test_an_lmdb_of_clips_uses_the_scan_of_its_source() -> None:
    for seed in range(3):
        images(f"data/{seed}", pan(seed, 6))
    scan("data", scan_folder("data"))
    make_lmdb(Recipe("data", "data.lmdb"))
    _, train, val = new("data.lmdb", WINDOW)
    assert sorted(train.clip_names + val.clip_names) == ["0@0", "1@0", "2@0"]
