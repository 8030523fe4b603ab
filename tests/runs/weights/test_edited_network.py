"""The weights of a run are refused in a network that computes something else than in their training."""

import sys

import cv2
import numpy as np
import pytest
import researcher

from vsr.cli.main import main


@pytest.mark.slow
def test_restore_takes_the_runs_code_or_refuses_an_edit_that_matters(tmp_path, monkeypatch, capsys):
    def restore(name, *flags, status=0):
        capsys.readouterr()
        assert main(["restore", "in.png", name, "--weights", "experiments/run", *flags]) == status
        return capsys.readouterr().err

    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    researcher.create()
    cv2.imwrite("in.png", np.zeros((16, 16, 3), np.uint8))
    try:
        assert main(["train", "-opt", "x.yml"]) == 0
        (tmp_path / "train").rename("gone")
        researcher.HARMLESS["new switch"]()
        assert "something else" not in restore("a.png")
        researcher.HARMFUL["helper"][0]()
        assert "using the run's own code" in restore("own.png")
        assert np.array_equal(cv2.imread("own.png"), cv2.imread("a.png"))
        (tmp_path / "experiments/run/source_code/files.json").unlink()  # as in a run of 0.5.0
        refusal = restore("b.png", status=1)
        assert not (tmp_path / "b.png").exists()
        restore("b.png", "--keep")
    finally:
        researcher.forget()
    assert "computes something else now" in refusal
    assert "+     return F.gelu(x)" in refusal
