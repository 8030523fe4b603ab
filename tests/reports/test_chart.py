"""Charts: their data, and what a browser draws of them."""

import json
import math
from collections.abc import Iterator
from pathlib import Path

import pytest
from browser import Page, chromium_page, needs_chromium

from vsr.reports.pages.rendering import MOST_POINTS, Chart, Line, _environment, clip_starts, thinned, with_fewer_points


@pytest.fixture(scope="module")
def browser(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Page]:
    with chromium_page(tmp_path_factory.mktemp("profile")) as page:
        yield page


def show(browser: Page, folder: Path, chart: Chart) -> None:
    page = '{% extends "base.html" %}{% import "parts.html" as parts %}'
    page += "{% block content %}{{ parts.chart(chart) }}{% endblock %}"
    _environment().from_string(page).stream(title="", chart=chart).dump(str(folder / "page.html"), "utf-8")
    browser.open(folder / "page.html", width=800, height=600)


def pieces(browser: Page) -> list[list[int]]:
    """Return for each line the number of points in each of its uninterrupted pieces."""
    paths = browser.value("[...document.querySelectorAll('path')].map(path => path.getAttribute('d'))")
    return [[piece.count("L") + 1 for piece in path.split("M")[1:]] for path in paths]


def places(browser: Page, selector: str) -> list[list]:
    """Return the text and the centre of elements on the screen."""
    return browser.value(
        f"[...document.querySelectorAll('{selector}')].map(each => [each.textContent, each.getBoundingClientRect()])"
        ".map(([text, box]) => [text, box.x + box.width / 2, box.y + box.height / 2])"
    )


@needs_chromium
@pytest.mark.slow
def test_points_lie_where_the_axes_say_and_show_their_values(browser: Page, tmp_path: Path) -> None:
    show(browser, tmp_path, Chart("psnr", [Line("<mine>", [0, 1, 2], [20.0, 24.0, 30.0])], labels=["a", "b", "c"]))
    ticks = {text: (x, y) for text, x, y in places(browser, "text")}
    dots = [(x, y) for _, x, y in places(browser, "circle")]
    assert dots[1] == pytest.approx((ticks["1"][0], ticks["24"][1]), abs=2)
    assert [y for _, y in dots] == pytest.approx([ticks[value][1] for value in ("20", "24", "30")], abs=2)
    browser.call("Input.dispatchMouseEvent", type="mouseMoved", x=dots[1][0], y=dots[1][1])
    assert browser.value("document.querySelector('.tip').innerText").split() == ["b", "<mine>", "24"]


@needs_chromium
@pytest.mark.slow
def test_a_line_breaks_between_clips_and_where_a_value_is_not_finite(browser: Page, tmp_path: Path) -> None:
    lines = [
        Line("restored", range(6), [1.0, 2.0, math.inf, 3.0, 4.0, 5.0]),
        Line("bicubic", range(6), [math.nan] * 4 + [None, 1.0]),
    ]
    show(browser, tmp_path, Chart("psnr", lines, clips=clip_starts("aaaabb")))
    assert pieces(browser) == [[2, 1, 2], [1]]
    assert {"a", "b"} <= {text for text, _, _ in places(browser, "text")}


@needs_chromium
@pytest.mark.slow
@pytest.mark.parametrize("value", [0.0, 30.1, -2.5, 1e-7])
def test_a_flat_line_has_ticks_above_and_below_also_when_smoothed(browser: Page, tmp_path: Path, value: float) -> None:
    show(browser, tmp_path, Chart("loss", [Line("run", range(50), [value] * 50)], noisy=True))
    browser.value("chartGroups.forEach(group => group.set({smooth: 0.9}))")
    heights = [y for _, _, y in places(browser, ".grid")]
    (_, _, height), *_ = places(browser, "circle")
    assert min(heights) < height < max(heights)


def test_values_that_are_all_not_finite_give_no_chart() -> None:
    assert not Chart("psnr", [Line("restored", [0, 1], [math.inf, math.nan])]).has_values
    assert not Chart("psnr", []).has_values


def test_long_sets_are_drawn_as_means_of_neighbours_and_say_so() -> None:
    frames = range(25 * MOST_POINTS)
    values = [30.0 + frame % 25 for frame in frames]  # the mean of each 25 is 42
    data = with_fewer_points(Chart("psnr", [Line("restored", frames, values)], labels=list(map(str, frames)))).data()
    (line,) = data["lines"]
    assert line["y"] == [42.0] * MOST_POINTS
    assert data["title"] == "psnr (means of 25)"
    assert len(json.dumps(data)) < 20_000


def test_thinning_skips_missing_values() -> None:
    xs, ys = thinned(range(1, 2001), [1.0, 3.0, None, math.inf] * 500)
    assert (xs[:2], xs[-1], ys[:2]) == ([2, 4], 2000, [2.0, None])


def test_the_borders_of_very_many_clips_are_not_marked() -> None:
    assert clip_starts("aabbba") == [("a", 0), ("b", 2), ("a", 5)]
    assert clip_starts([str(number) for number in range(100)]) == []
