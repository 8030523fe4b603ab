"""TensorBoard writes without loading an installed TensorFlow."""

import os
import subprocess
import sys

import pytest
from kit import ROOT

PROGRAM = """
from vsr.utils.optional import summary_writer_class
with summary_writer_class()("tb") as writer:
    writer.add_scalar("loss", 1.0, 1)
"""


@pytest.mark.slow
def test_tensorflow_is_not_imported(tmp_path):
    (tmp_path / "tensorflow.py").write_text("import os; os._exit(3)")
    environment = {**os.environ, "PYTHONPATH": str(ROOT)}
    subprocess.run([sys.executable, "-c", PROGRAM], cwd=tmp_path, env=environment, check=True)
    (events,) = (tmp_path / "tb").iterdir()
    assert b"loss" in events.read_bytes()
