"""The check before any mean or verdict: what the user varied is no fault, and every other difference is named."""

import csv
import io
import itertools
import json
import re
from dataclasses import replace
from unittest import mock

import numpy as np
import pytest
import yaml
from run_folders import write_frames, write_run

import vsr.runs.differences
from vsr.cli.main import main
from vsr.config import load_options
from vsr.engine import test as engine_test
from vsr.engine.train import train
from vsr.media.images import write_image
from vsr.runs.budget import Budget, write_budget
from vsr.runs.folder import run_root
from vsr.runs.membership import Membership, write_membership
from vsr.runs.record import NO_WEIGHTS, DataRecord, Edit, Record, Start, write_record
from vsr.tools.comparing.checks import differences
from vsr.tools.comparing.comparable import of_measurement, of_training, telling_pairs
from vsr.tools.comparing.runs import read_compared, read_runs
from vsr.tools.pages import figure
from vsr.tools.pages.terminal import compare_text
from vsr.tools.tables.columns import HOURS, PARAMETERS, Columns
from vsr.tools.tables.table import make_table, own_size
from vsr.tools.tables.table_text import Row, Table, shown_columns

FILES = DataRecord(samples=5, names="n", sized=5, sizes="s")


def options_with(changes=()):
    options = {
        "name": "run",
        "model_type": "VideoModel",
        "network_g": {"type": "Net", "width": 8},
        "datasets": {"train": {"batch_size_per_gpu": 4}, "val": {"name": "Set", "type": "NextFrameDataset"}},
        "train": {"total_iter": 30},
        "val": {"metrics": {"psnr": {"type": "calculate_psnr"}}},
    }
    for key, value in dict(changes).items():
        *sections, name = key.split(".")
        section = options
        for each in sections:
            section = section.setdefault(each, {})
        section[name] = value
    return options


def identity_with(options=(), **parts):
    usual = {"steps": 30, "samples": 4, "data": {"train": FILES}, "source": {"lab.Net": "1"}, "edits": ()}
    return Record(options=options_with(options), **{"start": Start(digest=NO_WEIGHTS), **usual, **parts})


def stage(digest, options=(), *, fits=True, cut_at=None, **parts):
    return Start(digest=digest, run=identity_with(options, **parts), fits=fits, cut_at=cut_at)


def write(root, value, *, seed=0, options=(), budget=None, membership=None, **parts):
    budget = budget or Budget(recipe_steps=30, steps=30)
    write_run(root, [10.0] * (budget.last_step // 10 - 1) + [value], frames={"x/0": value})
    identity = identity_with({**dict(options), "manual_seed": seed}, **parts)
    (root / "options.yml").write_text(yaml.safe_dump(identity.options), encoding="utf-8")
    write_record(root, identity)
    write_budget(root, budget)
    if membership:
        write_membership(root, membership)
    return root


WIDE = {"network_g.width": 16}
STAGED = {"start": stage("a")}
HOUR = {"train.hours": 1}
SHORT = Budget(recipe_steps=30, steps=20, hours=1)

# The baseline, the other run, and the words that must name their difference; None: they compare.
PAIRS = {
    "an option": ({}, {"options": WIDE}, None),
    "another type": ({}, {"options": {"network_g.type": "Other"}, "source": {"lab.Other": "2"}}, None),
    "another method with its own schedule": (
        STAGED,
        {
            "options": {"network_g.type": "Other", "train.total_iter": 20},
            "budget": Budget(recipe_steps=20, steps=20),
            "samples": 8,
            "start": stage("b", steps=3),
        },
        None,
    ),
    "another method that is unfinished": (
        {},
        {"options": {"network_g.type": "Other"}, "budget": Budget(recipe_steps=30, steps=30, ended_at=20)},
        "b: 20, ended by --finish",
    ),
    "another batch": ({}, {"options": {"datasets.train.batch_size_per_gpu": 8}, "samples": 8}, None),
    "other training data": (
        {},
        {"options": {"datasets.train.dataroot": "more"}, "data": {"train": replace(FILES, names="m")}},
        None,
    ),
    "more input frames": ({}, {"options": {"datasets.val.input_size": 3}}, None),
    "a first stage of its width": (STAGED, {"options": WIDE, "start": stage("b", WIDE)}, None),
    "fine-tuned or not": ({}, STAGED, None),
    "an earlier version": ({}, {"samples": None, "data": {}, "source": {}, "start": None, "edits": None}, None),
    "edited code": ({}, {"source": {"lab.Net": "2"}}, "the code of lab.Net"),
    "a shorter recipe": (
        {},
        {"options": {"train.total_iter": 20}, "budget": Budget(recipe_steps=20, steps=20)},
        "train.total_iter (a: 30; b: 20)",
    ),
    "--finish": ({}, {"budget": Budget(recipe_steps=30, steps=30, ended_at=20)}, "b: 20, ended by --finish"),
    "hours": ({"options": HOUR}, {"options": HOUR, "budget": SHORT}, "within train.hours: 1 (a: 30; b: 20)"),
    "more processes": ({}, {"samples": 8}, "samples per step (a: 4; b: 8)"),
    "changed files": (
        {},
        {"options": {"datasets.train.gt_size": 8}, "data": {"train": replace(FILES, sizes="t")}},
        "the content of datasets.train",
    ),
    "a change on resume": ({}, {"edits": [Edit(10, "lr was 1 and is 2 now")]}, "after step 10 lr was 1"),
    "a shorter first stage": (STAGED, {"start": stage("b", steps=3)}, "in the run of path.pretrain_network_g"),
    "another first stage": (STAGED, {"start": stage("b", {"train.ema_decay": 0.9})}, "train.ema_decay in the run of"),
    "an unfinished first stage": (STAGED, {"start": stage("b", cut_at=10)}, "b: step 10"),
    "a first stage that did not fit": (STAGED, {"options": WIDE, "start": stage("a", fits=False)}, "b: did not fit"),
    "tiles": ({}, {"options": {"val.tile": 16}}, "val.tile (a: 0; b: 16)"),
    "precision": ({}, {"options": {"val.precision": "float16"}}, "val.precision"),
    "another interval": ({}, {"options": {"datasets.val.frame_interval": 1}}, "datasets.val.frame_interval"),
}


@pytest.mark.parametrize(("one", "other", "words"), PAIRS.values(), ids=PAIRS)
def test_two_runs_are_ranked_only_if_they_differ_in_what_the_user_varied(tmp_path, one, other, words):
    runs = read_runs([write(tmp_path / "a", 30.0, **one), write(tmp_path / "b", 31.0, **other)])
    found = ", ".join(differences(runs, "Set", "psnr"))
    assert words in found if words else not found
    assert ("*: the best" in compare_text(runs)) == (words is None)


def test_sizes_of_one_network_are_ranked_despite_their_schedules_if_they_are_called_methods(tmp_path, capsys):
    shorter = {"options": {**WIDE, "train.total_iter": 20}, "budget": Budget(recipe_steps=20, steps=20)}
    command = ["table", str(write(tmp_path / "a", 30.0)), str(write(tmp_path / "b", 31.0, **shorter))]
    for flags in ([], ["--methods"]):
        assert main([*command, "--columns", "psnr", *flags]) == 0
        assert ("**31.00**" in capsys.readouterr().out) == bool(flags)


@pytest.mark.parametrize("is_shorter", [True, False])
def test_the_hint_to_methods_follows_from_the_lengths_and_not_from_a_name(tmp_path, capsys, caplog, is_shorter):
    shorter = {"options": {**WIDE, "train.total_iter": 20}, "budget": Budget(recipe_steps=20, steps=20)}
    edited = {"source": {"lab.Net": "2"}}
    other = write(tmp_path / "total_iter_b", 31.0, **(shorter if is_shorter else edited))
    with caplog.at_level("INFO", logger="vsr"):
        assert main(["table", str(write(tmp_path / "a", 30.0)), str(other), "--columns", "psnr"]) == 0
    printed = capsys.readouterr()
    assert "not comparable" in printed.out
    assert ("add --methods" in caplog.text + printed.err + printed.out) == is_shorter


def test_a_comparison_prints_at_most_a_screen_of_the_options_that_change_results(tmp_path):
    changes = {f"network_g.argument_{number}": "long" * 50 for number in range(40)} | {"logger.print_freq": 7}
    text = compare_text(read_runs([write(tmp_path / "a", 30.0), write(tmp_path / "b", 31.0, options=changes)]))
    assert text.endswith("and 30 more; the page of `vsr compare` lists all")
    assert len(text.splitlines()) < 24
    assert max(map(len, text.splitlines())) <= 120


def test_the_telling_pairs_show_what_all_pairs_show(tmp_path):
    kinds = [kind for one, other, _ in PAIRS.values() for kind in (one, other) if kind]
    runs = read_runs([write(tmp_path / f"run{number}", 30.0, **kind) for number, kind in enumerate(kinds)])
    random = np.random.default_rng(0)
    for _ in range(10):
        drawn = random.choice(random.choice(len(runs), 4), 10)  # so that kinds repeat
        some = [replace(runs[number], name=f"copy{place}") for place, number in enumerate(drawn)]
        every = list(itertools.combinations(some, 2))
        assert of_training(telling_pairs(some)) == of_training(every)
        assert of_measurement(telling_pairs(some), "Set", "psnr") == of_measurement(every, "Set", "psnr")


@pytest.mark.parametrize("command", [["table"], ["compare", "--text"]])
@pytest.mark.parametrize("seeds", [1, 2, 100])
def test_the_comparisons_grow_as_the_runs_do(tmp_path, monkeypatch, command, seeds):
    counted = mock.Mock(wraps=vsr.runs.differences._between)
    monkeypatch.setattr(vsr.runs.differences, "_between", counted)
    rates = [{"train.optim_g.lr": 1 + number // seeds} for number in range(24)]
    roots = [write(tmp_path / f"run{n}", 30.0, seed=n % seeds, options=rate) for n, rate in enumerate(rates)]
    counts = []
    for some in (roots[:6], roots):
        counted.reset_mock()
        assert main([*command, *map(str, some)]) == 0
        counts.append(counted.call_count)
    assert counts[1] < 7 * counts[0]  # four times the runs have 18 times the pairs


def test_the_best_weights_of_one_run_are_not_ranked_against_the_last_of_another(tmp_path):
    tested, other = read_runs([write(tmp_path / name, 30.0) for name in "ab"])
    write_frames(tmp_path / "test", {"x/0": 31.0})
    test = read_compared(tmp_path / "test", "a")
    best = replace(test.measured["Set"], checkpoint="net_g_best.pth", step=10)
    found = differences([replace(test, measured={"Set": best}, trained_by=tested), other], "Set", "psnr")
    assert found == ["the measured weights (a: the best; b: the last, as it has no test)"]


def sweep_rows(folder, capsys, changes, **membership):
    """Return the rows and the caption of two variants with two seeds; ``changes`` are by the name of a run."""
    roots = []
    for number, name in enumerate(("plain", "idea")):
        member = Membership(variant=name, number=number, baseline=not number, **{"varied": (), **membership})
        for seed in range(2):
            label = f"{name}{seed}"
            roots.append(write(folder / label, 30.0 + number, seed=seed, membership=member, **changes.get(label, {})))
    assert main(["table", *map(str, roots), "--format", "csv"]) == 0
    rows = {row["method"]: row for row in csv.DictReader(io.StringIO(capsys.readouterr().out))}
    return rows, compare_text(read_runs(roots))


def test_seeds_of_two_networks_get_no_mean(tmp_path, capsys):
    rows, text = sweep_rows(tmp_path, capsys, {"idea1": {"source": {"lab.Net": "2"}}})
    assert (rows["plain"]["Set psnr"], rows["idea"]["Set psnr"], rows["idea"]["Set psnr verdict"]) == ("30.0", "", "")
    assert "idea: no mean, as its seeds are not comparable: they differ in the code of lab.Net" in text


@pytest.mark.parametrize(
    ("change", "membership", "verdict"),
    [
        ({"options": WIDE}, {"varied": ["network_g.width"]}, "better"),
        ({"options": WIDE}, {"varied": ["train.ema_decay"]}, ""),
        ({"budget": SHORT}, {"equal_time": True}, "better"),
        ({"budget": SHORT}, {}, ""),
        ({"budget": replace(SHORT, steps=30, ended_at=20)}, {"equal_time": True}, ""),
        ({"budget": SHORT, "options": {"train.total_iter": 20}}, {"varied": ["train.total_iter"]}, "better"),
        ({"options": {"val.tile": 16}}, {"varied": ["val.tile"]}, ""),
    ],
)
def test_a_sweep_gets_a_verdict_on_what_it_varies(tmp_path, capsys, change, membership, verdict):
    rows, text = sweep_rows(tmp_path, capsys, {"idea0": change, "idea1": change}, **membership)
    assert (rows["idea"]["Set psnr"], rows["idea"]["Set psnr verdict"]) == ("31.0", verdict)
    assert ("idea: not comparable with plain" in text) == (not verdict)
    assert ("the same time" in text) == ("equal_time" in membership)
    assert float(rows["plain"]["Training (h)"]) == pytest.approx(30 * 3.6 / 3600)


def test_a_row_without_seeds_is_not_called_noise_and_archives_do_not_count(tmp_path, capsys):
    roots = [write(tmp_path / f"plain_s{seed}", 30.0 + seed, seed=seed) for seed in range(2)]
    roots += [write(tmp_path / "idea", 35.0, options=WIDE), write(tmp_path / "old_archived_20260101_120000", 1.0)]
    assert main(["table", *map(str, roots)]) == 0
    text = capsys.readouterr().out
    assert "idea: no verdict, as it shares fewer than two seeds with plain" in text
    assert "| Set PSNR difference |" in text
    assert "noise" not in text
    assert "old_" not in text


def printed(runs):
    """Return the caption and the notes that LaTeX prints for these runs; they have no key, flag, command or path."""
    latex = make_table(runs).text("latex")
    caption = re.search(r"\\caption\{(.*)\}", latex)[1]
    assert len(caption.split()) <= 50
    caption = " ".join([caption, *re.findall(r"\\raggedright (.*)\\par", latex)])
    assert not re.search(r"vsr|-\{\}-|[a-z]\.[a-z]|\\_|/|textasciigrave", caption), caption
    return caption


@pytest.mark.parametrize(("one", "other", "words"), PAIRS.values(), ids=PAIRS)
def test_the_caption_for_a_paper_says_if_runs_do_not_compare(tmp_path, one, other, words):
    caption = printed(read_runs([write(tmp_path / "a", 30.0, **one), write(tmp_path / "b", 31.0, **other)]))
    assert ("comparable" in caption) == (words is not None)
    assert ("bold" in caption) == (words is None)


@pytest.mark.parametrize(
    ("change", "sentence"),
    [
        ({}, r"standard deviation over 2 seeds. Differences from plain are paired by seed"),
        ({"options": {"accept": ["shifted_pairs"]}}, "For idea, the setup knowingly allows misaligned image pairs."),
        ({"budget": SHORT}, "For idea, training was shortened to 20 of the recipe's 30 steps."),
        (
            {"budget": SHORT},
            "For idea, results are not comparable with plain, which differs in its length of training.",
        ),
        ({"start": Start(digest="a")}, "For idea, training started from pretrained instead of random weights."),
    ],
)
def test_the_caption_for_a_paper_names_what_limits_an_ablation(tmp_path, capsys, caplog, change, sentence):
    sweep_rows(tmp_path, capsys, {"idea0": change, "idea1": change})
    assert sentence in printed(read_runs(sorted(tmp_path.iterdir())))
    assert not [record for record in caplog.records if record.levelname == "WARNING"]


def test_the_caption_for_a_paper_names_a_single_seed_and_the_comments_keep_the_options(tmp_path, capsys):
    sweep_rows(tmp_path, capsys, {"idea1": {"options": {"accept": ["idle_steps"]}}})
    runs = read_runs(sorted(tmp_path.iterdir()))
    assert "For idea (seed 1), the setup knowingly allows training steps that change nothing" in printed(runs)
    assert r"% idea1: accepts idle\_steps" in make_table(runs).text("latex")


def test_the_caption_for_a_paper_names_mixed_precision(tmp_path, capsys):
    sweep_rows(tmp_path, capsys, {"idea1": {"options": {"train.precision": "bfloat16"}}})
    assert "(seed 1), training used mixed precision (bfloat16)" in printed(read_runs(sorted(tmp_path.iterdir())))


def test_the_summary_has_the_options_of_each_variant_once(tmp_path, capsys):
    changes = {name: {"options": WIDE} for name in ("idea0", "idea1")}
    _, text = sweep_rows(tmp_path, capsys, changes, varied=["network_g.width"])
    assert "options that differ  plain  idea\nnetwork_g.width      8      16\n\n" in text


@pytest.mark.parametrize(("options", "value"), [(WIDE, "30.00 dB"), ({"datasets.val.frame_interval": 1}, "")])
def test_a_figure_has_no_values_that_were_measured_in_different_ways(tmp_path, monkeypatch, options, value):
    runs = read_runs([write(tmp_path / "a", 30.0), write(tmp_path / "b", 30.0, options=options)])
    write_image(tmp_path / "saved.png", np.zeros((4, 4, 3), np.uint8))
    monkeypatch.setattr(figure, "saved_picture", lambda *_: tmp_path / "saved.png")
    monkeypatch.setattr(figure, "originals", lambda *_: {})
    monkeypatch.setattr(type(runs[0]), "pictures", lambda *_: {None: tmp_path})
    assert [panel.value for panel in figure._panels(runs, "Set", "x/0")] == [value, value]


def test_a_figure_has_the_error_within_the_box_and_its_middle_line_in_each_frame(tmp_path, monkeypatch):
    frames = {"x/0": 30.0, "x/1": 30.0, "x/2": 30.0, "y/0": 30.0}
    (run,) = read_runs([write_run(tmp_path / "a", [10.0, 20.0, 30.0], frames=frames, grey=100)])

    def originals(runs, name, keys, size, keep):  # the truth is 10 levels brighter in each frame, and 1 in each line
        lines = np.broadcast_to(np.arange(40, dtype=np.uint8)[:, None, None], (40, 60, 3))
        return {figure.TRUTH: {key: keep(lines + 10 * int(key[-1])) for key in keys}}

    monkeypatch.setattr(figure, "originals", originals)
    monkeypatch.setattr(figure, "save_figure", lambda path, draw: draw())
    monkeypatch.setattr(figure, "_draw", lambda whole, panels, box: panels)
    both = {"box": (8, 4, 6, 4), "error_map": True, "temporal_profile": True}
    restored, truth = figure.write_figure(tmp_path / "f.png", [run], frame="x/1", **both)
    assert restored.error[:, 0].tolist() == [86, 85, 84, 83]
    assert restored.profile.tolist() == np.full((3, 6, 3), 100).tolist()
    assert truth.profile[:, 0, 0].tolist() == [6, 16, 26]
    with pytest.raises(ValueError, match="expected a frame of a clip with several measured frames, got Set/y/0"):
        figure.write_figure(tmp_path / "f.png", [run], frame="y/0", **both)


def test_parameters_have_enough_digits_to_differ():
    rows = [Row(name="", costs={PARAMETERS: count / 1e6}) for count in (100_100, 104_500)]
    (column,) = shown_columns(Table(rows=rows, columns=Columns([])))
    assert [cell.text for cell in column.cells] == ["0.100", "0.104"]


def test_a_gan_is_shown_with_the_step_that_it_hands_out(tmp_path):
    root = write_run(tmp_path / "gan", [30.0, 25.0, 26.0], loss="GANLoss")
    assert read_compared(root).best("Set", "psnr") == (26.0, 30)


def test_a_prediction_network_is_counted_at_the_size_of_its_frames(tmp_path):
    changes = {"model_type": "PredictionModel", "datasets.val.W": 32}
    assert own_size(read_compared(write(tmp_path / "a", 30.0, options=changes))) == (64, 32)  # 64 is the default of H
    assert own_size(read_compared(write(tmp_path / "b", 30.0))) is None


def trained(tiny, *changes, keep=False):
    options = load_options(tiny, ["train.total_iter=4", *changes])
    train(options, keep=keep)
    return run_root(options)


@pytest.mark.slow
def test_the_caption_follows_a_budget_that_was_forced(tiny):
    root = trained(tiny, "train.fraction=0.5")
    assert read_compared(root).budget_note == "shortened to 2 of the recipe's 4 steps (train.fraction: 0.5)"
    trained(tiny, "train.fraction=0.25", keep=True)
    assert read_compared(root).budget_note == "shortened to 2 of the recipe's 4 steps (train.fraction: 0.5)"
    trained(tiny, keep=True)
    assert read_compared(root).budget_note.startswith("continued with another budget after step 2 (train.fraction was ")
    text = make_table(read_runs([root, trained(tiny, "name=whole")])).text("markdown")
    assert "not comparable" in text
    assert "**" not in text


@pytest.mark.slow
def test_real_runs_record_their_first_stage_and_their_tiles(tiny):
    first = trained(tiny, "name=first") / "models" / "net_g_4.pth"
    start = (f"path.pretrain_network_g={first}", "path.strict_load_g=false", "accept=[unfitting_weights]")
    roots = [trained(tiny, *start, f"name=w{width}", f"network_g.width={width}") for width in (8, 4)]
    assert "(w8: fitted; w4: did not fit)" in make_table(read_runs(roots)).text("markdown")

    tests = []
    for name, tile in (("whole", 0), ("tiled", 8)):
        options = load_options(tiny, [start[0], f"name={name}", f"val.tile={tile}", "val.tile_overlap=2"])
        engine_test.test(options, named=True)
        tests.append(f"{options.path.results_root}/{name}")
    table = make_table(read_runs(tests))
    assert "(whole: plain; tiled: val.tile: 8, val.tile_overlap: 2)" in json.dumps(table.doubts)
    assert table.rows[-1].costs[HOURS] == read_compared(first.parents[1]).training_hours > 0
