"""The wiring of the memory networks: which frames a memory gets, where its query comes from, and where its read goes.

These networks have no authors' code. The expected values follow docs/memory-edvr.md, docs/prediction.md and the
equations of end-to-end memory networks (Sukhbaatar et al., 2015). They are computed for one frame at a time, and
compared with what hooks see in a pass over the whole window.
"""

import itertools
import math
from types import SimpleNamespace

import pytest
import torch
import torch.nn.functional as F
from torch import nn
from torch.testing import assert_close

from vsr.registry import NETWORKS

BATCH = 2
FRAMES = 5


@pytest.fixture(autouse=True)
def _without_gradients():
    with torch.no_grad():
        yield


def build(option):
    """Build a network in float64 with random weights: a new memory has no effect, and a new PCD moves nothing."""
    torch.manual_seed(0)
    network = NETWORKS.build(option).double().eval()
    for parameter in network.parameters():
        inputs = parameter[0].numel() if parameter.dim() > 1 else 4
        nn.init.normal_(parameter, std=inputs**-0.5)
    return network


def window(height, width):
    return torch.rand(BATCH, FRAMES, 3, height, width, dtype=torch.float64, generator=torch.Generator().manual_seed(1))


def watch(module, *inputs, **arguments):
    """Call a module; return the inputs and the output of each submodule that ran, by name. The module's name is ''."""
    calls = {}

    def recorder(name):
        def record(_, given, output):
            calls[name] = SimpleNamespace(inputs=given, output=output)

        return record

    hooks = [part.register_forward_hook(recorder(name)) for name, part in module.named_modules()]
    module(*inputs, **arguments)
    for hook in hooks:
        hook.remove()
    return calls


def for_each_frame(function, frames):
    """Apply a function of (b, c, h, w) to each of the frames (b, t, c, h, w)."""
    return torch.stack([function(frame) for frame in frames.unbind(1)], 1)


def plain_read(kind, query, keys, values, *, scale, crop=0, per_sentence=False):
    """Read by comparing every position p of the query with every position n of every slot t.

    Returns:
        The read (b, c, h, w), and the weights of the slots: (b, t) for pixsim, else (b, t, h, w).
    """
    size = query.shape[-2:]
    query, keys, values = query.flatten(2), keys.flatten(3), values.flatten(3)
    logits = scale * torch.einsum("bcp,btcn->bptn", query, keys)
    if kind == "pixsim":
        weights = torch.einsum("bptp->bt", logits).div(size.numel()).softmax(1)
        return torch.einsum("bt,btcp->bcp", weights, values).unflatten(2, size), weights
    if kind == "pixwise":
        places = torch.cartesian_prod(torch.arange(size[0]), torch.arange(size[1]))
        distances = (places[:, None] - places).abs().amax(2)
        logits = logits.masked_fill(distances[:, None] > crop // 2, -math.inf)
    if per_sentence:  # each frame is searched alone; the frames then compete as in pixwise with crop 0
        weights = logits.softmax(3) * torch.einsum("bptp->bpt", logits).softmax(2)[..., None]
    else:
        weights = logits.flatten(2).softmax(2).view_as(logits)
    read = torch.einsum("bptn,btcn->bcp", weights, values)
    return read.unflatten(2, size), weights.sum(3).transpose(1, 2).unflatten(2, size)


# ---- MemoryEDVR ---------------------------------------------------------------------------------

SMALL_EDVR = {
    "type": "MemoryEDVR", "num_feat": 4, "num_frame": FRAMES, "deformable_groups": 2, "num_extract_block": 1,
    "num_reconstruct_block": 1,
}  # fmt: skip
EDVR_MODES = {
    "PCD": {},
    "no PCD": {"with_pcd": False},
    "no TSA": {"with_tsa": False},
    "no PCD, no TSA": {"with_pcd": False, "with_tsa": False},
    "PCD, last frame": {"center_frame_idx": 4},
    "no PCD, second frame": {"with_pcd": False, "center_frame_idx": 1},
    "flow-guided": {"flow_guided": True},
    "deblurring": {"hr_in": True, "with_predeblur": True},
    **{kind: {"memory": kind} for kind in ("pixsim", "pixsentence", "pixpatch", "none")},
    **{f"no PCD, {kind}": {"memory": kind, "with_pcd": False} for kind in ("pixsim", "pixsentence", "pixpatch")},
    **{
        name: {"type": f"EDVR_{name}"}
        for name in ("PixSim", "PixWise", "PixSentence", "Concat256", "Concat128Norm", "Crop3", "Crop5", "NoPCD")
    },
}


@pytest.mark.parametrize("mode", EDVR_MODES)
def test_edvr_asks_with_the_centre_frame_and_reads_the_frames_that_it_fuses(mode):
    arguments = EDVR_MODES[mode]
    network = build(SMALL_EDVR | arguments)
    centre = arguments.get("center_frame_idx", FRAMES // 2)
    x = window(16, 32) if arguments.get("hr_in") else window(8, 12)
    pyramids = [network.extract(frame) for frame in x.unbind(1)]
    unaligned = torch.stack([pyramid[0] for pyramid in pyramids], 1)
    if "no PCD" in mode or mode == "NoPCD":
        frames = unaligned
    else:
        frames = torch.stack([network.pcd_align(pyramid, pyramids[centre]) for pyramid in pyramids], 1)
        assert (frames - unaligned)[:, centre].abs().max() > 0.01, "PCD must change even the centre frame"

    calls = watch(network, x)

    features, query, slots = calls["memory"].inputs
    seen = {
        "the query": query,
        "the slots": slots,
        "the input of the fusion": calls["fusion"].inputs[0].reshape(frames.shape),
        "the features that the memory extends": features,
        "the input of the reconstruction": calls["reconstruction"].inputs[0],
    }
    expected = {
        "the query": unaligned[:, centre],
        "the slots": frames,
        "the input of the fusion": frames,
        "the features that the memory extends": calls["fusion"].output,
        "the input of the reconstruction": calls["memory"].output,
    }
    assert_close(seen, expected)


@pytest.mark.parametrize("with_pcd", [True, False])
def test_edvr_adds_its_result_to_the_centre_frame(with_pcd):
    network = build(SMALL_EDVR | {"with_pcd": with_pcd, "center_frame_idx": 1})
    x = window(8, 12)

    calls = watch(network, x)

    enlarged = F.interpolate(x[:, 1], scale_factor=4, mode="bilinear")
    assert_close(calls[""].output, calls["conv_last"].output + enlarged)


def plain_memory(memory, option, features, query, slots, centre):
    """Return what a memory of MemoryEDVR with these weights and this option makes of its inputs."""
    if option.get("exclude_center"):
        slots = slots[:, [slot for slot in range(FRAMES) if slot != centre]]
    query = memory.embed_q(query)
    keys = for_each_frame(memory.embed_k, slots)
    values = for_each_frame(memory.embed_v, slots)
    if option.get("temporal_encoding"):
        keys, values = keys + memory.temporal_k, values + memory.temporal_v
    search = {name: option[name] for name in ("crop", "per_sentence") if name in option}
    for _ in range(option.get("hops", 1)):
        if option.get("norm"):
            compared, scale = (F.normalize(query, dim=1), F.normalize(keys, dim=2)), memory.log_temperature.exp()
        else:
            compared, scale = (query, keys), query.shape[1] ** -0.5
        read, _ = plain_read(option["type"], *compared, values, scale=scale, **search)
        query = query + read
    if option.get("fusion") == "concat":
        return memory.out(torch.cat((features, read), 1))
    return features + memory.out(read)


SEARCHES = {
    "pixsim": {"type": "pixsim"},
    "pixwise": {"type": "pixwise"},
    "pixwise, crop 3": {"type": "pixwise", "crop": 3},
    "pixsentence": {"type": "pixsentence"},
    "pixsentence, per sentence": {"type": "pixsentence", "per_sentence": True},
}
EXTRAS = {
    "defaults": {},
    "other frames, in their order": {"exclude_center": True, "temporal_encoding": True, "mem_dim": 3},
    "two hops, norm, concat": {"hops": 2, "norm": True, "fusion": "concat"},
}


@pytest.mark.parametrize(("search", "extras"), list(itertools.product(SEARCHES, EXTRAS)))
def test_the_memory_of_edvr_follows_the_equations(search, extras):
    option = SEARCHES[search] | EXTRAS[extras]
    network = build(SMALL_EDVR | {"memory": option, "with_pcd": False, "center_frame_idx": 1})
    if option.get("norm"):
        network.memory.log_temperature.fill_(1)  # within the range to which it is clamped
    torch.manual_seed(2)
    features, query = torch.randn(2, BATCH, 4, 4, 5, dtype=torch.float64)
    slots = torch.randn(BATCH, FRAMES, 4, 4, 5, dtype=torch.float64)

    expected = plain_memory(network.memory, option, features, query, slots, centre=1)

    assert_close(network.memory(features, query, slots), expected, rtol=0, atol=1e-6)  # the temperature is a float32


def test_pixpatch_moves_each_other_frame_onto_the_query_and_keeps_their_order():
    option = {"type": "pixpatch", "crop": 3, "patch": 1, "mem_dim": 3}
    memory = build(SMALL_EDVR | {"memory": option, "with_pcd": False, "center_frame_idx": 1}).memory
    memory.log_sharpness.fill_(math.log(10))
    memory.embed.weight[:, 3] = 0  # the keys ignore the last channel, which holds the number of the frame
    torch.manual_seed(2)
    features, query, centre = torch.randn(3, BATCH, 4, 6, 7, dtype=torch.float64)
    first, *later = (query.roll(shift, (2, 3)) for shift in [(1, 0), (0, 1), (-1, 1), (-1, -1)])
    slots = torch.stack([first, centre, *later], 1)
    slots[:, :, 3] = torch.arange(FRAMES)[:, None, None]

    calls = watch(memory, features, query, slots)

    expected = torch.stack([query] * 4, 1)
    expected[:, :, 3] = torch.tensor([0, 2, 3, 4])[:, None, None]
    read = calls["out"].inputs[0].reshape(expected.shape)
    assert_close(read[..., 1:-1, 1:-1], expected[..., 1:-1, 1:-1])  # roll wraps the borders
    assert_close(calls[""].output, features + calls["out"].output)


# ---- MemoryPrediction ---------------------------------------------------------------------------

SMALL_PREDICTION = {
    "type": "MemoryPrediction", "channels": [3, 4, 4], "noskip": [False, False], "input_size": FRAMES,
    "memory_size": FRAMES, "embed_size": 4, "pad": 1,
}  # fmt: skip
RESNET = {"encoder": "resnet", "noskip": [True, True]}
ALL_LEVELS = ["level1", "level2", "bottleneck"]
PREDICTION_MODES = {  # the arguments, the frames that a memory holds, and the levels that have a memory
    "pixsim": ({}, [0, 1, 2, 3, 4], ALL_LEVELS),
    "pixwise": ({"read": "pixwise"}, [0, 1, 2, 3, 4], ALL_LEVELS),
    "pixsentence": ({"read": "pixsentence"}, [0, 1, 2, 3, 4], ALL_LEVELS),
    "two hops": ({"hops": 2}, [0, 1, 2, 3, 4], ALL_LEVELS),
    "fewer slots than frames": ({"memory_size": 3}, [2, 3, 4], ALL_LEVELS),
    "more slots than frames": ({"memory_size": 7, "read": "pixwise"}, [0, 1, 2, 3, 4], ALL_LEVELS),
    "QSsep": ({"QSsep": True}, [0, 1, 2, 3, 4], ALL_LEVELS),
    "motion": ({"motion": 3}, [0, 1, 2, 3, 4], ALL_LEVELS),
    "motion, QSsep, fewer slots": ({"motion": 3, "QSsep": True, "memory_size": 2}, [3, 4], ALL_LEVELS),
    "one skip": ({"noskip": [True, False]}, [0, 1, 2, 3, 4], ["level2", "bottleneck"]),
    "no skips": ({"noskip": [True, True]}, [0, 1, 2, 3, 4], ["bottleneck"]),
    "skips without multi": ({"multi": False}, [0, 1, 2, 3, 4], ["bottleneck"]),
    "Conv": ({"embedding": "Conv"}, [0, 1, 2, 3, 4], ALL_LEVELS),
    "FC": ({"embedding": "FC", "H": 8, "W": 12}, [0, 1, 2, 3, 4], ALL_LEVELS),
    "resnet": (RESNET, [0, 1, 2, 3, 4], ["bottleneck"]),
    "resnet, QSsep, fewer slots": (RESNET | {"QSsep": True, "memory_size": 4}, [1, 2, 3, 4], ["bottleneck"]),
}


def encoded(encoder, x, frame, option):
    """Return the features of one frame of a window, by level."""
    picture = x[:, frame]
    if motion := option.get("motion"):
        picture = torch.cat((picture, motion * (picture - x[:, max(frame - 1, 0)])), 1)
    calls = watch(encoder, picture)
    if option.get("encoder") == "resnet":
        return {"bottleneck": calls["stages.1"].output}
    layers = {"level1": "levels.0", "level2": "levels.1", "bottleneck": "reductions.1"}
    return {level: calls[layer].output for level, layer in layers.items()}


def encoded_query(network, x, option):
    return encoded(network.query_encoder if option.get("QSsep") else network.encoder, x, FRAMES - 1, option)


@pytest.mark.parametrize("mode", PREDICTION_MODES)
def test_a_prediction_asks_with_the_last_frame_and_reads_the_latest_frames_from_old_to_new(mode):
    arguments, frames, levels = PREDICTION_MODES[mode]
    option = SMALL_PREDICTION | arguments
    network = build(option)
    x = window(8, 12)
    queries = encoded_query(network, x, option)
    sentences = [encoded(network.encoder, x, frame, option) for frame in frames]

    calls = watch(network, x, with_weights=True)

    _, weights = calls[""].output
    assert sorted(weights) == sorted(levels)
    seen, expected = {}, {}
    for level in levels:
        memory = network.mem_net[level]
        slots = torch.stack([sentence[level] for sentence in sentences], 1)
        keys, values = for_each_frame(memory.embed_k, slots), for_each_frame(memory.embed_v, slots)
        query = first_query = memory.embed_q(queries[level])
        for hop in range(option.get("hops", 1)):
            read, of_slots = plain_read(option.get("read", "pixsim"), query, keys, values, scale=4**-0.5, crop=3)
            query = query + read
            empty = of_slots.new_zeros(BATCH, option["memory_size"] - len(frames), *of_slots.shape[2:])
            seen[f"{level}: the weights of hop {hop}"] = weights[level][hop]
            expected[f"{level}: the weights of hop {hop}"] = torch.cat((of_slots, empty), 1)
        seen[f"{level}: the result"] = calls[f"mem_net.{level}.out"].output
        expected[f"{level}: the result"] = memory.out(torch.cat((first_query, read), 1))
    assert_close(seen, expected)


@pytest.mark.parametrize("mode", PREDICTION_MODES)
def test_the_decoder_gets_the_skips_of_the_query_and_the_read_of_each_level(mode):
    arguments, _, levels = PREDICTION_MODES[mode]
    option = SMALL_PREDICTION | arguments
    network = build(option)
    x = window(8, 12)
    skips = encoded_query(network, x, option)

    calls = watch(network, x)

    is_resnet = option.get("encoder") == "resnet"
    first_layer = "decoder.stages.1" if is_resnet else "decoder.enlargements.1"
    expected = {first_layer: F.interpolate(calls["mem_net.bottleneck.out"].output, scale_factor=2)}
    for index, level in enumerate([] if is_resnet else ["level1", "level2"]):
        parts = [F.relu(calls[f"decoder.enlargements.{index}"].output)]
        if not option["noskip"][index]:
            parts.append(skips[level])
        if level in levels:
            parts.append(calls[f"mem_net.{level}.out"].output)
        expected[f"decoder.levels.{index}"] = torch.cat(parts, 1)
    assert_close({layer: calls[layer].inputs[0] for layer in expected}, expected)


@pytest.mark.parametrize(
    ("arguments", "frames"),
    [({}, [4]), ({"stack_frames": True}, [0, 1, 2, 3, 4]), ({"stack_frames": True, "memory_size": 2}, [3, 4])],
    ids=["last frame", "all frames stacked", "two frames stacked"],
)
def test_without_a_memory_the_encoder_gets_the_latest_frames_from_old_to_new(arguments, frames):
    network = build(SMALL_PREDICTION | {"hops": 0} | arguments)
    x = window(8, 12)

    calls = watch(network, x)

    assert_close(calls["encoder"].inputs[0], torch.cat([x[:, frame] for frame in frames], 1))
