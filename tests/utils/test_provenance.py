import hashlib

import pytest

from vsr.utils.provenance import (
    FolderRecord,
    Seal,
    changed_settings,
    content_hash,
    content_mark,
    current_sha256,
    write_unless_edited,
)


def test_digests_keep_the_values_that_stored_records_have(tmp_path):
    content = bytes(range(251)) * 5000  # more than one block of either digest
    file = tmp_path / "a"
    file.write_bytes(content)
    size = b"1255000"
    parts = content[:16384] + content[627500 : 627500 + 16384] + content[-16384:]
    assert content_mark(file) == hashlib.blake2b(size + parts, digest_size=8).hexdigest()
    assert content_hash(file) == hashlib.sha256(size + content).hexdigest()
    assert current_sha256(file) == hashlib.sha256(content).hexdigest()
    file.write_bytes(b"other")
    assert current_sha256(file) == hashlib.sha256(b"other").hexdigest()


@pytest.mark.parametrize("seal", [Seal(), Seal("# digest: {}\n", at_start=True)])
def test_a_seal_breaks_with_any_edit(seal):
    sealed = seal.add(b"content")
    assert seal.is_intact(sealed)
    for edited in (sealed + b"\n", b" " + sealed, sealed.replace(b"content", b"Content"), b"content", b""):
        assert not seal.is_intact(edited)


def test_a_list_is_replaced_until_somebody_edits_it(tmp_path):
    file = tmp_path / "list.txt"
    assert write_unless_edited(file, b"a")
    assert write_unless_edited(file, b"b")
    assert file.read_bytes() == b"b"
    file.write_bytes(b"mine")
    assert not write_unless_edited(file, b"c")
    assert file.read_bytes() == b"mine"


def test_a_list_without_a_record_is_the_users(tmp_path):
    file = tmp_path / "list.txt"
    file.write_bytes(b"mine")
    assert not write_unless_edited(file, b"a")
    assert file.read_bytes() == b"mine"


def test_a_folder_record_names_the_settings_that_changed(tmp_path):
    record = FolderRecord(tmp_path)
    assert record.read() == {}
    record.write({"scale": 2, "size": 64})
    assert changed_settings(record.read(), {"scale": 2, "size": 64}) == ""
    assert changed_settings(record.read(), {"scale": 4, "size": 64}) == "scale: 2 (now 4)"
