"""Lists of pairs, as spreadsheets save them."""

import pytest

from vsr.data.files.name_lists import read_pair_list

NAMES = ["a.png", "b, c.png", "d e.png"]  # in both roots, so that exchanged columns would go unnoticed
PAIRS = [("a.png", "d e.png"), ("b, c.png", "a.png")]


def read(tmp_path, text, names=NAMES):
    (tmp_path / "pairs.csv").write_bytes(text.encode())
    return read_pair_list(str(tmp_path / "pairs.csv"), names, names)


@pytest.mark.parametrize(
    "text",
    [
        "a.png, d e.png\nb, c.png, a.png\n",
        "\ufeffa.png;d e.png;\r\nb, c.png;a.png;\r\n;;\r\n",
        "a.png\td e.png\t\nb, c.png\ta.png\t\n",
        '"a.png","d e.png",\n"b, c.png", "a.png",\n',
        "sep=;\nScharf;Unscharf\na;d e\nb, c;a\n",
        '# my pairs\ngt,lq,note\na.png,d e.png,dark; noisy\n"b, c.png",a.png,\n',
        "\tLR x4\tGround truth\n0\td e.png\ta.png\n1\ta.png\tb, c.png\n",
    ],
)
def test_every_form_gives_the_same_pairs(tmp_path, text):
    assert read(tmp_path, text) == PAIRS


@pytest.mark.parametrize("first", ["x.png;y.png", "0001;0001x4", "cat;cat"])
def test_a_missing_first_pair_is_no_heading(tmp_path, first):
    with pytest.raises(ValueError, match=r"pairs.csv:1: expected 'gt, lq'"):
        read(tmp_path, f"{first}\na.png;a.png\n")


def test_names_with_quotes_or_semicolons_need_no_csv_form(tmp_path):
    names = ['"old" a.png', "b;c.png"]
    assert read(tmp_path, '"old" a.png, b;c.png\n', names) == [tuple(names)]
