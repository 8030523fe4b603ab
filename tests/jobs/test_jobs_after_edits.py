"""A harmless edit of a network of vsr lets a job continue; an edit that changes the output starts it again."""

import copy
import gc
import inspect
import json
import sys
import textwrap
import types

import numpy as np
import pytest
import torch
from doubling import photo
from file_jobs import restore_files
from torch import nn
from videos import counting, write_video

import vsr
from vsr.archs import edvr, local, nafnet
from vsr.archs.blocks import ResidualBlockNoBN
from vsr.inference import RunMode, describe_network
from vsr.inference.identity import identity_of
from vsr.jobs import array_clips, clips, video
from vsr.jobs.job import RestoreJob
from vsr.jobs.job_probe import JobProbe
from vsr.jobs.output_folder import RECORD
from vsr.registry import NETWORKS

SMALL = {"num_feat": 8, "num_frame": 3, "deformable_groups": 1, "num_extract_block": 1, "num_reconstruct_block": 1}
HARMLESS = {
    "a split line": ("    return F.leaky_relu(x, 0.1)", "    slope = 0.1\n    return F.leaky_relu(x, slope)"),
    "a new attribute": (
        "        self.temporal_attn1 =",
        "        self.width = num_feat\n        self.temporal_attn1 =",
    ),
    "a new layer": ("        self.temporal_attn1 =", "        self.act = nn.ReLU()\n        self.temporal_attn1 ="),
    "a renamed class": ("TSAFusion", "AttentionFusion"),
    "a renamed attribute": ("self.with_predeblur", "self.deblurs"),
}
HARMFUL = ("F.leaky_relu(x, 0.1)", "F.leaky_relu(x, 0.5)")


@pytest.fixture(autouse=True)
def _short_segments(monkeypatch, tmp_path, caplog):
    monkeypatch.setattr(clips, "SEGMENT", 2)
    monkeypatch.chdir(tmp_path)
    caplog.set_level("INFO", logger="vsr")


@pytest.fixture
def edited(monkeypatch):
    """Return a function that replaces a text in edvr.py, and returns the EDVR of the edited file."""
    source = inspect.getsource(edvr).replace("@NETWORKS.register", "")

    def edit(old, new):
        assert old in source
        module = types.ModuleType(edvr.__name__)
        monkeypatch.setitem(sys.modules, edvr.__name__, module)
        exec(source.replace(old, new), vars(module))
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


def is_restored_again(network, folder):
    before = (folder / "out.mp4").stat()
    vsr.restore(network, "in.mp4", "out.mp4", overwrite=True)
    after = (folder / "out.mp4").stat()
    return (before.st_ino, before.st_mtime_ns) != (after.st_ino, after.st_mtime_ns)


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


@pytest.mark.parametrize("edit", HARMLESS.values(), ids=HARMLESS)
def test_a_harmless_edit_keeps_the_identity_and_the_probe(edited, edit):
    before = RestoreJob.of(built(edvr.EDVR)).clip_hash
    identity_of_subclass = identity_of(built(subclass(edvr.EDVR, 1)))
    kind = edited(*edit)
    after = RestoreJob.of(built(kind)).clip_hash
    assert after.probe.code != before.probe.code
    assert after.matches(before.value, before.probe.stored())
    assert identity_of(built(subclass(kind, 1))) == identity_of_subclass


def test_an_edit_that_changes_the_output_matches_no_record(edited):
    before = RestoreJob.of(built(edvr.EDVR)).clip_hash
    after = RestoreJob.of(built(edited(*HARMFUL))).clip_hash
    assert not after.matches(before.value, before.probe.stored())


def test_only_an_edit_that_changes_the_output_restores_a_video_again(edited, tmp_path, caplog):
    vsr.restore(built(edvr.EDVR), write_video(tmp_path / "in.mp4", counting(1)), "out.mp4")
    assert not is_restored_again(built(edited(*HARMLESS["a split line"])), tmp_path)
    assert is_restored_again(built(edited(*HARMFUL)), tmp_path)
    assert "the network was edited and gives another output" in caplog.text
    assert not is_restored_again(built(edited(*HARMFUL)), tmp_path)


@pytest.mark.slow
@pytest.mark.parametrize(("sink", "output"), [(video.Segments, "out.mp4"), (array_clips.ArraySegments, "out.npy")])
def test_a_stopped_job_continues_only_with_the_same_output(edited, monkeypatch, tmp_path, sink, output):
    source = write_video(tmp_path / "in.mp4", counting(4))
    write = sink.write

    def first_frame_written_by(network):
        written = []

        def write_and_stop(self, segment, frames):
            write(self, segment, frames)
            written.append(segment.start)
            raise KeyboardInterrupt

        monkeypatch.setattr(sink, "write", write_and_stop)
        with pytest.raises(KeyboardInterrupt):
            vsr.restore(network, source, output)
        gc.collect()  # the traceback holds the lock of the segment
        return written[0]

    assert first_frame_written_by(built(edvr.EDVR)) == 0
    assert first_frame_written_by(built(edited(*HARMFUL))) == 0
    assert first_frame_written_by(built(edited(*HARMLESS["a split line"]))) == 2


def test_an_edit_of_a_subclass_and_another_argument_change_the_identity():
    assert identity_of(built(subclass(edvr.EDVR, 1))) != identity_of(built(subclass(edvr.EDVR, 2)))
    assert identity_of(built(edvr.EDVR)) != identity_of(built(edvr.EDVR, center_frame_idx=0))
    assert identity_of(built(edvr.EDVR)) == identity_of(built(edvr.EDVR, scale=4, center_frame_idx=1, with_tsa=True))


def test_a_hook_or_a_function_of_the_user_changes_the_identity():
    hooked, patched = built(edvr.EDVR), built(edvr.EDVR)
    hooked.conv_last.register_forward_hook(lambda _, __, out: 2 * out)
    patched.conv_last.forward = lambda x: x[:, :3]
    assert len({identity_of(network) for network in (built(edvr.EDVR), hooked, patched)}) == 3


def test_the_identity_does_not_depend_on_other_networks():
    option = {"type": "GatedLKVSR", "num_feat": 16, "num_block": 0}
    network = NETWORKS.build(option)
    alone = identity_of(network), JobProbe.of([network]).code
    other = NETWORKS.build(option)
    other.subpixels.bias.data += 1
    assert (identity_of(network), JobProbe.of([network]).code) == alone


def test_a_setting_that_the_small_input_does_not_show_is_compared():
    network = NETWORKS.build({"type": "RelayLKVSR", "num_feat": 16, "num_block": 0, "period": 8})
    stored = JobProbe.of([network]).stored()
    network.period = 16
    assert JobProbe.of([network]).stored()["outputs"] == stored["outputs"]
    assert not JobProbe.of([network]).agrees_with(stored)


def test_outputs_agree_within_rounding_and_a_damaged_probe_does_not(caplog):
    network = filled(Blocks())
    stored = JobProbe.of([network]).stored() | {"code": "another"}
    rounded = [[value * (1 + 1e-6) for value in output] for output in stored["outputs"]]
    assert JobProbe.of([network]).agrees_with(stored | {"outputs": rounded})
    assert "the network was edited, but gives the same output" in caplog.text
    for damaged in (None, {}, [], stored | {"outputs": None}, stored | {"outputs": [[]]}):
        assert not JobProbe.of([network]).agrees_with(damaged)


def test_the_probe_changes_neither_the_network_nor_the_random_numbers():
    network = nn.Sequential(Blocks(), nn.BatchNorm2d(3), nn.Dropout()).half()
    calls = []
    network.register_forward_hook(lambda *_: calls.append(1))
    weights = copy.deepcopy(network.state_dict())
    random_state = torch.get_rng_state()
    assert JobProbe.of([network]).stored()["outputs"]
    assert (network.training, calls) == (True, [])
    assert torch.equal(torch.get_rng_state(), random_state)
    torch.testing.assert_close(network.state_dict(), weights, rtol=0, atol=0)


def test_the_probe_is_recorded_once_for_all_files(tmp_path):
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


@pytest.mark.parametrize(
    ("module", "name", "old", "new"),
    [
        (nafnet, "NAFNet", "-height % multiple))", "-height % multiple), mode='reflect')"),
        (local, "LocalAvgPool2d", 'mode="replicate"', 'mode="constant"'),
    ],
    ids=["padding", "local pooling"],
)
def test_an_edit_that_a_small_square_does_not_show_matches_no_record(monkeypatch, module, name, old, new):
    network = filled(nafnet.NAFNetLocal(width=4, enc_blk_nums=[1], dec_blk_nums=[1], train_size=[1, 3, 64, 64]))
    stored = JobProbe.of([network]).stored()

    kind = getattr(module, name)
    source = textwrap.dedent(inspect.getsource(kind.forward))
    assert old in source
    defined = {}
    exec(source.replace(old, new), vars(module), defined)
    monkeypatch.setattr(kind, "forward", defined["forward"])
    assert not JobProbe.of([network]).agrees_with(stored)


def test_a_network_that_refuses_odd_sides_has_a_probe():
    assert JobProbe.of([nn.Sequential(Blocks(), nn.PixelUnshuffle(2))]).stored()["outputs"]


def test_a_buffer_that_is_not_saved_is_compared():
    network = NETWORKS.build({"type": "EDSR", "num_feat": 4, "num_block": 1})
    stored = JobProbe.of([network]).stored()
    network.mean.zero_()
    assert not JobProbe.of([network]).agrees_with(stored)
