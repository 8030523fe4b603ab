"""Options in vsr's own language need no translator, and each rule of a translator has a sign."""

import subprocess
import sys

import pytest
from kit import ROOT

from vsr.config import dump_options, load_options
from vsr.config.base import read_chain
from vsr.config.dialects import basicsr, datasets, edvr_2019, realesrgan, renames
from vsr.config.own_language import needs_translation
from vsr.config.packaged import RECIPES
from vsr.config.reader import parse, read_override

DEMO = RECIPES / "demo" / "edvr_bunny_x4.yml"


@pytest.mark.slow
def test_a_file_with_a_base_and_overrides_imports_no_translator(tmp_path):
    file = tmp_path / "mine.yml"
    file.write_text("base: demo/edvr_bunny_x4\nname: mine\ntrain:\n  optim_g: {lr: 1e-4}\n", encoding="utf-8")
    code = (
        "import sys, vsr; vsr.load_options(sys.argv[1], ['train.total_iter=5'], kind='train');"
        "print(*(name for name in sys.modules if name.startswith(('vsr.config.dialects', 'vsr.compat'))))"
    )
    run = subprocess.run([sys.executable, "-c", code, file], capture_output=True, text=True, check=True, cwd=ROOT)
    assert run.stdout.split() == []


@pytest.mark.slow
def test_no_recipe_needs_translation():
    assert [str(file) for file in RECIPES.rglob("*.yml") if needs_translation(read_chain(file))] == []


def test_the_options_that_a_run_stores_need_none():
    assert not needs_translation([parse(dump_options(load_options(DEMO)), "options.yml")])


def test_each_key_and_name_in_the_tables_of_the_translators_is_a_sign():
    keys = [*renames.MOVES, *basicsr.IGNORED, *(f"datasets.*.{key}" for key in datasets._NEUTRAL)]
    keys.remove("find_unused_parameters")  # vsr has it, too; it is dropped only with a model_type of BasicSR
    overrides = [f"{key.replace('*', 'val')}=1" for key in keys]
    overrides += [f"model_type={name}" for name in (*basicsr.MODEL_TYPES, *edvr_2019._MODELS, *realesrgan._HAT)]
    overrides += [f"network_g.type={name}" for name in basicsr.ABSENT]
    overrides += [f"datasets.val.type={name}" for name in datasets._PREDICTION]
    overrides += [f"datasets.val.meta_info_file=meta_info/{name}" for name in datasets._LISTS]
    files = read_chain(DEMO)
    assert [text for text in overrides if not needs_translation([*files, read_override(text)])] == []


@pytest.mark.parametrize(
    ("override", "is_sign"),
    [
        ("manual_seed=null", True),
        ("manual_seed=1", False),
        ("train={total_iter: 1, optim_g: {lr: 1}}", True),  # it gets the type Adam
        ("train.optim_g={lr: 1}", False),
        ("train.scheduler={type: MultiStepLR, restarts: [0]}", True),
        ("train.scheduler={type: MultiStepRestartLR, restarts: [0]}", False),
        ("datasets.val.color=y", True),  # it sets color: gray
        ("datasets.val.io_backend.type=memcached", True),
        ("datasets.val.io_backend.type=lmdb", False),
        ("datasets.val={type: VideoRecurrentTestDataset, padding: circle}", True),
        ("datasets.val.padding=circle", False),
        ("datasets.val.meta_info_file=mine.txt", False),
    ],
)
def test_a_key_of_vsr_is_a_sign_only_with_a_value_that_is_translated(override, is_sign):
    assert needs_translation([*read_chain(DEMO), read_override(override)]) is is_sign
