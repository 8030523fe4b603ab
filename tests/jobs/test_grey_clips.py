"""Networks for one channel restore videos and folders of frames. Expected values: the network on tensors."""

import av
import cv2
import numpy as np
import pytest
import torch
from file_jobs import restore_files
from torch import nn
from videos import write_video

import vsr
from vsr.jobs.videos import segments
from vsr.jobs.videos.frame_files import FrameSequence
from vsr.media.source import VideoSource

FRAMES, SIDE = 7, 16


@pytest.fixture(autouse=True)
def _short_segments(monkeypatch, tmp_path, caplog):
    monkeypatch.setattr(segments, "SEGMENT", 4)
    monkeypatch.chdir(tmp_path)
    caplog.set_level("INFO", logger="vsr")


class Negative(nn.Module):
    """Returns the negative of the frame after the centre."""

    num_frame, scale = 3, 1

    def __init__(self, num_in_ch=1):
        super().__init__()
        self.num_in_ch = num_in_ch

    def forward(self, window):
        assert window.shape[2] == self.num_in_ch
        return 1 - window[:, 2]


def noise(*channels, bits=8):
    dtype = np.uint8 if bits == 8 else np.uint16
    return np.random.default_rng(0).integers(2**bits, size=(FRAMES, SIDE, SIDE, *channels), dtype=dtype)


def write_frames(folder, frames, suffix=".png"):
    folder.mkdir()
    for number, frame in enumerate(frames):
        cv2.imwrite(str(folder / f"{number}{suffix}"), frame)
    return folder


def read_frames(folder):
    return np.stack([cv2.imread(str(path), cv2.IMREAD_UNCHANGED) for path in sorted(folder.glob("[!.]*"))])


def write_grey_video(path, frames, pix_fmt):
    pictures = [av.VideoFrame.from_ndarray(frame, format=pix_fmt) for frame in frames]
    write_video(path, pictures, codec="ffv1", pix_fmt=pix_fmt)
    return path


def decoded(path):
    with av.open(str(path)) as video:
        return list(video.decode(video=0))


@pytest.mark.parametrize(("bits", "suffix"), [(8, ".png"), (16, ".png"), (16, ".tif")])
def test_grey_frames_stay_grey_in_their_bits(tmp_path, bits, suffix):
    frames = noise(bits=bits)
    restore_files(Negative(), [write_frames(tmp_path / "in", frames, suffix)], "out")
    result = read_frames(tmp_path / "out")
    assert result.dtype == frames.dtype
    np.testing.assert_array_equal(result[:-1], 2**bits - 1 - frames[1:])


@pytest.mark.parametrize(("bits", "pix_fmt"), [(8, "gray"), (10, "gray10le"), (16, "gray16le")])
def test_a_lossless_video_keeps_its_grey_format(tmp_path, bits, pix_fmt):
    frames = noise(bits=bits)
    source = write_grey_video(tmp_path / "in.mkv", frames, pix_fmt)
    restore_files(Negative(), [source], "out.mkv", then=[Negative()], lossless=True)
    result = decoded("out.mkv")
    assert result[0].format.name == pix_fmt
    np.testing.assert_array_equal([frame.to_ndarray() for frame in result[:-2]], frames[2:])


def test_other_outputs_keep_the_bits_that_they_can(tmp_path, caplog):
    frames = noise(bits=16)
    source = write_grey_video(tmp_path / "in.mkv", frames, "gray16le")
    for output in ("out.mp4", "out.npy", "out/%d.png"):
        restore_files(Negative(), [source], output)
    assert decoded("out.mp4")[0].format.name == "yuv420p10le"
    assert "16 bits become 10" in caplog.text
    np.testing.assert_array_equal(np.load("out.npy")[:-1], 65535 - frames[1:, ..., None])
    np.testing.assert_array_equal(read_frames(tmp_path / "out")[:-1], 65535 - frames[1:])


def test_grey_that_is_stored_as_yuv_is_restored_once(tmp_path, caplog):
    write_video(tmp_path / "in.mp4", list(noise(1).repeat(3, axis=3)))
    restore_files(Negative(), ["in.mp4"], "out/%d.png")
    frames = np.stack(list(VideoSource("in.mp4").read()))
    np.testing.assert_allclose(read_frames(tmp_path / "out")[:-1], 255 - frames[1:], atol=1)
    assert "each channel" not in caplog.text


@pytest.mark.parametrize("channels", [(1,), (1, 1), (3, 1), (1, 3)])
def test_colours_that_follow_grey_frames_are_restored_channel_by_channel(tmp_path, caplog, channels):
    frames = noise(3)
    frames[:2] = frames[:2, ..., :1]
    first, *then = map(Negative, channels)
    restore_files(first, [write_frames(tmp_path / "in", frames)], "out", then=then)
    expected = frames[2:] if then else 255 - frames[1:]
    known = range(2, len(expected))  # the results of grey frames are grey
    np.testing.assert_array_equal(read_frames(tmp_path / "out")[known], expected[known])
    assert caplog.text.count("restores each channel of a colour clip separately") == 1


@pytest.mark.parametrize(
    ("option", "exact"),
    [({"type": "LKVSR", "num_frame": 3, "scale": 1}, False), ({"type": "GatedLKVSR", "num_decoder_block": 1}, True)],
)
def test_each_channel_has_its_own_features_and_states(tmp_path, option, exact):
    torch.manual_seed(0)
    network = vsr.build_network({**option, "num_in_ch": 1, "num_feat": 16, "num_block": 1}).eval()
    network.takes_photos = False
    for parameter in network.parameters():
        parameter.data += 0.02 * torch.randn_like(parameter)
    frames = noise(3)
    restore_files(network, [write_frames(tmp_path / "in", frames)], "out", exact=exact, chunk=3 * exact)
    planes = [vsr.restore(network, plane[:, None]) for plane in torch.from_numpy(frames).unbind(3)]
    expected = 255 * torch.cat(planes, 1).clamp(0, 1).permute(0, 2, 3, 1)
    np.testing.assert_allclose(read_frames(tmp_path / "out"), expected, atol=0.51)


def test_a_stopped_job_resumes(tmp_path, monkeypatch):
    frames = noise(bits=16)
    source = write_frames(tmp_path / "in", frames)
    write, written = FrameSequence.write, []

    def fail_once(sink, segment, pictures):
        written.append(segment.start)
        if written == [0, 4]:
            raise OSError("stopped")
        write(sink, segment, pictures)

    monkeypatch.setattr(FrameSequence, "write", fail_once)
    with pytest.raises(OSError, match="stopped"):
        restore_files(Negative(), [source], "out")
    restore_files(Negative(), [source], "out")
    assert written == [0, 4, 4]
    np.testing.assert_array_equal(read_frames(tmp_path / "out")[:-1], 65535 - frames[1:])
