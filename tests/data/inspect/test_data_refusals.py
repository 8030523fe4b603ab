"""A training and `vsr data check` refuse the same faulty data, and are silent about its healthy twin."""

import logging
import shutil
from pathlib import Path

import cv2
import numpy as np
import pytest
from scenes import halved, moved, shot, to_bytes, write_folder

from vsr.cli.main import main
from vsr.config import load_options
from vsr.config.findings import refusing
from vsr.config.sections.datasets import validation_keys
from vsr.data.build import dataset_of
from vsr.data.inspect.refusals import check_sets
from vsr.media.images import write_image
from vsr.tools.prepare.check import check_data

pytestmark = pytest.mark.slow

OPTIONS = """
name: a
model_type: ImageModel
scale: 2
datasets:
  train: {type: PairedImageDataset, dataroot_gt: gt, gt_size: 32}
network_g: {type: SRVGGNetCompact, upscale: 2}
"""
PHOTOS = [shot(seed)[0] for seed in range(3)]


@pytest.fixture(autouse=True)
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("a.yml").write_text(OPTIONS)
    write("gt", PHOTOS)


def write(folder, photos):
    shutil.rmtree(folder, ignore_errors=True)
    write_folder(Path(folder), photos)


def start(changes):
    """Build and check the sets as a new training does."""
    options = load_options("a.yml", changes)
    with refusing(options.accept):
        check_sets(options, {key: dataset_of(options, key) for key in ["train", *validation_keys(options.datasets)]})


def problems(changes):
    return [problem for result in check_data(load_options("a.yml", changes)) for problem in result.problems]


def assert_healthy(changes, caplog):
    caplog.clear()
    start(changes)
    for result in check_data(load_options("a.yml", changes)):
        assert result.problems + [note for note in result.notes if note.startswith("warning")] == []
    assert [record.getMessage() for record in caplog.records if record.levelno >= logging.WARNING] == []


def pairs(lq, gt=np.copy, scale=1):
    write("gt", map(gt, PHOTOS))
    write("lq", map(lq, PHOTOS))
    return [f"scale={scale}", f"network_g.upscale={scale}", "datasets.train.dataroot_lq=lq"]


def blurred(photo):
    return cv2.GaussianBlur(photo, (0, 0), 2)


def jpeg(photo):
    return cv2.imdecode(cv2.imencode(".jpg", photo, [cv2.IMWRITE_JPEG_QUALITY, 40])[1], cv2.IMREAD_COLOR)


def hazy(photo):
    clear = np.linspace(0.1, 0.7, len(photo))[:, None, None]
    return to_bytes(clear * photo + (1 - clear) * 235)


def stored_again(change):
    changes = pairs(change)
    for file in Path("lq").iterdir():
        cv2.imwrite(str(file), cv2.imread(str(file)), [cv2.IMWRITE_PNG_COMPRESSION, 0])
    return changes


def validated(photos):
    write("val", photos)
    return ["datasets.val={type: PairedImageDataset, dataroot_gt: val}"]


def fingerprint_of(photos):
    write("stated", photos)
    (result,) = check_data(load_options("a.yml", ["datasets.train.dataroot_gt=stated"]))
    return [f"datasets.train.fingerprint={result.fingerprint}"]


def septuplets(*, has_list):
    for number in range(1, 8):
        Path("vimeo/00001/0001").mkdir(parents=True, exist_ok=True)
        write_image(Path(f"vimeo/00001/0001/im{number}.png"), shot(0)[number])
    if has_list:
        Path("vimeo/sep_trainlist.txt").write_text("00001/0001\n")
    return ["datasets.train.type=Vimeo90KDataset", "datasets.train.dataroot_gt=vimeo"]


def with_range_of_12_bits(photos):
    write("gt", photos)
    return ["arrays.range=[0, 4095]"]


def with_other_pictures(count):
    photos = [shot(seed)[0] for seed in range(9)]
    write("gt", photos)
    write("lq", (halved(shot(20 + at)[0] if at % 3 == 0 and at < 3 * count else photos[at]) for at in range(9)))
    return ["datasets.train.dataroot_lq=lq"]


def with_folder_lr(photos):
    write("both/HR", PHOTOS)
    write("both/LR", map(halved, photos))
    return ["datasets.train.dataroot_gt=both"]


def with_noise(photos, most):
    write("gt", photos)
    noise = f"datasets.train.degradations=[{{type: Noise, noise_range: [0, {most}]}}]"
    return ["scale=1", "network_g.upscale=1", noise]


def noisy(sigma):
    return [to_bytes(np.random.default_rng(0).normal(photo, sigma)) for photo in PHOTOS]


def with_test_set(photos):
    write("test", photos)
    return ["datasets.test={type: PairedImageDataset, dataroot_gt: test, test_only: true}"]


TWINS = {  # by finding: what makes the faulty data, and the healthy data
    "exchanged_pairs": (lambda: pairs(np.copy, blurred), lambda: pairs(blurred)),
    "unrelated_pairs": (lambda: with_other_pictures(3), lambda: with_other_pictures(2)),
    "misread_colours": (lambda: pairs(lambda photo: to_bytes(photo * (219 / 255) + 16)), lambda: pairs(hazy)),
    "lq_as_gt": (lambda: with_folder_lr(PHOTOS), lambda: with_folder_lr(shot(seed)[0] for seed in (5, 6, 7))),
    "noisy_gt": (lambda: with_noise(noisy(15), 25), lambda: with_noise(noisy(4), 25)),
    "wrong_unit": (
        lambda: with_noise(PHOTOS, 0.5),
        lambda: with_noise(257 * np.uint16(PHOTOS), 0.5),
    ),
    "validated_training_clips": (lambda: validated(PHOTOS[:1]), lambda: validated(shot(7)[:1])),
    "trained_test_set": (lambda: with_test_set(PHOTOS[:1]), lambda: with_test_set(shot(7)[:1])),
    "identical_pairs": (lambda: stored_again(np.copy), lambda: stored_again(jpeg)),
    "other_fingerprint": (lambda: fingerprint_of(PHOTOS[::-1]), lambda: fingerprint_of(PHOTOS)),
    "no_split_list": (lambda: septuplets(has_list=False), lambda: septuplets(has_list=True)),
    "copied_photos": (lambda: validated([jpeg(halved(PHOTOS[1]))]), lambda: validated([jpeg(halved(shot(7)[0]))])),
    "unused_range": (
        lambda: with_range_of_12_bits(photo * np.uint16(16) for photo in PHOTOS),
        lambda: with_range_of_12_bits(PHOTOS),
    ),
}


@pytest.mark.parametrize("finding", TWINS)
def test_a_finding_stops_a_run_and_fails_the_check_until_it_is_accepted(finding, caplog):
    faulty, healthy = TWINS[finding]
    changes = faulty()
    with pytest.raises(ValueError, match=rf"accept: \[{finding}\]"):
        start(changes)
    assert f"accept: [{finding}]" in problems(changes)[0]
    assert_healthy([*changes, f"accept=[{finding}]"], caplog)
    assert_healthy(healthy(), caplog)


UNUSUAL = {
    "low light": lambda: pairs(lambda photo: photo // 6),
    "haze": lambda: pairs(hazy),
    "two cameras": lambda: pairs(lambda photo: halved(to_bytes(moved(photo, 0.8, -0.6) * (0.9, 1, 1.1))), scale=2),
    "nearest neighbours": lambda: pairs(lambda photo: photo[::2, ::2], scale=2),
    "GT with the blocks of JPEG": lambda: pairs(lambda photo: blurred(jpeg(photo)), jpeg),
}


@pytest.mark.parametrize("name", UNUSUAL)
def test_unusual_pairs_are_healthy(name, caplog):
    assert_healthy(UNUSUAL[name](), caplog)


def test_a_shaken_camera_shifts_each_pair_in_its_own_way_and_a_wrong_crop_all_alike(caplog):
    def shaken(photo, x, y):
        return to_bytes(np.mean([moved(photo, x * share, y * share) for share in np.linspace(0, 1, 15)], 0))

    changes = pairs(lambda photo: moved(shaken(photo, 12, 0), 0, 6))
    assert "accept: [shifted_pairs]" in problems(changes)[0]
    write("lq", map(shaken, PHOTOS, (12, -12, 0), (0, 4, 12)))
    assert_healthy(changes, caplog)


def test_later_frames_of_a_fixed_camera_are_no_copies(caplog):
    frames = [to_bytes(np.random.default_rng(seed).normal(PHOTOS[0], 2)) for seed in range(4)]
    write("gt", frames[:3])
    assert_healthy(validated(frames[3:]), caplog)


@pytest.mark.parametrize("copy", [np.copy, jpeg])
def test_allow_val_overlap_allows_training_photos_and_their_copies(copy, caplog):
    assert_healthy([*validated([copy(PHOTOS[0])]), "datasets.val.allow_val_overlap=true"], caplog)


@pytest.mark.parametrize("key", ["val", "test"])
def test_either_set_may_allow_that_the_test_set_is_validated_on(key, caplog):
    changes = [*validated(shot(7)[:1]), *with_test_set(shot(7)[:1])]
    assert "accept: [validated_test_set]" in problems(changes)[0]
    assert_healthy([*changes, f"datasets.{key}.allow_val_overlap=true"], caplog)


def test_damage_in_few_pairs_is_something_to_restore(caplog):
    photos = [shot(seed)[0] for seed in range(12)]
    changes = pairs(np.copy)
    write("gt", photos)
    write("lq", (blurred(photo) if at == 5 else photo for at, photo in enumerate(photos)))
    assert_healthy(changes, caplog)


@pytest.mark.parametrize("shift", [0, 4])
def test_a_new_recipe_says_whether_the_training_will_refuse_it(shift, capsys, monkeypatch):
    monkeypatch.setattr("vsr.tools.new_recipe.forecast.training_time", lambda *_: "")
    photos = [shot(seed)[0] for seed in range(8)]
    write("gt", photos)
    write("lq", (halved(moved(photo, shift)) for photo in photos))
    assert main(["recipes", "new", "mine.yml", "--data", "gt", "--lq", "lq", "--task", "x2", "--kind", "photos"]) == 0
    printed = capsys.readouterr().out
    assert ("accept: [shifted_pairs]" in printed) == bool(shift)
    assert ("start with: vsr train" in printed) != bool(shift)


def test_the_check_lists_all_findings():
    shifted = pairs(lambda photo: halved(moved(photo, 4)), scale=2)
    noise = "datasets.val.degradations=[{type: Resize}, {type: Noise, noise_range: [0, 0.1]}]"
    found = problems([*shifted, *validated([jpeg(PHOTOS[0])]), noise])
    assert [text.rpartition("[")[2] for text in found] == ["shifted_pairs]", "wrong_unit]", "copied_photos]"]
