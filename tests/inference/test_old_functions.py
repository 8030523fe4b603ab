"""Functions of earlier versions, on top of today's."""

import torch
import torch.nn.functional as F

import vsr
from vsr._legacy import functions as old
from vsr.inference import infer


def test_frames_are_padded_and_tiled() -> None:
    x = torch.rand(1, 6, 10, 13)
    assert torch.equal(old.pad_frames(x, multiple=4, smallest=1), F.pad(x, (0, 3, 0, 2), mode="reflect"))
    torch.testing.assert_close(old.padded(torch.sin, x, multiple=4, smallest=1, tile=8, overlap=4), x.sin())
    torch.testing.assert_close(old.tiled(torch.sin, x, tile=8, overlap=2, multiple=1, whole_rows=True), x.sin())
    torch.testing.assert_close(old.average_flips(torch.sin, x), x.sin())


def test_clips_are_cut() -> None:
    cut = old.chunks(torch.arange(7).view(7, 1, 1, 1), 4, 2)
    assert [x[kept].flatten().tolist() for x, kept in cut] == [[0, 1, 2], [3, 4], [5, 6]]
    assert list(old.pieces(2, 8, 9, 6, ahead=2, behind=1)) == [(range(1, 7), range(2, 5)), (range(4, 9), range(5, 8))]


def test_features_are_kept() -> None:
    network, x = vsr.build_network({"type": "EDVR", "num_feat": 8, "num_frame": 3}), torch.rand(1, 3, 3, 5, 6)
    torch.testing.assert_close(infer(old.with_kept_features(network), x), infer(network, x))
    assert not old.carries(network)
