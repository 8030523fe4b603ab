"""Curves have one colour for each variant, with the mean of its seeds and a band: on the page, and as PNG and PDF."""

from dataclasses import replace

import numpy as np
import pytest
from browser import chromium_page, needs_chromium
from run_folders import write_frames, write_run

from vsr.cli.main import main
from vsr.media.images import read_image
from vsr.reports.runs import Curve
from vsr.tools.comparing.runs import read_runs
from vsr.tools.pages.curves import Curves
from vsr.tools.pages.curves_figure import write_curves
from vsr.tools.tables.ablation import Variant, variants_of


def write_seeds(folder, name, curves, loss="L1Loss"):
    roots = []
    for seed, psnr in enumerate(curves):
        roots.append(write_run(folder / f"{name}_seed{seed}", psnr, loss=loss, frames={"x/0": psnr[-1], "x/1": 25.0}))
        with (roots[-1] / "options.yml").open("a", encoding="utf-8") as file:
            file.write(f"manual_seed: {seed}\n")
    return roots


@pytest.fixture
def roots(tmp_path):
    return [
        *write_seeds(tmp_path, "plain", [[20.0, 22.0, 24.0], [21.0, 24.0, 25.0], [25.0, 23.0, 29.0]]),
        *write_seeds(tmp_path, "_$idea^$", [[28.0, 30.0, 31.0], [30.0, 32.0, 35.0]], loss="MSELoss"),
    ]


def psnr_lines(runs, variants=None):
    return Curves(runs, variants or variants_of(runs)).validation_charts()["Set", "psnr"].lines


def test_a_variant_has_one_line_with_its_mean_and_the_range_of_its_seeds(roots):
    plain, idea = psnr_lines(read_runs(roots))
    assert (plain.colour, plain.x, plain.y) == (0, [10, 20, 30], [22, 23, 26])
    assert plain.band == ([20, 22, 24], [25, 24, 29])
    assert (idea.colour, idea.y) == (1, [29, 31, 33])


def test_an_unfinished_seed_is_drawn_alone_in_the_colour_of_its_variant(tmp_path):
    mean, young = psnr_lines(read_runs(write_seeds(tmp_path, "a", [[20.0, 22.0, 24.0], [22.0, 24.0, 26.0], [9.0]])))
    assert mean.y == [21, 23, 25]
    assert (young.name, young.colour, young.dashed, young.y) == ("a_seed2", 0, True, [9])


def test_runs_that_are_not_one_experiment_have_no_mean(roots):
    runs = read_runs([roots[0], roots[4]])  # their losses differ
    curves = Curves(runs, [Variant("mixed", runs)])
    assert [line.band for line in psnr_lines(runs, [Variant("mixed", runs)])] == [None, None]
    assert "no mean" in curves.groups[0].label


def test_seeds_with_other_steps_are_averaged_only_where_all_have_values(roots):
    runs = read_runs(roots[:2])
    mean, rest = Curves(runs, variants_of(runs)).lines([Curve([10, 30], [0, 2]), Curve([20, 40], [5, 7])])
    assert (mean.x, mean.y) == ([20, 30], [(1 + 5) / 2, (2 + 6) / 2])
    assert (rest.x, rest.dashed) == ([20, 40], True)


def test_a_seed_that_has_diverged_is_in_no_mean(roots):
    runs = read_runs(roots[:3])
    runs[2] = replace(runs[2], validation={("Set", "psnr"): Curve([10, 20, 30], [25.0, None, None])})
    mean, diverged = psnr_lines(runs)
    assert (mean.y, diverged.y) == ([20.5, 23, 24.5], [25, None, None])


def test_curves_need_validations_and_replace_no_other_file(roots, tmp_path):
    write_frames(tmp_path / "test", {"x/0": 30.0})
    with pytest.raises(ValueError, match="expected training runs with validations"):
        write_curves(tmp_path / "curves.png", read_runs([tmp_path / "test"]))
    (tmp_path / "thesis.pdf").write_bytes(b"mine")
    with pytest.raises(ValueError, match=r"thesis\.pdf: expected a new file or an earlier figure"):
        write_curves(tmp_path / "thesis.png", read_runs(roots))


@pytest.mark.slow
def test_the_figure_has_two_colours_for_two_variants_and_names_stay_text(roots, tmp_path):
    assert main(["compare", *map(str, roots), "--text", "--curves", str(tmp_path / "new" / "curves.pdf")]) == 0
    assert (tmp_path / "new" / "curves.pdf").read_bytes().startswith(b"%PDF")
    picture = read_image(tmp_path / "new" / "curves.png")
    blue, orange, green = (0x0B, 0x62, 0xC4), (0xD1, 0x57, 0x0A), (0x10, 0x7A, 0x45)  # the first ones of chart.css
    assert [np.all(picture == colour, axis=2).any() for colour in (blue, orange, green)] == [True, True, False]


@pytest.mark.slow
@needs_chromium
def test_the_page_draws_bands_and_a_checkbox_hides_a_whole_variant(roots, tmp_path):
    assert main(["compare", *map(str, roots), "-o", str(tmp_path / "page.html")]) == 0
    bands = "document.querySelectorAll('#curves-validation polygon').length"
    with chromium_page(tmp_path / "profile") as page:
        page.open(tmp_path / "page.html", width=900, height=700)
        assert page.value(bands) == 2
        page.value("document.querySelector('[data-axis=hours]').click()")
        page.value("document.querySelector('[data-run]').click()")
        assert page.value(bands) == 1
