"""The page that compares runs: its content, and that it works in a real browser."""

import json
import re
import shutil
from pathlib import Path

import pytest
from browser import chromium_page, needs_chromium
from run_folders import write_run

from vsr.cli.main import main
from vsr.tools.pages import pictures


@pytest.fixture
def runs(tmp_path: Path) -> list[str]:
    """Return two runs whose frames differ, one with a name that looks like HTML."""
    frames = {f"clip/{number}": 20.0 + number for number in range(4)}
    names, greys = ("<b>&a", "b"), (40, 200)
    return [
        str(write_run(tmp_path / name, [20.0, 21.0 + grey / 100], frames=frames, grey=grey))
        for name, grey in zip(names, greys, strict=True)
    ]


def data_of(path: Path) -> dict:
    found = re.search(r'<script type="application/json" id="data">(.*?)</script>', path.read_text(encoding="utf-8"))
    return json.loads(found[1])


@needs_chromium
def test_curves_and_pictures_react_and_the_page_fits_a_phone(runs: list[str], tmp_path: Path) -> None:
    assert main(["compare", *runs, "-o", str(tmp_path / "page.html")]) == 0
    with chromium_page(tmp_path / "profile") as shown:
        shown.open(tmp_path / "page.html", width=360, height=640)
        shown.value("window.onerror = message => { document.title = `error: ${message}`; }")
        assert shown.value("document.documentElement.scrollWidth") == 360
        assert shown.value("document.querySelector('td').textContent") == "<b>&a"
        drawn = "document.querySelectorAll('#curves-validation path:not(.level)').length"
        assert shown.value(drawn) == 2
        shown.value("document.querySelector('[data-run]').click()")
        assert shown.value(drawn) == 1
        shown.value("document.querySelector('[data-axis=hours]').click()")
        assert shown.value("[...document.querySelectorAll('#curves-validation text')].at(-2).textContent") == "0.02"
        shown.value("document.querySelector('tr[data-frame=\"clip/2\"]').click()")
        assert shown.value("document.querySelector('[name=frame]').value") == "clip/2"
        assert shown.value("document.querySelectorAll('.stage img').length") == 2
        shown.value("document.querySelector('[data-zoom=\"8\"]').click()")
        shifts = shown.value("[...document.querySelectorAll('.stage img')].map(image => image.style.transform)")
        assert len(set(shifts)) == 1  # the same part of both
        assert not shifts[0].endswith("scale(1)")
        shown.value("document.querySelector('[data-mode=slider]').click()")
        assert shown.value("document.querySelectorAll('.stage').length") == 1
        edge = "document.querySelector('.stage').style.getPropertyValue('--at')"
        x, y = shown.value("(b => [b.x + b.width / 2, b.y + 20])(document.querySelector('.stage')"
                           ".getBoundingClientRect())")  # fmt: skip
        shown.drag((x, y), (x - 60, y))
        assert float(shown.value(edge).removesuffix("%")) < 45
        before = float(shown.value(edge).removesuffix("%"))
        shown.call("Input.dispatchKeyEvent", type="keyDown", key="ArrowRight")
        assert float(shown.value(edge).removesuffix("%")) == pytest.approx(before + 2)
        assert not shown.value("document.title").startswith("error")


def test_many_pictures_lie_beside_the_page(runs: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pictures, "LARGEST_PAGE", 10)
    for frames in (4, 1):  # the pictures of the first comparison go, what else lies there stays
        assert main(["compare", *runs, "-o", str(tmp_path / "page.html"), "--pictures", str(frames)]) == 0
        (tmp_path / "page_pictures" / "mine.png").touch()
        urls = {
            url
            for source in data_of(tmp_path / "page.html")["pictures"][0]["sources"]
            for files in source["pictures"].values()
            for _, url in files
        }
        assert len(urls) == 2 * frames
        files = {f"page_pictures/{path.name}" for path in (tmp_path / "page_pictures").iterdir()}
        assert files == {*urls, "page_pictures/mine.png"}


@needs_chromium
def test_a_browser_finds_the_pictures_beside_the_page(
    runs: list[str], tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pictures, "LARGEST_PAGE", 10)
    assert main(["compare", *runs, "-o", str(tmp_path / "page.html")]) == 0
    with chromium_page(tmp_path / "profile") as shown:
        shown.open(tmp_path / "page.html", width=1000, height=640)
        images = "[...document.querySelectorAll('.stage img')]"
        widths = f"Promise.all({images}.map(image => image.decode().then(() => image.naturalWidth)))"
        assert shown.value(widths) == [60, 60]


def test_runs_with_other_sets_and_an_unfinished_validation_are_compared(runs: list[str], tmp_path: Path) -> None:
    other = write_run(tmp_path / "c", [20.0])
    (other / "visualization" / "Other" / "10").mkdir(parents=True)
    shutil.copytree(Path(runs[1]) / "visualization" / "Set" / "20", Path(runs[1]) / "visualization" / "Set" / "30")
    assert main(["compare", *runs, str(other), "-o", str(tmp_path / "page.html")]) == 0
    (shown,) = data_of(tmp_path / "page.html")["pictures"]
    assert shown["steps"] == [20]
    assert [len(source["pictures"]["clip/0"]) for source in shown["sources"]] == [1, 1, 0]


def test_a_comparison_replaces_only_an_unchanged_page_of_its_runs(runs: list[str], tmp_path: Path) -> None:
    page = tmp_path / "pages" / "page.html"

    def kept(*folders: str) -> int:
        assert main(["compare", *folders, "-o", str(page), "--pictures", "0"]) == 0
        return len(list(page.parent.glob("page_archived_*.html")))

    assert [kept(runs[0]), kept(*runs), kept(*runs), kept(runs[0])] == [0, 0, 0, 1]
    page.write_text(page.read_text(encoding="utf-8").replace("Best values", "My notes"), encoding="utf-8")
    assert kept(runs[0]) == 2
    page.write_text("mine", encoding="utf-8")
    assert main(["compare", *runs, "-o", str(page)]) == 1
    assert page.read_text(encoding="utf-8") == "mine"
