"""After an edit of a network, the earlier results of a job count only with --keep."""

import copy
import gc
import inspect
import json
import sys
import types

import numpy as np
import pytest
import torch
from doubling import photo
from file_jobs import restore_files
from torch import nn
from videos import counting, write_video

import vsr
from vsr.archs import edvr
from vsr.archs.blocks import ResidualBlockNoBN
from vsr.inference import RunMode, describe_network
from vsr.inference.identity import identity_of
from vsr.jobs import job_hash
from vsr.jobs.job_hash import JobRecord
from vsr.jobs.output_folder import RECORD
from vsr.jobs.videos import segments, stacks, video_files
from vsr.registry import NETWORKS
from vsr.utils import source_files

SMALL = {"num_feat": 8, "num_frame": 3, "deformable_groups": 1, "num_extract_block": 1, "num_reconstruct_block": 1}
COMMENT = ("    return F.leaky_relu(x, 0.1)", "    return F.leaky_relu(x, 0.1)  # as published")
HARMLESS = ("    return F.leaky_relu(x, 0.1)", "    slope = 0.1\n    return F.leaky_relu(x, slope)")
HARMFUL = ("F.leaky_relu(x, 0.1)", "F.leaky_relu(x, 0.5)")


@pytest.fixture(autouse=True)
def _short_segments(monkeypatch, tmp_path, caplog):
    monkeypatch.setattr(segments, "SEGMENT", 2)
    monkeypatch.chdir(tmp_path)
    caplog.set_level("INFO", logger="vsr")


@pytest.fixture
def edited(monkeypatch):
    """Return a function that replaces a text in edvr.py, and returns the EDVR of the edited file."""
    source = inspect.getsource(edvr).replace("@NETWORKS.register", "")
    text_of = source_files.text_of

    def edit(old, new):
        assert old in source
        module = types.ModuleType(edvr.__name__)
        monkeypatch.setitem(sys.modules, edvr.__name__, module)
        exec(source.replace(old, new), vars(module))
        module.__file__ = edvr.__file__
        monkeypatch.setattr(source_files, "text_of", lambda name, path: text_of(name, path).replace(old, new))
        return module.EDVR

    return edit


def filled(network):
    """Give a network weights that are the same on every machine."""
    numbers = np.random.RandomState(0)
    for parameter in network.parameters():
        parameter.data.copy_(torch.from_numpy(numbers.uniform(-0.1, 0.1, parameter.shape)))
    return network


def built(kind, **arguments):
    return filled(kind(**SMALL, **arguments))


def subclass(base, gain):
    class Mine(base):
        def reconstruct(self, pyramid, center):
            return gain * super().reconstruct(pyramid, center)

    return Mine


class Blocks(nn.Module):
    def __init__(self):
        super().__init__()
        self.block = ResidualBlockNoBN(3)

    def forward(self, x):
        return self.block(x)


def record(network):
    return JobRecord([network], keep=False)


def test_an_edit_is_refused_until_the_user_decides(edited, tmp_path):
    vsr.restore(built(edvr.EDVR), write_video(tmp_path / "in.mp4", counting(1)), "out.mp4")
    first = (tmp_path / "out.mp4").read_bytes()
    vsr.restore(built(edited(*COMMENT)), "in.mp4", "out.mp4")
    with pytest.raises(ValueError, match=r"(?s)vsr\.archs\.edvr\.\w+ was edited.*--overwrite.*--keep"):
        vsr.restore(built(edited(*HARMLESS)), "in.mp4", "out.mp4")
    vsr.restore(built(edited(*HARMFUL)), "in.mp4", "out.mp4", keep=True)
    vsr.restore(built(edited(*HARMFUL)), "in.mp4", "out.mp4")  # the record has the decision
    assert (tmp_path / "out.mp4").read_bytes() == first
    vsr.restore(built(edited("F.leaky_relu(x, 0.1)", "F.relu(x)")), "in.mp4", "out.mp4", overwrite=True, keep=True)
    assert (tmp_path / "out.mp4").read_bytes() != first


def test_after_an_update_of_vsr_the_output_decides(edited, monkeypatch):
    stored = record(built(edvr.EDVR)).stored
    monkeypatch.setattr(job_hash, "__version__", "9.0")
    assert record(built(edited(*HARMLESS))).edits(stored) == ""
    assert "computes something else" in record(built(edited(*HARMFUL))).edits(stored)


def test_the_output_shows_a_changed_variable():
    assert record(built(subclass(edvr.EDVR, 1))).edits(record(built(subclass(edvr.EDVR, 2))).stored)


def test_what_a_network_counts_while_it_runs_is_no_edit():
    class Counting(Blocks):
        calls = 0

        def forward(self, x):
            self.calls += 1
            return super().forward(x)

    network = Counting()
    stored = record(network).stored
    network(torch.rand(1, 3, 4, 4))
    assert record(network).edits(stored) == ""


@pytest.mark.slow
@pytest.mark.parametrize(("sink", "output"), [(video_files.Segments, "out.mp4"), (stacks.ArraySegments, "out.npy")])
@pytest.mark.long_except("Segments-*")
def test_a_stopped_job_continues_only_with_the_same_output(edited, monkeypatch, tmp_path, sink, output):
    source = write_video(tmp_path / "in.mp4", counting(4))
    write = sink.write

    def first_frame_written_by(network, **flags):
        written = []

        def write_and_stop(self, segment, frames):
            write(self, segment, frames)
            written.append(segment.start)
            raise KeyboardInterrupt

        monkeypatch.setattr(sink, "write", write_and_stop)
        with pytest.raises(KeyboardInterrupt):
            vsr.restore(network, source, output, **flags)
        gc.collect()  # the traceback holds the lock of the segment
        return written[0]

    assert first_frame_written_by(built(edvr.EDVR)) == 0
    assert first_frame_written_by(built(edited(*HARMFUL))) == 0
    assert first_frame_written_by(built(edited(*HARMLESS)), keep=True) == 2


def test_another_argument_changes_the_identity():
    assert identity_of(built(edvr.EDVR)) != identity_of(built(edvr.EDVR, center_frame_idx=0))
    assert identity_of(built(edvr.EDVR)) == identity_of(built(edvr.EDVR, scale=4, center_frame_idx=1, with_tsa=True))


def test_a_hook_or_a_function_of_the_user_changes_the_identity():
    hooked, patched = built(edvr.EDVR), built(edvr.EDVR)
    hooked.conv_last.register_forward_hook(lambda _, __, out: 2 * out)
    patched.conv_last.forward = lambda x: x[:, :3]
    assert len({record(network).digest for network in (built(edvr.EDVR), hooked, patched)}) == 3
    assert identity_of(built(edvr.EDVR)) not in (identity_of(hooked), identity_of(patched))


def test_the_identity_does_not_depend_on_other_networks():
    option = {"type": "GatedLKVSR", "num_feat": 16, "num_block": 0}
    network = NETWORKS.build(option)
    alone = identity_of(network), record(network).digest
    other = NETWORKS.build(option)
    other.subpixels.bias.data += 1
    assert (identity_of(network), record(network).digest) == alone


def test_a_setting_that_the_small_input_does_not_show_is_compared():
    network = NETWORKS.build({"type": "RelayLKVSR", "num_feat": 16, "num_block": 0, "period": 8})
    stored = record(network).stored
    network.period = 16
    assert record(network).stored["output"] == stored["output"]
    assert record(network).edits(stored)


def test_the_record_changes_neither_the_network_nor_the_random_numbers():
    network = nn.Sequential(Blocks(), nn.BatchNorm2d(3), nn.Dropout()).half()
    calls = []
    network.register_forward_hook(lambda *_: calls.append(1))
    weights = copy.deepcopy(network.state_dict())
    random_state = torch.get_rng_state()
    assert record(network).stored["output"]["readings"]
    assert (network.training, calls) == (True, [])
    assert torch.equal(torch.get_rng_state(), random_state)
    torch.testing.assert_close(network.state_dict(), weights, rtol=0, atol=0)


def test_the_record_is_stored_once_for_all_files(tmp_path):
    photos = [photo(tmp_path / f"{name}.png", 100) for name in "ab"]
    restore_files(filled(Blocks()), photos, "out")
    lines = map(json.loads, (tmp_path / "out" / RECORD).read_text().splitlines())
    assert sorted(line["file"] for line in lines) == ["", "a.png", "b.png"]


@pytest.mark.parametrize(("added", "mode"), [("", RunMode.CACHED_WINDOWS), (".clamp(0, 1)", RunMode.CALLED)])
def test_an_edit_of_forward_takes_effect_in_place_of_the_cached_features(edited, added, mode):
    kind = edited("**for_reconstruct)", f"**for_reconstruct){added}")
    assert describe_network(built(kind)).mode is mode


@pytest.mark.parametrize("change", ["x = x * 0.5", "x *= 0.5", "x = x.flip(1)", "self.fusion.center_frame_idx = 0"])
def test_an_edit_of_forward_that_small_frames_do_not_show_takes_effect(edited, change):
    check = "        check_windows(self, x)\n"
    network = built(edited(check, f"{check}        if x.shape[-1] >= 32:\n            {change}\n"), scale=2).eval()
    assert describe_network(network).mode is RunMode.CACHED_WINDOWS
    clip = torch.rand(3, 3, 4, 32)
    restored = vsr.restore(network, clip)[1]
    with torch.no_grad():
        torch.testing.assert_close(restored, network(clip[None].clone())[0])


def test_a_print_in_forward_runs_for_every_window(edited, capsys):
    check = "        check_windows(self, x)\n"
    vsr.restore(built(edited(check, f"{check}        print(x.shape[-1])\n")), torch.rand(4, 3, 4, 8))
    assert capsys.readouterr().out.split().count("8") == 4


def test_a_buffer_that_is_not_saved_is_compared():
    network = NETWORKS.build({"type": "EDSR", "num_feat": 4, "num_block": 1})
    stored = record(network).stored
    network.mean.zero_()
    assert record(network).edits(stored)
