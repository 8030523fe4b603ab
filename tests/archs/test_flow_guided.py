"""EDVR with flow_guided: its flow finds known motion in noise, it aligns untrained, and its weights are recognised."""

import copy
import logging

import pytest
import skimage.data
import torch
import torch.nn.functional as F

import vsr
from vsr.archs.edvr import EDVR, GuidedPCDAlignment
from vsr.archs.matching_flow import matching_flow, shifted_copies
from vsr.archs.memory_edvr import MemoryEDVR
from vsr.config import OffsetWatchOptions
from vsr.inference.export import export_onnx
from vsr.inference.shortcuts import FeatureCache
from vsr.models.step.offset_watch import OffsetWatch
from vsr.ops import accelerated
from vsr.ops.deform_conv import ModulatedDeformConv2dPack
from vsr.ops.warp import flow_warp
from vsr.weights.fill import fill

SMALL = {"num_feat": 8, "num_frame": 3, "deformable_groups": 2, "num_extract_block": 1, "num_reconstruct_block": 1}
FORMS = {
    "plain": {},
    "hr_in": {"hr_in": True, "with_predeblur": True},
    "bands": {"num_in_ch": 5, "num_out_ch": 5, "with_predeblur": True, "with_tsa": False, "center_frame_idx": 0},
}
PHOTO = torch.from_numpy(skimage.data.astronaut()).permute(2, 0, 1)[None] / 255


def crop(side, x=0.0, y=0.0, *, reduction=4):
    """Return a reduced crop whose content has moved by (x, y) of its own pixels: that is the flow to it."""
    top, left = round(100 - y * reduction), round(160 - x * reduction)
    return F.avg_pool2d(PHOTO[..., top : top + side * reduction, left : left + side * reduction], reduction)


def noisy(frames):
    return frames + 20 / 255 * torch.randn_like(frames)


def error(flow, x, y):
    return (flow - torch.tensor([x, y]).view(2, 1, 1)).norm(dim=1).mean()


def guided(kind=EDVR, **arguments):
    torch.manual_seed(0)
    return kind(**(SMALL | arguments), flow_guided=True)


def window(network, side=32):
    clip = torch.cat([crop(side, 3 * i, -2 * i) for i in (-1, 0, 1)])
    return clip.repeat(1, 2, 1, 1)[None, :, : network.num_in_ch]


@pytest.fixture(autouse=True)
def seeded():
    torch.manual_seed(0)


@pytest.mark.parametrize(
    ("side", "x", "y"), [(16, 1.25, -0.5), (16, -4, 3), (24, 5, 4.75), (32, -10, 9.5), (48, 0, 14)]
)
def test_the_flow_finds_a_pan_in_small_noisy_crops(side, x, y):
    flow = matching_flow(noisy(crop(side).repeat(8, 1, 1, 1)), noisy(crop(side, x, y).repeat(8, 1, 1, 1)))
    assert error(flow, x, y) < 0.3


def test_the_flow_follows_two_parts_that_move_differently():
    other = torch.cat((crop(64, 0, 6)[..., :32], crop(64, 0, -3)[..., 32:]), -1)
    flow = matching_flow(noisy(crop(64)), noisy(other))
    assert error(flow[..., :16], 0, 6) < 0.4
    assert error(flow[..., 48:], 0, -3) < 0.4


@pytest.mark.parametrize("dtype", [torch.float16, torch.bfloat16])
def test_the_flow_is_exact_in_half_precision_and_has_no_gradient(dtype):
    with torch.autocast("cpu", dtype):
        flow = matching_flow(crop(32).to(dtype).requires_grad_(), crop(32, 7.5, -2).to(dtype))
    assert (flow.dtype, flow.requires_grad) == (torch.float32, False)
    assert error(flow, 7.5, -2) < 0.1


@pytest.mark.parametrize(
    "frame", [torch.zeros(1, 1, 4, 4), torch.ones(1, 3, 8, 40), torch.ones(32, 32).triu()[None, None]]
)
def test_flat_frames_and_clean_edges_that_stand_still_stay_as_they_are(frame):
    assert (flow_warp(frame, matching_flow(frame, frame), padding_mode="border") - frame).abs().mean() < 0.01


def test_a_flow_moves_every_tap_of_a_deformable_layer():
    layer, x = ModulatedDeformConv2dPack(4, 4, 3, padding=1, deform_groups=2), torch.rand(1, 4, 12, 12)
    flow = torch.tensor([2.0, -1.0]).view(1, 2, 1, 1).expand(1, 2, 12, 12)
    torch.testing.assert_close(layer(x, flow=flow)[..., 1:, :-2], layer(x)[..., :-1, 2:])


@pytest.mark.parametrize("reduction", [1, 4])
def test_untrained_pcd_returns_the_features_of_the_reference_for_a_moved_neighbour(reduction):
    def pyramid(x, y):
        frame = crop(32 * reduction, x * reduction, y * reduction, reduction=4 // reduction)
        return [*(F.avg_pool2d(frame, reduction * 2**i) for i in range(3)), frame]

    reference, neighbour = pyramid(0, 0), pyramid(5, -8)
    aligned = GuidedPCDAlignment(num_feat=3, deformable_groups=1, reduction=reduction)(neighbour, reference)
    before, after = ((x - reference[0])[..., 9:, :-6].std() for x in (neighbour[0], aligned))
    assert after < 0.1 * before


@pytest.mark.parametrize("form", FORMS)
def test_cached_features_and_fast_paths_give_the_written_result(form, caplog):
    network = guided(**FORMS[form]).eval()
    x, fast = window(network), accelerated(network)
    with torch.no_grad(), caplog.at_level(logging.DEBUG, "vsr.ops"):
        torch.testing.assert_close(FeatureCache(fast)(x), network(x))
    assert "_align" not in caplog.text  # it has not stepped back


@pytest.mark.slow
@pytest.mark.parametrize(("kind", "dtype"), [(EDVR, torch.float16), (MemoryEDVR, torch.bfloat16)])
def test_half_precision_gives_the_same_picture(kind, dtype):
    network = guided(kind).eval()
    x = window(network, 12)
    with torch.no_grad():
        torch.testing.assert_close(copy.deepcopy(network).to(dtype)(x.to(dtype)).float(), network(x), atol=0.02, rtol=0)


@pytest.mark.slow
def test_tiles_of_frames_of_any_size_give_nearly_the_whole_result():
    network = guided()
    clip = window(network, 64)[0, ..., :45, :62]
    whole, tiled = vsr.restore(network, clip), vsr.restore(network, clip, tile=40, tile_overlap=16)
    assert whole.shape == (3, 3, 180, 248)
    assert (whole - tiled).abs().mean() < 1e-3


def test_the_offset_watch_sees_only_the_learned_offsets():
    network = guided()
    watch = OffsetWatch(network, OffsetWatchOptions(limit=0.01))
    network(window(network)).sum().backward()
    assert [float(mean) for mean in watch.read(1)[0].values()] == [0] * 4
    assert all(parameter.grad is not None for parameter in network.parameters())


@pytest.mark.parametrize("form", ["plain", "hr_in"])
def test_guided_weights_are_detected(form, tmp_path):
    network = guided(**FORMS[form]).eval()
    torch.save({"params": network.state_dict()}, tmp_path / "a.pth")
    x = window(network)
    assert torch.equal(vsr.load_network(tmp_path / "a.pth")(x), network(x))


@pytest.mark.parametrize("was_guided", [False, True])
def test_weights_of_the_other_kind_are_refused_or_warned_of(was_guided, caplog):
    caplog.set_level("INFO")
    weights = EDVR(**SMALL, flow_guided=was_guided).state_dict()
    other = EDVR(**SMALL, flow_guided=not was_guided)
    text = f"trained with flow_guided: {str(was_guided).lower()}"
    with pytest.raises(ValueError, match=text):
        fill(other, weights, source="a.pth")
    fill(other, weights, source="a.pth", strict=False)
    assert text in caplog.text


def test_the_second_stage_takes_the_whole_alignment_of_the_first(caplog):
    first = guided(with_tsa=False).state_dict()
    loaded = fill(guided(), first, source="a.pth", strict=False).keys()
    assert loaded == {name for name in first if not name.startswith("fusion.")}
    assert "flow_guided" not in caplog.text


def test_a_flow_without_pcd_is_refused():
    with pytest.raises(ValueError, match="flow_guided: expected with_pcd: true"):
        MemoryEDVR(**SMALL, with_pcd=False, flow_guided=True)


@pytest.mark.parametrize(("channels", "frames", "scale"), [(1, 3, 3), (2, 5, 2), (4, 5, 2), (9, 3, 1), (12, 3, 2)])
def test_lkvsr_takes_any_number_of_channels_and_is_detected(channels, frames, scale, tmp_path):
    option = {"type": "LKVSR", "num_feat": 4, "num_block": 1, "num_frame": frames, "scale": scale}
    network = vsr.build_network(option | {"num_in_ch": channels})
    torch.save(network.state_dict(), tmp_path / "a.pth")
    x = torch.rand(1, frames, channels, 9, 7)
    assert network(x).shape == (1, channels, 9 * scale, 7 * scale)
    assert torch.equal(vsr.load_network(tmp_path / "a.pth")(x), network(x))


@pytest.mark.slow
def test_shifted_copies_can_be_traced_for_any_size():
    class Shifts(torch.nn.Module):
        def forward(self, image):
            return shifted_copies(image, 1, 2)

    any_size = {2: torch.export.Dim.DYNAMIC, 3: torch.export.Dim.DYNAMIC}
    program = torch.export.export(Shifts(), (torch.rand(1, 1, 8, 10),), dynamic_shapes=[any_size])
    image = torch.rand(1, 1, 12, 9)
    assert torch.equal(program.module()(image), Shifts()(image))


@pytest.mark.slow
@pytest.mark.long
def test_a_guided_network_becomes_an_onnx_model_for_any_size(tmp_path):
    onnxruntime = pytest.importorskip("onnxruntime")
    network = guided().eval()
    export_onnx(network, tmp_path / "a.onnx", (32, 64), dynamic=["size"])
    session = onnxruntime.InferenceSession(str(tmp_path / "a.onnx"), providers=["CPUExecutionProvider"])
    x = window(network, 40)
    (found,) = session.run(None, {session.get_inputs()[0].name: x.numpy()})
    torch.testing.assert_close(torch.from_numpy(found), network(x), atol=1e-5, rtol=0)


@pytest.mark.slow
@pytest.mark.long
def test_a_guided_network_becomes_an_onnx_model_in_half_precision(tmp_path):
    pytest.importorskip("onnxruntime")
    report = export_onnx(guided().eval(), tmp_path / "a.onnx", (16, 16), precision="float16")
    assert report.checked_by.startswith("onnxruntime")
