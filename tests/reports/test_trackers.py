"""Trackers: the calls of their clients, continued curves, and trackers that are missing, slow or down.

The tests with real clients are skipped where these are not installed; none of them leaves this machine.
"""

import http.server
import json
import logging
import sqlite3
import sys
import threading
import time
import types
from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from servers import serving

from vsr.config import LoggerOptions, MlflowOptions, TrackioOptions, WandbOptions, load_options
from vsr.engine.train import train
from vsr.reports.tracking.log import start_trackers
from vsr.reports.tracking.trackers import Sender

PICTURE = np.zeros((4, 6, 3), np.uint8)


@pytest.fixture
def folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Return a run folder; clients keep their files and their reports about themselves here."""
    for name in ("MLFLOW_DISABLE_TELEMETRY", "DO_NOT_TRACK", "HF_HUB_OFFLINE"):
        monkeypatch.setenv(name, "true")
    for name in ("WANDB_ERROR_REPORTING", "GRADIO_ANALYTICS_ENABLED"):
        monkeypatch.setenv(name, "false")
    monkeypatch.setenv("TRACKIO_DIR", str(tmp_path / "trackio"))
    (tmp_path / "run").mkdir()
    (tmp_path / "run" / "options.yml").write_text("name: run\ntrain: {total_iter: 9}\n", encoding="utf-8")
    return tmp_path / "run"


def log_two_parts(options: LoggerOptions, folder: Path) -> None:
    """Log steps 10 and 20 of a run, then 20 and 30 of the run that resumes it at step 10."""
    for resumed, steps in ((False, (10, 20)), (True, (20, 30))):
        for tracker in start_trackers(options, folder, resumed=resumed):
            for step in steps:
                tracker.scalars({"train/pixel": 1 / step, "val/A set/psnr (Y)": 20.0 + step}, step)
            tracker.image("val/picture", PICTURE, steps[-1])
            tracker.close()


def warnings_of(caplog: pytest.LogCaptureFixture) -> list[str]:
    return [record.getMessage() for record in caplog.records if record.levelno >= logging.WARNING]


class FakeWandb(types.ModuleType):
    """A replacement for the package wandb; ``calls`` are those of its runs."""

    def __init__(self) -> None:
        super().__init__("wandb")
        self.calls: list[tuple[str, Any]] = []

    def init(self, **given: Any) -> "FakeWandb":
        self.calls.append(("init", given))
        return self

    def log(self, values: dict[str, Any]) -> None:
        self.calls.append(("log", values))

    def finish(self) -> None:
        self.calls.append(("finish", None))

    url, dir = None, "folder"

    def setup(self, settings: dict[str, Any]) -> None: ...

    def define_metric(self, *_: Any, **__: Any) -> None: ...

    def Settings(self, **given: Any) -> dict[str, Any]:
        return given

    def Image(self, image: np.ndarray) -> tuple[int, ...]:
        return image.shape


@pytest.mark.parametrize("asks", [False, True])
def test_a_basicsr_option_file_trains_with_wandb(tiny: Path, monkeypatch: pytest.MonkeyPatch, asks: bool) -> None:
    module = FakeWandb()
    monkeypatch.setitem(sys.modules, "wandb", module)
    given = ["logger.wandb={project: mine, resume_id: ~}", "train.total_iter=2", "val.val_freq=2"]
    given += ["logger.tracker_pictures=true"] if asks else ["logger.use_tb_logger=true"]
    options = load_options(tiny, given)
    train(options)
    name, start = module.calls[0]
    assert (name, start["project"], start["name"], start["config"]["scale"]) == ("init", "mine", "tiny", 2)
    logged = [values for name, values in module.calls if name == "log"]
    assert [values["step"] for values in logged if "train/pixel" in values] == [1, 2]
    assert [values["step"] for values in logged if "val/val/psnr" in values] == [2]
    pictures = [value for values in logged for value in values.values() if isinstance(value, tuple)]
    assert pictures == ([(32, 3 * 48, 3)] if asks else [])  # input, restored and ground truth side by side
    assert module.calls[-1] == ("finish", None)
    train(load_options(tiny, [*given, "train.total_iter=3"]))
    assert [start["id"] for name, start in module.calls if name == "init"] == 2 * [start["id"]]


def test_wandb_without_finish_timeout_gets_the_values(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    class Older(FakeWandb):
        def Settings(self, **given: Any) -> dict[str, Any]:
            if "finish_timeout" in given:
                raise ValueError("finish_timeout: Extra inputs are not permitted")
            return given

    monkeypatch.setitem(sys.modules, "wandb", module := Older())
    log_two_parts(LoggerOptions(wandb=WandbOptions(project="mine")), folder)
    assert "log" in dict(module.calls)


def test_a_tracker_that_lacks_a_name_advises_an_upgrade(
    folder: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setitem(sys.modules, "wandb", types.ModuleType("wandb"))
    log_two_parts(LoggerOptions(wandb=WandbOptions(project="mine")), folder)
    assert "may be too old: pip install -U wandb" in warnings_of(caplog)[0]


def test_without_a_project_wandb_is_not_used(folder: Path) -> None:
    assert start_trackers(LoggerOptions(wandb=WandbOptions()), folder, resumed=False) == []


def test_a_tracker_that_fails_causes_one_warning(folder: Path, caplog: pytest.LogCaptureFixture,
                                                monkeypatch: pytest.MonkeyPatch) -> None:  # fmt: skip
    monkeypatch.setitem(sys.modules, "wandb", None)
    log_two_parts(LoggerOptions(wandb=WandbOptions(project="mine")), folder)
    assert len(warnings_of(caplog)) == 2  # one a start
    assert "logger.wandb: needs the package wandb" in warnings_of(caplog)[0]


def test_the_end_of_a_run_waits_for_a_hanging_tracker_only_so_long(caplog: pytest.LogCaptureFixture) -> None:
    hanging = threading.Event()
    sender = Sender("wandb", hanging.wait, patience=0.1)
    began = time.monotonic()
    for step in range(2000):
        sender.scalars({"x": 1.0}, step)
    sender.close()
    assert time.monotonic() - began < 5
    assert ["too slow" in warnings_of(caplog)[0], "not sent within" in warnings_of(caplog)[1]] == [True, True]
    hanging.set()


def test_wandb_offline_keeps_the_run_for_a_later_sync(folder: Path, caplog: pytest.LogCaptureFixture) -> None:
    pytest.importorskip("wandb")
    log_two_parts(LoggerOptions(wandb=WandbOptions(project="mine", mode="offline")), folder)
    assert warnings_of(caplog) == []
    run_id = json.loads((folder / "trackers.json").read_text(encoding="utf-8"))["wandb"]
    assert {path.name for path in folder.glob("wandb/offline-run-*/*.wandb")} == {f"run-{run_id}.wandb"}


def test_trackio_continues_the_run(folder: Path, caplog: pytest.LogCaptureFixture) -> None:
    pytest.importorskip("trackio")
    log_two_parts(LoggerOptions(trackio=TrackioOptions(project="mine")), folder)
    assert warnings_of(caplog) == []
    with closing(sqlite3.connect(folder.parent / "trackio" / "mine.db")) as database:
        rows = database.execute("select run_name, step, metrics from metrics order by rowid").fetchall()
    assert len({name for name, _, _ in rows}) == 1
    assert [step for _, step, metrics in rows if b"train/pixel" in metrics] == [10, 20, 20, 30]


@pytest.fixture
def mlflow_server(tmp_path: Path) -> Iterator[tuple[str, list[tuple[str, dict[str, Any]]]]]:
    """Answer as MLflow's tracking server does to what its client asks of it here; yield address and requests."""
    seen: list[tuple[str, dict[str, Any]]] = []
    info = {"run_id": "r1", "run_uuid": "r1", "experiment_id": "7", "status": "RUNNING", "lifecycle_stage": "active"}
    info["artifact_uri"] = str(tmp_path / "artifacts")  # where pictures go

    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.do_POST()

        def do_POST(self) -> None:
            body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
            name = self.path.partition("?")[0].partition("/mlflow/")[2]
            seen.append((name, json.loads(body) if body.startswith(b"{") else {}))
            answers = {
                "experiments/get-by-name": (404, {"error_code": "RESOURCE_DOES_NOT_EXIST", "message": "none"}),
                "experiments/create": (200, {"experiment_id": "7"}),
                "runs/create": (200, {"run": {"info": info, "data": {}}}),
                "runs/get": (200, {"run": {"info": info, "data": {}}}),
                "runs/update": (200, {"run_info": info}),
            }
            status, answer = answers.get(name, (200, {}))
            self.send_response(status)
            self.end_headers()
            self.wfile.write(json.dumps(answer).encode())

        def log_message(self, *_: Any) -> None: ...

    with serving(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)) as address:
        yield address, seen


def test_mlflow_gets_values_and_continues_the_run(
    folder: Path, mlflow_server: tuple[str, list[tuple[str, dict[str, Any]]]], caplog: pytest.LogCaptureFixture
) -> None:
    pytest.importorskip("mlflow")
    address, seen = mlflow_server
    log_two_parts(LoggerOptions(mlflow=MlflowOptions(tracking_uri=address)), folder)
    assert [name for name, _ in seen].count("runs/create") == 1
    batches = [body for name, body in seen if name == "runs/log-batch"]
    assert batches[0]["params"] == [{"key": "name", "value": "run"}, {"key": "train.total_iter", "value": "9"}]
    points = [(metric["key"], int(metric["step"])) for body in batches for metric in body.get("metrics", ())]
    assert points[:2] == [("train/pixel", 10), ("val/A set/psnr _Y_", 10)]
    assert [step for name, step in points if name == "train/pixel"] == [10, 20, 20, 30]
    assert len(list((folder.parent / "artifacts" / "images").glob("*.png"))) == 2
