"""``vsr restore`` on arrays. The networks enlarge by repeating pixels, so NumPy computes what they must give."""

import numpy as np
import pytest
import tifffile
import torch
from file_jobs import preview
from PIL import Image

import vsr
from vsr.cli.main import main
from vsr.interfaces import Network
from vsr.jobs.videos import segments
from vsr.media.source import VideoSource
from vsr.runs.weights.load import build_network

RANDOM = np.random.default_rng(0)


def assert_same_kind_and_close(found, expected, atol=0):
    assert (found.dtype, found.shape) == (expected.dtype, expected.shape)
    np.testing.assert_allclose(found, expected, atol=atol)


@pytest.fixture(autouse=True)
def _short_segments(tmp_path, monkeypatch):
    monkeypatch.setattr(segments, "SEGMENT", 4)
    monkeypatch.chdir(tmp_path)


class Picker(Network):
    """Doubles the size, and returns these bands of its input."""

    def __init__(self, bands, picked, breaks_at=None):
        super().__init__()
        self.num_in_ch = bands
        self.picked = picked
        self.calls = 0
        self.register_buffer("breaks_at", torch.full((100,), breaks_at or 0), persistent=False)

    def forward(self, x):
        self.calls += 1
        if self.calls == self.breaks_at[0]:
            raise KeyboardInterrupt
        return x[:, self.picked].repeat_interleave(2, -1).repeat_interleave(2, -2)


class Previous(Picker):
    """Gives the frame before the centre of its window."""

    temporal, num_frame = "window", 3

    def forward(self, x):
        return super().forward(x[:, 0])


def doubled(array):
    return array.repeat(2, -2).repeat(2, -3)


def test_arrays_of_a_folder_keep_their_format_type_and_range(tmp_path):
    (tmp_path / "in").mkdir()
    values = RANDOM.integers(-1000, 3000, (12, 16, 5))
    np.save("in/a.npy", values.astype(">i2"))
    np.save("in/b.npy", np.asfortranarray(values, np.float64))
    tifffile.imwrite("in/c.tif", values.transpose(2, 0, 1).astype("f4"), photometric="minisblack", planarconfig=2)
    np.save("in/too_high.npy", values + 5000)
    outcome = vsr.restore(Picker(5, [4, 3, 2, 1, 0]), "in", "out", range=(-1000, 3000), compare=True)
    expected = doubled(values[..., ::-1])
    np.testing.assert_array_equal(np.load("out/a.npy"), expected.astype("i2"), strict=True)
    assert_same_kind_and_close(np.load("out/b.npy"), expected.astype("f8"), atol=1e-3)
    planes = expected.transpose(2, 0, 1).astype("f4")
    assert_same_kind_and_close(tifffile.imread("out/c.tif"), planes, atol=1e-3)
    [(failed, reason)] = outcome.failed.items()
    assert (failed.name, "--range 4000 8000" in reason) == ("too_high.npy", True)
    assert "16x12 \N{RIGHTWARDS ARROW} 32x24" in (tmp_path / "out_compared.html").read_text(encoding="utf-8")


def test_four_bands_become_three_from_an_array_or_a_png_with_alpha():
    raw = RANDOM.integers(0, 256, (40, 40, 4), np.uint8)
    np.save("raw.npy", raw)
    Image.fromarray(raw).save("raw.png")
    network = Picker(4, [3, 0, 1])
    vsr.restore(network, "raw.npy", tile=24, tile_overlap=8)
    vsr.restore(network, "raw.npy", "of_array.png")
    vsr.restore(network, "raw.png")
    for result in (np.load("raw_restored.npy"), Image.open("of_array.png"), Image.open("raw_restored.png")):
        np.testing.assert_array_equal(np.asarray(result), doubled(raw[..., [3, 0, 1]]), strict=True)


def test_a_result_that_no_picture_holds_becomes_an_array():
    rgb = RANDOM.integers(0, 256, (8, 8, 3), np.uint8)
    Image.fromarray(rgb).save("a.png")
    vsr.restore(Picker(3, [0, 1, 2, 0, 1]), "a.png", "out", bands=True)
    np.testing.assert_array_equal(np.load("out/a.npy"), doubled(rgb[..., [0, 1, 2, 0, 1]]))
    with pytest.raises(ValueError, match=r"b\.png: expected a name that ends in \.npy or \.tif for 5 bands"):
        raise ValueError(*vsr.restore(Picker(3, [0] * 5), "a.png", "b.png", bands=True).failed.values())


def test_a_network_for_rgb_restores_one_band_of_floats_as_grey():
    clip = RANDOM.random((2, 8, 8, 1), np.float32)
    np.save("clip.npy", clip)
    tifffile.imwrite("one.tif", clip[0, ..., 0])
    vsr.restore(Picker(3, [0, 1, 2]), "clip.npy")
    vsr.restore(Picker(3, [0, 1, 2]), "one.tif")
    assert_same_kind_and_close(np.load("clip_restored.npy"), doubled(clip), atol=1e-6)
    assert_same_kind_and_close(tifffile.imread("one_restored.tif"), doubled(clip)[0, ..., 0], atol=1e-6)


def test_a_clip_array_continues_after_a_stop(tmp_path):
    clip = RANDOM.random((10, 2, 8, 12), np.float32)
    tifffile.imwrite("in.tif", clip, imagej=True, metadata={"axes": "TCYX"})
    with pytest.raises(KeyboardInterrupt):
        vsr.restore(Previous(2, [1, 0], breaks_at=9), "in.tif", "out.tif", padding="replicate")
    assert not (tmp_path / "out.tif").exists()
    network = Previous(2, [1, 0])
    vsr.restore(network, "in.tif", "out.tif", padding="replicate", compare=True)
    expected = clip[[0, *range(9)], ::-1].repeat(2, -1).repeat(2, -2)
    np.testing.assert_array_equal(tifffile.imread("out.tif"), expected, strict=True)
    assert network.calls < len(clip)
    assert not (tmp_path / "out.tif.parts").exists()
    assert (tmp_path / "out_compared.html").exists()


def test_a_folder_of_arrays_is_a_clip_for_a_video_network(tmp_path):
    clip = RANDOM.random((6, 16, 16, 5), np.float32)
    (tmp_path / "in").mkdir()
    for number, frame in enumerate(clip, 8):
        np.save(f"in/{number}.npy", frame)
    expected = doubled(clip[[0, *range(5)]])[..., :3]
    for output in ("out", "all.npy", "film.mkv"):
        vsr.restore(Previous(5, [0, 1, 2]), "in", output, padding="replicate")
    np.testing.assert_array_equal([np.load(f"out/{number}.npy") for number in range(8, 14)], expected)
    np.testing.assert_array_equal(np.load("all.npy"), expected)
    assert VideoSource("film.mkv").frames == 6
    vsr.restore(Picker(5, [0, 1, 2]), "in", "part/%02d.npy", start=0.08, duration=0.08)
    np.testing.assert_array_equal(np.load("part/01.npy"), doubled(clip[2])[..., :3])
    assert preview({"mine": Previous(5, [0, 1, 2, 3])}, ["in"]).exists()

    with pytest.raises(ValueError, match="for results with 4 bands"):
        vsr.restore(Previous(5, [0, 1, 2, 3]), "in", "four.mkv")
    with pytest.raises(ValueError, match="in: expected 4 bands, as Previous takes, got 5"):
        vsr.restore(Previous(4, [0]), "in", "other")


def test_another_range_is_another_job():
    np.save("a.npy", np.full((8, 8), 100, np.uint16))
    for high, expected in ((1000, 100), (2000, 200)):
        vsr.restore(Picker(1, [0]), "a.npy", lq_range=(0, 1000), range=(0, high), overwrite=True)
        assert np.load("a_restored.npy").max() == expected
    vsr.restore(Picker(1, [0]), "a.npy", lq_range=(0, 1000), range=(0, 1), overwrite=True)  # too fine for integers
    assert_same_kind_and_close(np.load("a_restored.npy"), np.full((16, 16), 0.1, np.float32))


def test_the_range_and_the_axes_come_from_the_run_folder(tmp_path):
    option = {"type": "NAFNet", "img_channel": 5, "width": 4, "enc_blk_nums": [1], "dec_blk_nums": [1]}
    network = build_network(option).eval()
    (tmp_path / "run" / "models").mkdir(parents=True)
    torch.save({"params": network.state_dict()}, "run/models/net_g_1.pth")
    (tmp_path / "run" / "options.yml").write_text(
        "name: run\nmodel_type: ImageModel\ncolor: bands\narrays: {range: [0, 4095], axes: chw}\n"
        f"network_g: {option}\ndatasets: {{test: {{type: PairedImageDataset, dataroot_gt: gt, dataroot_lq: lq}}}}\n"
    )
    planes = RANDOM.integers(0, 4096, (5, 16, 16), np.uint16)
    np.save("a.npy", planes)
    with torch.no_grad():
        expected = 4095 * network(torch.from_numpy(planes / 4095).float()[None])[0].clamp(0, 1).numpy()
    assert main(["restore", "a.npy", "b.npy", "--weights", "run", "--precision", "float32"]) == 0
    np.testing.assert_allclose(np.load("b.npy"), expected, atol=0.51)
    np.testing.assert_array_equal(vsr.restore("run", planes), np.load("b.npy"), strict=True)


def test_a_volume_format_is_refused_with_the_way_to_convert_it(tmp_path):
    (tmp_path / "head.nii.gz").write_bytes(b"\x1f\x8b")
    [reason] = vsr.restore(Picker(1, [0]), "head.nii.gz", "out").failed.values()
    assert "nibabel" in reason
