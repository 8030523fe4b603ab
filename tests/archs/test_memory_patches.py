"""The memory pixpatch, against a loop over pixels and on frames whose motion is known; and the memory none."""

import itertools

import pytest
import torch
from torch import nn

from vsr.archs.edvr import EDVR
from vsr.archs.memory_edvr import MemoryEDVR
from vsr.archs.memory_patches import pixpatch
from vsr.models.validation.weight_pictures import mean_offsets

SMALL = {"num_feat": 8, "num_frame": 3, "deformable_groups": 2, "num_extract_block": 1, "num_reconstruct_block": 1}


def memory_of(**arguments) -> pixpatch:
    torch.manual_seed(0)
    return pixpatch(channels=6, slots=3, center=1, **arguments)


def moving(down: int, right: int, noise: float = 0.0) -> torch.Tensor:
    """Return features (1, 3, 6, 20, 20) whose content moves by so many pixels from frame to frame."""
    scene = torch.rand(6, 24, 24, generator=torch.Generator().manual_seed(1))
    frames = torch.stack([scene.roll((time * down, time * right), (1, 2))[:, 2:22, 2:22] for time in (-1, 0, 1)])
    return (frames + noise * torch.randn(frames.shape, generator=torch.Generator().manual_seed(2)))[None]


@torch.no_grad()
def test_the_read_equals_a_loop_over_pixels() -> None:
    memory = memory_of(crop=3, patch=3, sharpness=2).double()
    frames = torch.rand(1, 3, 6, 4, 5, dtype=torch.float64)
    found, _ = memory.look_up(frames[:, 1], frames)
    keys = memory.embed(frames[0])
    around = list(itertools.product((-1, 0, 1), repeat=2))

    def at(image, y, x):
        return image[:, min(max(y, 0), 3), min(max(x, 0), 4)]

    for (slot, frame), y, x in itertools.product(enumerate((0, 2)), range(4), range(5)):
        patch = [(y + v, x + u) for v, u in around if 0 <= y + v < 4 and 0 <= x + u < 5]
        differences = [[at(keys[1], v, u) - at(keys[frame], v + dy, u + dx) for v, u in patch] for dy, dx in around]
        weights = torch.stack([torch.stack(each).square().mean() ** -2 for each in differences])
        values = torch.stack([at(frames[0, frame], y + dy, x + dx) for dy, dx in around])
        torch.testing.assert_close(found[0, slot, :, y, x], weights @ values / weights.sum())


@pytest.mark.parametrize("size", [1e-3, 1.0, 100.0])
@torch.no_grad()
def test_untrained_weights_point_to_the_moved_content_at_any_size_of_the_features(size) -> None:
    frames = size * moving(down=1, right=-2, noise=0.1)
    _, weights = memory_of().look_up(frames[:, 1], frames)
    before, after = (mean_offsets(each.numpy())[4:-4, 4:-4] for each in weights[0])
    assert abs(after - (-2, 1)).max() < 0.01
    assert abs(before - (2, -1)).max() < 0.01


@pytest.mark.parametrize("frames", [torch.zeros(1, 3, 6, 1, 1), moving(0, 0)], ids=["black pixel", "still"])
def test_equal_frames_give_finite_gradients(frames) -> None:
    memory = memory_of()
    nn.init.normal_(memory.out.weight)
    frames = frames.clone().requires_grad_()
    memory(frames[:, 1], frames[:, 1], frames).sum().backward()
    assert all(each.grad.isfinite().all() for each in (frames, *memory.parameters()))


def test_autocast_keeps_the_weights_in_float32() -> None:
    frames = 1e-3 * moving(1, 1).bfloat16()
    with torch.autocast("cpu", torch.bfloat16):
        assert memory_of().look_up(frames[:, 1], frames)[1].dtype == torch.float32
        assert memory_of()(frames[:, 1], frames[:, 1], frames).dtype == torch.bfloat16


@pytest.mark.parametrize("memory", ["pixpatch", "none"])
@torch.no_grad()
def test_the_network_starts_as_edvr(memory) -> None:
    edvr = EDVR(**SMALL)
    network = MemoryEDVR(**SMALL, memory=memory)
    missing, unexpected = network.load_state_dict(edvr.state_dict(), strict=False)
    assert unexpected == []
    assert len(missing) == (3 if memory == "pixpatch" else 0)
    window = torch.rand(1, 3, 3, 8, 12)
    assert torch.equal(network(window), edvr(window))
    assert isinstance(network.memory, network.checkpointed) == (memory == "pixpatch")


@pytest.mark.parametrize("wrong", [{"crop": 4}, {"crop": 0}, {"patch": -1}, {"sharpness": 0}, {"mem_dim": 0}])
def test_an_invalid_argument_is_named(wrong) -> None:
    with pytest.raises(ValueError, match=f"{next(iter(wrong))}: expected"):
        memory_of(**wrong)


def test_a_window_of_one_frame_is_refused() -> None:
    with pytest.raises(ValueError, match="num_frame: expected 3 or more"):
        MemoryEDVR(**SMALL | {"num_frame": 1}, memory="pixpatch")
