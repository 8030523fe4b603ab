"""Tables for papers: the values of tests, marked, defined, and safe in each format."""

import csv
import functools
import io
import json
import logging
from dataclasses import replace
from pathlib import Path

import pytest
import torch
from run_folders import write_frames, write_run

from vsr.cli.main import main
from vsr.config import load_options
from vsr.engine import test as engine_test
from vsr.engine.train import train
from vsr.tools.comparing.runs import read_runs
from vsr.tools.tables.caption import Caption
from vsr.tools.tables.columns import HOURS, MACS, PARAMETERS, SPEED, Columns
from vsr.tools.tables.table import make_table
from vsr.tools.tables.table_text import Row, Table, shown_columns


@pytest.fixture
def tests(tmp_path: Path) -> list[Path]:
    """Return two tests of two clips: of 2 frames and of 1, so that the mean over clips is another than over frames."""
    for name, shift in (("a_1", 0.0), ("b|c", 1.0)):
        write_frames(tmp_path / name, {"x/0": 21.0 + shift, "x/1": 23.0 + shift, "y/0": 26.0 + shift})
    return [tmp_path / "a_1", tmp_path / "b|c"]


def test_each_format_has_the_totals_of_the_tests(tests: list[Path], capsys: pytest.CaptureFixture[str]) -> None:
    runs = [str(path) for path in tests]
    assert main(["table", *runs, "--format", "csv"]) == 0
    rows = list(csv.reader(io.StringIO(capsys.readouterr().out)))
    assert rows == [["method", "Set psnr"], ["bicubic", "20.0"], ["a_1", "24.0"], ["b|c", "25.0"]]
    assert main(["table", *runs]) == 0
    markdown = capsys.readouterr().out
    assert r"| b\|c | **25.00** |" in markdown
    assert "PSNR on Set (RGB, 2-pixel border cropped). Best in bold, second best underlined." in markdown
    assert main(["table", *runs, "--format", "latex", "--names", "A & B", "C"]) == 0
    latex = capsys.readouterr().out
    assert r"A \& B & \underline{24.00} \\" in latex
    assert r"C & \textbf{25.00} \\" in latex


def two_sets(root: Path, psnr: float, ssim: float) -> str:
    """Write a test of the set A, whose clips x and y have the means psnr and psnr + 3, and of the images of B."""
    root.mkdir()
    frames = {"A": {"x/0": -1, "x/1": 1, "y/0": 3}, "B": {"photo": 10}}
    for name, shifts in frames.items():
        lines = [f"{key},{key.rpartition('/')[0]},0,{psnr + shift},{ssim}" for key, shift in shifts.items()]
        (root / f"{name}.csv").write_text("\n".join(["key,clip,frame,psnr,ssim", *lines]), encoding="utf-8")
    return str(root)


@pytest.fixture
def table_of(tmp_path: Path, capsys: pytest.CaptureFixture[str]):
    runs = [two_sets(tmp_path / "a", 30.0, 0.9), two_sets(tmp_path / "b", 31.0, 0.8)]

    def table(*flags: str) -> list[str]:
        assert main(["table", *runs, *flags]) == 0
        return capsys.readouterr().out.splitlines()

    return table


def test_the_main_table_has_clips_their_mean_joined_cells_and_quoted_rows(table_of, tmp_path: Path) -> None:
    papers = tmp_path / "papers.yml"
    papers.write_text("Rival: {source: its table 1, A/x: {psnr: 30.5, ssim: 0.7}}", encoding="utf-8")
    flags = ("--per-clip", "--quote", str(papers))
    head, _, rival, a, b, _, caption, *_ = table_of(*flags)
    assert head == "| method | A x | A y | A Mean | B PSNR/SSIM |"
    assert rival == "| Rival (quoted) | <ins>30.5</ins>/0.7 | - | - | - |"
    assert a.startswith("| a | 30.00/**0.9000** | <ins>33.00</ins>/**0.9000** | <ins>31.50</ins>/**0.9000** |")
    assert b.startswith("| b | **31.00**/<ins>0.8000</ins> |")
    assert caption.strip().endswith("Quoted from its table 1.")
    assert r"b & \textbf{31.00}/\underline{0.8000} & " in "\n".join(table_of(*flags, "--format", "latex"))


def test_a_quoted_value_keeps_its_digits_and_is_ranked_by_its_value(table_of, tmp_path: Path) -> None:
    papers = tmp_path / "papers.yml"
    papers.write_text("Rival: {source: x, A: {psnr: 24.80, ssim: 0.9}, B: {psnr: 30.2, ssim: 0.700}}", encoding="utf-8")
    _, _, rival, a, *_ = table_of("--columns", "psnr/ssim", "--mean", "--quote", str(papers))
    assert rival == "| Rival (quoted) | 24.80/**0.9** | 30.2/0.700 | 27.5/<ins>0.8</ins> |"
    assert a.startswith("| a | <ins>31.50</ins>/**0.9000** |")


def test_a_quoted_cost_keeps_its_unit_beside_small_networks() -> None:
    quoted = Row(name="EDVR", costs={PARAMETERS: 20.6}, places={PARAMETERS: 1})
    (column,) = shown_columns(Table(rows=[quoted, Row(name="a", costs={PARAMETERS: 0.00432})], columns=Columns([])))
    assert (column.title, [cell.text for cell in column.cells]) == ("Params (M)", ["20.6", "0.0043"])


def test_columns_are_chosen_averaged_and_transposed(table_of, tmp_path: Path, capsys) -> None:
    assert table_of("--columns", "b", "y", "PSNR", "--mean", "--format", "csv")[:2] == [
        "method,B psnr,A/y psnr,mean of B and A/y psnr",
        "a,40.0,33.0,36.5",
    ]
    assert table_of("--columns", "ssim", "A", "--transpose")[::2][:2] == [
        "| method | a | b |",
        "| A SSIM | **0.9000** | <ins>0.8000</ins> |",
    ]
    assert main(["table", str(tmp_path / "a"), "--columns", "psnr/simm"]) == 1
    assert "--columns: expected a metric (psnr, ssim)" in capsys.readouterr().err


def test_a_caption_has_at_most_50_words_and_the_limits_that_do_not_fit_become_notes() -> None:
    ten = " ".join(["word"] * 10)
    caption, notes = Caption(needed=[ten] * 4, limits=[f"{ten} more", "short"], optional=["nice"]).fitted()
    assert (caption, notes) == ([*[ten] * 4, "short"], [f"{ten} more"])
    assert Caption(needed=[ten] * 4, optional=[f"{ten} more", "nice"]).fitted() == ([*[ten] * 4, "nice"], [])


def test_names_stay_text(tests: list[Path]) -> None:
    names = ["[12] a<b --c", "*x* _y_ z_1 <i> `|\n$"]
    table = make_table([replace(run, name=name) for run, name in zip(read_runs(tests), names, strict=True)])
    assert r"{[}12{]} a\ensuremath{<}b -{}-c & " in table.text("latex")
    assert r"{*}x{*} \_y\_ z\_1 \ensuremath{<}i\ensuremath{>} \textasciigrave{}\textbar{} \$ & " in table.text("latex")
    assert r"| \*x\* \_y\_ z_1 \<i\> \`\| \$ |" in table.text("markdown")


def test_values_of_other_definitions_are_not_ranked(tests: list[Path]) -> None:
    about = tests[1] / "measured.json"
    about.write_text(about.read_text(encoding="utf-8").replace("RGB", "Y"), encoding="utf-8")
    text = make_table(read_runs(tests)).text("markdown")
    assert "**" not in text
    assert "| bicubic | - |" in text
    assert "psnr on Set: not comparable, the runs differ in definition (a_1: PSNR, RGB, crop 2; " in text
    assert "a_1: unchecked" in text


def test_costs_are_those_of_the_network(tmp_path: Path, tiny: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    write_frames(tmp_path / "test", {"x/0": 21.0})
    (tmp_path / "test" / "options.yml").write_text(tiny.read_text(encoding="utf-8"), encoding="utf-8")
    monkeypatch.setattr("vsr.tools.tables.row_costs.SECONDS", 0.01)
    table = make_table(read_runs([tmp_path / "test"]), size=(8, 12), device=torch.device("cpu"))
    from tiny_networks import WindowNet

    parameters = sum(p.numel() for p in WindowNet(num_frame=3, width=8).parameters())
    costs = table.rows[-1].costs
    assert costs[PARAMETERS] == parameters / 1e6
    assert costs[MACS] > 0
    assert costs[SPEED] > 0
    assert "MACs and time: per frame, input 8x12" in table.details


def test_a_run_without_a_test_shows_its_newest_validation(tmp_path: Path, caplog: pytest.LogCaptureFixture) -> None:
    run = write_run(tmp_path / "experiments" / "a", [20.0], frames={"x/0": 22.0})
    with caplog.at_level(logging.INFO, logger="vsr"):
        assert make_table(read_runs([run])).rows[-1].values == {("Set", "psnr"): 22.0}
    assert any(f"newest validation of {run} (step 30)" in record.getMessage() for record in caplog.records)
    write_frames(tmp_path / "results" / "a", {"x/0": 23.0})
    assert make_table(read_runs([run])).rows[-1].values == {("Set", "psnr"): 23.0}


def test_without_results_the_error_says_what_to_do(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    run = write_run(tmp_path / "a", [20.0])
    assert main(["table", str(run)]) == 1
    assert "Run `vsr test` first" in capsys.readouterr().err


@pytest.mark.slow
def test_costs_stay_those_of_the_measured_weights_when_the_code_changes(
    tiny: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    from tiny_networks import WindowNet

    options = load_options(tiny, ["train.total_iter=1"])
    train(options)
    engine_test.test(options)
    folder = Path(options.path.results_root) / options.name
    before = make_table(read_runs([folder])).rows[-1].costs
    written = WindowNet.__init__

    @functools.wraps(written)
    def with_another_layer(self, **arguments):
        written(self, **arguments)
        self.extra = torch.nn.Linear(9, 9)

    monkeypatch.setattr(WindowNet, "__init__", with_another_layer)
    assert make_table(read_runs([folder])).rows[-1].costs == before
    other_size = make_table(read_runs([folder]), size=(8, 8))
    assert other_size.rows[-1].costs == {PARAMETERS: before[PARAMETERS], HOURS: before[HOURS]}
    assert "the code of its network has changed" in other_size.doubts[-1]

    about = json.loads((folder / "measured.json").read_text(encoding="utf-8"))
    del about["cost"]  # as earlier versions wrote it
    (folder / "measured.json").write_text(json.dumps(about), encoding="utf-8")
    assert make_table(read_runs([folder])).rows[-1].costs == {HOURS: before[HOURS]}
