"""A restored stack, GeoTIFF or folder of frames means what its input meant, or it is refused.

The values that Fiji shows follow ImageJ 1.53t: it applies its function only to integers, and adds 32768 to int16.
"""

import contextlib
import re
from pathlib import Path

import av
import microscope_files
import numpy as np
import pytest
import tifffile
import torch
from PIL import Image
from tiff_files import NO_DATA, place
from torch.nn import functional as F

import vsr
from vsr.config.schema import ArrayOptions
from vsr.data.files.picture_files import Source
from vsr.engine.evaluation.sets import LoadedSet
from vsr.jobs.picture_files import PictureFiles
from vsr.media.array_settings import ArraySettings
from vsr.media.arrays import ArrayRules, ShapeError, array_header, check_one_channel, read_stored
from vsr.reports.saved_frames import read_saved, reading_of_results, save_frame

COUNTS = np.random.default_rng(0).integers(20, 100, (6, 8, 10))
CHANNELS = np.random.default_rng(1).integers(0, 4096, (6, 2, 8, 10), np.uint16)
SIGNED = {"cf": 0, "c0": -32768.0, "c1": 1.0, "vunit": "Gray Value"}
GREEN = np.outer([0, 257, 0], range(256)).astype(np.uint16)
STACK = ArrayRules(axes="thw")


class Network(torch.nn.Module):
    """Enlarges by repeating pixels, after an optional blur that shows what lies beside a pixel."""

    def __init__(self, scale=1, *, blurs=False, **settings):
        super().__init__()
        self.scale, self.blurs = scale, blurs
        self.array_settings = ArraySettings(**settings)

    def forward(self, x):
        if self.blurs:
            x = F.avg_pool2d(x, 3, 1, 1, count_include_pad=False)
        return F.interpolate(x, scale_factor=self.scale)


class Window(torch.nn.Module):
    temporal, num_frame, scale = "window", 3, 1

    def forward(self, x):
        return x[:, 1]


@pytest.fixture(autouse=True)
def in_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def measuring(low, high, **more):
    return Network(range=(low, high), unbounded=True, floats=True, **more)


def write_fiji(values, **metadata):
    tifffile.imwrite("a.tif", values, imagej=True, metadata={"axes": "TYX", **metadata})


def shown_in_fiji(name):
    with tifffile.TiffFile(name) as file:
        values, stated = file.asarray(), file.imagej_metadata
    if values.dtype.kind == "f" or "cf" not in stated:
        return values
    coefficients = [stated[f"c{power}"] for power in range(stated["cf"] + 2)]
    shown = np.polynomial.polynomial.polyval(values + 32768.0 * (values.dtype == np.int16), coefficients)
    return shown.clip(min=0) if stated.get("zeroclip") else shown


def frames_of(path, rules=STACK):
    frames = [read_stored(path, rules, frame=number) for number in range(array_header(path, rules).frames)]
    return np.transpose(frames, (0, 3, 1, 2))


# --- calibrated values -----------------------------------------------------------------------------


@pytest.mark.parametrize("floats", [False, True])
@pytest.mark.parametrize(
    ("offset", "dtype", "function", "has_floats"),
    [
        (32700, np.uint16, SIGNED, True),
        (-60, np.int16, SIGNED, True),
        (0, np.uint8, {"cf": 0, "c0": 5, "c1": 0.5, "vunit": "nM"}, True),
        (0, np.uint8, {"cf": 0, "c0": -50, "c1": 1, "vunit": "nM", "zeroclip": True}, False),
        (0, np.uint16, {"cf": 1, "c0": 5, "c1": 0.5, "c2": 0.01, "vunit": "nM"}, False),
    ],
)
def test_fiji_shows_the_values_of_the_input(offset, dtype, function, has_floats, floats):
    write_fiji((COUNTS + offset).astype(dtype), **function)
    network = Network(range=(offset + 20, offset + 100), unbounded=True, floats=floats)
    vsr.restore(network, "a.tif", "out.tif")
    vsr.restore(network, "a.tif", "frames/%d.tif")
    np.testing.assert_allclose(shown_in_fiji("out.tif"), shown_in_fiji("a.tif"), atol=1e-3)
    np.testing.assert_allclose(shown_in_fiji("frames/2.tif"), shown_in_fiji("a.tif")[1], atol=1e-3)
    assert tifffile.imread("out.tif").dtype == (np.float32 if floats and has_floats else dtype)


def test_a_unit_beyond_ascii_is_escaped_once():
    description = "ImageJ=1.53\nimages=6\nframes=6\nunit=\\u00B5m\n"
    tifffile.imwrite("a.tif", COUNTS.astype(np.uint16), description=description, metadata=None)
    vsr.restore(Network(), "a.tif", "out.tif")
    assert b"unit=\\u00B5m\n" in Path("out.tif").read_bytes()


def test_comparisons_and_reports_read_a_calibrated_result_in_the_range_of_the_run():
    write_fiji((COUNTS + 32768).astype(np.uint16), **SIGNED)
    header, expected = array_header("a.tif", STACK), (COUNTS[0, ..., None] / 100).astype(np.float32)
    reading = reading_of_results("bands", ArrayOptions(range=[32768, 32868], unbounded=True, floats=True))
    save_frame(Path("saved.png"), expected, Source("a.tif", 0, header), reading, header.marks)
    np.testing.assert_allclose(shown_in_fiji("saved.tif"), COUNTS[0], atol=1e-3)
    np.testing.assert_allclose(read_saved(Path("saved.tif"), reading), expected, atol=1e-5)
    of_results = PictureFiles(measuring(32768, 32868).array_settings).of_results("saved.tif", header)
    np.testing.assert_allclose(of_results.read(Path("saved.tif")).pixels, expected, atol=1e-5)


def test_frames_with_different_calibrations_become_no_stack():
    Path("clip").mkdir()
    for number in range(2):
        metadata = {"cf": 0, "c0": 0, "c1": number + 1, "vunit": "Bq"}
        tifffile.imwrite(f"clip/{number}.tif", COUNTS[0].astype(np.uint8), imagej=True, metadata=metadata)
    with pytest.raises(ValueError, match=r"1\.tif: expected the georeferencing, the calibration .* Name a folder"):
        vsr.restore(Window(), "clip", "out.tif")
    vsr.restore(Window(), "clip", "out")
    np.testing.assert_array_equal(shown_in_fiji("out/1.tif"), 2 * COUNTS[0])


# --- pages, channels and positions -----------------------------------------------------------------


@pytest.mark.parametrize("compression", [None, "zlib"])
def test_a_stack_that_was_written_page_by_page_is_a_clip(compression):
    for frame in CHANNELS[:, 0]:
        tifffile.imwrite("a.tif", frame, append=True, compression=compression)
    vsr.restore(Network(), "a.tif", "out.tif", axes="thw")
    np.testing.assert_array_equal(tifffile.imread("out.tif"), CHANNELS[:, 0])


def test_batches_of_frames_and_the_single_images_of_an_ome_tiff_are_pages():
    frames = np.concatenate([CHANNELS[:, 0], CHANNELS[:5, 1]])
    for name, parts in {"batches.tif": [frames[:6], frames[6:]], "pages.ome.tif": frames}.items():
        with tifffile.TiffWriter(name) as file:
            for part in parts:
                file.write(part)
        np.testing.assert_array_equal(frames_of(name)[:, 0], frames)


def test_appended_frames_keep_their_channels_and_appended_clips_are_not_joined():
    for frame in CHANNELS:
        tifffile.imwrite("frames.tif", frame, append=True, metadata={"axes": "CYX"})
    np.testing.assert_array_equal(frames_of("frames.tif"), CHANNELS)
    for clip in CHANNELS.swapaxes(0, 1):
        tifffile.imwrite("clips.tif", clip, append=True)
    with pytest.raises(ValueError, match=r"expected one array, got 2.* series=0"):
        array_header("clips.tif", STACK)


@pytest.mark.parametrize(
    "description",
    [
        "state.configName=''\rstate.acq.numberOfChannelsSave=2\r",
        "Frame Number = 1\nscanimage.SI4.channelsSave = [1;2]\n",
        "scanimage.SI.hChannels.channelSave = [1 3]\n",
        "ImageJ=1.53\nimages=12\nchannels=2\nframes=100\n",
    ],
)
def test_channels_that_take_turns_are_no_frames(description):
    with tifffile.TiffWriter("a.tif") as file:
        for page in CHANNELS.reshape(-1, 8, 10):
            file.write(page, description=description, metadata=None)
    np.testing.assert_array_equal(frames_of("a.tif"), CHANNELS)


def test_the_channels_of_one_picture_are_no_clip_for_weights_that_take_stacks():
    tifffile.imwrite("two.tif", CHANNELS[0], imagej=True)
    tifffile.imwrite("six.tif", CHANNELS[:, 0], ome=True, metadata={"axes": "CYX", "Channel": {"Name": list("abcdef")}})
    tifffile.imwrite("pages.tif", CHANNELS[:, 0], imagej=True)  # which tifffile calls channels, too
    headers = [array_header(f"{name}.tif", STACK) for name in ("two", "six", "pages")]
    assert [(header.frames, header.bands) for header in headers] == [(None, 2), (None, 6), (6, 1)]


@pytest.mark.parametrize(
    "name", ["a_t00{t}_c00{c}.tif", "a_Cycle1_Ch{c}_0{t}.ome.tif", "img_channel00{c}_time0{t}.tif"]
)
def test_a_folder_of_two_channels_is_no_clip(name):
    Path("clip").mkdir()
    for time, channel in np.ndindex(3, 2):
        tifffile.imwrite(Path("clip", name.format(t=time, c=channel)), CHANNELS[time, channel], ome=False)
    with pytest.raises(ValueError, match="expected the frames of one channel, got one frame in two"):
        vsr.restore(Window(), "clip", "out")
    assert len(vsr.restore(Network(), "clip", "each").finished) == 6
    for healthy in (name.replace("{c}", "1"), name.replace("{t}", "").replace("{c}", "{t}")):
        check_one_channel(Path("clip"), [healthy.format(t=time) for time in range(3)])


@pytest.mark.parametrize("axes", ["CTYX", "TCYX"])
def test_an_ome_tiff_keeps_its_order_and_the_times_of_its_planes(axes):
    order = (1, 0) if axes == "CTYX" else (0, 1)
    times = 40.0 * np.arange(6)[:, None] + [0, 5]
    planes = {"DeltaT": times.transpose(order).ravel().tolist(), "DeltaTUnit": ["ms"] * 12}
    tifffile.imwrite("a.ome.tif", CHANNELS.transpose(*order, 2, 3), metadata={"axes": axes, "Plane": planes})
    vsr.restore(Network(bands=True), "a.ome.tif", "out.ome.tif", start=0.08)
    with tifffile.TiffFile("out.ome.tif") as file:
        assert file.series[0].axes == axes
        np.testing.assert_array_equal(file.asarray().transpose(*order, 2, 3), CHANNELS[2:])
        pixels = tifffile.xml2dict(file.ome_metadata)["OME"]["Image"]["Pixels"]
    assert pixels["TimeIncrement"] == pytest.approx(0.04)
    found = {(plane["TheT"], plane["TheC"]): plane["DeltaT"] for plane in pixels["Plane"]}
    assert found == pytest.approx({index: times[2:][index] / 1000 for index in np.ndindex(4, 2)})


def test_the_advice_for_several_positions_leads_to_their_clips():
    positions = np.stack([CHANNELS, CHANNELS[::-1]])
    [path] = microscope_files.micro_manager_positions(Path(), positions)
    with pytest.raises(ShapeError, match="expected one position of the stage, got 2") as error:
        array_header(path, STACK)
    axis, axes = re.search(r"imread\(FILE\), (\d), 0\).*'axes': '(\w+)'", str(error.value)).groups()
    for stack, expected in zip(np.moveaxis(tifffile.imread(path), int(axis), 0), positions, strict=True):
        tifffile.imwrite("one.tif", stack, metadata={"axes": axes})
        np.testing.assert_array_equal(frames_of("one.tif", ArrayRules()), expected)


@pytest.mark.parametrize("channels", [1, 2])
def test_each_file_of_a_position_is_a_clip(channels):
    positions = np.stack([CHANNELS, CHANNELS[::-1]])[:, :, :channels]
    paths = microscope_files.micro_manager_positions(Path(), positions, separate=True)
    np.testing.assert_array_equal([frames_of(path, ArrayRules()) for path in paths], positions)


# --- colour tables ---------------------------------------------------------------------------------


@pytest.mark.parametrize("floats", [False, True])
@pytest.mark.parametrize("dtype", [np.uint8, np.uint16])
def test_a_stack_keeps_its_values_and_its_colour_table(dtype, floats):
    tifffile.imwrite("a.tif", COUNTS.astype(dtype), imagej=True, colormap=GREEN, metadata={"axes": "TYX"})
    vsr.restore(Network(range=(20, 100), unbounded=True, floats=floats), "a.tif", "out.tif")
    with tifffile.TiffFile("out.tif") as file:
        np.testing.assert_allclose(file.asarray(), COUNTS, atol=1e-3)
        np.testing.assert_array_equal(file.pages.first.colormap, GREEN)


@pytest.mark.parametrize("channels", [1, 2])
def test_a_stack_keeps_the_tables_in_the_metadata_of_imagej(channels):
    tables = [np.roll(GREEN >> 8, channel, 0).astype(np.uint8) for channel in range(channels)]
    write_fiji(CHANNELS[:, :channels], axes="TCYX", LUTs=tables)
    vsr.restore(Network(2, bands=True), "a.tif", "out.tif")
    with tifffile.TiffFile("out.tif") as file:
        np.testing.assert_array_equal(np.reshape(file.imagej_metadata["LUTs"], (-1, 3, 256)), tables)


def test_the_numbers_of_an_arbitrary_palette_are_read_as_its_colours():
    palette = np.random.default_rng(0).integers(0, 256, (3, 256), np.uint16)
    tifffile.imwrite("a.tif", COUNTS.astype(np.uint8), colormap=palette * 257, metadata={"axes": "TYX"})
    vsr.restore(Network(), "a.tif", "out.tif")
    np.testing.assert_array_equal(tifffile.imread("out.tif"), palette.T[COUNTS])


# --- values far from the range ---------------------------------------------------------------------


@pytest.mark.parametrize(("factor", "offset"), [(0.025, -1.5), (1, 32768), (100, 0), (1e-5, 0)])
def test_values_in_other_units_are_refused_and_the_advice_scales_them(factor, offset):
    values = (COUNTS * factor + offset).astype(np.float32)
    write_fiji(values)
    network = measuring(-120, 240)
    for source in (["a.tif", "out.tif"], [values[..., None]], [list(values[..., None])]):
        with pytest.raises(ValueError, match=r"values like those of the training, in \[-120, 240\]") as error:
            list(vsr.restore(network, *source))
    assert not Path("out.tif").exists()
    ends = [float(end) for end in re.search(r"--range (\S+) (\S+)\. ", str(error.value)).groups()]
    assert ends == pytest.approx([values.min(), values.max()], abs=0.1 * float(np.ptp(values)))
    vsr.restore(network, "a.tif", "out.tif", range=ends)
    np.testing.assert_allclose(tifffile.imread("out.tif"), values, atol=1e-4 * np.ptp(values))


@pytest.mark.parametrize("factor", [0, 0.2, 1, 8])
def test_darker_and_brighter_recordings_are_restored(factor):
    values = (COUNTS * factor).astype(np.float32)
    values[0] = 0  # the shutter is still closed
    write_fiji(values)
    vsr.restore(measuring(-120, 240), "a.tif", "out.tif")
    np.testing.assert_allclose(tifffile.imread("out.tif"), values, atol=1e-3)


@pytest.mark.parametrize(
    ("values", "found", "advised"),
    [
        (CHANNELS[:, 0] * 16, r"That is 9\d% of them", (0, 65535)),
        ((CHANNELS[:, 0] // 16).astype(np.uint8), "got uint8, which ends at 255", (0, 255)),
        (CHANNELS[:, 0] // 1000, "got 0 to 4", (0, 7)),
    ],
)
def test_other_bits_than_those_of_the_training_get_the_range_that_works(values, found, advised):
    write_fiji(values)
    network = Network(range=(0, 4095))
    for source in (["a.tif", "out.tif"], [values[..., None]]):
        with pytest.raises(ValueError, match=f"{found}.* --range {advised[0]} {advised[1]}\\. ") as error:
            vsr.restore(network, *source)
        assert "--clip" not in str(error.value)
    vsr.restore(network, "a.tif", "out.tif", range=advised)
    np.testing.assert_array_equal(tifffile.imread("out.tif"), values)


def test_a_hot_pixel_gets_the_advice_to_clip():
    values = CHANNELS[:, 0].copy()
    values[:, 0, 0] = 65535
    write_fiji(values)
    with pytest.raises(ValueError, match="such as hot pixels, set --clip"):
        vsr.restore(Network(range=(0, 4095)), "a.tif", "out.tif")


@pytest.mark.parametrize("kind", ["dark", "one spot", "8 bits"])
def test_faint_recordings_in_the_units_of_the_training_are_restored(kind):
    values = {"dark": CHANNELS // 100, "one spot": CHANNELS // 1000, "8 bits": (CHANNELS // 16).astype(np.uint8)}[kind]
    values[:, 0, 0, 0] = 30
    write_fiji(values[:, 0])
    vsr.restore(Network(range=(0, 300 if kind == "8 bits" else 4095)), "a.tif", "out.tif")
    np.testing.assert_array_equal(tifffile.imread("out.tif"), values[:, 0])


@pytest.mark.parametrize(
    ("values", "stated", "error"),
    [
        (CHANNELS[0, 0] / 4095, 4095, r"datasets\.val: expected values like those of the training"),
        (COUNTS[0].astype(np.uint8), 4095, r"got uint8.* arrays\.range: \[0, 255\]"),
        (COUNTS[0].astype(np.uint8), 255, None),
        (CHANNELS[0, 0] // 1000, 4095, None),
    ],
)
def test_a_test_set_in_other_units_is_refused(values, stated, error):
    Path("gt").mkdir()
    for number in range(2):
        np.save(f"gt/{number}.npy", values)
    Path("a.yml").write_text(
        f"{{name: a, model_type: ImageModel, scale: 4, color: bands, arrays: {{range: [0, {stated}]}}, "
        "network_g: {type: EDSR}, datasets: {val: {type: PairedImageDataset, dataroot_gt: gt}}}"
    )
    test_set = LoadedSet("val", vsr.load_options("a.yml"))
    with pytest.raises(ValueError, match=error) if error else contextlib.nullcontext():
        test_set.check_units(ArraySettings(range=(0, 4095)))


def test_a_normalised_picture_is_refused_and_a_dark_one_is_not():
    np.save("normalised.npy", COUNTS[0] / 100)
    np.save("dark.npy", COUNTS[0] // 40)
    outcome = vsr.restore(Network(range=(0, 4095)), "*.npy", "out")
    assert [path.name for path in outcome.failed] == ["normalised.npy"]


# --- missing data and alpha ------------------------------------------------------------------------


@pytest.mark.parametrize("source", ["scenes/0.tif", "scenes", "stack.tif"])
@pytest.mark.parametrize(
    ("dtype", "mark", "settings"),
    [
        (np.uint8, "0", {}),
        (np.int16, "-9999", {"range": (0, 255)}),
        (np.float32, "nan", {"range": (0, 255)}),
        (np.float32, "-3.4028234663852886e+38", {"range": (0, 255)}),
    ],
)
def test_missing_data_stay_missing_and_do_not_spread(source, dtype, mark, settings):
    scene = np.full((8, 10, 3), 90, dtype)
    scene[:3, :4] = float(mark)
    form = {"photometric": "rgb", "extratags": [*place(), (NO_DATA, "s", 0, mark, True)]}
    Path("scenes").mkdir()
    for number in range(2):
        tifffile.imwrite(f"scenes/{number}.tif", scene, **form)
    tifffile.imwrite("stack.tif", np.stack([scene, scene]), metadata={"axes": "TYXS"}, **form)
    output, result = ("out/%d.tif", "out/2.tif") if source == "scenes" else ("out.tif", "out.tif")
    vsr.restore(Network(2, blurs=True, **settings), source, output)
    with tifffile.TiffFile(result) as file:
        np.testing.assert_equal(float(file.pages.first.tags.valueof(NO_DATA)), float(mark))
        values = file.asarray()
    np.testing.assert_allclose(values, np.broadcast_to(scene.repeat(2, 0).repeat(2, 1), values.shape), rtol=1e-5)


def test_a_restored_pixel_does_not_become_the_mark():
    tifffile.imwrite("a.tif", np.ones((8, 8), np.uint8), extratags=[(NO_DATA, "s", 0, "0", True)])
    vsr.restore(torch.zeros_like, "a.tif", "out.tif")
    assert np.unique(tifffile.imread("out.tif")).tolist() == [1]


def write_rgba_frames(opacity):
    frame = np.full((16, 16, 4), [200, 100, 50, 255], np.uint8)
    frame[:, :6] = 0, 0, 0, opacity
    Path("clip").mkdir()
    for number in range(3):
        Image.fromarray(np.roll(frame, number, 1)).save(f"clip/{number}.png")
    return frame


def test_frames_keep_their_alpha_and_hidden_colours_do_not_spread():
    frame = write_rgba_frames(0)
    vsr.restore(Network(blurs=True), "clip", "out/%d.png", start=0.04)
    result = np.asarray(Image.open("out/2.png"))
    np.testing.assert_array_equal(result[..., 3], np.roll(frame, 2, 1)[..., 3])
    assert np.unique(result[result[..., 3] > 0], axis=0).tolist() == [[200, 100, 50, 255]]


@pytest.mark.parametrize("output", ["out.mkv", "out.tif"])
@pytest.mark.parametrize("opacity", [0, 255])
def test_transparent_frames_become_no_video_or_array(output, opacity, caplog):
    write_rgba_frames(opacity)
    if opacity < 255:
        with pytest.raises(ValueError, match=r"expected opaque frames for out.*Name a folder"):
            vsr.restore(Window(), "clip", output)
    else:
        vsr.restore(Window(), "clip", output)
    assert (Path(output).exists(), "alpha" in caplog.text) == (opacity == 255, False)


def test_a_transparent_video_needs_a_stated_pixel_format():
    frame = write_rgba_frames(0)
    with av.open("a.mkv", "w") as container:
        stream = container.add_stream("ffv1", rate=25, width=16, height=16, pix_fmt="bgra")
        container.mux([*stream.encode(av.VideoFrame.from_ndarray(frame, format="rgba")), *stream.encode()])
    with pytest.raises(ValueError, match=r"got transparent parts. Save its frames .* --pix-fmt"):
        vsr.restore(Network(), "a.mkv", "out.mkv")
    assert vsr.restore(Network(), "a.mkv", "out.mkv", pix_fmt="yuv420p").finished
