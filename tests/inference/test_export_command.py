"""`vsr export` takes run folders, keeps the user's files, and writes no path of this machine."""

import sys
from pathlib import Path

import pytest
import torch

import vsr
from vsr.cli.main import main

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def runs(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    for run in ("oslo", "rome"):
        train(run)


def train(run: str) -> None:
    Path(run, "models").mkdir(parents=True, exist_ok=True)
    network = vsr.build_network({"type": "SRVGGNetCompact", "num_feat": 4, "num_conv": 1, "upscale": 2})
    torch.save({"params": network.state_dict()}, f"{run}/models/net_g_best.pth")


def export(*words: str) -> int:
    return main(["export", *words, "--size", "8", "8"])


@pytest.mark.parametrize("name", ["a.pt2", "a.onnx"])
def test_the_export_of_a_run_folder_runs_and_names_no_folder(name: str, tmp_path: Path) -> None:
    runtime = pytest.importorskip("onnxruntime") if name == "a.onnx" else None
    assert export("oslo", name) == 0
    content, x = Path(name).read_bytes(), torch.rand(1, 3, 8, 8)
    for folder in (tmp_path, Path(vsr.__file__).parent, Path(torch.__file__).parent, sys.prefix):
        assert str(folder).encode() not in content
    assert b".py" not in content
    if runtime:
        got = torch.from_numpy(runtime.InferenceSession(name).run(None, {"x": x.numpy()})[0])
    else:
        got = torch.export.load(name).module()(x)
    torch.testing.assert_close(got, vsr.load_network("oslo/models/net_g_best.pth")(x))


def test_only_the_same_unchanged_export_is_replaced(
    capsys: pytest.CaptureFixture[str],
) -> None:
    def refused(reason: str, *words: str) -> bool:
        before = Path("a.pt2").read_bytes()
        return export(*words) == 1 and reason in capsys.readouterr().err and Path("a.pt2").read_bytes() == before

    Path("a.pt2").write_bytes(Path("oslo/models/net_g_best.pth").read_bytes())
    assert refused("got its checkpoint", "a.pt2", "a.pt2", "--overwrite")
    assert refused("vsr export did not write", "oslo", "a.pt2")
    assert export("oslo", "a.pt2", "--overwrite") == 0
    assert export("oslo", "a.pt2") == 0
    assert refused("an export of other weights", "rome", "a.pt2")
    assert refused("does not record these options", "oslo", "a.pt2", "--batch", "2")
    train("oslo")
    assert refused("an export of other weights", "oslo", "a.pt2")
    Path("a.pt2").write_bytes(b"?" + Path("a.pt2").read_bytes()[1:])
    assert refused("was changed since", "oslo", "a.pt2")
