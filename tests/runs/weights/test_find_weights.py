import pytest

from vsr.runs.weights import find
from vsr.runs.weights.load import read_weights
from vsr.weights import zoo


def make(*paths):
    for path in paths:
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(b"")


def test_a_file_is_taken_as_it_is(tmp_path):
    make(tmp_path / "a.pth")
    assert find.find_weights(tmp_path / "a.pth") == tmp_path / "a.pth"


def test_of_a_run_folder_the_best_weights_are_taken_and_else_those_of_the_highest_step(tmp_path):
    make(tmp_path / "models" / "net_g_900.pth", tmp_path / "models" / "net_g_1000.pth")
    assert find.find_weights(tmp_path).name == "net_g_1000.pth"
    make(tmp_path / "models" / "net_g_best.pth")
    assert find.find_weights(tmp_path).name == "net_g_best.pth"
    assert find.find_weights(tmp_path / "models").name == "net_g_best.pth"


def test_of_several_other_files_one_must_be_named(tmp_path):
    make(tmp_path / "one.safetensors", tmp_path / "notes.txt")
    assert find.find_weights(tmp_path).name == "one.safetensors"
    make(tmp_path / "two.pth")
    with pytest.raises(ValueError, match=r"one\.safetensors, two\.pth"):
        find.find_weights(tmp_path)


def test_a_published_name_is_fetched_into_the_cache_and_its_licence_is_logged(tmp_path, monkeypatch, caplog):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("VSR_CACHE", str(tmp_path / "cache"))
    monkeypatch.setattr("vsr.weights.zoo.fetch", lambda name, folder: folder / zoo.TABLE[name].file)
    caplog.set_level("INFO", logger="vsr")
    make(tmp_path / "cache" / "weights" / zoo.TABLE["swinir_x4"].file)
    assert find.find_weights("swinir_x4") == tmp_path / "cache" / "weights" / zoo.TABLE["swinir_x4"].file
    assert "Apache-2.0" in caplog.text
    here = tmp_path / zoo.FOLDER / zoo.TABLE["swinir_x4"].file  # where BasicSR's users have them
    make(here)
    assert find.find_weights("swinir_x4").is_relative_to(tmp_path / "cache")
    assert "is not that of the published swinir_x4" in caplog.text
    monkeypatch.setattr("vsr.weights.zoo.sha256", lambda _: zoo.TABLE["swinir_x4"].digest)
    assert find.find_weights("swinir_x4").samefile(here)


def test_an_unknown_name_is_answered_with_similar_ones(tmp_path):
    with pytest.raises(FileNotFoundError, match="basicvsr_reds4"):
        find.find_weights("BasicVSR_REDS")


@pytest.mark.parametrize("mark", ["\u200b", "\xa0", "\ufeff", "\u202a", "\r", " "])
def test_an_invisible_character_in_a_name_is_shown(tmp_path, mark):
    make(tmp_path / "net.pth")
    for name in ("basicvsr_reds4", str(tmp_path / "net.pth"), "http://127.0.0.1/net.pth"):
        for use in (find.find_weights, read_weights, zoo.fetch):
            with pytest.raises((FileNotFoundError, ValueError), match=rf"invisible .*U\+{ord(mark):04X}"):
                use(name + mark)


def test_a_broken_link_and_the_home_folder_are_recognised(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("USERPROFILE", str(tmp_path))
    make(tmp_path / "net.pth")
    assert find.find_weights("~/net.pth") == tmp_path / "net.pth"
    (tmp_path / "link.pth").symlink_to("gone.pth")
    with pytest.raises(FileNotFoundError, match=r"a link to gone\.pth, which does not exist"):
        find.find_weights(tmp_path / "link.pth")
