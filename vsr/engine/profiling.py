"""``vsr train --profile``: find out where the time and the memory of a training step go.

Hooks and PyTorch's profiler slow a step down, so each measurement uses separate steps, in this order:

1. Steps that warm up, and use up the batches that the workers have loaded in advance.
2. Steps as a real run takes them. They give the time of a step, the wait for data, and the peak memory.
3. Steps that synchronise with the GPU between their parts. They give each part's share of the time.
4. Steps in PyTorch's profiler. They give the trace, and the memory of each part.
"""

import bisect
import contextlib
import logging
import math
import os
import time
import warnings
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping
from functools import partial
from typing import Any
from unittest import mock

import torch
from torch import Tensor, nn
from torch.optim import Optimizer
from torch.optim.optimizer import register_optimizer_step_post_hook, register_optimizer_step_pre_hook
from torch.profiler import DeviceType, profile, record_function

from vsr.config import DatasetOptions
from vsr.data.loading.worker_count import worker_count
from vsr.engine.building import BuiltRun
from vsr.engine.watch import LISTS, Watch, blocks_in, hooked, is_in_block, may_hook_network
from vsr.models.restoration import Batch
from vsr.processes import dist
from vsr.reports.tracking.log import TrainLog, memory
from vsr.utils.names import TRACE
from vsr.utils.text import aligned, amount
from vsr.utils.torch_private import tree_leaves

log = logging.getLogger(__name__)

WARM_STEPS = 3  # a minimum
REAL_STEPS = 5  # a minimum
SPLIT_STEPS = 3  # the first one only warms up
TRACED_STEPS = 2  # the profiler knows the size of a freed tensor only if it traced the step that allocated it
SMALL = 0.01  # a block with a smaller share of the time and of the memory gets no row
VISIBLE_SECONDS, VISIBLE_BYTES = 0.05e-3, 0.05e6  # less is printed as 0.0

# The parts of a step. A block, loss or network within a part is named after a dot, as in 'forward.conv_first'.
DATA = "waiting for data"
AUGMENTATION = "to the device, augmentation"
FORWARD = "forward"  # of network_g; that of another network is "forward of network_d"
LOSSES = "losses"
BACKWARD = "backward"
UPDATE = "update"
STEP = "step"  # everything but the wait for data, in a step that is not split
REST = "(rest)"  # the row for the time of a part that its sub-rows do not cover
GENERATOR = "network_g"


def profiled_steps(section: DatasetOptions, device: torch.device) -> tuple[int, int]:
    """Return the number of all steps of a profile, and of its real steps; the same on all processes."""
    workers = worker_count(section, 0, on_gpu=device.type == "cuda")
    warm = max(WARM_STEPS, workers * section.num_prefetch_queue)
    one_round = max(1, workers)  # all workers deliver at about the same time, so time a multiple of their number
    real = one_round * math.ceil(REAL_STEPS / one_round)
    warm, real = dist.broadcast_json([warm, real])
    return warm + real + SPLIT_STEPS + TRACED_STEPS, real


class ProfileWatch(Watch):
    """Measures the last steps of a run of ``profiled_steps``. All processes take the same steps; rank 0 reports."""

    def __init__(self, run: BuiltRun, progress: TrainLog, *, real_steps: int) -> None:
        super().__init__(run, progress)
        end = run.plan.last_step + 1
        self._traced = range(end - TRACED_STEPS, end)
        self._split = range(self._traced.start - SPLIT_STEPS, self._traced.start)
        self._real = range(self._split.start - real_steps, self._split.start)

        self._networks = self.model.trained_networks()
        self._blocks = {_forward_of(option): blocks_in(network) for option, network in self._networks.items()}
        self._losses = dict(self.model.criteria)
        if adversary := self.model.adversary:
            self._losses[adversary.name] = adversary.criterion
        self._learner = GENERATOR  # the network that the next backward pass trains
        self._real_seconds: dict[str, float] = defaultdict(float)  # of all these steps, by part
        self._split_seconds: dict[str, float] = defaultdict(float)
        self._peak: float | None = None
        self._step = 0
        self._part = DATA
        self._since = time.perf_counter()
        self._label = contextlib.ExitStack()  # of the part, in the trace
        self._profiler: profile | None = None

    def _enter(self, part: str) -> None:
        """End the present part of the step, and begin this one."""
        if self._step in self._traced:
            self._label.close()
            self._label.enter_context(record_function(part))
        else:
            if self.model.device.type != "cpu":
                torch.get_device_module(self.model.device).synchronize()
            if self._step in self._real or self._step in self._split[1:]:
                seconds = self._real_seconds if self._step in self._real else self._split_seconds
                seconds[self._part] += time.perf_counter() - self._since
            self._since = time.perf_counter()
        self._part = part

    @contextlib.contextmanager
    def during(self, step: int, batches: list[Batch]) -> Iterator[None]:
        is_split = step >= self._split.start
        with super().during(step, batches), self._splitting(step) if is_split else contextlib.nullcontext():
            self._enter(UPDATE if is_split else STEP)  # a step begins by clearing the gradient
            yield
            self._enter(DATA)

    def begin_batch(self) -> None:
        super().begin_batch()
        if self._step >= self._split.start:
            self._enter(AUGMENTATION)

    def see_batch(self, batch: Batch) -> None:
        super().see_batch(batch)
        if self._step >= self._split.start:
            self._enter(FORWARD)

    @contextlib.contextmanager
    def _splitting(self, step: int) -> Iterator[None]:
        """Hook the networks, the losses and the backward pass to time them, even in a model's own ``train_step``."""
        model = self.model
        if model.cuda_graphs is not None:
            model.cuda_graphs.graphs.give_up("--profile now measures the parts of a step")
        with contextlib.ExitStack() as stack:
            stack.enter_context(model.uncompiled())
            stack.enter_context(mock.patch("torch.autograd.backward", partial(self._backward, torch.autograd.backward)))
            stack.enter_context(register_optimizer_step_pre_hook(self._begin_update))
            stack.enter_context(register_optimizer_step_post_hook(lambda *_: self._enter(UPDATE)))
            parts = {  # one part per module; a list member with its own row counts only for that row
                module: f"{forward}.{name}"
                for forward, blocks in self._blocks.items()
                for name, block in blocks.items()
                for module in _called_modules(block)
                if name
            }
            for module, part in parts.items():
                stack.enter_context(self._as_part(module, part))
            for option, network in self._networks.items():
                if option != GENERATOR or may_hook_network(model, step):
                    stack.enter_context(self._as_part(network, _forward_of(option), then=LOSSES))
                    stack.enter_context(network.register_forward_pre_hook(partial(self._note_learner, option)))
            for name, loss in self._losses.items():
                if isinstance(loss, nn.Module):
                    stack.enter_context(self._as_part(loss, f"{LOSSES}.{name}", then=LOSSES))
            yield

    def _as_part(self, module: nn.Module, part: str, then: str = "") -> contextlib.AbstractContextManager[None]:
        """Count the calls of a module as ``part``. After a call, switch to ``then``, or back to the previous part."""
        before: list[str] = []

        def enter() -> None:
            if not is_in_block(self._part, BACKWARD):  # activation checkpointing reruns blocks in the backward pass
                before.append(self._part if self._part.startswith(FORWARD) else FORWARD)
                self._enter(part)

        def leave(_: Any) -> None:
            if not is_in_block(self._part, BACKWARD):
                outer = before.pop()
                self._enter(then or outer)

        return hooked(module, enter, leave)

    def _note_learner(self, option: str, network: nn.Module, _: Any) -> None:
        """Note which network the next backward pass trains. The discriminator is frozen in the generator's step."""
        if torch.is_grad_enabled() and any(parameter.requires_grad for parameter in network.parameters()):
            self._learner = option

    def _backward(self, backward: Any, *args: Any, **kwargs: Any) -> None:
        if is_in_block(self._part, BACKWARD):  # a nested backward pass from activation checkpointing
            backward(*args, **kwargs)
            return
        self._enter(self._of_network(BACKWARD, self._learner))
        backward(*args, **kwargs)
        self._learner = GENERATOR
        self._enter(UPDATE)

    def _begin_update(self, optimizer: Optimizer, *_: Any) -> None:
        updated = {parameter for group in optimizer.param_groups for parameter in group["params"]}
        for option, network in self._networks.items():
            if not updated.isdisjoint(network.parameters()):
                self._enter(self._of_network(UPDATE, option))
                return

    def _of_network(self, part: str, option: str) -> str:
        return f"{part}.{option}" if len(self._networks) > 1 else part

    def after(self, step: int, terms: Mapping[str, Tensor]) -> None:
        super().after(step, terms)
        if step == self._real[-1]:
            self._peak = memory()
        if step == self._split[-1]:
            os.environ.setdefault("KINETO_LOG_LEVEL", "99")  # otherwise the profiler prints lines of its own
            self._profiler = profile(record_shapes=True, profile_memory=True)
            with warnings.catch_warnings():
                warnings.filterwarnings("ignore", ".*Profiler clears events")  # applies only to several cycles
                self._profiler.start()
        self._step = step + 1
        self._since = time.perf_counter()
        if step == self._traced[-1]:
            self._report()

    def close(self) -> None:
        self._label.close()
        if self._profiler is not None:
            self._profiler.stop()
            self._profiler = None

    def _report(self) -> None:
        profiler = self._profiler
        assert profiler is not None, "the last split step has started it"
        self.close()
        if not dist.is_main():
            return
        trace = self.run.folder.root / TRACE
        profiler.export_chrome_trace(str(trace))
        allocated, peak = _memory_of_last_step(profiler, self.model.device, self._parts())

        waiting = self._real_seconds[DATA] / len(self._real)
        computing = self._real_seconds[STEP] / len(self._real)
        split = {part: seconds for part, seconds in self._split_seconds.items() if part != DATA}
        seconds = {part: computing * value / sum(split.values()) for part, value in split.items()} | {DATA: waiting}
        table = self._table(seconds, allocated, peak)

        model = self.model
        kept = _megabytes([network.state_dict() for network in self._networks.values()])
        optimizers = [model.optimizer, *([model.adversary.optimizer] if model.adversary else [])]
        moments = _megabytes([list(optimizer.state.values()) for optimizer in optimizers])
        lines = [
            f"--profile: a step takes {1000 * (waiting + computing):.1f} ms, as the mean of "
            f"{amount(len(self._real), 'step')} with {self.run.data.remaining[0].phase.samples} samples",
            *table,
            f"memory: +MB is what a part leaves allocated. A step adds at most {peak / 1e6:.1f} MB to the weights "
            f"({kept:.1f} MB) and the optimiser ({moments:.1f} MB)",
        ]
        if self._peak is not None:
            lines[-1] += (
                f"; the peak of the {'GPU' if model.device.type == 'cuda' else 'process'} is {self._peak:.0f} MB"
            )
        if model.compiled or model.cuda_graphs is not None:
            lines.append("the shares, the memory and the trace are those of steps without compiling or a CUDA graph")
        if waiting > 0.1 * (waiting + computing):
            lines.append(f"the loop waits for data. {self.progress.data_advice}")
        lines.append(f"PyTorch's trace, for ui.perfetto.dev: {trace}")
        log.info("%s", "\n".join(lines))

    def _parts(self) -> dict[str, list[str]]:
        """Return the parts of a step in the order of the table, each with the names of what it consists of."""
        forwards = {forward: [name for name in blocks if name] for forward, blocks in self._blocks.items()}
        networks = list(self._networks)
        return {
            DATA: [],
            AUGMENTATION: [],
            **forwards,
            LOSSES: list(self._losses),
            BACKWARD: networks,
            UPDATE: networks,
        }

    def _table(self, seconds: Mapping[str, float], allocated: Mapping[str, float], peak: float) -> list[str]:
        """Return a row for each part of a step, and below it rows that add up to it."""
        total = sum(seconds.values())

        def cost_of(name: str) -> tuple[float, float]:
            return _sum_in(seconds, name), _sum_in(allocated, name)

        def is_large(taken: float, added: float) -> bool:
            return taken >= SMALL * total or abs(added) > SMALL * peak

        def row(title: str, taken: float, added: float) -> list[str]:
            return [title, f"{1000 * taken:z.1f}", f"{taken / total:z.0%}", f"{added / 1e6:z.1f}"]

        def rows_below(name: str, members: Collection[str], depth: int) -> Iterator[list[str]]:
            part = name.partition(".")[0]
            inner = [each for each in members if each != name and is_in_block(each, name)]
            direct = [each for each in inner if not any(each != other and is_in_block(each, other) for other in inner)]
            shown = [
                each for each in direct if is_large(*cost_of(each)) or (each in seconds and part not in self._blocks)
            ]
            taken, added = cost_of(name)
            for each in shown:
                own_seconds, own_bytes = cost_of(each)
                taken, added = taken - own_seconds, added - own_bytes
                yield row("  " * depth + each.removeprefix(f"{part}."), own_seconds, own_bytes)
                yield from rows_below(each, inner, depth + 1)
            if shown and (taken >= VISIBLE_SECONDS or abs(added) >= VISIBLE_BYTES):
                yield row("  " * depth + REST, taken, added)

        rows = [["part", "ms", "share", "+MB"]]
        for part, names in self._parts().items():
            if _sum_in(seconds, part):
                title = f"{FORWARD} of {GENERATOR}" if part == FORWARD and len(self._networks) > 1 else part
                rows += [row(title, *cost_of(part)), *rows_below(part, [f"{part}.{name}" for name in names], 1)]
        return aligned(rows, numbers=True)


def _forward_of(option: str) -> str:
    return FORWARD if option == GENERATOR else f"{FORWARD} of {option}"


def _sum_in(values: Mapping[str, float], part: str) -> float:
    return sum(value for name, value in values.items() if is_in_block(name, part))


def _called_modules(block: nn.Module) -> Iterator[nn.Module]:
    """Yield the block itself, or the members of a ModuleList or ModuleDict, which is never called."""
    if isinstance(block, LISTS):
        for member in block.children():
            yield from _called_modules(member)
    else:
        yield block


def _memory_of_last_step(
    profiler: profile, device: torch.device, parts: Collection[str]
) -> tuple[dict[str, float], float]:
    """Return the bytes that each part of the last step has allocated and not freed, and the peak of their sum."""
    events = sorted(profiler.profiler.kineto_results.events(), key=lambda event: event.start_ns())  # type: ignore[union-attr]
    labels = [event for event in events if event.is_user_annotation() and event.device_type() == DeviceType.CPU]
    labels = [event for event in labels if event.name().partition(".")[0] in parts]
    starts = [label.start_ns() for label in labels]
    *_, begin, end = (number for number, label in enumerate(labels) if label.name() == DATA)

    allocated: dict[str, float] = defaultdict(float)
    total = lowest = peak = 0
    for event in events:
        is_on_device = (event.device_type() == DeviceType.CPU) == (device.type == "cpu")
        if event.name() == "[memory]" and is_on_device and starts[begin + 1] <= event.start_ns() < starts[end]:
            allocated[labels[bisect.bisect(starts, event.start_ns()) - 1].name()] += event.nbytes()
            total += event.nbytes()  # negative for freed memory, such as the previous step's gradients
            lowest = min(lowest, total)
            peak = max(peak, total - lowest)
    return allocated, peak


def _megabytes(tree: Any) -> float:
    return sum(leaf.nbytes for leaf in tree_leaves(tree) if isinstance(leaf, Tensor)) / 1e6
