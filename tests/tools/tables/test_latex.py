"""The LaTeX table fits a page, and pdfTeX compiles it with any name."""

import shutil
import subprocess

import pytest

from vsr.tools.tables.latex import LatexColumn, latex, latex_table, unprintable

GREEK = "".join(map(chr, [*range(0x391, 0x3A2), *range(0x3A3, 0x3AA), *range(0x3B1, 0x3CA)]))
NAMES = [
    "λ=0.1, Δt, µ, L₁, x², ή",
    GREEK,
    "Müller Dvořák ą ß þ naïve ệ",
    "模型 Сеть 🙂",
    "[a] & 5% #1 $x_1$ {b} ~^\\ <c>",
    "network_g.num_feat=64,train.losses.pixel.type=CharbonnierLoss",
    "W" * 40,
]
DOCUMENT = r"\documentclass[%s]{article}\usepackage{booktabs,graphicx}\begin{document}\input{table}\end{document}"


def ablation(names, sets, metrics):
    def column(title, text, set_name=""):
        return LatexColumn(title, [text] * len(names), [(row % 2,) for row in range(len(names))], set_name)

    columns = [column(title, "100.25") for title in ("Params (K)", "MACs (G)", "Training (min)")]
    columns += [
        column(metric, "0.8500 ± 0.0100\n-0.0500 [-0.1252, +0.0748]", name) for name in sets for metric in metrics
    ]
    caption = [f"{name} is better than {names[0]}: psnr on {each}" for name in names for each in sets]
    return latex_table(names, columns, caption[:2], notes=caption[2:], comments=names)


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("λ=1", r"\ensuremath{\lambda}=1"),
        ("u\u0308", r"\"u"),
        ("a--b\N{EN DASH}c", r"a-{}-b{\textendash}c"),
        ("ąș", "as"),
    ],
)
def test_letters_become_commands_of_plain_latex(text, expected):
    assert latex(text) == expected


def test_a_character_without_a_font_is_its_code_and_gets_a_warning(caplog):
    assert "(U+6A21)" in ablation(["模"], ["Set"], ["PSNR"])
    assert "pdfTeX has no font for 模" in caplog.text


@pytest.mark.parametrize("sets", [["val"], ["REDS4", "Vid4", "UDM10"]])
def test_three_rows_are_one_table(sets):
    text = ablation(["plain", "gate", "wide"], sets, ["PSNR", "SSIM"])
    assert text.count(r"\begin{tabular}") == text.count(r"\begin{table") == 1
    assert text.count("0.8500") == text.count("0.0748") == 6 * len(sets)
    assert ("Method" in text) == (len(sets) == 1)  # else it is transposed


def test_three_variants_beside_bicubic_on_two_sets_are_one_table():
    mean = "0.6422 ± 0.0004"
    texts = ["0.6059", mean, *[f"{mean}\n+0.0330 [+0.0313, +0.0347]"] * 2]
    ranks = [(0,), (0,), (1,), (1,)]
    columns = [LatexColumn(title, texts, ranks, name) for name in ("val", "test") for title in ("PSNR", "SSIM")]
    columns.append(LatexColumn("Training (min)", ["-", "4.9", "2.4", "2.6"], [(0,)] * 4))
    assert latex_table(["bicubic", "plain", "gate", "wide"], columns, ["Gates"]).count(r"\toprule") == 1


def test_a_table_that_is_wide_and_long_continues_below_and_keeps_every_number():
    text = ablation(list("abcdef"), ["REDS4", "Vid4"], ["PSNR", "SSIM"])
    assert text.count(r"\toprule") > 1
    assert text.count("0.8500") == text.count("0.0748") == 24


@pytest.mark.slow
@pytest.mark.skipif(shutil.which("pdflatex") is None, reason="pdflatex is not on PATH")
@pytest.mark.parametrize("columns", ["onecolumn", "twocolumn"])
def test_pdftex_compiles_any_name_and_nothing_exceeds_the_page(tmp_path, columns):
    tables = [
        ablation(["plain", "λ=0.1"], ["Set"], ["PSNR"]),
        ablation(["plain", "gate", "wide"], ["REDS4", "Vid4"], ["PSNR", "SSIM"]),
        latex_table(["plain"], [LatexColumn("PSNR", ["31.50"], [(0,)])], ["Narrow enough for one of two columns"]),
        ablation(NAMES, ["REDS4", "a_set_with_a_very_long_name_" * 2], ["PSNR", "SSIM", "ΔE_" + "m" * 20]),
        latex_table(["EDVR"], [LatexColumn("000", ["30.53/0.8699"], [(1, 2)])] * 8, ["Shrunk"], methods_in="rows"),
        "\n\n".join(latex(chr(code)) for code in range(0x2300) if not unprintable(chr(code))),
        ablation([f"variant {number}" for number in range(40)], ["Set"], ["PSNR"]),
    ]
    (tmp_path / "table.tex").write_text("\n\\clearpage\n".join(tables), encoding="utf-8")
    (tmp_path / "paper.tex").write_text(DOCUMENT % columns, encoding="utf-8")
    command = ["pdflatex", "-interaction=nonstopmode", "-halt-on-error", "paper.tex"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, errors="replace", check=False)
    assert done.returncode == 0, done.stdout
    assert "Overfull" not in done.stdout
    assert "too large" not in done.stdout


def test_variants_of_greek_letters_and_vietnamese_accents_are_printed():
    assert latex("ϵ Việt") == r"\ensuremath{\epsilon} Vi\d{\^{e}}t"
