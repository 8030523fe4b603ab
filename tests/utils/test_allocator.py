import os
import platform
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="only glibc is tuned")
PROGRAM = """
import os, sys
from vsr.utils.allocator import restart_tuned
restart_tuned()
print(sys.argv[1:], os.environ.get("GLIBC_TUNABLES"))
"""


@pytest.fixture
def run(tmp_path):
    for name in ("test.py", "mine.py"):
        (tmp_path / name).write_text(PROGRAM)

    def run(*words, **variables):
        clean = {name: value for name, value in os.environ.items() if not name.startswith(("MALLOC_", "GLIBC_"))}
        environment = {**clean, "PYTHONPATH": str(Path(__file__).parents[2]), **variables}
        return subprocess.check_output([sys.executable, *words], cwd=tmp_path, env=environment, text=True, timeout=60)

    return run


@pytest.mark.parametrize("flags", [(), ("-u",)])
def test_the_command_restarts_with_its_arguments_and_other_tunables(run, flags):
    [line] = run(*flags, "test.py", "a b", "$x", GLIBC_TUNABLES="glibc.rtld.nns=4").splitlines()
    assert line.startswith("['a b', '$x'] glibc.rtld.nns=4:glibc.malloc.tcache_count=0")


@pytest.mark.parametrize("words", [["mine.py"], ["-c", PROGRAM], ["-m", "cProfile", "-o", "profile", "test.py"]])
def test_other_programs_are_not_restarted(run, words):
    assert run(*words) == "[] None\n"


@pytest.mark.parametrize("variables", [{"MALLOC_ARENA_MAX": "2"}, {"GLIBC_TUNABLES": "glibc.malloc.mxfast=64"}])
def test_the_users_settings_stay(run, variables):
    assert "tcache" not in run("test.py", **variables)
