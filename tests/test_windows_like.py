"""vsr without what Windows lacks: see windows_like/sitecustomize.py."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from kit import ROOT
from videos import counting, write_video

PROGRAM = """
import sys

if __name__ == "__main__":
    import numpy as np
    import vsr
    import vsr.media.source
    from commands import run_test_main
    from commands import train_main
    from vsr.cli.main import main
    from vsr.utils import files

    options, folder = sys.argv[1:]
    assert files.sys.platform == "win32"
    short = ["-opt", options, "--set", "val.val_freq=2", "logger.save_checkpoint_freq=1"]
    assert train_main([*short, "train.total_iter=1", "datasets.train.num_worker_per_gpu=1"]) == 0
    assert train_main([*short, "train.total_iter=2"]) == 0
    assert train_main([*short, "train.total_iter=1", "--fresh"]) == 0
    for _ in range(2):  # the second archives the results of the first
        assert run_test_main(["-opt", options]) == 0
    network = vsr.load_network(f"{folder}/experiments/tiny/models/net_g_1.pth")
    frames = np.zeros((3, 16, 16, 3), np.uint8)
    assert vsr.restore(network, frames).shape == (3, 32, 32, 3)
    command = ["restore", "in.mp4", "out.mp4", "--weights", f"{folder}/experiments/tiny"]
    assert main(command) == 0
    assert vsr.media.source.VideoSource("out.mp4").frames == 3
    print("restored")
"""


@pytest.mark.slow  # each process imports torch
def test_a_run_trains_resumes_tests_and_restores_without_posix(tiny: Path, tmp_path: Path) -> None:
    program = tmp_path / "program.py"
    program.write_text(PROGRAM, encoding="utf-8")
    write_video(tmp_path / "in.mp4", counting(3, 16, 16))
    paths = (ROOT / "tests" / "support" / "windows_like", ROOT, ROOT / "tests" / "support")
    run = subprocess.run(
        [sys.executable, program, tiny, tmp_path],
        env={
            **os.environ, "PYTHONPATH": os.pathsep.join(map(str, paths)),
            "PYTHONIOENCODING": "cp1252", "CUDA_VISIBLE_DEVICES": "",
        },
        cwd=tmp_path, capture_output=True, encoding="cp1252", timeout=300, check=False,
    )  # fmt: skip
    assert run.returncode == 0, run.stderr
    assert run.stdout.endswith("restored\n")
    assert "continues" in run.stderr or "resum" in run.stderr, run.stderr
    assert len(list((tmp_path / "experiments").glob("tiny_archived_*"))) == 1
    assert len(list((tmp_path / "results").glob("tiny_archived_*"))) == 1
