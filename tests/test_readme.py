"""The commands of README.md, in order and as they stand, on small data and with short trainings.

The first two blocks, an installation with a demo and the tests, are run by CI itself. test_readme_systems.py runs the
third.
"""

import os
import re
import runpy
import shlex
import subprocess
import sys

import numpy as np
import pytest
import yaml
from kit import ROOT
from videos import counting, write_video

from vsr.cli.main import main
from vsr.media.photo_files import Photo, write_photo

pytestmark = pytest.mark.slow
README = (ROOT / "README.md").read_text(encoding="utf-8")
SHORT = [
    "train.total_iter=4", "datasets.train.frames=[0, 9]", "datasets.val.frames=[20, 24]", "val.val_freq=4",
    "datasets.train.batch_size_per_gpu=1", "logger.use_tb_logger=false", "logger.save_checkpoint_freq=4",
]  # fmt: skip


def blocks(language: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```", README, re.S | re.M)


def named_block(language: str, file: str) -> str:
    """Return the block whose first line is a comment with the name of this file."""
    (block,) = [block for block in blocks(language) if block.startswith(f"# {file}\n")]
    return block


def test_the_option_file_trains_by_its_commands_and_from_python(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    options = yaml.safe_load(named_block("yaml", "mine.yml"))
    options["train"]["total_iter"] = 2
    options["logger"] = {"use_tb_logger": False}
    for part, frames in {"train": [0, 9], "val": [20, 24]}.items():
        options["datasets"][part] |= {"frames": frames, "gt_downscale": 10, "num_worker_per_gpu": 0}
    (tmp_path / "mine.yml").write_text(yaml.safe_dump(options), encoding="utf-8")
    for line in re.findall(r"`vsr ([^`]* mine\.yml)`", README):
        assert main(shlex.split(line)) == 0, line
    assert (tmp_path / "results" / "mine" / "report.html").is_file()

    write_video(tmp_path / "in.mp4", counting(6))
    (tmp_path / "program.py").write_text(blocks("python")[0], encoding="utf-8")
    runpy.run_path("program.py")
    assert (tmp_path / "out.mp4").is_file()


def test_the_commands_that_restore_need_no_download(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    write_video(tmp_path / "in.mp4", counting(6))
    (tmp_path / "photos").mkdir()
    write_photo(tmp_path / "photos" / "a.png", Photo(np.full((32, 32, 3), 90, np.uint8)))
    for line in blocks("sh")[4].splitlines():
        assert main(shlex.split(line)[1:]) == 0, line
    for name in ("out.mp4", "restored/a.png"):
        assert (tmp_path / name).is_file()


def test_the_idea_of_the_readme_gives_a_table_in_an_empty_folder(tmp_path):
    idea, sweep = named_block("python", "idea.py"), named_block("yaml", "sweep.yml")
    (tmp_path / "idea.py").write_text(idea, encoding="utf-8")
    (tmp_path / "sweep.yml").write_text(sweep.replace("[0, 1, 2]", "[0]"), encoding="utf-8")
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join((".", str(ROOT)))}
    for line in blocks("sh")[3].splitlines():
        variable, *words = shlex.split(line, comments=True)
        assert variable == "PYTHONPATH=."
        short = ["--set", *SHORT] if "sweep" in words else []
        command = [sys.executable, "-m", *words, *short]
        done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
        assert done.returncode == 0, done.stderr
    for variant in ("plain", "gated"):
        assert f"| {variant}_seed=0 | 23.1 | 93.8 |" in done.stdout
