"""The page of a running experiment follows it, for browsers of this machine alone."""

import http.client
import json
from collections.abc import Iterator
from pathlib import Path

import pytest
from run_folders import write_run
from servers import serving

from vsr.tools.pages.watch import WatchedPage, make_server


@pytest.fixture
def run(tmp_path: Path) -> Path:
    return write_run(tmp_path / "run", [20.0], frames={"clip/0": 20.0})


@pytest.fixture
def port(run: Path, tmp_path: Path) -> Iterator[int]:
    (tmp_path / "page").mkdir()
    page = WatchedPage([str(run)], tmp_path / "page", every=7, pictures=1)
    server = make_server(page, 0)
    with serving(server):
        yield server.server_port


def get(port: int, host: str = "localhost") -> tuple[int, str]:
    connection = http.client.HTTPConnection("127.0.0.1", port, timeout=30)
    connection.request("GET", "/", headers={"Host": f"{host}:{port}"})
    answer = connection.getresponse()
    return answer.status, answer.read().decode()


def test_the_page_follows_the_run(run: Path, port: int) -> None:
    status, text = get(port)
    assert status == 200
    assert '<meta http-equiv="refresh" content="7">' in text
    assert "10 of 30" in text
    with (run / "log.jsonl").open("a", encoding="utf-8") as file:
        file.write(json.dumps({"step": 20, "val": "Set", "psnr": 29.5}) + "\n")
    _, text = get(port)
    assert "20 of 30" in text
    assert "29.500" in text


def test_a_request_for_another_host_name_is_refused(port: int) -> None:
    assert get(port, "example.org")[0] == 403


def test_a_port_in_use_is_an_error(port: int, run: Path, tmp_path: Path) -> None:
    page = WatchedPage([str(run)], tmp_path / "page", every=7, pictures=0)
    with pytest.raises(OSError, match=f"expected a free port, got {port}"):
        make_server(page, port)
