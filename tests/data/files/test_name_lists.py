"""Hand-written lists of names, matched with the existing names. The expected result of each line is written by hand."""

import unicodedata
from pathlib import Path

import pytest

from vsr.data.files.name_lists import read_any_list, read_clip_list, read_image_list, read_pair_list
from vsr.data.files.names import match_names

CLIPS = {"trip", "trip 3", "holiday", "holiday 2", "take 10", "000", "001", "a b (1)", "x, y", "#1", "d/e", "café"}
IMAGES = {"trip 3.png", "trip.png", "IMG (1).jpg", "IMG.jpg", "a/0.png", "x (1,2,3).png"}


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("trip 3\n", {"trip 3": None}),  # ls
        ("trip\ntrip 3\nholiday 2\n", {"trip": None, "trip 3": None, "holiday 2": None}),
        ("trip 3 (8,8,3)\n", {"trip": 3}),  # generate_meta_info
        ("trip 3 5 (8,8,3)\ntrip 3 (8,8,3)\n", {"trip 3": 5, "trip": 3}),
        ("000 3\ntrip 3\n", {"000": 3, "trip": 3}),  # the first line leaves no choice
        ("holiday 7\n", {"holiday": 7}),
        ("holiday 2.mp4\r\n.\\d\\e\r\n./000/\r\n", {"holiday 2": None, "d/e": None, "000": None}),
        ("\ufeff000\t100\t(720,1280,3) \r\n\r\n\t\r\n001  50  (720, 1280, 3)\r\n", {"000": 100, "001": 50}),
        ("# mine\n#1\n000 100 (1,2,3)  # night\n", {"#1": None, "000": 100}),
        ('a b (1)\nx, y\n"take 10"\n', {"a b (1)": None, "x, y": None, "take 10": None}),
        (unicodedata.normalize("NFD", "café 4 (1,2,3)\n"), {"café": 4}),
        ("elsewhere 4 (1,2,3)\n", {"elsewhere": 4}),  # for whoever knows why
        ("no such clip\n", {"no such clip": None}),
    ],
)
def test_a_clip_is_taken_by_its_whole_name(text: str, expected: dict[str, int | None], tmp_path: Path) -> None:
    (tmp_path / "list.txt").write_bytes(text.encode())
    assert read_clip_list(str(tmp_path / "list.txt"), CLIPS) == expected


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        ("trip 3.png (8,8,3)", "trip 3.png"),
        ("trip 3 (8,8,3)", "trip 3.png"),
        ("IMG (1)", "IMG (1).jpg"),
        ("IMG (1).jpg", "IMG (1).jpg"),
        ("a\\0.jpg (8,8)", "a/0.png"),  # converted since
        ("x (1,2,3).png (4,5,6)", "x (1,2,3).png"),
    ],
)
def test_an_image_is_taken_by_its_whole_name(line: str, expected: str, tmp_path: Path) -> None:
    (tmp_path / "list.txt").write_text(f"{line}\n")
    assert read_image_list(str(tmp_path / "list.txt"), IMAGES) == [expected]


def test_a_line_of_two_meanings_is_refused_where_the_others_do_not_decide(tmp_path: Path) -> None:
    (tmp_path / "list.txt").write_text("000 3\nholiday\ntrip 3\n")
    with pytest.raises(ValueError, match=r"list.txt:3: .* got 'trip 3': 'trip 3', or 3 frames of 'trip'. Write all"):
        read_clip_list(str(tmp_path / "list.txt"), CLIPS)


def test_lists_in_other_encodings_are_refused_with_their_name(tmp_path: Path) -> None:
    path = tmp_path / "list.txt"
    for encoding in ("utf-16", "utf-16-le", "cp1252"):
        path.write_text("café 2\n", encoding=encoding)
        for read in (
            read_clip_list,
            read_image_list,
            lambda name: read_clip_list(name, CLIPS),
            lambda name: read_any_list(name, CLIPS, argument="only"),
            lambda name: read_pair_list(name, IMAGES, IMAGES),
        ):
            with pytest.raises(ValueError, match=r"list.txt: expected a text file in UTF-8"):
                read(str(path))


def test_pairs_are_distinguished_from_names_with_commas(tmp_path: Path) -> None:
    path = tmp_path / "pairs.txt"
    gt, lq = {"hr/0.png", "hr/a, b.png"}, {"lr/0x4.png", "lr/a, b.png"}
    path.write_text("# mine\nhr/0.png, lr/0x4.png\r\nhr\\a, b.png,lr\\a, b.png\n")
    assert read_pair_list(str(path), gt, lq) == [("hr/0.png", "lr/0x4.png"), ("hr/a, b.png", "lr/a, b.png")]
    path.write_text("hr/a, b.png (8,8,3)\nhr/0.png\n")
    assert read_pair_list(str(path), gt, lq) == []
    path.write_text("hr/0.png, lr/0x4.png\nhr/1.png, lr/1.png\n")
    with pytest.raises(ValueError, match=r"pairs.txt:2: expected 'gt, lq', .* got 'hr/1.png, lr/1.png'"):
        read_pair_list(str(path), gt, lq)


def test_names_with_dots_are_no_suffixes() -> None:
    assert match_names(["take", "take.1", "v2.mp4"], {"take.1", "take.2", "v2"}) == ["take", "take.1", "v2"]


@pytest.mark.parametrize("start", ["gt/", "C:\\data\\gt\\", "/elsewhere/gt/", "./gt/"])
def test_names_may_start_with_the_folder_of_the_data_set(start: str, tmp_path: Path) -> None:
    listing = tmp_path / "list.txt"
    listing.write_text(f"{start}a.png (64,64,3)\r\n{start}b/c.png (64,64,3)\r\n")
    known = {"a.png": 1, "b/c.png": 2}
    assert read_image_list(str(listing), known, roots=["data/gt/"]) == ["a.png", "b/c.png"]
    assert read_image_list(str(listing), known, roots=["data/hr"])[0] not in known  # the list of another folder
    listing.write_text(f"{start}a.png, {start}a.png\n")
    assert read_pair_list(str(listing), known, known, roots=["data/gt", "gt"]) == [("a.png", "a.png")]
