"""Every network, loss, optimiser and degradation on the simulated GPU: the values of the CPU, and no waits."""

import copy
import json
import os
from pathlib import Path

import numpy as np
import pytest
import torch
from test_contracts import ADVERSARIAL, NAMES, OF_IMAGES, build, inputs, loss  # noqa: F401  (loss: a fixture)

import vsr
from vsr.data.degradations import on_device
from vsr.inference import Runner, Settings, Tiling, restore_segment
from vsr.interfaces import Chunk
from vsr.ops.recompute import checkpoint_activations
from vsr.optim import build_optimizer, take_step
from vsr.registry import BATCH_AUGMENTS, LOSSES, OPTIMIZERS

pytestmark = pytest.mark.cuda
# Launches of a training step of the small networks. VSR_RECORD=1 writes the file again.
CEILINGS = Path(__file__).with_name("launches.json")


def first(out):
    return out if isinstance(out, torch.Tensor) else first(next(iter(out.values() if isinstance(out, dict) else out)))


def test_a_forgotten_device_is_an_error_and_a_wait_is_counted(gpu):
    x = torch.rand(4, device="cuda")
    with pytest.raises(RuntimeError, match="same device"):
        x + torch.arange(4)
    with gpu.counting() as counts:
        assert x.sum() > 0
    assert counts.waits.total() == 1


@pytest.mark.parametrize("name", NAMES)
def test_a_network_gives_the_values_of_the_cpu_and_steps_in_few_launches_without_waiting(name, gpu):
    network = build(name)
    given = inputs(network, batch=1 + (network.kind == "discriminator"), multiples=(2, 2))
    on_gpu, uploaded = copy.deepcopy(network).cuda(), [x.cuda() for x in given]
    with torch.no_grad():
        torch.testing.assert_close(first(on_gpu(*uploaded)).cpu(), first(network(*given)), rtol=1e-3, atol=1e-4)
    if name in ("MIAVSR", "SwinIR"):
        on_gpu.train()(*uploaded)  # downloads their indices once, to compare the fast paths on the CPU
    with gpu.counting() as counts:
        with torch.autocast("cuda", torch.bfloat16):
            out = first(on_gpu.train()(*uploaded))
        out.float().mean().backward()
    assert not counts.waits
    assert all(p.grad.isfinite().all() for p in on_gpu.parameters() if p.grad is not None)
    ceilings = json.loads(CEILINGS.read_text())
    if os.environ.get("VSR_RECORD"):
        ceilings[name] = round(1.05 * counts.launches.total())
        CEILINGS.write_text(json.dumps(ceilings, indent=1, sort_keys=True) + "\n")
    assert counts.launches.total() <= ceilings[name]


@pytest.mark.parametrize("name", ["BasicVSR", "BasicVSRPlusPlus", "EDVR", "FMANet", "IconVSR", "NAFNet", "SwinIR"])
def test_restoring_waits_only_to_download_frames(name, gpu):
    network, clip = build(name), torch.rand(6, 3, 16, 16)
    expected = vsr.restore(network, clip, device="cpu")
    network.cuda()
    with gpu.counting() as counts:
        restored = vsr.restore(network, clip, device="cuda", precision="float32")
    torch.testing.assert_close(restored, expected, rtol=1e-3, atol=1e-4)
    assert sum(n for place, n in counts.waits.items() if not place.endswith(("download", "synchronize"))) == 0
    assert counts.waits.total() <= len(clip)


@pytest.mark.parametrize("growth", [0.9, 1.5])
def test_the_watch_of_a_recurrent_network_does_not_wait_for_each_frame(growth, gpu):
    from inference.test_runaway import STILL, Clip, Growing, enlarged

    with gpu.counting() as counts:
        restored = torch.stack(list(restore_segment(Growing(growth), Clip(STILL), 0, len(STILL), device="cuda")))
    assert (restored - enlarged(STILL)).abs().max() < 0.04
    # For the first frame of a chunk, and for each attempt after one that ran away.
    assert sum(n for place, n in counts.waits.items() if "runaway" in place) <= (1 if growth < 1 else 3)


@pytest.mark.parametrize("growth", [0.9, 1.5])
def test_the_watch_judges_results_that_wait_in_cpu_memory_without_downloading_the_input(growth, gpu, caplog):
    from inference.test_runaway import RUNS_AWAY, STILL, Growing

    runner = Runner(Growing(growth).cuda(), Settings(tiling=Tiling(tile=8, overlap=2)))
    runner._planner.offload = True
    with gpu.counting() as counts:
        restored = runner.run(STILL[None].cuda())
    assert restored.is_cpu
    assert (f"frame 12: {RUNS_AWAY}" in caplog.text) == (growth > 1)
    assert sum(n for place, n in counts.waits.items() if "runaway" in place) <= 3


@pytest.mark.parametrize("name", OF_IMAGES + ADVERSARIAL)
def test_a_loss_has_the_value_of_the_cpu_without_waiting(name, loss, gpu):  # noqa: F811
    restored, target = torch.rand(2, 2, 3, 24, 24)
    others = {"target_is_real": True} if name in ADVERSARIAL else {}
    given = [restored] if others else [restored, target]
    expected = loss(*given, **others)
    loss, given = loss.cuda(), [x.cuda().requires_grad_() for x in given]
    with gpu.counting() as counts:
        with torch.autocast("cuda", torch.float16):
            value = loss(*given, **others)
        value.backward()
    assert not counts.waits
    assert value.item() == pytest.approx(expected.item(), rel=1e-2 if name == "PerceptualLoss" else 1e-4)


def test_the_temporal_loss_does_not_wait_with_the_flow_of_the_network(gpu):
    network, (restored, gt) = build("BasicVSR").cuda(), torch.rand(2, 1, 2, 3, 32, 32, device="cuda")
    with gpu.counting() as counts:
        value = LOSSES.build({"type": "TemporalLoss", "flow": "network"}).of_step(
            {"restored": restored}, {"gt": gt, "lq": gt}, network
        )
    assert not counts.waits
    assert value.item() > 0


def test_the_temporal_loss_waits_once_with_the_flow_of_the_cpu(gpu):
    flicker, (restored, gt) = LOSSES.build({"type": "TemporalLoss"}), torch.rand(2, 2, 3, 3, 32, 32)
    given = {"restored": restored.cuda()}, {"gt": gt.cuda()}
    with gpu.counting() as counts:
        value = flicker.of_step(*given, None)
    assert counts.waits.total() == 1
    assert value.item() == pytest.approx(flicker.of_step({"restored": restored}, {"gt": gt}, None).item(), rel=1e-4)


@pytest.mark.parametrize("name", sorted(OPTIMIZERS.table))
def test_an_optimiser_skips_a_step_without_waiting_unless_a_library_counts_its_steps(name, gpu):
    layer = torch.nn.Conv2d(2, 2, 3).cuda().to(memory_format=torch.channels_last)
    optimizer, start = build_optimizer({"type": name, "lr": 0.1}, layer.named_parameters(), {}), layer.weight.cpu()
    for skipped in (1.0, 0.0, 0.0):  # SOAP's first step changes nothing
        optimizer.zero_grad()
        layer(torch.full((1, 2, 3, 3), torch.nan if skipped else 1.0, device="cuda")).sum().backward()
        flag = torch.tensor(skipped).cuda()
        with gpu.counting() as counts:
            take_step(optimizer, flag)
        assert bool(counts.waits) == (name in ("Adan", "AdamWScheduleFree", "SOAP"))
        assert not skipped or torch.equal(layer.weight.cpu(), start)
    assert not torch.equal(layer.weight.cpu(), start)
    assert layer.weight.isfinite().all()


@pytest.mark.parametrize("recomputes", [False, True])
def test_span_fuses_its_convolutions_at_once_with_the_gradients_of_the_cpu(recomputes, gpu):
    network, x = build("SPAN").train(), torch.rand(1, 3, 6, 6)
    on_gpu = copy.deepcopy(network).cuda()
    if recomputes:
        checkpoint_activations(on_gpu)
    network(x).square().mean().backward()
    with gpu.counting() as counts:
        on_gpu(x.cuda()).square().mean().backward()
    assert (counts.launches["bmm"] < 40) != recomputes
    torch._foreach_mul_([p.grad for p in on_gpu.parameters()], 2)  # as clipping does: no two may share memory
    for there, here in zip(on_gpu.parameters(), network.parameters(), strict=True):
        assert (there.grad.cpu() / 2 - here.grad).abs().max() <= 1e-3 * here.grad.abs().max()


def test_features_that_the_cpu_has_no_room_for_stay_on_the_gpu(gpu):
    network, x = build("BasicVSRPlusPlus").cuda(), torch.rand(1, 3, 3, 4, 4, device="cuda")
    downloads, results = [], []
    for resident in (0, 2, 3):
        with gpu.counting() as counts, torch.no_grad():
            frames = list(network.propagate(x, Chunk(range(3), range(3), offload=True, resident=resident)))
        downloads.append(sum(n for place, n in counts.waits.items() if place.endswith("download")))
        results.append(torch.stack(frames).cpu())
    assert downloads == [3 * 4, 1 * 4, 0]  # the spatial features, and those of all branches but the last
    assert all(torch.equal(result, results[0]) for result in results)


ARGUMENTS = {"GaussianBlur": {"sigma": [1, 2]}}
STAGES = [
    {"type": stage.__name__, **ARGUMENTS.get(stage.__name__, {})}
    for stage in on_device._SUPPORTED
    if stage.__name__ != "Shuffle"
]
AUGMENTS = [{"type": name} for name in BATCH_AUGMENTS.names() if name != "Degrade"]


@pytest.mark.parametrize(
    "option",
    AUGMENTS + [{"type": "Degrade", "stages": [stage]} for stage in STAGES],
    ids=lambda o: o.get("stages", [o])[0]["type"],
)
def test_a_batch_is_degraded_and_mixed_as_on_the_cpu_without_waiting(option, gpu):
    augment, given = BATCH_AUGMENTS.build(option), (torch.rand(2, 3, 16, 16), torch.rand(2, 3, 64, 64))
    expected, uploaded = augment.apply(*given, np.random.default_rng(0)), [x.cuda() for x in given]
    with gpu.counting() as counts:
        changed = augment.apply(*uploaded, np.random.default_rng(0))
    assert not counts.waits
    torch.testing.assert_close([x.cpu() for x in changed], list(expected), rtol=0, atol=1.01 / 255)


@pytest.mark.parametrize("name", ["BasicVSRPlusPlus", "EDVR", "FMANet", "NAFNet", "NAFSSR", "SPAN"])
def test_in_bfloat16_the_picture_stays_in_float32(name, gpu):
    network = build(name)
    given = [x.cuda() for x in inputs(network, batch=1, multiples=(2, 2))]
    with torch.no_grad(), torch.autocast("cuda", torch.bfloat16):
        restored = first(network.cuda().train()(*given))
    assert not restored.equal(restored.bfloat16().float())
