"""The header of a .npy file is read without Python's parser, which two threads cannot use at once."""

import ast

import numpy as np
import pytest

from vsr.media.array_files import map_npy


def with_header(path, text):
    path.write_bytes(
        b"\x93NUMPY\1\0" + len(text).to_bytes(2, "little") + text.encode() + np.arange(6, dtype="<f4").data
    )
    return path


@pytest.mark.parametrize("version", [(1, 0), (2, 0), (3, 0)])
@pytest.mark.parametrize("order", "CF")
@pytest.mark.parametrize("dtype", ["u1", ">u2", "<f2", "<f8", "?"])
@pytest.mark.parametrize("shape", [(5,), (2, 3, 4)])
def test_what_numpy_writes_is_read_without_the_parser_of_python(tmp_path, monkeypatch, version, order, dtype, shape):
    array = np.arange(np.prod(shape)).reshape(shape).astype(dtype, order=order)
    with (tmp_path / "a.npy").open("wb") as file:
        np.lib.format.write_array(file, array, version)
    with monkeypatch.context() as patch:
        patch.delattr(ast, "parse")
        found = map_npy(tmp_path / "a.npy")
    assert found.dtype == array.dtype
    assert np.array_equal(found, array)


@pytest.mark.parametrize(
    "text",
    [
        "{'descr': '<f4', 'fortran_order': False, 'shape': (2L, 3L), }\n",  # Python 2
        '{"shape":(2,3,),"fortran_order":False,"descr":"<f4"}',
    ],
)
def test_headers_of_other_programs_are_read(tmp_path, text):
    assert map_npy(with_header(tmp_path / "a.npy", text)).tolist() == [[0, 1, 2], [3, 4, 5]]


@pytest.mark.parametrize(("kind", "shape"), [("<f4", "(-2, 3)"), ("<f4", "(2, 3"), ("<f9", "(2,)"), ("2f4,", "(2,)")])
def test_a_damaged_header_is_refused(tmp_path, kind, shape):
    path = with_header(tmp_path / "a.npy", f"{{'descr': '{kind}', 'fortran_order': False, 'shape': {shape}}}")
    with pytest.raises(ValueError, match=r"a\.npy: .* damaged header"):
        map_npy(path)


def test_records_are_refused(tmp_path):
    np.save(tmp_path / "a.npy", np.zeros(2, [("x", "f4")]))
    with pytest.raises(ValueError, match="got records with named fields"):
        map_npy(tmp_path / "a.npy")
