"""A shortcut agrees with the written code only if it does all the same."""

import random
import threading

import numpy as np
import pytest
import torch
from torch import nn

from vsr.ops.comparison import agree, fingerprint, noise


class Block(nn.Module):
    def __init__(self):
        super().__init__()
        self.conv = nn.Conv2d(2, 2, 3, padding=1)
        self.gain = nn.Parameter(torch.zeros(1))  # hides the branch, as in NAFNet
        self.seen = []

    def forward(self, x):
        return x + self.gain * self.conv(x)


def verdict(written, block=None, **how):
    return agree(block or Block(), written, Block.forward, [(noise(2, 2, 5, 6),)], **how)


def test_an_edit_shows_although_the_real_weights_hide_it():
    assert verdict(lambda block, x: block.conv(x) * block.gain + x)
    assert verdict(lambda block, x: x + block.gain * block.conv(x).relu()) is False


def test_an_edit_of_the_gradient_shows_in_the_gradients():
    def detached(block, x):
        return x + block.gain * block.conv(x.detach())

    assert verdict(detached)
    assert verdict(detached, gradients=True) is False


def test_an_edit_for_training_shows_in_train_mode():
    def halved(block, x):
        return block(x) / (1 + block.training)

    assert verdict(halved)
    assert verdict(halved, training=True) is False


@pytest.mark.parametrize("draw", [random.random, np.random.rand, lambda: torch.rand(())])
def test_a_branch_that_is_rarely_dropped_shows_and_the_generators_stay(draw):
    given = Block()
    before = random.getstate(), np.random.get_state()[2], torch.get_rng_state().tolist()  # noqa: NPY002
    assert verdict(lambda block, x: x if draw() < 1e-9 else block(x), given) is False
    assert (random.getstate(), np.random.get_state()[2], torch.get_rng_state().tolist()) == before  # noqa: NPY002


@pytest.mark.parametrize("keep", [lambda block, x: block.seen.append(x), lambda block, x: setattr(block, "last", x)])
def test_code_that_keeps_its_features_differs_and_the_module_stays(keep):
    block = Block()
    assert verdict(lambda block, x: keep(block, x) or block(x), block) is False
    assert not block.seen
    assert not hasattr(block, "last")
    assert not block.gain.any()


def test_no_hook_sees_the_examples():
    block, calls = Block(), []
    block.conv.register_forward_hook(lambda *_: calls.append(1))
    assert verdict(Block.forward, block)
    assert not calls


def test_the_modes_and_the_device_of_the_caller_have_no_effect():
    with torch.inference_mode(), torch.autocast("cpu"), torch.device("meta"):
        assert verdict(lambda block, x: block.conv(x) * block.gain + x, Block().half(), gradients=True)


def test_there_is_no_verdict_if_the_module_cannot_be_copied_or_refuses_the_example():
    locked = Block()
    locked.lock = threading.Lock()
    assert verdict(Block.forward, locked) is None
    assert verdict(lambda block, x: block(x[:, :1])) is None


def test_the_fingerprint_changes_with_settings_and_code_but_not_with_weights(monkeypatch):
    block = Block()
    first = fingerprint(block)
    assert fingerprint(Block().eval()) == first
    block.conv.padding_mode = "reflect"
    assert fingerprint(block) != first
    monkeypatch.setattr(Block, "forward", lambda self, x: x)
    assert fingerprint(Block()) != first
