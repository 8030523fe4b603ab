"""Write the lines of option files for prepared REDS."""

import shlex
from collections.abc import Iterator
from pathlib import Path

from vsr.data.files.flow import default_flow_root
from vsr.data.files.roots import absolute
from vsr.tools.prepare.outputs import quoted, write_lines
from vsr.tools.prepare.reds_files import REDS4, Reds

OF_RECIPES = "datasets/REDS/prepared"
SECTIONS = "option_lines.txt"
_BLURRED, _CLEAR = "train_blur_bicubic/X4", "train_sharp_bicubic/X4"  # FMA-Net's LQ, and the frames for its flow


def write_option_lines(reds: Reds, flow: Path | None) -> Iterator[str]:
    """Write ``option_lines`` into the prepared folder; yield what the user does next."""
    yield f"prepared {', '.join(reds.sets)} in {reds.folder}"
    if flow is not None and _BLURRED not in reds.sets:
        yield "FMA-Net also needs train_blur_bicubic.zip and val_blur_bicubic.zip: add them, and run this again"
    if text := option_lines(reds, flow):
        write_lines(reds.folder / SECTIONS, text.splitlines())
        if reds.folder == absolute(OF_RECIPES) and not reds.lmdbs:
            yield "the recipes read this folder"
        else:
            yield f"the recipes read the files in {OF_RECIPES}; for these, copy lines from {reds.folder / SECTIONS}"


def option_lines(reds: Reds, flow: Path | None = None) -> str:
    """Return the data sets for an option file: a pair for each kind of LQ, and FMA-Net's with the root ``flow``."""
    if "train_sharp" not in reds.sets:
        return ""
    kinds: list[str | None] = [name for name in reds.sets if name.startswith("train_") and name != "train_sharp"]
    parts = [_pair(reds, name, flow) for name in kinds or [None]]
    if _BLURRED in reds.sets and _CLEAR in reds.sets:
        parts.append(_of_fmanet(reds, flow))
    return "\n".join(parts)


def _of_fmanet(reds: Reds, flow: Path | None) -> str:
    """Return the lines for FMA-Net: blurred and sharp LQ frames, and the flow of the latter."""
    roots = [*_roots(reds, dataroot_gt="train_sharp", dataroot_lq=_BLURRED), _backend(reds), "    val_partition: REDS4"]
    lines = ["# FMA-Net, see options/train/FMANet", "scale: 4", "datasets:", "  train:", "    type: FMANetDataset"]
    lines += [*roots, *_roots(reds, dataroot_lq_sharp=_CLEAR)]
    if flow is not None:
        lines.append(f"    dataroot_flow: {quoted(flow)}")
    else:
        clear = reds.folder / _CLEAR
        lines.append(
            "    find_flow: true # compute it during training; or once, with this command, and then use the line below:"
        )
        lines.append(f"    # vsr data flow {shlex.quote(str(clear))}")
        lines.append(f"    # dataroot_flow: {quoted(default_flow_root(clear))}")
    if all(clip in reds.sets["train_sharp"] for clip in REDS4):
        lines += ["  val:", "    type: FMANetTestDataset", *roots]
        lines.append("    gt_frames: all # for stage 1; remove it for stage 2")
    return "\n".join(lines) + "\n"


def _pair(reds: Reds, lq: str | None, flow: Path | None) -> str:
    """Return the lines for training and for validation on REDS4 with one kind of LQ frames."""
    low = lq is None or "bicubic" in lq
    roots = {"dataroot_gt": "train_sharp", **({"dataroot_lq": lq} if lq is not None else {})}
    lines = [*_roots(reds, **roots), _backend(reds)]
    parts = [f"# {lq or 'LQ is made from GT'}", f"scale: {4 if low else 1}", "datasets:", "  train:"]
    parts += ["    type: REDSDataset", *lines, f"    meta_info_file: {quoted(reds.folder / 'meta_info_REDS_GT.txt')}"]
    parts += ["    val_partition: REDS4"]
    if flow is not None and low:
        parts += [f"    dataroot_flow: {quoted(flow)}"]
    if all(clip in reds.sets["train_sharp"] for clip in REDS4):
        parts += ["  val:", "    type: VideoTestDataset", *lines]
        parts += [f"    meta_info_file: {quoted(reds.folder / 'meta_info_REDS4_test_GT.txt')}"]
    return "\n".join(parts) + "\n"


def _roots(reds: Reds, **names: str) -> list[str]:
    return [f"    {key}: {quoted(reds.lmdbs.get(name, reds.folder / name))}" for key, name in names.items()]


def _backend(reds: Reds) -> str:
    return f"    io_backend: {{type: {'lmdb' if reds.lmdbs else 'disk'}}}"
