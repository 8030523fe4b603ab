"""Names and tables in messages."""

from vsr.utils.text import aligned, and_more, markdown_table, some


def test_long_lists_of_names_are_cut() -> None:
    assert [some("abc"), some({"a": 1, "b": 2}, 1)] == ["a, b, c", "a, ..."]
    assert [and_more("ab", 2), and_more("abcd", 2)] == ["a, b", "a, b and 2 more"]


def test_columns_start_below_each_other() -> None:
    assert aligned([("set", "ok"), ("train", ""), ("a", "b")]) == ["set    ok", "train", "a      b"]


def test_numbers_align_to_the_right_in_a_terminal_and_in_markdown() -> None:
    rows = [("set", "psnr"), ("Vid4", "9.5")]
    assert aligned(rows, numbers=True) == ["set   psnr", "Vid4   9.5"]
    assert markdown_table(rows, numbers=True) == ["| set | psnr |", "| --- | ---: |", "| Vid4 | 9.5 |"]
    assert markdown_table(rows)[1] == "| --- | --- |"
