"""Recipes by name, and the demo's data from any folder."""

from pathlib import Path

import pytest

from vsr.cli.main import main
from vsr.config import load_options, packaged
from vsr.config.convert import convert
from vsr.config.packaged import option_file, recipe_names


@pytest.fixture(autouse=True)
def elsewhere(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """An empty working folder."""
    monkeypatch.chdir(tmp_path)
    return tmp_path


@pytest.mark.parametrize("name", ["demo/edvr_bunny_x4", "demo/edvr_bunny_x4.yml", "options/demo/edvr_bunny_x4.yml"])
def test_a_recipe_is_found_from_any_folder_with_its_data(name: str) -> None:
    options = load_options(name)
    clip = Path(options.datasets["train"].dataset.args["dataroot_gt"])
    assert clip.is_absolute()
    assert clip.is_file()


def test_a_path_comes_first(elsewhere: Path) -> None:
    (elsewhere / "demo").mkdir()
    (elsewhere / "demo" / "edvr_bunny_x4").write_text("mine", encoding="utf-8")
    assert option_file("demo/edvr_bunny_x4") == Path("demo/edvr_bunny_x4")


def test_data_in_the_working_folder_come_first(elsewhere: Path) -> None:
    (elsewhere / "datasets" / "demo").mkdir(parents=True)
    (elsewhere / "datasets" / "demo" / "bigbuckbunny.mp4").touch()
    options = load_options("demo/edvr_bunny_x4")
    assert options.datasets["train"].dataset.args["dataroot_gt"] == "datasets/demo/bigbuckbunny.mp4"


@pytest.mark.parametrize(
    ("name", "hint"),
    [
        ("demo/edvr_buny_x4", r"Did you mean demo/edvr_bunny_x4"),
        ("edvr_bunny_x4", r"Did you mean demo/edvr_bunny_x4\?"),
        ("/my/nowhere.yml", r"/my/nowhere.yml: .* `vsr recipes list`"),
        ("../options/demo/edvr_bunny_x4.yml", "expected an option file or the name of a recipe"),
    ],
)
def test_a_wrong_name_lists_the_nearest_recipes(name: str, hint: str) -> None:
    with pytest.raises(FileNotFoundError, match=hint):
        load_options(name)


def test_a_file_may_build_on_a_recipe_and_is_written_whole(elsewhere: Path) -> None:
    (elsewhere / "mine.yml").write_text("base: demo/edvr_bunny_x4\nname: mine\n", encoding="utf-8")
    options = load_options("mine.yml")
    assert options.name == "mine"
    assert options.network_g == load_options("demo/edvr_bunny_x4").network_g
    text = convert("mine.yml").text
    assert "base:" not in text
    assert "dataroot_gt: datasets/demo/bigbuckbunny.mp4" in text  # true on any machine


@pytest.mark.parametrize("target", ["mine/", "there", None])
def test_a_recipe_is_copied_into_a_folder_under_its_name(elsewhere: Path, target: str | None) -> None:
    (elsewhere / "there").mkdir()
    assert main(["recipes", "copy", "demo/edvr_bunny_x4", *([target] if target else [])]) == 0
    assert (elsewhere / (target or "") / "edvr_bunny_x4.yml").is_file()


def test_an_installed_vsr_writes_no_pages(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(packaged, "INSTALLED", True)
    with pytest.raises(ValueError, match=r"docs/networks.md: expected a checkout of vsr"):
        packaged.docs_page("networks.md")


@pytest.mark.slow
@pytest.mark.long
def test_the_copy_of_every_recipe_has_its_options(elsewhere: Path) -> None:
    for name in recipe_names():
        (elsewhere / "copy.yml").write_text(convert(name).text, encoding="utf-8")
        assert load_options("copy.yml") == load_options(name), name
