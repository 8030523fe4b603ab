"""Only the client that opens an address gets its login."""

import http.server
import json
import logging
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import pytest
from servers import serving, without_proxy

from vsr.cli.main import main
from vsr.config import OptionError, load_options
from vsr.config.effects import differences
from vsr.reports.tracking.trackers import Sender
from vsr.runs.source import files_of_run, read_copy, write_copy
from vsr.tools.sweep import slurm
from vsr.tools.sweep.flags import Flags, store_flags, stored_flags
from vsr.tools.sweep.sweep_file import read_sweep_file
from vsr.utils.download import download
from vsr.utils.logins import without_logins

ADDRESS = "https://me:madeup@tracker.invalid"
OVERRIDE = f"logger.mlflow.tracking_uri={ADDRESS}"


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("postgresql+psycopg2://me:p@ss@db:5432/runs", "postgresql+psycopg2://db:5432/runs"),
        ("https://me:a/b#c@host/x", "https://host/x"),
        ("https://token@host/x?id=1&access_token=2&v=3#sha256=4", "https://host/x?id=1&v=3#sha256=4"),
        ("failed for /x?X-Amz-Credential=1&sig=2: 403", "failed for /x: 403"),
        ("hf://lab/net@v1/a.pth http://host:5000/a@b postgresql://me@db", None),
        ("http://host, me@lab.org: why?", None),
    ],
)
def test_an_address_loses_its_secrets_and_nothing_else(text, expected):
    assert without_logins(text) == (expected or text)


@pytest.mark.slow
def test_a_password_reaches_its_client_alone_also_on_resume(tiny, tmp_path, monkeypatch, capsys):
    mlflow, wandb = mock.MagicMock(), mock.MagicMock()
    client = mlflow.MlflowClient.return_value
    client.create_run.return_value.info.run_id = "1"
    monkeypatch.setitem(sys.modules, "mlflow", mlflow)
    monkeypatch.setitem(sys.modules, "wandb", wandb)
    for steps, address in ((1, ADDRESS), (2, ADDRESS.replace("madeup", "madeup2"))):
        changes = [f"train.total_iter={steps}", f"logger.mlflow.tracking_uri={address}", "logger.wandb={project: p}"]
        assert main(["train", "-opt", str(tiny), "--set", *changes]) == 0
        mlflow.MlflowClient.assert_called_with(tracking_uri=address)

    sent = str([wandb.init.call_args.kwargs["config"], mlflow.entities.mock_calls])
    assert "tracker.invalid" in sent
    assert str(tmp_path) not in sent
    assert wandb.Settings.call_args.kwargs["x_disable_meta"]  # which holds the command line
    assert "madeup" not in sent + str(capsys.readouterr())
    files = [path for path in (tmp_path / "experiments").rglob("*") if path.is_file()]
    assert [path for path in files if b"madeup" in path.read_bytes()] == []


def test_a_password_that_an_earlier_version_has_stored_is_no_difference_and_is_not_shown():
    before, renewed, moved = ({"extra": {"data": each}} for each in (ADDRESS, "https://tracker.invalid", "https://b"))
    assert differences(before, renewed) == []
    assert [each.before for each in differences(before, moved)] == ["https://tracker.invalid"]


def test_errors_quote_no_password(tiny, caplog):
    with pytest.raises(OptionError) as raised:
        load_options(tiny, [f"logger.print_freq={ADDRESS}"])
    with caplog.at_level(logging.WARNING):
        Sender("mlflow", mock.Mock(side_effect=OSError(f"no answer from {ADDRESS}"))).close()
    for text in (str(raised.value), caplog.text):
        assert "https://tracker.invalid" in text
        assert "madeup" not in text


def test_a_sweep_stores_no_password_and_gives_it_to_slurm_by_the_environment(tmp_path, monkeypatch):
    flags = Flags(overrides=[OVERRIDE])
    store_flags(tmp_path / "sweep.yml", flags)
    assert stored_flags(tmp_path / "sweep.yml").overrides == ("logger.mlflow.tracking_uri=https://tracker.invalid",)

    sbatch = mock.Mock(return_value=SimpleNamespace(stdout="7"))
    monkeypatch.setattr(subprocess, "run", sbatch)
    monkeypatch.setattr(slurm, "_arrays", lambda runs: [[1]])
    slurm.submit(
        Path("sweep.yml"), [SimpleNamespace(root=tmp_path / "run")], Path("sweep.html"), [], flags=flags.arguments()
    )
    tasks = sbatch.call_args_list[0]
    assert 'sweep.yml --set "$VSR_FLAG_1" --only' in tasks.args[0][-1]
    assert tasks.kwargs["env"]["VSR_FLAG_1"] == OVERRIDE


def test_the_runs_of_a_sweep_get_a_password_and_their_names_do_not(tiny, tmp_path):
    grid = {"logger.mlflow.tracking_uri": [ADDRESS, "http://localhost"]}
    (tmp_path / "sweep.yml").write_text(json.dumps({"opt": str(tiny), "grid": grid}))
    first = load_options(tiny, read_sweep_file(tmp_path / "sweep.yml", []).runs[0].overrides)
    assert (first.name, first.logger.mlflow.tracking_uri) == ("tiny_tracking_uri=https-tracker.invalid", ADDRESS)


def test_the_copy_of_a_script_has_no_password(tiny, tmp_path, monkeypatch):
    (tmp_path / "with_login.py").write_text(f"URI = '{ADDRESS}'\nmask = key = 1\nmask&key==1\n")
    monkeypatch.syspath_prepend(tmp_path)
    write_copy(tmp_path / "copy", files_of_run(load_options(tiny, ["imports=[with_login]"])))
    copy = read_copy(tmp_path / "copy")["with_login.py"]
    assert copy == (tmp_path / "copy/with_login.py").read_text()
    assert copy == "URI = 'https://tracker.invalid'\nmask = key = 1\nmask&key==1\n"


def test_a_download_sends_the_login_of_its_address(tmp_path, monkeypatch):
    class Echo(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.send_response(200)
            self.end_headers()
            self.wfile.write(self.headers["Authorization"].encode())

    without_proxy(monkeypatch)
    server = http.server.HTTPServer(("127.0.0.1", 0), Echo)
    with serving(server):
        download(f"http://Aladdin:open%20sesame@127.0.0.1:{server.server_port}/a", tmp_path / "a")
    assert (tmp_path / "a").read_text() == "Basic QWxhZGRpbjpvcGVuIHNlc2FtZQ=="  # the example of RFC 7617
