"""Equal pixels give equal results in every layout and codec of TIFF, and the results keep their place."""

import itertools
import logging
from pathlib import Path
from xml.etree import ElementTree

import numpy as np
import pytest
import tifffile
import torch
import yaml
from PIL import Image
from tiff_files import CODECS, NO_DATA, place, place_of, write_tiff

import vsr
from vsr.config import load_options
from vsr.data import build_dataset
from vsr.engine.evaluation.sets import LoadedSet
from vsr.engine.test import test as run_test
from vsr.engine.train import train
from vsr.media import array_tiff
from vsr.media.arrays import ArrayRules, array_header, read_stored
from vsr.media.photo_files import read_photo

LAYOUTS = {
    "strips": {},
    "tiles": {"tiles": True},
    "planes": {"planes": True},
    "tiled_planes": {"planes": True, "tiles": True},
    "big_endian": {"byteorder": ">"},
    "bigtiff": {"bigtiff": True},
    "12_bits": {"bits": 12},
}
DATA = {  # the bands, the type and the options
    "rgb_of_8_bits": (3, np.uint8, {}),
    "rgb_of_16_bits": (3, np.uint16, {}),
    "grey_with_a_range": (1, np.uint16, {"color": "gray", "arrays": {"range": [0, 4095]}}),
    "rgb_with_a_range": (3, np.uint16, {"arrays": {"range": [0, 4095]}}),
    "five_bands": (5, np.uint16, {"color": "bands", "arrays": {"range": [0, 4095]}}),
}


@pytest.fixture(autouse=True)
def _in_own_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def nearest(frames):
    return frames.repeat_interleave(2, -1).repeat_interleave(2, -2)


def options_for(name, bands, more):
    data = {"type": "PairedImageDataset", "num_worker_per_gpu": 0}
    options = {
        "name": name, "model_type": "ImageModel", "scale": 2, **more,
        "datasets": {
            "train": {**data, "dataroot_gt": f"{name}/train", "gt_size": 8, "batch_size_per_gpu": 5},
            "val": {**data, "dataroot_gt": f"{name}/val", "test_only": True},
        },
        "network_g": {
            "type": "SRVGGNetCompact", "num_in_ch": bands, "num_out_ch": bands, "num_feat": 4, "num_conv": 1,
            "upscale": 2,
        },
        "train": {"total_iter": 7, "optim_g": {"type": "Adam", "lr": 1e-3}, "losses": {"pixel": {"type": "L1Loss"}}},
        "val": {"metrics": {"psnr": {"type": "calculate_psnr"}}},
        "logger": {"use_tb_logger": False},
    }  # fmt: skip
    Path(f"{name}.yml").write_text(yaml.safe_dump(options))
    return load_options(f"{name}.yml")


def pixels_of(path):
    """Read a result by tifffile, as (h, w, c); Pillow and OpenCV have written those with LZW."""
    with tifffile.TiffFile(path) as file:
        if file.pages.first.compression != tifffile.COMPRESSION.NONE:
            return read_photo(path).pixels
        return np.atleast_3d(np.moveaxis(file.asarray(), 0, -1) if file.series[0].axes == "SYX" else file.asarray())


@pytest.mark.slow
@pytest.mark.parametrize("kind", DATA)
@pytest.mark.long_except("five_bands")
def test_every_layout_and_codec_trains_tests_and_restores_like_a_plain_file(kind, capfd):
    bands, dtype, more = DATA[kind]
    rng = np.random.default_rng(0)
    pictures = {part: rng.integers(4096, size=(21, 35, bands)).astype(dtype) for part in ("train", "val")}
    forms = [form for form in itertools.product(LAYOUTS, CODECS) if dtype == np.uint16 or form[0] != "12_bits"]
    for (layout, codec), (part, pixels) in itertools.product(forms, pictures.items()):
        write_tiff(f"plain/{part}/{layout}_{codec}.tif", pixels, extratags=place())
        write_tiff(f"varied/{part}/{layout}_{codec}.tif", pixels, codec, extratags=place(), **LAYOUTS[layout])

    for name in ("plain", "varied"):
        train(options_for(name, bands, more))  # its 35 samples visit each file
    plain, varied = (vsr.load_network(f"experiments/{name}/models/net_g_7.pth") for name in ("plain", "varied"))
    torch.testing.assert_close(varied.state_dict(), plain.state_dict(), rtol=0, atol=0)

    records = run_test(options_for("varied", bands, more))["val"]
    assert len(records) == len(forms)
    assert len({record.metrics["psnr"] for record in records}) == 1
    assert not vsr.restore(varied, "varied/val", "restored", precision="float32").failed

    # A test cuts GT to even sides, which leaves its pixels 10 m wide. Restoring halves them.
    for folder, metres in (("results/varied/visualization/val", 10), ("restored", 5)):
        first = pixels_of(f"{folder}/strips_raw.tif")
        for layout, codec in forms:
            result = f"{folder}/{layout}_{codec}.tif"
            # Without a range 12 bits are an array, which is rounded from float64, and 16 bits a photo.
            rounding = layout == "12_bits" and not more
            assert np.abs(pixels_of(result).astype(int) - first).max() <= rounding, result
            assert place_of(result) == (metres, 500000, 32632), result
    assert "Unknown field" not in capfd.readouterr().err  # as libtiff says of each tag of a GeoTIFF


@pytest.mark.parametrize("form", [{"compression": "jpeg"}, {"tiffinfo": {274: 6}}], ids=["jpeg", "turned"])
def test_the_range_applies_to_a_tiff_that_only_the_reader_of_pictures_understands(form):
    Image.fromarray(np.random.default_rng(0).integers(100, size=(16, 24, 3), dtype=np.uint8)).save("a.tif", **form)
    vsr.restore(lambda frames: 1 - frames, "a.tif", "out.tif", range=(0, 200))
    assert np.array_equal(tifffile.imread("out.tif"), 200 - read_photo("a.tif").pixels)


def test_a_geotiff_with_a_mask_and_an_overview_is_one_picture_and_a_turned_one_is_refused():
    pixels = np.zeros((16, 32, 3), np.uint8)
    with tifffile.TiffWriter("scene.tif") as file:
        file.write(pixels, extratags=place(), metadata=None)
        file.write(np.ones((16, 32), bool), subfiletype=4, photometric="mask", metadata=None)
        file.write(pixels[::2, ::2], subfiletype=1, metadata=None)
    vsr.restore(nearest, "scene.tif", "out.tif")
    assert place_of("out.tif") == (5, 500000, 32632)

    write_tiff("turned.tif", pixels, extratags=[*place(), (274, "H", 1, 6, True)])
    [error] = vsr.restore(nearest, "turned.tif", "upright.tif").failed.values()
    assert "would lose the georeferencing. Remove the tag" in error
    write_tiff("photo.tif", pixels, extratags=[(274, "H", 1, 6, True)])
    assert vsr.restore(nearest, "photo.tif", "upright.tif").finished


def test_each_frame_of_a_folder_keeps_its_own_place_and_a_loss_is_reported(caplog):
    for number in range(2):
        write_tiff(f"clip/{number}.tif", np.zeros((8, 8, 3), np.uint8), "tiff_lzw", extratags=place(number))
    vsr.restore(nearest, "clip", "frames/%d.tif")
    assert [place_of(f"frames/{number}.tif") for number in (1, 2)] == [(5, 0, 32632), (5, 1, 32632)]
    assert "georeferencing" not in caplog.text
    for source, output in (("clip/0.tif", "a.png"), ("clip", "pngs/%d.png")):
        caplog.clear()
        vsr.restore(nearest, source, output)
        assert "loses the georeferencing" in caplog.text


@pytest.mark.parametrize(("shape", "axes"), [((3, 2, 8, 8), "TCYX"), ((5, 8, 8), "TYX"), ((8, 8), "YX")])
def test_files_of_imagej_and_ome_keep_their_axes_and_the_size_of_their_pixels(shape, axes):
    values = np.zeros(shape, np.uint16)
    calibration = {"axes": axes, "unit": "um", "finterval": 2.5}
    tifffile.imwrite("fiji.tif", values, imagej=True, resolution=(4, 4), metadata=calibration)
    calibration = {"axes": axes, "PhysicalSizeX": 0.25, "PhysicalSizeY": 0.25, "PhysicalSizeXUnit": "µm"}
    tifffile.imwrite("ome.tif", values, ome=True, photometric="minisblack", metadata=calibration)
    for name in ("fiji", "ome"):
        vsr.restore(nearest, f"{name}.tif", f"{name}_out.tif", bands="C" in axes)
    with tifffile.TiffFile("fiji_out.tif") as file:
        assert (file.series[0].axes, file.pages.first.resolution) == (axes, (8, 8))
        assert (file.imagej_metadata["unit"], file.imagej_metadata["finterval"]) == ("um", 2.5)
    with tifffile.TiffFile("ome_out.tif") as file:
        assert file.series[0].axes == axes
        assert 'PhysicalSizeX="0.125"' in file.ome_metadata
        assert 'PhysicalSizeXUnit="µm"' in file.ome_metadata


@pytest.mark.parametrize("dtype", [np.uint8, np.uint16, np.float32])
def test_a_resolution_without_a_description_is_kept_for_frames_and_photos(dtype):
    Path("clip").mkdir()
    for number in range(2):
        tifffile.imwrite(f"clip/{number}.tif", np.zeros((8, 8), dtype), resolution=(4e3, 5e3), resolutionunit=3)
    for source, output in (("clip", "frames/%d.tif"), ("clip/0.tif", "photo.tif")):
        vsr.restore(nearest, source, output)
        with tifffile.TiffFile(output.replace("%d", "2")) as file:
            assert (file.pages.first.resolution, file.pages.first.resolutionunit) == ((8e3, 10e3), 3)


def test_the_result_of_a_test_keeps_the_resolution_of_an_array():
    for part in ("train", "val"):
        Path(f"run/{part}").mkdir(parents=True)
        tifffile.imwrite(f"run/{part}/a.tif", np.zeros((16, 16), np.uint16), resolution=(4e3, 5e3), resolutionunit=3)
    options = options_for("run", 1, DATA["grey_with_a_range"][2])
    assert LoadedSet("val", options).marks("a", 16, 16).resolution_for(16, 16) == (4e3, 5e3)


@pytest.mark.parametrize(("bands", "kept"), [(2, ["GCaMP", "R&D 5 µM"]), (1, [None])])
def test_the_channels_of_ome_keep_their_names_if_they_keep_their_number(bands, kept):
    metadata = {"axes": "TCYX", "Channel": {"Name": ["GCaMP", "R&D 5 µM"]}}
    tifffile.imwrite("a.ome.tif", np.zeros((3, 2, 8, 8), np.uint16), photometric="minisblack", metadata=metadata)
    vsr.restore(lambda frames: frames[:, :bands], "a.ome.tif", "b.ome.tif", bands=True)
    channels = ElementTree.fromstring(tifffile.tiffcomment("b.ome.tif")).findall(".//{*}Channel")
    assert [channel.get("Name") for channel in channels] == kept


def test_each_file_of_an_ome_tiff_gives_its_own_frames():
    planes = "".join(
        f'<TiffData FirstT="{3 * part}" IFD="0" PlaneCount="3"><UUID FileName="{part}.ome.tif">urn:uuid:{part}</UUID>'
        "</TiffData>"
        for part in range(2)
    )
    for part in range(2):
        description = (
            '<?xml version="1.0"?><OME xmlns="http://www.openmicroscopy.org/Schemas/OME/2016-06" '
            f'UUID="urn:uuid:{part}">'
            '<Image ID="Image:0"><Pixels ID="Pixels:0" DimensionOrder="XYCZT" Type="uint8" SizeX="8" SizeY="8" '
            f'SizeZ="1" SizeC="1" SizeT="6"><Channel ID="Channel:0:0" SamplesPerPixel="1"/>{planes}'
            "</Pixels></Image></OME>"
        )
        frames = np.arange(3 * part, 3 * part + 3, dtype=np.uint8).repeat(64).reshape(3, 8, 8)
        tifffile.imwrite(f"{part}.ome.tif", frames, photometric="minisblack", description=description, metadata=None)
    for part in range(2):
        assert array_header(f"{part}.ome.tif", ArrayRules()).frames == 3
        found = [read_stored(f"{part}.ome.tif", ArrayRules(), frame=frame).max() for frame in range(3)]
        assert found == [3 * part, 3 * part + 1, 3 * part + 2]


def test_the_pages_of_a_long_clip_are_searched_once_and_again_after_a_change(monkeypatch):
    searches = []
    search = array_tiff._index
    monkeypatch.setattr(array_tiff, "_index", lambda *given: searches.append(1) or search(*given))
    for count in (40, 50):
        clip = np.arange(count, dtype=np.uint8).repeat(64).reshape(count, 8, 8)
        tifffile.imwrite("a.tif", clip, compression="zlib", metadata={"axes": "TYX"})
        assert [read_stored("a.tif", ArrayRules(), frame=frame).max() for frame in range(count)] == list(range(count))
    assert len(searches) == 2


STACKS = {
    "a.npy": np.save,
    "pages.tif": lambda path, stack: tifffile.imwrite(path, stack, metadata=None),
    "shaped.tif": tifffile.imwrite,
    "slices.tif": lambda path, stack: tifffile.imwrite(path, stack, imagej=True, metadata={"axes": "ZYX"}),
    "channels.tif": lambda path, stack: tifffile.imwrite(path, stack, imagej=True),
}


@pytest.mark.parametrize("name", STACKS)
@pytest.mark.parametrize("shape", [(6, 16, 24), (30, 24, 16)])
def test_a_stack_of_grey_frames_is_a_clip_with_thw_and_else_an_error_with_its_shape(name, shape):
    stack = np.random.default_rng(0).integers(256, size=shape, dtype=np.uint8)
    Path("stacks").mkdir()
    STACKS[name](f"stacks/{name}", stack)
    section = {"type": "VideoTestDataset", "dataroot_gt": "stacks", "dataroot_lq": "stacks", "num_frame": 3}
    with pytest.raises(ValueError, match=r"arrays\.axes to thw") as caught:
        build_dataset(section, scale=1, seed=0, key="val", color="gray")
    assert str(shape) in str(caught.value)

    dataset = build_dataset(section, scale=1, seed=0, key="val", color="gray", arrays={"axes": "thw"})
    assert np.array_equal(torch.cat([dataset[index]["gt"] for index in range(len(dataset))]), stack)
    result = Path(f"out{Path(name).suffix}")
    vsr.restore(nearest, f"stacks/{name}", result, axes="thw")
    expected = stack.repeat(2, 1).repeat(2, 2)
    assert np.array_equal(np.load(result) if name.endswith(".npy") else tifffile.imread(result), expected)
    assert np.array_equal(vsr.restore(nearest, stack, axes="thw"), expected)


def test_values_outside_the_range_are_counted_and_clipped_only_on_request(caplog):
    values = np.full((8, 8, 1), 1000, np.int16)
    values[0, :3, 0] = 5000, 4096, -9999
    for name in "ab":
        write_tiff(f"in/{name}.tif", values, extratags=[(NO_DATA, "s", 0, "-9999", True)])
    failed = vsr.restore(nearest, "in", "out", range=(0, 4095)).failed
    assert "2 values outside" in failed[Path("in/a.tif").absolute()]

    with caplog.at_level(logging.WARNING):
        vsr.restore(nearest, "in", "out", range=(0, 4095), clip=True)
    assert "a.tif: clipped 2 of 63 values to [0, 4095]" in caplog.text
    assert "clipped 4 values in 2 pictures" in caplog.text
    assert tifffile.imread("out/a.tif")[0, :8:2].tolist() == [4095, 4095, -9999, 1000]

    section = {"type": "PairedImageDataset", "dataroot_gt": "in", "dataroot_lq": "in"}
    dataset = build_dataset(
        section, scale=1, seed=0, key="val", color="gray", arrays={"range": [0, 4095], "clip": True}
    )
    assert dataset[0]["gt"][0, 0, :3].tolist() == pytest.approx([1, 1, 0])
