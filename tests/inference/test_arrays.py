"""``vsr.restore`` with numpy arrays: what comes out is of the kind that went in."""

import numpy as np
import pytest
import torch
from torch import Tensor, nn

import vsr


class Doubled(nn.Module):
    """Repeats every pixel, and has a weight, as networks have."""

    temporal = "image"
    scale = 2

    def __init__(self) -> None:
        super().__init__()
        self.weight = nn.Parameter(torch.ones(1))

    def forward(self, x: Tensor) -> Tensor:
        return x.repeat_interleave(2, -1).repeat_interleave(2, -2) * self.weight


def pixels(dtype: type, *shape: int) -> np.ndarray:
    values = np.random.default_rng(0).random(shape)
    return (values * {np.uint8: 255, np.uint16: 65535}.get(dtype, 1)).astype(dtype)


@pytest.mark.parametrize("dtype", [np.uint8, np.uint16, np.float32, np.float64])
@pytest.mark.parametrize("shape", [(3, 4, 5, 3), (4, 5, 3), (4, 5)])
def test_arrays_come_back_in_their_type_and_layout(dtype: type, shape: tuple[int, ...]) -> None:
    given = pixels(dtype, *shape)
    restored = vsr.restore(Doubled(), given)
    height = 1 if len(shape) == 4 else 0
    expected = given.repeat(2, height).repeat(2, height + 1)
    assert restored.dtype == dtype
    np.testing.assert_allclose(restored, expected, rtol=0 if dtype in (np.uint8, np.uint16) else 1e-6)


def test_frames_of_opencv_turned_to_rgb_need_no_copy_of_the_users() -> None:
    given = pixels(np.uint8, 2, 4, 5, 3)[..., ::-1]  # torch takes no negative strides
    given.flags.writeable = False
    assert np.array_equal(vsr.restore(Doubled(), given)[:, ::2, ::2], given)


def test_an_iterator_of_arrays_is_read_as_the_result_is() -> None:
    taken = []

    def frames():
        for frame in pixels(np.uint8, 4, 4, 5, 3):
            taken.append(frame)
            yield frame

    restored = vsr.restore(Doubled(), frames())
    assert taken == []
    assert np.array_equal(next(restored)[::2, ::2], taken[0])
    assert len(taken) == 1
    assert len(list(restored)) == 3


def test_tensors_are_restored_as_before() -> None:
    frames = torch.rand(2, 3, 4, 5)
    assert torch.equal(vsr.restore(Doubled(), frames)[..., ::2, ::2], frames)
    assert torch.equal(next(vsr.restore(Doubled(), iter(frames)))[..., ::2, ::2], frames[0])


@pytest.mark.parametrize(
    ("frames", "message"),
    [
        (np.zeros((2, 4, 5, 3), np.int64), "expected images .* got int64"),
        (np.full((4, 5, 3), 200.0), "Divide the frames by 255"),
        (np.zeros(5, np.uint8), r"expected an array \(t, h, w, 3\)"),
        (np.zeros((0, 4, 5, 3), np.uint8), r"expected an array \(t, h, w, 3\)"),
    ],
)
def test_other_arrays_are_refused_with_the_way_out(frames: np.ndarray, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        vsr.restore(Doubled(), frames)
