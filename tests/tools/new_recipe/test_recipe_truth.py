"""`vsr recipes new` does not guess among versions of the same pictures, and shows what it has taken."""

import re
import shlex
from pathlib import Path

import cv2
import numpy as np
import pytest
import torch
from videos import write_video

from vsr import build_network
from vsr.config import load_options
from vsr.data.build import dataset_of
from vsr.engine.evaluation.sets import LoadedSet
from vsr.tools.new_recipe.forecast import refusal_of
from vsr.tools.new_recipe.option_file import SCALES, write_recipe
from vsr.tools.prepare.check import check_data

HEIGHT, WIDTH, FRAMES = 48, 64, 4


@pytest.fixture(autouse=True)
def _here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def scene(seed):
    coarse = np.random.default_rng(seed).integers(30, 226, size=(10, 18, 3), dtype=np.uint8)
    return cv2.resize(coarse, (2 * WIDTH, HEIGHT), interpolation=cv2.INTER_CUBIC)


def same(frame):
    return frame


def blurred(frame):
    return cv2.blur(frame, (7, 3))


def dark(frame):
    return frame // 4


def small(frame):
    return cv2.resize(frame, (WIDTH // 2, HEIGHT // 2), interpolation=cv2.INTER_AREA)


def mask(frame):
    return cv2.circle(np.zeros(frame.shape[:2], np.uint8), (int(frame[0, 0, 0]) // 4, 20), 12, 255, -1)


def raw(frame):
    return frame[..., 1].astype(np.uint16) * 60


def ycbcr(frame):
    return cv2.cvtColor(frame, cv2.COLOR_BGR2YCrCb)


def save(name, picture):
    path = Path("data", f"{name}.png")
    path.parent.mkdir(parents=True, exist_ok=True)
    cv2.imwrite(str(path), picture)


def write(versions, seeds=range(3), frames=FRAMES):
    """Write a pan for each seed in each version, whose name has {clip} and {frame}."""
    for seed in seeds:
        for number in range(frames):
            for name, change in versions.items():
                save(name.format(clip=seed, frame=number), change(scene(seed)[:, number : number + WIDTH]))


def new(data="data", task="deblur", file="mine.yml", **more):
    """Return the summary, and the options."""
    network = {"type": "SRVGGNetCompact", "num_feat": 4, "num_conv": 1, "upscale": SCALES[task]}
    torch.save({"params": build_network(network).state_dict()}, "start.pth")
    device = torch.device("cpu")
    lines = write_recipe(Path(file), data=data, task=task, device=device, weights="start.pth", force=True, **more)
    return "\n".join(lines), load_options(file)


def commands():
    """Return the arguments of the commands with which the data are refused."""
    with pytest.raises(ValueError, match="Say what is GT") as refusal:
        new()
    found = [shlex.split(line) for line in re.findall(r"vsr recipes new mine.yml (.*)", str(refusal.value))]
    return [{flag[2:]: value for flag, value in zip(words[::2], words[1::2], strict=True)} for words in found]


def gt_files(options):
    return [Path(file).as_posix() for key in options.datasets for file in dataset_of(options, key).gt_files]


@pytest.mark.parametrize(
    ("gt", "other", "change", "frames"),
    [
        ("tele/{clip}/{frame}", "wide/{clip}/{frame}", blurred, FRAMES),
        ("JPEGImages/480p/{clip}/{frame}", "Annotations/480p/{clip}/{frame}", mask, FRAMES),
        ("{clip}/day/{frame}", "{clip}/night/{frame}", dark, FRAMES),
        ("set/sequences/{clip}/im{frame}", "thumbs/{clip}/im{frame}", small, FRAMES),
        ("gt/norain-{clip}", "rain/rain-{clip}", dark, 1),
        ("{clip}_long", "{clip}_short", dark, 1),
        ("{clip}", "{clip}_x", small, 1),
    ],
)
def test_versions_are_refused_with_a_command_that_takes_the_better_one(gt, other, change, frames):
    write({gt: same, other: change}, range(5), frames)
    names = {f"data/{gt.format(clip=clip, frame=frame)}.png" for clip in range(5) for frame in range(frames)}
    taken = ({file[file.rindex("data/") :] for file in gt_files(new(**command)[1])} for command in commands())
    assert names in taken


def test_versions_that_differ_in_the_last_word_are_refused_in_folders_of_other_spellings():
    for seed, name in enumerate(["ball", "bike", "book", "door", "wall"]):
        write({f"whole/cam5_{name}_mean": same, f"whole/cam5_{name}_Real": dark}, [seed], 1)
        write({f"crops/cam5_{name}_1_mean": same, f"crops/cam5_{name}_1_real": dark}, [10 + seed], 1)
    paired = commands()[0]
    assert re.search(r"GT data/(\w+)/\w+_mean.png to .*; LQ data/\1/\w+_real.png", new(**paired)[0], re.IGNORECASE)


def test_one_clean_frame_beside_many_others_is_refused():
    write({"{clip}/cam-C-{frame}": same}, range(5), 1)
    write({"{clip}/cam-R-{frame}": dark}, range(5), 20)
    _, options = new(**commands()[0])
    assert [Path(file).name for file in gt_files(options)] == ["cam-C-0.png"] * 5


@pytest.mark.parametrize("name", ["clean", "still"])
def test_one_picture_beside_many_in_each_folder_is_refused(name):
    write({f"{{clip}}/{name}": same}, range(5), 1)
    write({"{clip}/take_{frame}": dark}, range(5))
    paired = commands()[0]
    assert (paired["data"], paired["lq"]) == (f"data/*/{name}.png", "data/*/take_*.png")
    _, options = new(**paired)
    assert [Path(file).name for file in gt_files(options)] == [f"{name}.png"] * 5 * FRAMES


def test_copies_that_the_data_sets_cannot_pair_get_no_command_for_pairs():
    write({"all/IMG_{clip}": same}, range(10), 1)
    write({"web/IMG_{clip}-800px": small}, range(0, 10, 2), 1)
    assert [command.get("lq") for command in commands()] == [None, None]


def test_the_summary_names_lists_beside_the_data_but_not_those_of_other_pictures():
    write({"JPEGImages/clip{clip}/{frame}": same, "other/clip{clip}/{frame}": same})
    for folder in ("ImageSets/2017", "other"):
        Path("data", folder).mkdir(parents=True, exist_ok=True)
        Path("data", folder, "val.txt").write_text("clip2\n")
    said, _ = new("data/JPEGImages")
    assert "left out 1 clip (clip2): data/ImageSets/2017/val.txt holds them out" in said
    assert "other/val.txt" not in said


@pytest.mark.parametrize("proxy", ["{}.mp4", "{}_Proxy.mp4"])
def test_videos_beside_a_folder_of_their_proxies_are_refused(proxy):
    def film(name, seed, change=same):
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        write_video(name, [change(scene(seed)[:, left : left + WIDTH]) for left in range(0, 48, 4)])

    for seed, name in enumerate(["A001", "A002", "A003"]):
        film(f"data/{name}.mp4", seed)
        film(f"data/web/{proxy.format(name)}", seed, small)
        film(f"others/{name}.mp4", seed)
        film(f"others/web/{proxy.format(f'B10{seed}')}", 10 + seed)
    paired, alone, _ = commands()
    assert (paired["task"], paired["data"], paired["lq"]) == ("x2", "data/*.mp4", f"data/web/{proxy.format('*')}")
    assert "LQ data/web/" in new(**paired)[0]
    assert "web" not in new(**alone)[0]
    assert "warning" not in new("others")[0]


def test_a_refusal_offers_a_folder_that_is_named_like_gt_although_its_files_have_other_names():
    write({"a/{clip}/{frame}": dark, "b/{clip}/{frame}": blurred, "gt/{clip}/mean": same})
    assert commands()[0]["data"] == "data/gt"


def test_each_version_that_may_be_gt_gets_its_commands():
    write({"A/{clip}": dark, "B/{clip}": small, "C/{clip}": same}, range(5), 1)
    given = [(command["data"][5:], command.get("lq", "")[5:]) for command in commands()]
    assert given == [("A", "C"), ("A", "B"), ("A", ""), ("C", "A"), ("C", "B"), ("C", ""), ("*", "")]


@pytest.mark.parametrize("albums", [[""], ["a/", "b/"]])
def test_all_commands_work_for_photos_beside_a_folder_of_copies_in_another_format(albums):
    for number, album in enumerate(albums):
        write({f"{album}IMG_{{clip}}": same, f"{album}web/IMG_{{clip}}": small}, range(5 * number, 5 * number + 5), 1)
    for copy in list(Path("data").glob("**/web/*.png")):
        cv2.imwrite(str(copy.with_suffix(".jpg")), cv2.imread(str(copy)))
        copy.unlink()
    paired, alone, pooled = (new(file=f"{number}.yml", **command) for number, command in enumerate(commands()))
    photos = 5 * len(albums)
    assert [len(gt_files(options)) for _, options in (paired, alone, pooled)] == [photos, photos, 2 * photos]
    assert re.search(r"training: .*; GT \S+\d.png to .*; LQ \S+web/IMG_\d.jpg to ", paired[0])


def test_versions_that_share_no_name_get_no_command_for_pairs():
    write({"gt/1P0A{clip}1": same, "other/1P0A{clip}2": dark}, range(5), 1)
    assert [command.get("lq") for command in commands()] == [None, None]


def test_a_pattern_names_the_images_that_it_leaves():
    write({"{clip}/{frame}": same})
    save("cover", scene(9))
    assert "left out 1 image (data/cover.png)" in new("data/*")[0]


def test_a_refusal_counts_all_folders():
    for sample in range(3):
        write({f"s{sample}/a/{{clip}}": same, f"s{sample}/b/{{clip}}": dark}, range(5 * sample, 5 * sample + 5), 1)
    with pytest.raises(ValueError, match=r"data/\*/a: 15 files.*\n.*data/\*/b: 15 files"):
        new()
    said, _ = new(**commands()[0], kind="photos")
    assert re.search(r"training: 14 photos; GT data/s0/a \(5\), .*; LQ data/s0/b \(5\), ", said)


def test_the_user_may_pool_versions():
    write({"tele/{clip}/{frame}": same, "wide/{clip}/{frame}": blurred})
    _, options = new(**commands()[-1])
    assert len(gt_files(options)) == 2 * 3 * FRAMES


def test_a_folder_named_like_gt_is_not_left_out_for_others():
    write({"GT/{clip}": same, "train/{clip}": blurred}, range(4), 1)
    write({"GT/{clip}": same, "test/{clip}": blurred}, range(4, 6), 1)
    assert commands()[0] == {"task": "deblur", "data": "data/GT", "lq": "data/train"}


@pytest.mark.parametrize(
    ("gt", "lq", "copy", "change"),
    [
        ("{clip}/Sharp/RGB/{frame}", "{clip}/Blur/RGB/{frame}", ("RGB", "RAW"), raw),
        ("GT/{clip}/{frame}", "LQ/{clip}/{frame}", ("/{clip}", "_YCbCr/{clip}"), ycbcr),
    ],
)
def test_copies_in_other_colours_are_not_mixed_into_pairs(gt, lq, copy, change):
    write({gt: same, lq: blurred, gt.replace(*copy): change, lq.replace(*copy): lambda frame: change(blurred(frame))})
    *alone, _ = (gt_files(new(**command)[1]) for command in commands())
    [plain] = [files for files in alone if not re.search("RAW|YCbCr", " ".join(files))]
    assert len(plain) == 3 * FRAMES


def test_unpaired_gt_beside_other_pictures_is_refused():
    write({"clean/{clip}": same}, range(4), 1)
    write({"rain/{clip}": same}, range(10, 15), 1)
    assert [command["data"] for command in commands()] == ["data/clean", "data/*"]


@pytest.mark.parametrize("lengths", [(4, 5), (4, 4, 4, 4)])
def test_named_clips_of_other_lengths_and_a_row_of_them_are_pooled(lengths):
    for seed, (name, frames) in enumerate(zip(["city", "walk", "bear", "boat"], lengths, strict=False)):
        write({f"{name}/{{frame}}": same}, [seed], frames)
    assert len(gt_files(new()[1])) == sum(lengths)


def test_clips_and_photos_with_equal_names_and_days_of_a_fixed_camera_are_pooled():
    write({"clips/{clip}/{frame}": same})
    for number in range(FRAMES * 3):
        day, frame = divmod(number, FRAMES)
        save(f"photos/{day}/IMG_{frame}", scene(number))
        save(f"camera/{day}/{frame}", cv2.circle(scene(0), (20 + 30 * day + 3 * frame, 24), 4, (0, 0, 0), -1))
    for folder in ("clips", "photos", "camera"):
        said, options = new(f"data/{folder}")
        assert "warning" not in said
        assert len(gt_files(options)) == 3 * FRAMES


def test_the_summary_has_the_folders_the_unused_lists_and_a_picture():
    write({"clip{clip}/{frame}": same})
    Path("data/test_clips.json").write_text('["clip2"]')
    Path("data/training_notes.txt").write_text("nothing")
    said, _ = new(file="data/mine.yml")
    assert "training: 2 clips, 8 frames; GT data (clip0: 4, clip2: 4); LQ made from it\n" in said
    assert "validation: 1 clip, 4 frames; GT data (clip1: 4); LQ made from it\ntest: none\n" in said
    assert "did not use 1 list of a split (data/test_clips.json)" in said
    assert cv2.imread("data/.mine_pairs.png").std() > 10  # hidden, or it would be data


@pytest.mark.parametrize(
    ("lists", "used"),
    [
        ({"data/sep_trainlist.txt": "a/0\na/1\na/3\n", "data/sep_testlist.txt": "a/2\r\n"}, "013"),  # Vimeo-90K
        ({"ImageSets/val.txt": "0\n", "ImageSets/trainval.txt": "0\n1\n2\n3\n"}, "123"),  # DAVIS
        ({"meta_info_REDS4_test_GT.txt": "3 2 (48,64,3)\n"}, "012"),
        ({"train1.txt": "0\n1\n", "test1.txt": "2\n3\n", "train2.txt": "2\n3\n", "test2.txt": "0\n1\n"}, "0123"),
        ({"test.txt": "0\n1\n2\n3\n"}, "0123"),
        ({"latest.txt": "0\n", "test.txt": "b/1\n", "mine_val.txt": "2\n"}, "0123"),
    ],
)
def test_what_a_list_holds_out_is_neither_trained_nor_validated_on(lists, used):
    write({"a/{clip}/{frame}": same}, seeds=range(4))
    for name, text in lists.items():
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).write_text(text)
    said, options = new()
    assert {Path(file).parent.name for file in gt_files(options)} == set(used)
    assert ("holds them out" in said) == (len(used) < 4)


def test_a_list_holds_out_photos_too():
    write({"{clip}": same}, seeds=range(4), frames=1)
    Path("test.csv").write_text("file,label\n2.png,0\n")
    assert {Path(file).stem for file in gt_files(new(kind="photos")[1])} == set("013")


def test_the_test_set_is_whole_and_its_clips_have_names():
    for split, seeds, frames in (("train", (0, 1), FRAMES), ("test", (2,), 22)):
        roots = f"{split}/walk{{clip}}/Sharp/RGB/{{frame}}", f"{split}/walk{{clip}}/Blur/RGB/{{frame}}"
        write(dict(zip(roots, (same, blurred), strict=True)), seeds, frames)
    said, options = new()
    assert "validation: 1 clip, 20 of 22 frames" in said
    val, test = (LoadedSet(key, options) for key in ("val", "test"))
    assert dataset_of(options, "train").clip_names == ["walk0", "walk1"]
    assert (test.dataset.clip_names, len(test.dataset.clips), test.section.test_only) == (["walk2"], 22, True)
    assert test.measured_part() == ""
    assert test.section.allow_val_overlap
    assert "test_only" not in " ".join(check_data(options)[-1].notes)
    assert val.measured_part() == "only 20 of the 22 frames of its clips; the rest is left out by frames: [0, 19]"
    numbered = load_options("mine.yml", ["datasets.train.root_name_level=0"])  # as in files of version 0.3.0
    assert dataset_of(numbered, "train").clip_names == ["0", "1"]


def test_gt_that_is_its_own_lq_is_announced_and_fails_the_check():
    write({"{clip}/{frame}": same})
    _, options = new(lq="data")
    assert "the LQ files are the GT files" in refusal_of(Path("mine.yml"))
    assert check_data(options)[0].problems[0].startswith("the LQ files are the GT files")
    assert all(result.ok for result in check_data(new()[1]))
