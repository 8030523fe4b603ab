from typing import TYPE_CHECKING

import pytest

from vsr.config.rules import plain_name

if TYPE_CHECKING:
    from conftest import Case


@pytest.mark.parametrize(
    ("override", "message"),
    [
        ("scale=0", "expected 1 or more, got 0."),
        ("manual_seed=-1", "expected 0 or more, got -1."),
        ("manual_seed=4294967296", "expected 4294967295 or less, got 4294967296."),
        ("train.total_iter=0", "expected 1 or more, got 0."),
        ("train.warmup_iter=-2", "expected -1 or more, got -2."),
        ("train.ema_decay=1", "less than 1, got 1.0."),
        ("train.ema_decay=-0.1", "expected 0 (no average) or more, and less than 1, got -0.1."),
        ("train.lr_mul={pcd.dcn: -1}", "expected 0 or more, got -1.0."),
        ("datasets.val.num_worker_per_gpu=-1", "expected 0 or more, got -1."),
        ("datasets.train.batch_size_per_gpu=0", "expected 1 or more, got 0."),
        ("datasets.train.timeout=0", "expected more than 0, got 0.0."),
        ("dist.timeout=-3", "expected more than 0, got -3.0."),
        ("logger.keep_last=1", "expected 2 or more, got 1."),
        ("val.val_freq=0", "expected 1 or more, got 0."),
        ("val.tile=16", "expected less than val.tile 16, got 16."),
        ("val.chunk=6", "expected less than val.chunk 6, got 6."),
        ("name=a/b", "expected a folder name"),
        ("name=..", "expected a folder name"),
        ("name=''", "expected a folder name"),
        ("datasets.val.name=a/../b", "expected a folder name"),
        ("val.suffix=/x", ", got '/x'."),
        ("model_type=VideoModle", ", got 'VideoModle'. Did you mean 'VideoModel'?"),
        ("datasets.train.gt_size=66", "expected a multiple of scale 4, got 66. Use 64."),
        ("datasets.train.gt_size=2", "expected a multiple of scale 4, got 2. Use 4."),
        ("datasets.train.gt_size=-4", "expected 1 or more, got -4."),
        ("datasets.val.num_frame=7", "expected 5 by default, as network_g.num_frame, got 7."),
        ("network_g.upscale=2", "expected scale 4, got 2."),
        ("val.metrics.psnr.better=highest", "expected 'higher' or 'lower', got 'highest'."),
        ("train.losses={}", "expected at least one loss, got none."),
        ("train.losses.pixel=", "expected at least one loss, got none."),
        ("datasets.train=", "'train' for the section train, got none."),
        ("datasets.trian={type: Clips}", "'val' or 'test', got 'trian'. Did you mean 'train'?"),
        ("datasets.val/x={type: Clips}", "'val' or 'test', got 'val/x'."),
        ("datasets.test={type: Clips, name: val}", "expected a unique name, got 'val', the name of 'val'."),
        ("datasets.test={type: Clips, name: report}", "a unique name, got 'report', the name of 'report.csv'."),
    ],
)
def test_a_value_that_breaks_a_rule_is_reported(case: "Case", override: str, message: str) -> None:
    (line,) = case.problems(case.good, override)
    assert message in line


def test_a_rule_names_the_line_and_path_of_the_key(case: "Case") -> None:
    assert case.problem("gt_size: 64", "gt_size: 65").startswith("x.yml:8 datasets.train.gt_size: expected a multiple")


def test_the_message_says_that_a_value_is_the_default(case: "Case") -> None:
    line = case.problem("scale: 4", "scale: 2")
    assert line.startswith("x.yml:11 network_g.upscale: expected scale 2, got 4 by default.")


def test_num_frame_of_data_sets_and_network_must_agree(case: "Case") -> None:
    lines = case.problems(case.good, "network_g.num_frame=7")
    assert lines[0].startswith(
        "x.yml:5 datasets.train.num_frame: expected 7, as network_g.num_frame, got 5 by default."
    )
    assert len(lines) == 2


def test_whole_clips_fit_any_network(case: "Case") -> None:
    assert case.load(case.good, "datasets.val.num_frame=-1").datasets["val"].dataset.args["num_frame"] == -1


def test_values_on_the_bounds_are_accepted(case: "Case") -> None:
    edges = [
        "train.ema_decay=0.9999",
        "train.warmup_iter=-1",
        "logger.keep_last=2",
        "val.tile=17",
        "val.chunk=7",
        "manual_seed=4294967295",
    ]
    options = case.load(
        case.good, *edges, "datasets.train.num_worker_per_gpu=0", "train.lr_mul={a.b: 0}", "val.suffix=_x4"
    )
    assert options.train is not None
    assert options.train.lr_mul == {"a.b": 0.0}


def test_an_invalid_value_is_reported_once_and_does_not_hide_others(case: "Case") -> None:
    lines = case.problems(case.good, "scale=four", "train.losses=3", "datasets.train.gt_size=no", "logger.keep_last=0")
    assert len(lines) == 4


@pytest.mark.parametrize("name", ["a", "EDVR_M-x4.1", "001_x", "größe 東京", "a" * 200])
def test_valid_folder_names_are_accepted(name: str) -> None:
    assert plain_name(name)


@pytest.mark.parametrize(
    "name", ["", ".", "..", ".a", "a/b", "a\\b", "a\nb", "a\0", " a", "a ", "-a", "~", "a" * 201, "東" * 67]
)
def test_invalid_folder_names_are_refused(name: str) -> None:
    assert not plain_name(name)


def test_names_that_windows_reserves_are_refused_there() -> None:
    for name in ("a:b", "what?", "CON", "nul.x4", "com1", "edvr."):
        assert plain_name(name, windows=False)
        assert not plain_name(name, windows=True)
    assert plain_name("console", windows=True)
