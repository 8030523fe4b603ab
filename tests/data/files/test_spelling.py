"""Names in different Unicode forms."""

import time
import unicodedata

import pytest

from vsr.data.files.names import check_listable, keyed_as, spelled_as

COMPOSED, SPLIT = "caf\u00e9", "cafe\u0301"


def test_names_take_the_spelling_of_the_other_side() -> None:
    assert spelled_as([COMPOSED, "a", "ü"], [SPLIT, "a"]) == [SPLIT, "a", "ü"]
    assert spelled_as([SPLIT], {COMPOSED: 1}) == [COMPOSED]
    assert keyed_as({COMPOSED: 1, "b": 2}, (SPLIT,)) == {SPLIT: 1, "b": 2}


def test_an_existing_name_keeps_its_spelling() -> None:
    assert spelled_as([COMPOSED, SPLIT], [SPLIT, COMPOSED]) == [COMPOSED, SPLIT]  # Linux has room for both


def test_every_unicode_form_is_found() -> None:
    name = "Å ﻿한글 é"
    forms = [unicodedata.normalize(form, name) for form in ("NFC", "NFD")]
    assert [spelled_as([form], [name]) for form in forms] == [[name], [name]]


def test_a_hundred_thousand_names_are_matched_quickly() -> None:
    names = [f"clip {number:06d} é" for number in range(100_000)]
    began = time.monotonic()
    assert spelled_as([unicodedata.normalize("NFD", name) for name in names], names) == names
    assert time.monotonic() - began < 2


def test_names_that_no_list_can_hold_are_refused() -> None:
    check_listable(["a b/100%.png", "\N{CLAPPER BOARD} é", "tab\t", "no\u200bspace"], "gt")
    for name in ("a\nb.png", "stra\udcdfe.png"):  # the second: 'straße' in Latin 1
        with pytest.raises(ValueError, match=r"gt: expected names in UTF-8.*Rename"):
            check_listable(["a", name], "gt")
