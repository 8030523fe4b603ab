"""A copy of a recipe finds its base and its earlier stage in any folder; the user's own files come first."""

import logging
import shutil
from dataclasses import replace
from pathlib import Path

import pytest

from vsr.config import OptionError, load_options
from vsr.config.packaged import RECIPES, recipe_names

DERIVED = [name for name in recipe_names() if "\nbase:" in (RECIPES / f"{name}.yml").read_text(encoding="utf-8")]
ONE_OF_EACH_FOLDER = list({Path(name).parent: name for name in DERIVED}.values())
FIRST_STAGE = "edvr_m_x4_reds_wotsa.yml"


@pytest.fixture(autouse=True)
def _in_an_empty_folder(tmp_path, monkeypatch, caplog):
    monkeypatch.chdir(tmp_path)
    caplog.set_level(logging.INFO, "vsr")
    Path("mine").mkdir()


def copy(recipe, name="mine/x.yml"):
    return shutil.copy(RECIPES / f"{recipe}.yml", name)


def stage_of(file):
    return load_options(file).path.pretrain_network_g.stage


@pytest.mark.slow
@pytest.mark.parametrize("names", [ONE_OF_EACH_FOLDER, DERIVED], ids=["one_of_each_folder", "all"])
@pytest.mark.long_cases("all")
def test_a_copy_of_any_recipe_has_the_options_of_the_recipe(names):
    for name in names:
        kind = "test" if name.startswith("test/") else "train"
        assert load_options(copy(name), kind=kind) == load_options(name, kind=kind), name


@pytest.mark.parametrize("kind", ["train", "test"])
def test_the_kind_of_the_command_chooses_the_base_and_the_log_names_it(kind, caplog):
    Path("x.yml").write_text("base: nafssr_t_x4.yml\nname: mine\n")
    recipe = load_options(f"{kind}/NAFSSR/nafssr_t_x4", kind=kind)
    assert load_options("x.yml", kind=kind) == replace(recipe, name="mine")
    assert f"using the recipe {kind}/NAFSSR/nafssr_t_x4" in caplog.text


def test_a_copy_for_training_keeps_its_base_in_a_test():
    recipe = "train/NAFSSR/nafssr_s_x4"
    assert load_options(copy(recipe), kind="test") == load_options(recipe, kind="test")


def test_several_recipes_of_one_name_are_listed():
    with pytest.raises(OptionError, match=r"x\.yml:\d+ base: .* test/NAFSSR/nafssr_t_x4 and train/NAFSSR/nafssr_t_x4"):
        load_options(copy("test/NAFSSR/nafssr_s_x4"))


def test_a_base_of_the_users_comes_first():
    Path("mine/nafssr_t_x4.yml").write_text("base: nafssr_t_x4.yml\nmanual_seed: 77\n")  # it does not mean itself
    assert load_options(copy("train/NAFSSR/nafssr_s_x4"), kind="train").manual_seed == 77


def test_a_stage_is_found_by_its_file_name(caplog):
    Path("x.yml").write_text(f"base: train/EDVR/edvr_m_x4_reds\npath: {{pretrain_network_g: {{stage: {FIRST_STAGE}}}}}")
    assert stage_of("x.yml") == "train/EDVR/edvr_m_x4_reds_wotsa"
    assert "using the recipe train/EDVR/edvr_m_x4_reds_wotsa" in caplog.text
    Path(FIRST_STAGE).touch()
    assert stage_of("x.yml") == FIRST_STAGE


def test_a_copy_of_the_earlier_stage_comes_before_the_recipe():
    second = copy("train/EDVR/edvr_m_x4_reds")
    assert load_options(stage_of(second)).name == load_options("train/EDVR/edvr_m_x4_reds_wotsa").name
    first = copy("train/EDVR/edvr_m_x4_reds_wotsa", f"mine/{FIRST_STAGE}")
    assert Path(stage_of(second)) == Path(first)


def test_a_stage_that_is_where_the_file_says_is_kept_with_a_warning_of_its_copy(caplog):
    Path("options/train/EDVR").mkdir(parents=True)
    named = copy("train/EDVR/edvr_m_x4_reds_wotsa", f"options/train/EDVR/{FIRST_STAGE}")
    copy("train/EDVR/edvr_m_x4_reds_wotsa", f"mine/{FIRST_STAGE}")
    assert stage_of(copy("train/EDVR/edvr_m_x4_reds")) == named
    assert f"not {Path('mine', FIRST_STAGE)}, which lies beside this file" in caplog.text
