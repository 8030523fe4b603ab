"""Maps of a memory's weights use all their colours."""

import torch

from vsr.models.validation.weight_pictures import slot_pictures

DARK, BRIGHT = [68, 1, 84], [253, 231, 37]  # the ends of the colour map viridis


def test_nearly_equal_weights_go_from_dark_to_bright_although_a_slot_is_empty():
    weights = torch.tensor([[[0.249, 0.251]], [[0.25, 0.25]], [[0.0, 0.0]]])
    varied, even, empty = slot_pictures(weights, (100, 200))
    assert [varied[0, 0].tolist(), varied[0, -1].tolist()] == [DARK, BRIGHT]
    assert even[0, 0].tolist() not in (DARK, BRIGHT)
    assert empty[0, 0].tolist() == DARK


def test_rounding_errors_do_not_look_like_a_pattern():
    (picture,) = slot_pictures(torch.tensor([[[0.25, 0.25 + 3e-8]]]), (100, 200))
    assert abs(picture[0, 0].astype(int) - picture[0, -1]).max() <= 2
