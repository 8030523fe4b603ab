"""Show what a run trains: its network as a table of blocks, and a batch as the network gets it.

The loop calls a ``Watch`` around each step. --debug uses ``DebugWatch``. --overfit and --profile have their own.
"""

import contextlib
import itertools
import logging
import sys
from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from functools import partial
from typing import Any

import cv2
import numpy as np
from torch import Tensor, nn
from torch.optim.optimizer import register_optimizer_step_pre_hook

from vsr.config import Options
from vsr.data.sample import to_device, to_float
from vsr.engine.building import BuiltRun
from vsr.engine.evaluation.frame_pictures import to_show
from vsr.inference.complexity import CostCounter
from vsr.interfaces.propagation import Step
from vsr.media.images import write_image
from vsr.models.restoration import Batch, RestorationModel
from vsr.models.step.parallel import finds_unused
from vsr.ops.recompute import is_in_backward_pass
from vsr.processes import dist
from vsr.reports.tracking.log import TrainLog
from vsr.utils.levels import to_levels
from vsr.utils.names import BATCH_PICTURE
from vsr.utils.seeds import keeping_random_state
from vsr.utils.text import aligned, amount, and_more
from vsr.utils.torch_private import tree_leaves

log = logging.getLogger(__name__)

DEBUG_SAMPLES = 4  # --debug validates on this many samples of each set

MOST_BLOCKS = 40  # a table lists the children of a block only while it stays within this many rows
LARGE_LIST, LARGE_BLOCK = 0.2, 0.5  # shares of the parameters above which a table lists a block's children
LISTS = (nn.ModuleList, nn.ModuleDict)  # they hold blocks, and are never called

# The layout of the picture of a batch.
MOST_SAMPLES = 8
MOST_FRAMES = 7
LOWEST, HIGHEST = 128, 512  # pixels: a frame is enlarged to at least LOWEST in height, or reduced to HIGHEST
GAP = 4
LINE = 16  # the height of a line of a title
WHITE = (255, 255, 255)
IMAGES = ("lq", "restored", "gt")  # these entries come first, and their values are never rescaled


class Watch:
    """Writes the network of a new run into train.log, and its first batch into TensorBoard.

    It adds no hook and draws no random number, so it does not change what the run computes.
    """

    def __init__(self, run: BuiltRun, progress: TrainLog) -> None:
        self.run = run
        self.model = run.model
        self.progress = progress
        self._picture: np.ndarray | None = None
        self._has_seen = False  # whether the model has reported a batch in the current step
        self._needs_picture = run.plan.start == 0 and dist.is_main() and run.plan.options.logger.use_tb_logger
        if run.plan.start == 0 and dist.is_main():
            progress.guarded("the network into the log", _log_networks, run.model)

    @contextlib.contextmanager
    def during(self, step: int, batches: list[Batch]) -> Iterator[None]:
        """Wrap one training step."""
        self._has_seen = False
        self.model.batch_watcher = self
        try:
            yield
        finally:
            self.model.batch_watcher = None
        if not self._has_seen and self.needs_batches(step):  # the model class has its own ``train_step``
            for batch in batches:
                self.see_batch(to_device(batch))

    def needs_batches(self, step: int) -> bool:
        """Return whether ``see_batch`` has a use for the batches of this step."""
        return self._needs_picture

    def begin_batch(self) -> None:
        """The model calls this before it prepares a micro-batch."""
        self._has_seen = True

    def see_batch(self, batch: Batch) -> None:
        """The model calls this with each micro-batch, after augmentation and degradation."""
        if self._needs_picture:
            self._needs_picture = False
            self.progress.guarded("the picture of the first batch", self._draw, batch)

    def _draw(self, batch: Batch) -> None:
        self._picture = batch_picture(batch, self.model.options)

    def after(self, step: int, terms: Mapping[str, Tensor]) -> None:
        """The loop calls this after a step is logged, saved and validated. Its time is not counted as step time."""
        if self._picture is not None and not _is_tensorboard_copied():
            with keeping_random_state():  # it imports TensorBoard
                self.progress.local_image("train/first batch", self._picture, step)
        self._picture = None

    def close(self) -> None:
        """The loop calls this at its end, also after an error."""


def _is_tensorboard_copied() -> bool:
    """Return whether the user's program has started a tracker that uploads all that goes into TensorBoard."""
    is_synced = getattr(sys.modules.get("wandb"), "patched", {}).get("tensorboard")
    return bool(is_synced) or "clearml" in sys.modules or "comet_ml" in sys.modules


def _log_networks(model: RestorationModel) -> None:
    for option, network in model.trained_networks().items():
        log.debug("%s:\n%s\n%s", option, table_of_blocks(network), network)


# ---------------------------------------------------------------- --debug


class DebugWatch(Watch):
    """Shows the first batch and the first pass of the network, and finds the parameters that do not learn.

    Args:
        stated: The options of the real run.
    """

    def __init__(self, run: BuiltRun, progress: TrainLog, *, stated: Options) -> None:
        super().__init__(run, progress)
        self._is_unused_refused = not (finds_unused(stated) or stated.has_foreign_code)
        self._first_pass: _FirstPass | None = None
        self._has_drawn = False
        self._trainable: set[str] = set()
        self._reached: set[str] = set()  # the parameters that got a gradient
        self._moved: set[str] = set()  # the parameters that got a non-zero gradient
        for val_set in run.val_sets:
            val_set.most_samples = DEBUG_SAMPLES
            val_set.fingerprint = None  # computing it would read the whole set

    @contextlib.contextmanager
    def during(self, step: int, batches: list[Batch]) -> Iterator[None]:
        with contextlib.ExitStack() as stack:
            stack.enter_context(super().during(step, batches))
            stack.enter_context(register_optimizer_step_pre_hook(self._note_gradients))
            if step == 1:
                self._first_pass = _FirstPass(self.model.network_g, samples=len(batches[0]["key"]))
                stack.enter_context(self._first_pass.watching(with_network=may_hook_network(self.model, step)))
            yield

    def needs_batches(self, step: int) -> bool:
        return not self._has_drawn

    def begin_batch(self) -> None:
        super().begin_batch()
        if self._first_pass is not None and self._has_drawn:
            self._first_pass.is_over = True

    def see_batch(self, batch: Batch) -> None:
        super().see_batch(batch)
        if not self._has_drawn:  # draw before the forward pass, which may fail
            self._has_drawn = True
            self.progress.guarded(BATCH_PICTURE, self._save_picture, batch)

    def _save_picture(self, batch: Batch) -> None:
        picture = batch_picture(batch, self.model.options)
        if picture is not None:
            write_image(self.run.folder.root / BATCH_PICTURE, picture)
            log.info("the first batch, as the network gets it: %s", self.run.folder.root / BATCH_PICTURE)

    def _parameters(self) -> Iterator[tuple[str, nn.Parameter]]:
        for option, network in self.model.trained_networks().items():
            yield from network.named_parameters("" if option == "network_g" else option)

    def _note_gradients(self, *_: Any) -> None:
        for name, parameter in self._parameters():
            if parameter.requires_grad:
                self._trainable.add(name)
            if parameter.grad is not None and name not in self._moved:
                self._reached.add(name)
                if parameter.grad.any():
                    self._moved.add(name)

    def after(self, step: int, terms: Mapping[str, Tensor]) -> None:
        super().after(step, terms)
        if step != self.run.plan.last_step:
            return
        all_names = [name for name, _ in self._parameters()]
        frozen = [name for name in all_names if name not in self._trainable]
        unused = [name for name in all_names if name in self._trainable - self._reached]
        still = [name for name in all_names if name in self._reached - self._moved]
        steps = amount(step, "step")
        if frozen:
            log.info("frozen in all steps: %s", _by_layer(frozen, all_names))
        if unused:
            advice = "Do they affect the output?" + (" A real run refuses them" if self._is_unused_refused else "")
            log.warning("no gradient in %s: %s. %s", steps, _by_layer(unused, all_names), advice)
        if still:
            log.warning("the gradient was 0 in %s: %s", steps, _by_layer(still, all_names))
        if not unused and not still:
            log.info("all %s got a gradient", amount(len(self._trainable), "trainable tensor"))


def _by_layer(chosen: Sequence[str], all_names: Sequence[str]) -> str:
    """List the names of parameters. If all parameters of a block are chosen, list 'BLOCK.*' instead."""

    def blocks_of(name: str) -> list[str]:
        return list(itertools.accumulate(name.split(".")[:-1], "{}.{}".format))

    with_others = {block for name in set(all_names) - set(chosen) for block in blocks_of(name)}
    listed = (next((f"{block}.*" for block in blocks_of(name) if block not in with_others), name) for name in chosen)
    return and_more(dict.fromkeys(listed), 30)


class _FirstPass:
    """Notes the output and the multiply-adds of each layer in the first call of a network.

    Args:
        samples: The size of the batch.
    """

    def __init__(self, network: nn.Module, samples: int) -> None:
        self.is_over = False
        self._network = network
        self._samples = samples
        self._counter = CostCounter()
        self._counted = 0
        self._running: list[str] = []  # the layers that have been called and have not returned
        self._macs: Counter[str] = Counter()  # each layer's own multiply-adds, without its children's
        self._calls: Counter[str] = Counter()
        self._outputs: dict[str, str] = {}  # each layer's last output shape, in the order of completion

    @contextlib.contextmanager
    def watching(self, *, with_network: bool) -> Iterator[None]:
        """Wrap the first step, and log the table. After an error, the table shows how far the forward pass came."""
        try:
            with contextlib.ExitStack() as stack:
                for name, layer in self._network.named_modules():
                    if name or with_network:
                        stack.enter_context(hooked(layer, partial(self._enter, name), partial(self._leave, name)))
                stack.enter_context(self._counter)
                yield
        finally:
            columns = {"calls": self._calls_of, "output": self._output_of, "multiply-adds": self._macs_of}
            title = f"network_g on a batch of {self._samples}; the multiply-adds are those of one sample"
            log.info("%s\n%s", title, table_of_blocks(self._network, columns))

    def _count(self) -> bool:
        """Add the multiply-adds since the last call to the running layer. Return whether the first pass continues."""
        before, self._counted = self._counted, self._counter.macs.total()
        if self.is_over or is_in_backward_pass():
            return False
        if self._running:
            self._macs[self._running[-1]] += self._counted - before
        return True

    def _enter(self, name: str) -> None:
        if self._count():
            self._running.append(name)
            self._calls[name] += 1

    def _leave(self, name: str, output: Any) -> None:
        if not self._count():
            return
        self._running.pop()
        shapes = ["x".join(map(str, leaf.shape)) or "()" for leaf in tree_leaves(output) if isinstance(leaf, Tensor)]
        self._outputs.pop(name, None)
        self._outputs[name] = and_more(shapes, 2)
        self.is_over = not name

    def _calls_of(self, block: str) -> str:
        return str(self._calls[block] or "")

    def _output_of(self, block: str) -> str:
        """Return the shape of a block's last output. For a block that is never called, use its last layer's."""
        if block in self._running and not self.is_over:
            return "FAILED"
        of_layers = [shapes for name, shapes in self._outputs.items() if is_in_block(name, block)]
        return self._outputs.get(block, of_layers[-1] if of_layers else "not called")

    def _macs_of(self, block: str) -> str:
        macs = sum(macs for name, macs in self._macs.items() if is_in_block(name, block))
        return f"{macs // self._samples:,}"


# ---------------------------------------------------------------- the blocks of a network


def blocks_in(network: nn.Module) -> dict[str, nn.Module]:
    """Return the blocks that a table shows, by name and in their order; the first, '', is the network.

    They are its children. While the table has room, large blocks are followed by their own children.
    """
    blocks = {"": network, **_children("", network)}
    closed = [name for name in blocks if name]
    total = _parameters(network)
    while closed:
        name = max(closed, key=lambda each: _parameters(blocks[each]))
        closed.remove(name)
        block = blocks[name]
        children = _children(name, block)
        share = LARGE_LIST if isinstance(block, (nn.Sequential, *LISTS)) else LARGE_BLOCK
        if _parameters(block) > share * total and len(blocks) + len(children) <= MOST_BLOCKS:
            blocks |= children
            closed += children
    return {name: module for name, module in network.named_modules() if name in blocks}


def _children(name: str, module: nn.Module) -> dict[str, nn.Module]:
    prefix = f"{name}." if name else ""
    return {prefix + child: layer for child, layer in module.named_children() if not isinstance(layer, Step)}


def _parameters(module: nn.Module) -> int:
    return sum(parameter.numel() for parameter in module.parameters())


def is_in_block(name: str, block: str) -> bool:
    """Return whether the module ``name`` is this block, or one of its layers."""
    return not block or name == block or name.startswith(f"{block}.")


def table_of_blocks(network: nn.Module, columns: Mapping[str, Callable[[str], str]] | None = None) -> str:
    """Return the table of a network. ``columns`` maps further titles to functions from a block's name to a cell."""
    columns = columns or {}
    rows = [["block", "parameters", *columns]]
    (_, whole), *blocks = blocks_in(network).items()
    for name, block in [*blocks, ("", whole)]:
        title = f"{'  ' * name.count('.')}{name or 'all'} ({type(block).__name__})"
        rows.append([title, f"{_parameters(block):,}", *(cell(name) for cell in columns.values())])
    return "\n".join(aligned(rows, numbers=True))


@contextlib.contextmanager
def hooked(module: nn.Module, enter: Callable[[], object], leave: Callable[[Any], object]) -> Iterator[None]:
    """In this block, call ``enter()`` before each call of a module, and ``leave(output)`` after it."""

    def before(*_: Any) -> None:
        enter()

    def after(_: nn.Module, __: Any, output: Any) -> None:
        leave(output)

    with module.register_forward_pre_hook(before), module.register_forward_hook(after):
        yield


def may_hook_network(model: RestorationModel, step: int) -> bool:
    """Return whether network_g itself may get hooks in a step. It may not while the model splits clips."""
    piece_frames = getattr(model, "piece_frames", None)
    return not (piece_frames and piece_frames(step))


# ---------------------------------------------------------------- the picture of a batch


def batch_picture(batch: Batch, options: Options) -> np.ndarray | None:
    """Return the first samples of a batch as uint8 RGB (h, w, 3); None if it has no images.

    Each sample is a row. Each entry with images has its frames side by side, below its name, shape and range of values.
    """
    names = [name for name in dict.fromkeys((*IMAGES, *batch)) if _has_images(batch.get(name))]
    if not names:
        return None
    height = max(batch[name].shape[-2] for name in names)
    height = min(HIGHEST, height * -(-LOWEST // height))
    return _joined([_entry_picture(name, batch[name].detach(), height, options) for name in names], 1, 4 * GAP)


def _has_images(entry: Any) -> bool:
    return isinstance(entry, Tensor) and entry.dim() >= 4 and min(entry.shape[-2:]) > 1 and not entry.is_complex()


def _entry_picture(name: str, entry: Tensor, height: int, options: Options) -> np.ndarray:
    """Return the title and the frames of an entry (b, ..., c, h, w). A flow or a map is stretched to [0, 1]."""
    samples = entry[:MOST_SAMPLES]
    frames = to_float(samples.reshape(len(samples), -1, *entry.shape[-3:])[:, :MOST_FRAMES].cpu()).float()
    lowest, highest = map(float, frames.aminmax())
    if name not in IMAGES and (lowest < 0 or highest > 1) and lowest < highest:
        frames = (frames - lowest) / (highest - lowest)
    rows = [_joined([_tile(frame, height, options) for frame in sample], 1, GAP) for sample in frames]

    lines = (name, "x".join(map(str, entry.shape)), f"{lowest:.3g} to {highest:.3g}")
    title = np.full((len(lines) * LINE + GAP, max(LOWEST, rows[0].shape[1]), 3), WHITE, np.uint8)
    for number, line in enumerate(lines, 1):
        cv2.putText(title, line, (2, number * LINE - 2), cv2.FONT_HERSHEY_SIMPLEX, 0.4, (0, 0, 0), 1, cv2.LINE_AA)
    return _joined([title, *rows], 0, GAP)


def _tile(frame: Tensor, height: int, options: Options) -> np.ndarray:
    """Return a frame (c, h, w) at this height. Enlarging repeats its pixels, so that noise and blur stay visible."""
    shown = to_show(to_levels(frame, 8), options)
    width = max(1, round(shown.shape[1] * height / shown.shape[0]))
    return cv2.resize(
        shown, (width, height), interpolation=cv2.INTER_NEAREST if height >= len(shown) else cv2.INTER_AREA
    )


def _joined(pictures: Sequence[np.ndarray], axis: int, gap: int) -> np.ndarray:
    """Put pictures below each other (axis 0) or side by side (1), on white."""
    across = max(picture.shape[1 - axis] for picture in pictures)
    padded = []
    for picture in pictures:
        lacking = across - picture.shape[1 - axis]
        bottom, right = (gap, lacking) if axis == 0 else (lacking, gap)
        padded.append(cv2.copyMakeBorder(picture, 0, bottom, 0, right, cv2.BORDER_CONSTANT, value=WHITE))
    return np.concatenate(padded, axis)
