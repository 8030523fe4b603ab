"""Weights at a URL or on the Hub, and uploads; the server is a stand-in on this machine."""

import hashlib
import io
import shutil
from pathlib import Path

import pytest
import torch
from hub import Hub, hub  # noqa: F401  (a fixture)

import vsr
from vsr.cli.main import main
from vsr.runs.weights.find import find_weights
from vsr.runs.weights.load import read_weights, write_file
from vsr.tools.hub import push

# ruff: noqa: F811
OPTION = {"type": "MSRResNet", "num_feat": 4, "num_block": 1, "upscale": 2}


def checkpoint(seed: int = 0) -> bytes:
    torch.manual_seed(seed)
    torch.save({"params": vsr.build_network(OPTION).state_dict()}, file := io.BytesIO())
    return file.getvalue()


def test_a_url_is_downloaded_once_and_files_of_one_name_stay_apart(hub: Hub) -> None:
    hub.files = {"a/net.pth": checkpoint(0), "b/net.pth": checkpoint(1)}
    for name in (*hub.files, *hub.files):
        assert find_weights(f"{hub.url}/{name}?download=true").read_bytes() == hub.files[name]
    assert vsr.load_network(Path(f"{hub.url}/a/net.pth?download=true")).scale == 2
    assert hub.sent == list(hub.files)


def test_a_url_may_state_a_digest(hub: Hub) -> None:
    hub.files["net.pth"] = data = checkpoint()
    with pytest.raises(ValueError, match="SHA-256 begins with 00000000"):
        find_weights(f"{hub.url}/net.pth#sha256=00000000")
    assert find_weights(f"{hub.url}/net.pth#sha256={hashlib.sha256(data).hexdigest()}").read_bytes() == data


def test_a_wrong_url_and_a_web_page_are_reported_and_not_cached(hub: Hub) -> None:
    with pytest.raises(RuntimeError, match=r"net\.pth: .*404.* Check the address"):
        find_weights(f"{hub.url}/net.pth")
    hub.files["net.pth"] = b"<!DOCTYPE html><p>Sign in"
    with pytest.raises(ValueError, match="got a web page"):
        find_weights(f"{hub.url}/net.pth")
    hub.files["net.pth"] = checkpoint()
    assert "conv_first.weight" in read_weights(f"{hub.url}/net.pth")


def test_a_file_of_the_hub_is_downloaded_once(hub: Hub) -> None:
    hub.files["lab/nets/x2/net.pth"] = checkpoint()
    for address in ("hf://lab/nets/x2/net.pth", "hf://lab/nets@v1/x2/net.pth"):
        assert vsr.load_network(address).scale == 2
    assert hub.sent == ["lab/nets/x2/net.pth"]
    with pytest.raises(RuntimeError, match=r"hf://lab/nets/x3\.pth: could not download x3\.pth: .*404"):
        find_weights("hf://lab/nets/x3.pth")
    with pytest.raises(ValueError, match="expected hf://owner/repo/file"):
        find_weights("hf://nets")


@pytest.fixture
def folder(tmp_path: Path) -> Path:
    write_file(tmp_path / "published" / "model.safetensors", vsr.build_network(OPTION).state_dict())
    (tmp_path / "published" / "options.yml").write_text("name: mine")
    (tmp_path / "published" / "README.md").write_text("---\nlicense: mit\n---\n# mine")
    return tmp_path / "published"


def test_a_pushed_folder_comes_back_with_its_options(hub: Hub, folder: Path) -> None:
    weights = find_weights(push(folder, "lab/mine"))
    assert hub.private == {"lab/mine": True}
    assert hub.files == {f"lab/mine/{file.name}": file.read_bytes() for file in folder.iterdir()}
    assert weights.read_bytes() == (folder / "model.safetensors").read_bytes()
    assert weights.with_name("options.yml").read_text() == "name: mine"


def test_a_repository_is_public_only_on_request(hub: Hub, folder: Path) -> None:
    push(folder, "lab/mine")
    push(folder, "lab/new", private=False)
    assert hub.private == {"lab/mine": True, "lab/new": False}
    push(folder, "lab/mine", private=False)
    assert hub.private == {"lab/mine": False, "lab/new": False}


@pytest.mark.parametrize(
    ("name", "shown"),
    [("report.html", "report.html"), ("options.yml", "another options.yml"), ("model.safetensors", "another model")],
)
def test_what_an_earlier_private_commit_holds_stays_private(hub: Hub, folder: Path, name: str, shown: str) -> None:
    first = shutil.copytree(folder, folder.with_name("first"))
    (first / name).write_text("for colleagues")
    push(first, "lab/mine")
    push(folder, "lab/mine")
    assert b"for colleagues" not in hub.files.values()
    with pytest.raises(ValueError, match=f"earlier commits of the private lab/mine have {shown}"):
        push(folder, "lab/mine", private=False)
    assert hub.private == {"lab/mine": True}


def test_earlier_texts_of_vsr_may_become_public_but_none_by_hand(hub: Hub, folder: Path) -> None:
    for repository in ("lab/mine", "lab/noted"):
        push(folder, repository)
    hub.commits["lab/noted"].append(("Add notes", {"README.md": b"for colleagues"}))
    (folder / "README.md").write_text("---\nlicense: mit\n---\n# mine, now with results")
    (folder / "options.yml").write_text("name: mine, now with the names of files")
    push(folder, "lab/mine", private=False, pictures=True)
    with pytest.raises(ValueError, match=r"have another README\.md, which"):
        push(folder, "lab/noted", private=False, pictures=True)
    assert hub.private == {"lab/mine": False, "lab/noted": True}


def test_a_history_that_cannot_be_read_stays_private(hub: Hub, folder: Path) -> None:
    push(folder, "lab/mine")
    hub.refused.add("api/models/lab/mine/commits/0")
    with pytest.raises(RuntimeError, match="403"):
        push(folder, "lab/mine", private=False)
    assert hub.private == {"lab/mine": True}


def test_equal_weights_make_equal_files(tmp_path: Path) -> None:
    weights = {"b": torch.ones(2), "a": torch.zeros(3, dtype=torch.float16)}
    files = [tmp_path / f"{number}.safetensors" for number in range(4)]
    for file in files:
        write_file(file, weights, dict.fromkeys("wxyz", '"\u00e4"\n'))
    assert len({file.read_bytes() for file in files}) == 1
    torch.testing.assert_close(pytest.importorskip("safetensors.torch").load_file(files[0]), weights)


@pytest.mark.parametrize("place", ["lab/mine", "lab/mine/x2"])
def test_a_failed_download_of_the_options_is_no_missing_file(hub: Hub, folder: Path, place: str) -> None:
    hub.files = {f"{place}/{file.name}": file.read_bytes() for file in folder.iterdir()}
    hub.refused.add(f"{place}/options.yml")
    with pytest.raises(RuntimeError, match=r"could not download \S*options\.yml"):
        find_weights(f"hf://{place}/model.safetensors")
    hub.refused.clear()
    assert find_weights(f"hf://{place}/model.safetensors").with_name("options.yml").read_text() == "name: mine"


def test_weights_without_options_also_load_offline(hub: Hub, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    hub.files["lab/bare/model.safetensors"] = (folder / "model.safetensors").read_bytes()
    weights = find_weights("hf://lab/bare")
    monkeypatch.setattr("huggingface_hub.constants.HF_HUB_OFFLINE", True)
    assert find_weights("hf://lab/bare") == weights


def test_options_from_the_hub_import_nothing(hub: Hub, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (folder.parent / "their_nets.py").write_text("raise SystemExit")
    monkeypatch.syspath_prepend(folder.parent)
    (folder / "options.yml").write_text("imports: [their_nets]")
    address = push(folder, "lab/theirs")
    with pytest.raises(ValueError, match=r"expected imports of your own runs.*--import their_nets"):
        vsr.load_network(address)
    assert "conv_first.weight" in read_weights(address)  # as for path.pretrain_network_g


def test_a_folder_in_the_home_folder_gives_its_weights(folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", str(folder.parent))
    monkeypatch.setenv("USERPROFILE", str(folder.parent))
    assert "conv_first.weight" in read_weights("~/published")


def test_a_refused_push_names_the_cause(hub: Hub, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    hub.private["lab/open"] = False
    with pytest.raises(ValueError, match="lab/open is public"):
        push(folder, "lab/open")
    with pytest.raises(ValueError, match="expected OWNER/REPO"):
        push(folder, "mine")
    monkeypatch.setenv("HF_TOKEN", "wrong")
    with pytest.raises(RuntimeError, match=r"401.* hf upload lab/mine "):
        push(folder, "lab/mine")
    monkeypatch.delenv("HF_TOKEN")
    with pytest.raises(ValueError, match="hf auth login"):
        push(folder, "lab/mine")
    assert not hub.files


@pytest.mark.slow
def test_a_run_starts_from_a_url_is_pushed_and_restores_from_the_hub(hub: Hub, tiny: Path, tmp_path: Path) -> None:
    start = vsr.build_network(vsr.load_options(tiny).network_g).state_dict()
    torch.save({"params": start}, file := io.BytesIO())
    hub.files["start.pth"] = file.getvalue()
    changes = [f"path.pretrain_network_g={hub.url}/start.pth?token=secret", "train.total_iter=2", "val.val_freq=2"]
    assert main(["train", "-opt", str(tiny), "--set", *changes]) == 0
    run = tmp_path / "experiments" / "tiny"
    assert main(["publish", str(run), str(tmp_path / "shared"), "--licence", "MIT", "--push", "lab/tiny"]) == 0
    assert b"\nlicense: mit\n" in hub.files["lab/tiny/README.md"]
    assert not any(b"secret" in content for content in hub.files.values())
    pulled, trained = vsr.load_network("hf://lab/tiny"), vsr.load_network(find_weights(run))
    torch.testing.assert_close(pulled.state_dict(), trained.state_dict())
    assert hub.sent == ["start.pth", "lab/tiny/model.safetensors", "lab/tiny/options.yml"]
