"""Arrays as pictures. NumPy and tifffile write the files, and read the results."""

import io

import cv2
import numpy as np
import pytest
import tifffile
from PIL import Image

from vsr.media.array_writing import from_unit_range, write_array, write_into, write_stored
from vsr.media.arrays import ArrayRules, Crop, array_header, read_array, read_stored

PICTURE = np.random.default_rng(0).random((40, 52, 5), np.float32)
CLIP = np.random.default_rng(1).random((6, 20, 24, 2), np.float32)
PLANES = PICTURE.transpose(2, 0, 1)
PLAIN, CHW = ArrayRules(), ArrayRules(axes="chw")
BANDS = {"photometric": "minisblack", "planarconfig": "contig"}
PLANAR = {"photometric": "minisblack", "planarconfig": "separate"}
PICTURES = {  # name: the stored array, tifffile's arguments, rules
    "plain.npy": (PICTURE, {}, PLAIN),
    "fortran.npy": (np.asfortranarray(PICTURE), {}, PLAIN),
    "big-endian.npy": (PICTURE.astype(">f4"), {}, PLAIN),
    "double.npy": (PICTURE.astype(np.float64), {}, PLAIN),
    "planes.npy": (PLANES, {}, CHW),
    "rows-as-pages.tif": (PICTURE, {}, PLAIN),
    "rows-as-compressed-pages.tif": (PICTURE, {"compression": "zlib"}, PLAIN),
    "bands.tif": (PICTURE, BANDS, CHW),
    "big.tif": (PICTURE, {**BANDS, "bigtiff": True, "byteorder": ">"}, PLAIN),
    "strips.tif": (PICTURE, {**BANDS, "compression": "zlib", "rowsperstrip": 7, "byteorder": ">"}, PLAIN),
    "tiles.tif": (PICTURE, {**BANDS, "tile": (16, 16)}, PLAIN),
    "planar.tif": (PLANES, PLANAR, PLAIN),
    "planar-tiles.tif": (PLANES, {**PLANAR, "tile": (16, 32), "compression": "lzma"}, PLAIN),
    "pages.tif": (PLANES, {}, CHW),
    "plain-pages.tif": (PLANES, {"metadata": None, "compression": "zlib"}, CHW),
    "imagej.tif": (PLANES, {"imagej": True}, PLAIN),
    "ome.tif": (PLANES, {"ome": True, "metadata": {"axes": "CYX"}}, PLAIN),
}
CLIPS = {
    "plain.npy": (CLIP, {}, PLAIN),
    "fortran.npy": (np.asfortranarray(CLIP), {}, PLAIN),
    "planes.npy": (CLIP.transpose(0, 3, 1, 2), {}, CHW),
    "plain.tif": (CLIP, {}, PLAIN),
    "bands.tif": (CLIP, {**BANDS, "compression": "zlib"}, PLAIN),
    "imagej.tif": (CLIP.transpose(0, 3, 1, 2), {"imagej": True, "metadata": {"axes": "TCYX"}}, PLAIN),
}


def save(path, array, **arguments):
    if path.suffix == ".npy":
        np.save(path, array)
    else:
        tifffile.imwrite(path, array, **arguments)
    return path


def load(path):
    return np.load(path) if path.suffix == ".npy" else tifffile.imread(path)


@pytest.mark.parametrize("name", PICTURES)
def test_every_form_of_a_picture_gives_the_same_values_and_is_written_back(tmp_path, name):
    stored, arguments, rules = PICTURES[name]
    path = save(tmp_path / name, stored, **arguments)
    header = array_header(path, rules)
    assert (header.size, header.bands, header.frames) == ((40, 52), 5, None)
    picture = read_array(path, rules)
    assert picture.dtype == np.float32
    assert picture.flags.c_contiguous
    assert picture.flags.writeable
    assert np.array_equal(picture, PICTURE)
    assert np.array_equal(read_array(path, rules, crop=Crop(13, 30, 27, 19)), PICTURE[13:, 30:49])

    result = tmp_path / f"result{header.suffix}"
    write_array(result, picture, header, rules)
    assert np.array_equal(load(result), stored)
    assert load(result).dtype.name == stored.dtype.name
    assert np.array_equal(read_array(result, rules), PICTURE)


@pytest.mark.parametrize("name", CLIPS)
def test_every_form_of_a_clip_gives_the_same_frames_and_is_written_back(tmp_path, name):
    stored, arguments, rules = CLIPS[name]
    path = save(tmp_path / name, stored, **arguments)
    header = array_header(path, rules)
    assert (header.size, header.bands, header.frames) == ((20, 24), 2, 6)
    assert np.array_equal(read_array(path, rules, frame=4, crop=Crop(1, 2, 3, 4)), CLIP[4, 1:4, 2:6])
    with pytest.raises(ValueError, match="expected one picture, got a clip"):
        read_array(path, rules)

    result = tmp_path / f"result{header.suffix}"
    write_stored(result, (from_unit_range(frame, header.dtype, rules) for frame in CLIP), 6, header)
    assert np.array_equal(load(result), stored)
    assert np.array_equal(read_array(result, rules, frame=5), CLIP[5])


@pytest.mark.parametrize("suffix", [".npy", ".tif"])
@pytest.mark.parametrize("dtype", ["int16", "int32", "float16", "float64"])
def test_a_range_maps_values_to_0_and_1_and_back(tmp_path, suffix, dtype):
    stored = np.array([[-1000, 0], [1000, 3000]], dtype)
    path, rules = save(tmp_path / f"ct{suffix}", stored), ArrayRules(range=(-1000, 3000))
    picture = read_array(path, rules)
    assert picture.tolist() == [[[0], [0.25]], [[0.5], [1]]]
    picture[0, 0], picture[1, 1] = -0.5, 7  # a network overshoots
    write_array(path, picture, array_header(path, rules), rules)
    assert np.array_equal(load(path), stored)
    assert load(path).dtype == dtype


@pytest.mark.parametrize("dtype", ["u1", ">u2"])
def test_unsigned_integers_keep_their_type_without_a_range(tmp_path, dtype):
    picture = read_array(save(tmp_path / "a.npy", np.array([[1, 200]], dtype)), PLAIN)
    assert picture.tolist() == [[[1], [200]]]
    assert picture.dtype in (np.uint8, np.uint16)


def test_the_end_of_a_range_may_be_rounded_in_the_file(tmp_path):
    path = save(tmp_path / "a.npy", np.array([[0, 0.3]], np.float32))
    assert read_array(path, ArrayRules(range=(0, 0.3))).tolist() == [[[0], [1]]]


@pytest.mark.parametrize(
    ("stored", "rules", "message"),
    [
        (PICTURE * 2, PLAIN, r"values in \[0, 1\], got float32 from .* Set arrays.range"),
        (np.full((8, 8), 5000, np.uint16), ArrayRules((0, 4095), range_option="--range"), "64 values outside.*--range"),
        (np.full((8, 8), 2, np.int16), PLAIN, "Set arrays.range"),
        (np.array([[0, np.nan, np.inf]]), ArrayRules((0, 9)), "2 that are NaN or infinite.*arrays.range"),
        (PLANES, PLAIN, r"clear axis of channels, got the shape \(5, 40, 52\). Set arrays.axes"),
        (np.zeros((8, 8, 8)), PLAIN, "arrays.axes"),
        (np.zeros((2, 2, 8, 8, 1)), PLAIN, "each clip of a batch"),
        (np.zeros((0, 8)), PLAIN, r"got \(0, 8\)"),
        (np.zeros((8, 8), np.complex64), PLAIN, "real and imaginary parts"),
        (np.array([[{}, {}]]), PLAIN, "Python objects"),
    ],
)
def test_an_array_that_is_no_picture_is_refused_with_its_name(tmp_path, stored, rules, message):
    with pytest.raises(ValueError, match=f"bad.npy: expected .*{message}"):
        read_array(save(tmp_path / "bad.npy", stored), rules)


@pytest.mark.parametrize(
    ("name", "start", "message"),
    [
        ("IM0001", bytes(128) + b"DICM", "pydicom"),
        ("brain.nii.gz", b"\x1f\x8b", "nibabel"),
        ("a.npy", b"\x89HDF\r\n", "h5py"),
        ("a.npy", b"", "empty"),
    ],
)
def test_other_formats_are_refused_with_the_way_to_convert_them(tmp_path, name, start, message):
    (tmp_path / name).write_bytes(start)
    with pytest.raises(ValueError, match=message):
        array_header(tmp_path / name, PLAIN)


def test_a_tiff_volume_is_refused(tmp_path):
    path = save(tmp_path / "a.tif", PLANES, imagej=True, metadata={"axes": "ZYX"})
    with pytest.raises(ValueError, match="got a volume ZYX"):
        array_header(path, CHW)


def test_lzw_and_the_predictors_are_read_as_libtiff_writes_them(tmp_path):
    levels = (PICTURE[..., :3] * 65535).astype(np.uint16)
    cv2.imwrite(str(tmp_path / "levels.tif"), levels[..., ::-1])  # LZW with horizontal differences
    assert np.array_equal(read_array(tmp_path / "levels.tif", PLAIN, crop=Crop(30, 1, 10, 9)), levels[30:, 1:10])
    for compression in ("tiff_lzw", "tiff_adobe_deflate"):
        Image.fromarray(PLANES[0]).save(tmp_path / "floats.tif", compression=compression, tiffinfo={317: 3})
        assert np.array_equal(read_array(tmp_path / "floats.tif", PLAIN), PICTURE[..., :1])


@pytest.mark.parametrize("byteorder", "<>")
def test_floats_with_the_predictor_of_integers_are_read_as_gdal_writes_them(tmp_path, byteorder):
    path = save(tmp_path / "a.tif", PLANES[0].view(np.int32), compression="zstd", predictor=2, byteorder=byteorder)
    with tifffile.TiffFile(path, mode="r+b") as file:
        file.pages.first.tags["SampleFormat"].overwrite(tifffile.SAMPLEFORMAT.IEEEFP)
    assert np.array_equal(read_array(path, PLAIN), PICTURE[..., :1])


def test_integers_of_24_bits_are_refused(tmp_path):
    path = save(tmp_path / "a.tif", np.zeros((4, 6), np.uint32), metadata=None)
    with tifffile.TiffFile(path, mode="r+b") as file:
        file.pages.first.tags["BitsPerSample"].overwrite(24)
    with pytest.raises(ValueError, match=r"a\.tif: expected .* of 24 bits"):
        array_header(path, PLAIN)


@pytest.mark.parametrize("name", PICTURES)
def test_a_truncated_file_is_refused_unless_its_values_are_complete(tmp_path, name):
    stored, arguments, rules = PICTURES[name]
    data = save(tmp_path / name, stored, **arguments).read_bytes()
    for length in (9, 100, len(data) // 3, 2 * len(data) // 3):
        (tmp_path / "cut").write_bytes(data[:length])
        with pytest.raises(ValueError, match=r"cut: expected .*(truncated|fewer)"):
            read_stored(tmp_path / "cut", rules)


@pytest.mark.parametrize(("raster_type", "position"), [(1, 0), (2, 0.5)])
def test_an_enlarged_geotiff_covers_the_same_area(tmp_path, raster_type, position):
    """By the standard, position 0 is the corner of the first pixel for type 1, and its centre for type 2."""
    tags = [
        (33550, "d", 3, (10, 10, 0)),
        (33922, "d", 6, (0, 0, 0, 500, 900, 0)),
        (34735, "H", 8, (1, 1, 0, 1, 1025, 0, 1, raster_type)),
    ]
    header = array_header(save(tmp_path / "a.tif", PICTURE, extratags=tags, **BANDS), PLAIN)
    file = io.BytesIO()
    write_into(file, "b.tif", [PICTURE.repeat(2, 0).repeat(2, 1)], None, header, same_area=True)
    file.seek(0)
    with tifffile.TiffFile(file) as result:
        assert result.geotiff_metadata["ModelPixelScale"] == [5, 5, 0]
        assert result.geotiff_metadata["ModelTiepoint"] == [position, position, 0, 500, 900, 0]
