"""Ablations: runs are grouped by seed, and a gain is claimed only if it exceeds the noise."""

import csv
import io
import math
import random

import pytest
from run_folders import write_frames, write_run

from vsr.cli.main import main
from vsr.runs.membership import Membership, write_membership
from vsr.tools.comparing.runs import read_runs
from vsr.tools.tables.ablation import Verdict, paired_difference, variants_of


def write_variant(folder, name, values, *, loss="L1Loss", pattern="{name}_seed{seed}"):
    roots = []
    for seed, value in enumerate(values):
        root = folder / "experiments" / pattern.format(name=name, seed=seed)
        write_run(root, [10.0, 40.0, value], loss=loss, frames={"x/0": value})
        with (root / "options.yml").open("a", encoding="utf-8") as file:
            file.write(f"manual_seed: {seed}\n")
        roots.append(str(root))
    return roots


@pytest.fixture
def runs(tmp_path):
    return [
        *write_variant(tmp_path, "plain", [30.0, 31.0, 32.0]),
        *write_variant(tmp_path, "idea", [30.4, 31.5, 32.6], loss="MSELoss"),
        *write_variant(tmp_path, "luck", [33.0, 30.0, 33.0], loss="CharbonnierLoss"),
    ]


def table_rows(arguments, capsys):
    assert main(["table", *arguments, "--format", "csv"]) == 0
    return {row["method"]: row for row in csv.DictReader(io.StringIO(capsys.readouterr().out))}


def test_a_variant_has_its_mean_and_its_paired_difference(runs, capsys):
    rows = table_rows(runs, capsys)
    assert list(rows) == ["bicubic", "plain", "idea", "luck"]
    assert (rows["plain"]["Set psnr"], rows["plain"]["Set psnr spread"]) == ("31.0", "1.0")
    margin = 4.302653 * 0.1 / math.sqrt(3)  # differences 0.4, 0.5, 0.6; Student's t for 2 degrees of freedom
    assert float(rows["idea"]["Set psnr low"]) == pytest.approx(0.5 - margin)
    assert float(rows["idea"]["Set psnr high"]) == pytest.approx(0.5 + margin)
    assert [row["Set psnr verdict"] for row in rows.values()] == ["", "", "better", "cannot be told from noise"]


def test_only_a_gain_beyond_noise_is_bold_although_another_mean_is_higher(runs, capsys, tmp_path):
    assert main(["table", *runs]) == 0
    text = capsys.readouterr().out
    assert "| idea | 3 | **31.500 ± 1.100** | **+0.500 (+0.252 to +0.748)** |" in text
    assert "| luck | 3 | 32.000 ± 1.732 | +1.000 (" in text
    assert len(text.partition("\n\n")[2].split("\n\n")[0].split()) <= 50
    assert main(["table", *runs, "--format", "latex", "--names", "A", "B", "C"]) == 0
    assert r"B & 1.8 & \textbf{31.500 $\pm$ 1.100}" in capsys.readouterr().out
    assert main(["compare", *runs, "--pictures", "0", "-o", str(tmp_path / "page.html")]) == 0
    text = capsys.readouterr().out
    assert "idea is better than plain" in text
    assert "luck differs from plain by an amount that cannot be told from noise: psnr on Set" in text
    page = (tmp_path / "page.html").read_text(encoding="utf-8")
    assert page.count('<td class="best">') == 2
    assert '<td class="best">31.500 ± 1.100</td>' in page


def test_an_ablation_keeps_its_intervals_for_each_clip_and_methods_are_ranked_by_their_means(runs, capsys):
    idea = table_rows([*runs, "--per-clip"], capsys)["idea"]
    assert (idea["Set/x psnr low"], idea["Set/x psnr verdict"]) == (idea["Set psnr low"], "better")  # the only clip
    assert main(["table", *runs, "--methods", "--columns", "psnr"]) == 0
    text = capsys.readouterr().out
    assert "| idea | <ins>31.50</ins> |\n| luck | **32.00** |" in text
    assert "Values are means over 3 seeds" in text


def test_the_baseline_is_that_of_the_flag_or_else_of_the_sweep(runs, capsys):
    for number, run in enumerate(read_runs(runs)):
        name = run.name.partition("_")[0]
        write_membership(run.root, Membership(variant=name, number=number // 3, baseline=name == "idea"))
    rows = table_rows(sorted(runs, reverse=True), capsys)
    assert list(rows)[1:] == ["idea", "plain", "luck"]
    assert rows["plain"]["Set psnr verdict"] == "worse"
    assert list(table_rows([*runs, "--baseline", "luck"], capsys))[1] == "luck"
    assert main(["table", *runs, "--baseline", "other"]) == 1


def test_equal_variants_seem_to_differ_once_in_twenty_comparisons():
    rng = random.Random(0)
    verdicts = []
    for _ in range(4000):
        shared = [rng.gauss(30, 0.2) for _ in range(3)]
        one, other = ({seed: value + rng.gauss(0, 0.05) for seed, value in enumerate(shared)} for _ in range(2))
        verdicts.append(paired_difference(one, other).verdict(higher_is_better=True))
    assert 0.04 < 1 - verdicts.count(Verdict.NOISE) / len(verdicts) < 0.06


def test_lower_values_are_better_for_such_metrics_and_one_seed_shows_nothing():
    baseline = {0: 0.30, 1: 0.40, 2: 0.35}
    assert paired_difference({0: 0.20, 1: 0.31, 2: 0.25}, baseline).verdict(higher_is_better=False) is Verdict.BETTER
    assert paired_difference({0: 0.01, 7: 0.01}, baseline).verdict(higher_is_better=False) is None
    assert paired_difference(baseline, baseline).verdict(higher_is_better=False) is Verdict.NOISE
    assert paired_difference({7: 0.01}, baseline) is None


def test_an_unfinished_run_is_named_and_not_counted(runs, tmp_path, capsys):
    log = tmp_path / "experiments" / "idea_seed2" / "log.jsonl"
    log.write_text("".join(log.read_text(encoding="utf-8").splitlines(keepends=True)[:4]), encoding="utf-8")
    assert main(["table", *runs]) == 0
    text = capsys.readouterr().out
    assert "| idea | 2 | 30.950 ± 0.778 | +0.450 (" in text
    assert "idea_seed2: not counted, as it is unfinished" in text


def test_tests_count_only_if_every_run_has_one(runs, tmp_path, capsys):
    names = [run.name for run in read_runs(runs)]
    for name in names[:-1]:
        write_frames(tmp_path / "results" / name, {"x/0": 25.0})
    assert table_rows(runs, capsys)["plain"]["Set psnr"] == "31.0"
    write_frames(tmp_path / "results" / names[-1], {"x/0": 25.0})
    assert table_rows(runs, capsys)["plain"]["Set psnr"] == "25.0"


def test_runs_with_equal_options_and_edited_code_are_grouped_by_name(tmp_path):
    roots = [
        root for name in ("old", "new") for root in write_variant(tmp_path, name, [1.0, 2.0], pattern="{name}-s{seed}")
    ]
    assert [(variant.name, len(variant.runs)) for variant in variants_of(read_runs(roots))] == [("old", 2), ("new", 2)]
    assert variants_of(read_runs(roots[::2])) == []


def test_quoted_rows_are_marked_and_checked(runs, tmp_path, capsys):
    papers = tmp_path / "papers.yml"
    papers.write_text("Rival: {source: Table 2 of its paper, params_m: 0.012, Set: {PSNR: 29.5}}", encoding="utf-8")
    assert main(["table", runs[0], "--quote", str(papers)]) == 0
    text = capsys.readouterr().out
    assert "| method | Params (K) | Set PSNR |" in text
    assert "| Rival (quoted) | 12 | <ins>29.5</ins> |" in text
    assert "Quoted from Table 2 of its paper" in text
    assert table_rows([*runs, "--quote", str(papers)], capsys)["Rival (quoted)"]["Set psnr"] == "29.5"
    papers.write_text("Rival: {source: x, Set5: {psnr: 29.5}}", encoding="utf-8")
    assert main(["table", runs[0], "--quote", str(papers)]) == 1
    assert "expected one of Set.psnr, Set/x.psnr, got Set5.psnr" in capsys.readouterr().err
