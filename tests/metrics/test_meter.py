"""The meter turns frames into records, without a model class or an option file."""

import math
import threading

import pytest
import torch

from vsr import metrics
from vsr.interfaces import Metric
from vsr.metrics import meter
from vsr.metrics.meter import Frame, Meter
from vsr.metrics.psnr import PSNR

SIDE = 128  # from which on a frame is worth a thread


def built(*names):
    return {name: metrics.build({"type": f"calculate_{name}"}) for name in names}


def frames(count):
    generator = torch.Generator().manual_seed(0)
    for index in range(count):
        restored, target = torch.rand(2, 3, SIDE, SIDE, generator=generator)
        yield Frame(key=f"clip/{index}", restored=restored, target=(255 * target).byte())


def test_it_measures_two_tensors():
    frame = Frame(
        key="grey", restored=torch.full((3, 4, 4), 10.4 / 255), target=torch.zeros(3, 4, 4, dtype=torch.uint8)
    )
    (record,) = Meter(built("psnr")).measure_frames([frame])
    assert (record.key, record.metrics["psnr"]) == ("grey", pytest.approx(20 * math.log10(255 / 10)))  # it was rounded


def test_a_frame_that_is_left_out_is_saved_but_neither_measured_nor_compared_with():
    saved = []
    records = Meter(built("psnr", "tof"), left_out={"clip/1"}).measure_frames(
        frames(4), lambda key, _: saved.append(key)
    )
    assert len(saved) == 4
    assert {record.key: list(record.metrics) for record in records} == {
        "clip/0": ["psnr"],
        "clip/2": ["psnr"],
        "clip/3": ["psnr", "tof"],
    }


def test_threads_give_the_same_values_in_the_same_order_and_spare_the_users_metrics():
    threads = set()

    class Careless(PSNR):
        def compare(self, restored, target):
            threads.add(threading.current_thread())
            return 1.0

    class Erasing(Metric):
        def measure(self, restored, target, **_):
            restored[:] = 0
            return 2.0

    subclassed = built("psnr")["psnr"]
    subclassed.__class__ = Careless
    alone = Meter(built("ssim", "tof") | {"own": subclassed} | built("psnr"), threads=False).measure_frames(frames(12))
    beside = Meter(built("ssim", "tof") | {"own": subclassed} | built("psnr") | {"erasing": Erasing()}).measure_frames(
        frames(12)
    )
    assert [list(record.metrics.items())[:-1] for record in beside] == [list(each.metrics.items()) for each in alone]
    assert threads == {threading.current_thread()}


def test_the_next_frames_are_restored_while_one_is_measured_but_only_a_few(monkeypatch):
    monkeypatch.setattr(meter, "MOST_THREADS", 1)
    second_is_restored = threading.Event()
    measured = []
    ahead = []

    class Waiting(Metric):
        thread_safe = True

        def measure(self, restored, target, **_):
            assert second_is_restored.wait(60)
            measured.append(None)
            return 0.0

    def restoring():
        for index, frame in enumerate(frames(20)):
            if index == 1:
                second_is_restored.set()
            ahead.append(index - len(measured))
            yield frame

    assert len(Meter({"waiting": Waiting()}).measure_frames(restoring())) == 20
    assert max(ahead) <= meter.WAITING_FRAMES


def test_an_error_in_a_thread_reaches_the_caller():
    frame = Frame(key="a", restored=torch.rand(3, SIDE, SIDE), target=torch.zeros(3, SIDE, SIDE + 1, dtype=torch.uint8))
    with pytest.raises(ValueError, match="expected equal sizes"):
        Meter(built("psnr")).measure_frames([frame])
