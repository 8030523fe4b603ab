"""Fixtures that run commands in the project of ``researcher``."""

import csv
import sys

import pytest
import researcher
from researcher import edit

from vsr.cli.main import main, run_command
from vsr.tools.sweep import sweep


class Lab:
    """Runs commands in the researcher's project. ``jobs`` are those of the last one, and ``text`` is its output."""

    def __init__(self, capsys):
        self.capsys = capsys
        self.jobs = []
        self.text = ""

    def execute(self, job):
        self.jobs.append(f"test {job.run.root.name}" if job.is_test else job.run.root.name)
        return sweep.Ended("", None, run_command("test" if job.is_test else "train", job.arguments))

    def run(self, *arguments):
        self.jobs = []
        self.capsys.readouterr()
        status = main(list(arguments))
        self.out, err = self.capsys.readouterr()
        self.text = self.out + err
        return status

    def sweep(self, *flags):
        assert self.run("sweep", "s.yml", *flags) == 0, self.text
        return self.jobs

    def refusal(self):
        assert self.run("sweep", "s.yml") == 1, self.text
        assert self.jobs == [], self.text
        return self.text

    def table(self, *runs):
        """Return the measured values by variant; empty if there is no table."""
        self.run("table", *(runs or ["s.yml"]), "--format", "csv")
        rows = csv.DictReader(self.out.splitlines())
        return {row["method"]: {key: row[key] for key in row if key[:2] in ("V ", "T ")} for row in rows}


@pytest.fixture
def lab(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "dont_write_bytecode", True)  # Python takes an edit within a second for none
    researcher.create()
    lab = Lab(capsys)
    monkeypatch.setattr(sweep, "_execute", lab.execute)
    monkeypatch.setattr(sweep, "gpu_names", list)
    monkeypatch.setattr("vsr.cli.compare.show", lambda *_, **__: None)  # the page takes longer than these runs
    yield lab
    researcher.forget()


@pytest.fixture
def one_run(lab):
    edit("s.yml", "[0, 1]", "[0]")
    return lab
