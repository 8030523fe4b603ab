"""Expected values are the distortions that the tests apply themselves."""

import contextlib
import logging
from collections.abc import Callable, Sequence
from pathlib import Path

import cv2
import numpy as np
import pytest
from scenes import halved, moved, shot, to_bytes, write_folder

from vsr.cli.main import main
from vsr.config.findings import RefusalError, refusing
from vsr.config.schema import Component, DatasetOptions, Options
from vsr.data.files import picture_files
from vsr.data.inspect.pairing import report
from vsr.data.inspect.pairing.faults import Fault, find_faults
from vsr.data.sets.paired_image import PairedImageDataset
from vsr.data.sets.paired_stereo_image import PairedStereoImageDataset
from vsr.media.images import read_image, write_image
from vsr.tools.prepare.check import check_data

Change = Callable[[np.ndarray], np.ndarray]


def judged(lq: Sequence[np.ndarray], gt: Sequence[np.ndarray]) -> list[Fault] | None:
    """Return the faults of the fifth pair."""
    return find_faults(*({at - 4: frame for at, frame in enumerate(frames)}.get for frames in (lq, gt)))


def faults(lq: Sequence[np.ndarray], gt: Sequence[np.ndarray] = shot(0)) -> dict[str, tuple[float, ...]]:
    found = judged(lq, gt)
    assert found is not None
    return dict(found)


def noisy(frame: np.ndarray, sigma: float = 50) -> np.ndarray:
    return to_bytes(frame + np.random.default_rng(int(frame.sum())).normal(0, sigma, frame.shape))


def jpeg(frame: np.ndarray, quality: int = 10) -> np.ndarray:
    _, encoded = cv2.imencode(".jpg", frame[..., ::-1], [cv2.IMWRITE_JPEG_QUALITY, quality])
    return cv2.imdecode(encoded, cv2.IMREAD_COLOR)[..., ::-1]


def blurred(frame: np.ndarray) -> np.ndarray:
    return cv2.GaussianBlur(frame, (0, 0), 2)


def bt709_read_as_bt601(frame: np.ndarray) -> np.ndarray:
    """The formulas of the two standards."""
    red, _, blue = frame.transpose(2, 0, 1)
    luma = frame @ np.array([0.2126, 0.7152, 0.0722])
    cb, cr = (blue - luma) / 1.8556, (red - luma) / 1.5748
    return to_bytes(np.dstack([luma + 1.402 * cr, luma - 0.3441 * cb - 0.7141 * cr, luma + 1.772 * cb]))


HARMLESS: dict[str, Change] = {
    "halved": halved,
    "noise": noisy,
    "blur": blurred,
    "jpeg": jpeg,
    "motion blur beside the centre": lambda frame: cv2.blur(frame, (10, 1)),
    "16 bits": lambda frame: frame * np.uint16(257),
}


@pytest.mark.parametrize("name", HARMLESS)
def test_a_degradation_is_no_fault(name: str) -> None:
    assert faults(list(map(HARMLESS[name], shot(0)))) == {}


def test_the_mean_of_neighbouring_frames_and_a_still_scene_are_no_faults() -> None:
    frames = shot(0, 15)
    assert faults([to_bytes(np.mean(frames[at : at + 7], 0)) for at in range(9)], frames[3:]) == {}
    assert faults([noisy(frames[0], 5 + at / 100) for at in range(9)], frames[:1] * 9) == {}


def test_flat_tiny_drowned_and_still_pictures_are_not_judged() -> None:
    flat, tiny, still = np.full((64, 64, 3), 90, np.uint8), shot(0)[0][:16, :16], shot(0)[0]
    assert judged([noisy(flat)] * 9, [flat] * 9) is None
    assert judged([tiny] * 9, [tiny] * 9) is None
    assert not judged([noisy(still // 4 + 90, 75)] * 9, [still // 4 + 90] * 9)
    assert judged([noisy(still, 2 if at == 5 else 20) for at in range(9)], [still] * 9) is None  # as with a key frame


@pytest.mark.parametrize(
    ("change", "kind", "values"),
    [
        (lambda frame: moved(frame, 0.6, -6), "shift", (0.3, -3)),
        (lambda frame: moved(frame, zoom=1.04), "scale", (104, 104)),
        (lambda frame: moved(frame, degrees=2), "rotation", (-2,)),
        (lambda frame: frame[..., ::-1], "red and blue", ()),
        (lambda frame: to_bytes(frame * (219 / 255) + 16), "limited range", ()),
        (lambda frame: to_bytes((frame - 16.0) * (255 / 219)), "full range", ()),
        (bt709_read_as_bt601, "BT.601", ()),
        (lambda frame: to_bytes(0.9 * 255 * (frame / 255) ** 1.2), "colour", (0.9, 1.2)),
        (lambda frame: shot(1)[0], "unrelated", ()),
    ],
)
def test_a_fault_is_found_and_measured(change: Change, kind: str, values: tuple[float, ...]) -> None:
    found = faults([halved(change(frame)) for frame in shot(0)])
    assert list(found) == [kind]
    assert found[kind][-2:] == pytest.approx(values, abs=0.1)


def test_an_offset_in_time_is_not_taken_for_the_shift_of_a_pan_and_is_found_beside_one() -> None:
    assert faults(list(map(halved, shot(0)[3:]))) == {"time": (-3,)}
    both = faults([halved(moved(frame, 0, 4)) for frame in shot(0)], shot(0)[2:])
    assert both == {"time": (2,), "shift": pytest.approx((0, 2), abs=0.1)}


def down_and_up(frame: np.ndarray) -> np.ndarray:
    return cv2.resize(halved(halved(frame)), frame.shape[1::-1], interpolation=cv2.INTER_CUBIC)


@pytest.mark.parametrize(
    ("change", "kind"),
    [
        (blurred, "blur"),
        (lambda frame: cv2.blur(frame, (9, 1)), "blur"),
        (down_and_up, "blur"),
        (lambda frame: jpeg(frame, 40), "JPEG"),
        (lambda frame: noisy(frame, 15), "noise"),
    ],
)
def test_an_exchange_is_shown_by_the_degradation_that_gives_gt(change: Change, kind: str) -> None:
    assert list(faults(shot(0), list(map(change, shot(0))))) == [f"GT with {kind}"]


def grainy(frame: np.ndarray, sigma: float = 4) -> np.ndarray:
    return to_bytes(frame + np.random.default_rng(0).normal(0, sigma, (*frame.shape[:2], 1)))


def sharpened(frame: np.ndarray) -> np.ndarray:
    return to_bytes(2.0 * frame - blurred(frame))


def painted(frame: np.ndarray, where: object) -> np.ndarray:
    frame = frame.copy()
    frame[where] = 255
    return frame


SHARPER_OR_CLEANER: dict[str, Callable[[np.ndarray], tuple[np.ndarray, np.ndarray]]] = {
    "a grainy master": lambda frame: (jpeg(grainy(frame), 40), grainy(frame)),
    "strong grain to learn": lambda frame: (frame, grainy(frame, 12)),
    "two noisy takes": lambda frame: (noisy(frame, 5), noisy(frame + 1, 20)),
    "snow": lambda frame: (painted(frame, np.random.default_rng(0).random(frame.shape[:2]) < 0.05), frame),
    "scratches": lambda frame: (painted(frame, np.s_[:, ::17]), frame),
    "a large hole": lambda frame: (painted(frame, np.s_[15:-15, 20:-20]), frame),
    "overexposure": lambda frame: (to_bytes(1.8 * frame), frame),
    "sharpening": lambda frame: (sharpened(frame), frame),
    "sharpening and noise": lambda frame: (noisy(sharpened(frame), 2), frame),
    "GT with bokeh": lambda frame: (frame, np.hstack([frame[:, :50], blurred(frame)[:, 50:]])),
    "faint noise on a JPEG": lambda frame: (noisy(jpeg(frame, 40), 1.5), jpeg(frame, 40)),
}


@pytest.mark.parametrize("name", SHARPER_OR_CLEANER)
def test_lq_may_be_the_sharper_or_the_cleaner_one(name: str) -> None:
    lq, gt = SHARPER_OR_CLEANER[name](shot(0)[0])
    assert faults([lq] * 9, [gt] * 9).keys() <= {"colour"}


def test_a_limited_range_is_found_after_compression() -> None:
    assert list(faults([jpeg(to_bytes(frame * (219 / 255) + 16), 70) for frame in shot(0)])) == ["limited range"]


def shifts(*distances: float) -> list[Fault]:
    return [Fault("shift", (distance, 0)) for distance in distances]


@pytest.mark.parametrize(
    ("wrong", "healthy", "finding"),
    [
        (shifts(2, 2), 0, None),
        (shifts(2, 2), 2, None),
        (shifts(2, 2, 2), 0, "shifted_pairs"),
        (shifts(1, -2, 3, -1, 2, -3), 6, None),  # as two cameras give
        (shifts(1, -2, 3, -1, 2, -3), 1, "shifted_pairs"),
        (shifts(2, 2.1, 2, 1.9), 8, "shifted_pairs"),  # as a wrong crop of some gives
        (2 * [Fault("unrelated")], 2, None),
        (3 * [Fault("unrelated")], 45, None),
        (4 * [Fault("unrelated")], 8, "unrelated_pairs"),
        (12 * [Fault("limited range")], 0, "misread_colours"),
        (12 * [Fault("colour", (9, 9, 9, 1, 1))], 0, None),
    ],
)
def test_enough_pairs_must_show_a_fault(monkeypatch, caplog, wrong, healthy, finding) -> None:
    compared = [report.Compared("a", [fault]) for fault in wrong] + healthy * [report.Compared("b", [])]
    monkeypatch.setattr(report, "compare_pairs", lambda *_, pixels: iter(compared))
    refusal = pytest.raises(RefusalError, match=rf"accept: \[{finding}\]") if finding else contextlib.nullcontext()
    with caplog.at_level(logging.INFO), refusing([]), refusal:
        report.check_pairs("val", object())
    assert not caplog.messages


@pytest.mark.parametrize(
    ("lq", "gt", "kinds"), [((0, 6), (0, 6), []), ((6, 0), (0, 6), ["views"]), ((6, 0), (6, 0), ["crossed"])]
)
def test_exchanged_views_are_found(tmp_path: Path, lq: tuple[int, int], gt: tuple[int, int], kinds: list[str]) -> None:
    (tmp_path / "0001").mkdir()
    for view in (0, 1):  # a camera that has panned to the right sees what the right eye sees
        write_image(tmp_path / "0001" / f"lr{view}.png", halved(shot(0)[lq[view]]))
        write_image(tmp_path / "0001" / f"hr{view}.png", shot(0)[gt[view]])
    dataset = PairedStereoImageDataset(dataroot_gt=str(tmp_path), dataroot_lq=str(tmp_path), scale=2)
    (pair,) = report.compare_pairs(dataset, None)
    assert [fault.kind for fault in pair.faults] == kinds


def test_comparing_all_pairs_decodes_each_file_once(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    gt = write_folder(tmp_path / "gt", shot(0, 14))
    lq = write_folder(tmp_path / "lq", map(halved, shot(0, 14)))
    dataset = PairedImageDataset(dataroot_gt=gt, dataroot_lq=lq, scale=2)
    decoded = []
    monkeypatch.setattr(
        picture_files, "read_image", lambda path, **how: decoded.append(path) or read_image(path, **how)
    )
    assert [pair.faults for pair in report.compare_pairs(dataset, None, reach=4)] == 14 * [[]]
    assert len(decoded) == len(set(decoded)) == 28


def test_data_check_names_the_clip_that_is_late_and_what_to_do(tmp_path: Path) -> None:
    for clip, late in (("good", 0), ("late", 2)):
        write_folder(tmp_path / "gt" / clip, shot(0)[2:8])
        write_folder(tmp_path / "lq" / clip, map(halved, shot(0)[2 - late : 8 - late]))
    roots = {"dataroot_gt": str(tmp_path / "gt"), "dataroot_lq": str(tmp_path / "lq")}
    sets = {"val": DatasetOptions(dataset=Component(type="VideoRecurrentTestDataset", args=roots))}
    (result,) = check_data(
        Options(name="x", model_type="VideoModel", scale=2, datasets=sets, network_g=Component(type="BasicVSR"))
    )
    (problem,) = result.problems
    assert "LQ is offset in time: frame n of GT is frame n+2 of LQ" in problem
    assert "late/000" in problem
    assert "vsr data align" in problem
    assert "good/" not in problem


def test_a_run_warns_of_faulty_pairs_and_survives_a_failure_of_the_check(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    photos = [shot(seed)[0] for seed in range(3)]
    gt, lq = write_folder(tmp_path / "gt", photos), write_folder(tmp_path / "lq", (moved(each, 6) for each in photos))
    dataset = PairedImageDataset(dataroot_gt=gt, dataroot_lq=lq, scale=1, gt_size=32)
    with caplog.at_level(logging.INFO):
        report.check_pairs("train", dataset)
        monkeypatch.setattr(report, "find_faults", lambda *_, reach: 1 / 0)
        report.check_pairs("train", dataset)
    assert len(caplog.messages) == 2
    assert caplog.messages[0].startswith(
        "datasets.train: the pairs do not match: LQ is shifted against GT by x +6.0, y +0.0 LQ pixels"
    )
    assert caplog.messages[1].startswith("datasets.train: could not compare LQ with GT: ZeroDivisionError")


@pytest.mark.slow
def test_training_and_testing_refuse_faulty_pairs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for seed, key in enumerate(("train", "val")):
        write_folder(tmp_path / key / "gt", shot(seed)[:3])
        write_folder(tmp_path / key / "lq", (halved(frame)[..., ::-1] for frame in shot(seed)[:3]))
    Path("x.yml").write_text(
        """
        name: x
        model_type: ImageModel
        scale: 2
        datasets:
          train: {type: PairedImageDataset, dataroot_gt: train/gt, dataroot_lq: train/lq, gt_size: 16,
                  num_worker_per_gpu: 0}
          val: {type: PairedImageDataset, dataroot_gt: val/gt, dataroot_lq: val/lq}
        network_g: {type: SRVGGNetCompact, num_feat: 4, num_conv: 1, upscale: 2}
        train: {total_iter: 1, optim_g: {type: Adam, lr: 1e-3}, pixel_opt: {type: L1Loss}}
        logger: {use_tb_logger: false}
        """
    )
    for command, log, key in (("train", "experiments/x/train.log", "train"), ("test", "results/x/test.log", "val")):
        assert main([command, "-opt", "x.yml"]) == 1
        assert main([command, "-opt", "x.yml", "--set", "accept=[swapped_colours]"]) == 0
        assert f"accepted: datasets.{key}: the pairs do not match: red and blue are exchanged" in Path(log).read_text(
            encoding="utf-8"
        )


def test_the_lq_of_duf_is_named(tmp_path, caplog) -> None:
    write_folder(tmp_path / "gt", shot(0))
    write_folder(tmp_path / "lq", (cv2.GaussianBlur(frame, (13, 13), 1.6)[::4, ::4] for frame in shot(0)))
    dataset = PairedImageDataset(dataroot_gt=str(tmp_path / "gt"), dataroot_lq=str(tmp_path / "lq"), scale=4)
    with caplog.at_level(logging.INFO):
        report.check_pairs("test", dataset)
    assert "UDM10's blur4" in caplog.text
    assert report.keeps_first_pixel(dataset)
    (note,) = report.describe(list(report.compare_pairs(dataset, None)))
    assert "BlurDown" in note


@pytest.mark.parametrize("damage", ["noise", "blur"])
def test_damage_on_a_dense_texture_is_no_exchange(tmp_path, damage):
    rng = np.random.default_rng(0)
    textures = [rng.integers(0, 256, (side, side, 3), np.uint8) for side in (8, 8, 8, 24, 24)]
    photos = [cv2.resize(texture, (64, 64), interpolation=cv2.INTER_CUBIC) for texture in textures]
    damaged = [cv2.blur(each, (3, 3)) if damage == "blur" else each + rng.normal(0, 12, each.shape) for each in photos]
    gt = write_folder(tmp_path / "gt", photos)
    lq = write_folder(tmp_path / "lq", (each.clip(0, 255).astype(np.uint8) for each in damaged))
    compared = report.compare_pairs(PairedImageDataset(dataroot_gt=gt, dataroot_lq=lq, scale=1), None)
    assert [fault for pair in compared for fault in pair.faults] == []
