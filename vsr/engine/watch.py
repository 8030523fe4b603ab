"""Show what a run trains: its network as a table of blocks, and a batch as the network gets it.

The loop calls a ``Watch`` around each step. Those of --debug, --overfit and --profile are subclasses.
"""

import contextlib
import logging
import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

import cv2
import numpy as np
from torch import Tensor, nn

from vsr.config import Options
from vsr.data.sample import to_device, to_float
from vsr.engine.building import BuiltRun
from vsr.engine.evaluation.frame_pictures import to_show
from vsr.interfaces.propagation import Step
from vsr.models.restoration import Batch, RestorationModel
from vsr.processes import dist
from vsr.reports.tracking.log import TrainLog
from vsr.utils.levels import to_levels
from vsr.utils.seeds import keeping_random_state
from vsr.utils.text import aligned

log = logging.getLogger(__name__)

MOST_BLOCKS = 40  # rows of a table, as far as blocks are opened
LARGE_LIST, LARGE_BLOCK = 0.2, 0.5  # shares of the parameters above which a table opens them
LISTS = (nn.ModuleList, nn.ModuleDict)  # they hold blocks, and are never called

# Of the picture of a batch.
MOST_SAMPLES = 8
MOST_FRAMES = 7
LOWEST, HIGHEST = 128, 512  # pixels: a frame is enlarged to the first height, or reduced to the second
GAP = 4
LINE = 16  # the height of a line of a title
WHITE = (255, 255, 255)
IMAGES = ("lq", "restored", "gt")  # shown first, and never stretched


class Watch:
    """Writes the network of a new run into train.log, and its first batch into TensorBoard.

    It only reads: no layer gets a hook, and no random number is drawn, so the run computes what it would without it.
    """

    def __init__(self, run: BuiltRun, progress: TrainLog) -> None:
        self.run = run
        self.model = run.model
        self.progress = progress
        self._picture: np.ndarray | None = None
        self._has_seen = False  # a batch of the present step
        self._needs_picture = run.plan.start == 0 and dist.is_main() and run.plan.options.logger.use_tb_logger
        if run.plan.start == 0 and dist.is_main():
            progress.guarded("the network into the log", _log_networks, run.model)

    @contextlib.contextmanager
    def during(self, step: int, batches: list[Batch]) -> Iterator[None]:
        """Take a step in this block."""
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
        """The loop calls this when a step is logged, saved and validated; its time counts for no step."""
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
    """Return the table of a network; ``columns`` gives the text of further columns for the name of a block."""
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
    """Return whether network_g itself may get hooks in a step. A model that cuts clips into pieces refuses them."""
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
