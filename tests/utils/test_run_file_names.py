"""The name of each file of a run folder stands in one module."""

import ast
import re
from pathlib import Path

import pytest

import vsr
from vsr.utils import names

PACKAGE = Path(vsr.__file__).parent
NAMES = {value for key, value in vars(names).items() if key.isupper()} - {names.DESCRIPTION_SUFFIX, names.LATEST}
# A whole name or part of a path, not a word in a message. 'net_g_' and '.state' also begin or end names.
SPELLED = re.compile(rf"(\S*/)?({'|'.join(map(re.escape, NAMES))}|net_[gd*]_(\S*\.pth)?|\*\.state)(/\S*)?")
MAY_BE_SPELLED = re.compile(rf"""["'/}}](({"|".join(map(re.escape, NAMES))})["'/{{]|net_|\*\.state)""")
OTHER_MEANINGS = {  # by file or folder: the same text, which names no file of a run
    "__init__.py": {"models"},
    "tools/hub.py": {"models"},  # a kind of repository
    "utils/hub.py": {"options.yml", "models"},  # in a published folder
    "tools/pages/page.py": {"validation"},  # a heading
    "tools/comparing/checks.py": {"validation"},
    "tools/pages/pairs_page.py": {"report.html"},  # of `vsr data align`
    "tools/prepare/align/job.py": {"report.html"},
    "tools/new_recipe/option_file.py": {"validation"},
    "tools/new_recipe/taken.py": {"validation"},
    "data/inspect/pairing/roles.py": {"validation"},
    "config/dialects/fmanet_cfg.py": {"validation"},  # a section
    # BasicSR's packages, methods, and keys of its options
    "compat/": {"models", "models/archs", "models/losses", "*/models", "validation", "visualization"},
    "compat/forks.py": {"*/models/base_model.py"},
    "data/files/": {".lock"},  # locks of other things
    "processes/work_queue.py": {".lock"},
    "utils/download.py": {".lock"},
    "jobs/": {".lock"},
    "engine/guards/diverged.py": {"bad_steps"},  # a key in its reports
    "ops/": {".lock"},
    "weights/read.py": {"net_g_"},  # in a run of BasicSR
}


def spelled_names(source):
    if not MAY_BE_SPELLED.search(source):  # parsing takes time
        return set()
    texts = (node.value for node in ast.walk(ast.parse(source)) if isinstance(node, ast.Constant))
    return {text for text in texts if isinstance(text, str) and SPELLED.fullmatch(text) and "://" not in text}


@pytest.mark.slow
def test_no_other_module_spells_the_name_of_a_file_of_a_run():
    found = {}
    for path in PACKAGE.rglob("*.py"):
        inside = path.relative_to(PACKAGE).as_posix()
        allowed = {text for start, texts in OTHER_MEANINGS.items() if inside.startswith(start) for text in texts}
        if inside != "utils/names.py" and (spelled := spelled_names(path.read_text(encoding="utf-8")) - allowed):
            found[inside] = spelled
    assert found == {}, "use vsr.utils.names"


def test_names_are_found_in_paths_and_f_strings_but_not_in_messages():
    source = """
root / "options.yml", f"{root}/models/x", f"net_g_{step}.pth", f"{step}.state"
log.info("see train.log for more")
"""
    assert spelled_names(source) == {"options.yml", "/models/x", "net_g_", ".state"}
