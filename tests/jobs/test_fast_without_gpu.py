"""`vsr restore --fast` where it needs no GPU."""

import logging

import pytest
import torch
from differences import assert_identical
from test_contracts import build

import vsr
from vsr.inference import Settings
from vsr.inference.settings import speed_settings
from vsr.jobs.job import RestoreJob


@pytest.mark.parametrize("precision", [None, "auto", "bfloat16"])
def test_fast_changes_nothing_on_a_cpu_and_says_so(precision, caplog):
    caplog.set_level(logging.INFO)
    network, clip = build("EDSR"), torch.rand(3, 3, 8, 8)
    expected = vsr.restore(network, clip, precision=precision)
    assert_identical(vsr.restore(network, clip, precision=precision, fast=True), expected)
    assert caplog.messages.count("--fast: EDSR takes nothing, because the device is cpu") == 1


@pytest.mark.parametrize(("precision", "is_same_job"), [("float32", True), ("auto", False)])
def test_fast_makes_another_job_only_if_it_may_choose_the_precision(precision, is_same_job):
    usual, fast = (RestoreJob.of(build("EDSR"), **speed_settings(precision, fast=each)) for each in (False, True))
    assert (usual.clip_hash.value == fast.clip_hash.value) == is_same_job
    assert (usual.photo_hash.value == fast.photo_hash.value) == is_same_job


def test_half_needs_fast():
    with pytest.raises(ValueError, match="half: expected it only with fast"):
        Settings(half=True)
