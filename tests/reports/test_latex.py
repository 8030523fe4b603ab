"""The LaTeX table fits a page, and pdfTeX compiles it with any name."""

import shutil
import subprocess

import pytest

from vsr.reports.tables.latex import LatexColumn, latex_table
from vsr.reports.tables.latex_text import latex, unprintable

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
DOCUMENT = r"\documentclass{article}\usepackage{booktabs}\begin{document}\input{table}\end{document}"


def ablation(names, sets, metrics):
    def column(title, text, set_name=""):
        return LatexColumn(title, [text] * len(names), [row % 2 for row in range(len(names))], set_name)

    groups = [[column(title, "100.25")] for title in ("Params (K)", "MACs (G)", "Training time (min)", "Seeds")]
    for name in sets:
        for metric in metrics:
            difference = column(f"{metric} difference", "-0.500 (-1.252 to +0.748)", name)
            groups.append([column(metric, "31.500 ± 1.100", name), difference])
    caption = [f"{name} is better than {names[0]}: psnr on {each}" for name in names for each in sets]
    return latex_table(names, groups, caption)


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


def test_a_wide_table_continues_below_and_keeps_every_number():
    text = ablation(["a", "b"], ["REDS4", "Vid4"], ["PSNR", "SSIM"])
    assert text.count(r"\toprule") > 1
    assert text.count("31.500") == text.count("0.748") == 8


@pytest.mark.slow
@pytest.mark.skipif(shutil.which("pdflatex") is None, reason="pdflatex is not on PATH")
def test_pdftex_compiles_any_name_and_nothing_exceeds_the_page(tmp_path):
    tables = [
        ablation(["plain", "λ=0.1"], ["Set"], ["PSNR"]),
        ablation(NAMES, ["REDS4", "a_set_with_a_very_long_name_" * 2], ["PSNR", "SSIM", "ΔE_" + "m" * 20]),
        "\n\n".join(latex(chr(code)) for code in range(0x2300) if not unprintable(chr(code))),
        ablation([f"variant {number}" for number in range(40)], ["Set"], ["PSNR"]),
    ]
    (tmp_path / "table.tex").write_text("\n\\clearpage\n".join(tables), encoding="utf-8")
    (tmp_path / "paper.tex").write_text(DOCUMENT, encoding="utf-8")
    command = ["pdflatex", "-interaction=nonstopmode", "-halt-on-error", "paper.tex"]
    done = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, errors="replace", check=False)
    assert done.returncode == 0, done.stdout
    assert "Overfull" not in done.stdout
    assert "too large" not in done.stdout


def test_variants_of_greek_letters_and_vietnamese_accents_are_printed():
    assert latex("ϵ Việt") == r"\ensuremath{\epsilon} Vi\d{\^{e}}t"
