"""Restore a video, photos, a folder of them, frames or stereo pairs with a trained network.

A video keeps its sound, subtitles, chapters and timing. The same command continues an interrupted job.

examples:
  vsr restore in.mp4 out.mp4
  vsr restore photos/ restored/ --weights realesrgan_x4plus
  vsr restore old.mkv --weights experiments/my_run --outscale 2 --compare
  vsr restore in.mp4 frames/%06d.png
  torchrun --nproc_per_node=4 -m vsr restore videos/ restored/
"""

import argparse
import logging
from pathlib import Path
from typing import Any

from vsr.cli.main import importing

log = logging.getLogger(__name__)

STOPPED = "stopped: the same command continues"
PHOTO_WEIGHTS, VIDEO_WEIGHTS = "realesrgan_x4plus", "basicvsr_reds4"  # defaults


class _Last(argparse.Action):
    """Stores the last value of a flag, as argparse does, and notes the values that it overrules."""

    def __call__(
        self, parser: argparse.ArgumentParser, given: argparse.Namespace, value: Any, flag: str | None = None
    ) -> None:
        values, name = vars(given), self.option_strings[-1] if self.option_strings else ""
        if name in given.seen and values[self.dest] != value:
            given.overruled += (f"{name} {values[self.dest]} is ignored: {name} {value} comes after it",)
        values[self.dest] = value
        given.seen += (name,)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.register("action", None, _Last)
    parser.set_defaults(seen=(), overruled=())
    parser.add_argument(
        "files", nargs="+", metavar="INPUT [OUTPUT]",
        help="videos, photos, patterns or folders, then a file or folder for the result (default: beside the input)",
    )  # fmt: skip
    parser.add_argument("-o", "--output", metavar="PATH", help="an alternative to OUTPUT after any number of inputs")
    parser.add_argument(
        "-w", "--weights", metavar="WEIGHTS",
        help="a checkpoint, a run folder or a published name (`vsr weights list`); default: "
        f"{VIDEO_WEIGHTS} for videos, {PHOTO_WEIGHTS} for photos",
    )  # fmt: skip
    parser.add_argument("--overwrite", action="store_true", help="also replace your files, and results of other inputs")
    parser.add_argument("--compare", action="store_true", help="also write a comparison with bicubic enlargement")

    network = parser.add_argument_group("network")
    network.add_argument("--outscale", type=float, metavar="S", help="size of the result / size of the input")
    network.add_argument("--device", help="cpu, cuda, cuda:1, mps or xpu; default: the best one here")
    network.add_argument("--precision", choices=["auto", "float32", "tf32", "bfloat16", "float16"], default="auto")
    network.add_argument("--tile", type=int, default=0, help="tile size in pixels; default: as large as memory allows")
    network.add_argument("--self-ensemble", action="store_true", help="average 8 flips and rotations: 8 times slower")
    network.add_argument(
        "--exact", action="store_true",
        help="recurrent networks: process the whole clip at once, with its features on disk",
    )  # fmt: skip

    video = parser.add_argument_group("videos")
    video.add_argument("--codec", help="h264 (default), hevc, av1, vp9, prores or ffv1")
    video.add_argument("--crf", type=int, help="lower is better quality and a larger file; default: 16 for h264")
    video.add_argument("--pix-fmt", metavar="FORMAT", help="pixel format as in ffmpeg; default: yuv420p")
    video.add_argument("--lossless", action="store_true", help="lossless compression")
    video.add_argument("--hdr", choices=["bt709", "keep"], default="bt709", help="convert HDR (default), or keep it")
    video.add_argument("--fps", type=float, help="frame rate of a video made from pictures; default: 25")

    photos = parser.add_argument_group("photos")
    photos.add_argument("--alpha", choices=["network", "bicubic"], default="network", help="how to enlarge alpha")
    photos.add_argument("--quality", type=int, default=95, metavar="Q", help="JPEG and WebP quality, 1 to 100 (95)")


def run(given: argparse.Namespace) -> int:
    with importing():
        from vsr.inference.fallback import Tiling
        from vsr.jobs.inputs import has_videos
        from vsr.jobs.output_folder import OccupiedError
        from vsr.jobs.run import restore_files
        from vsr.models.weights.find import find_weights
        from vsr.models.weights.load import load_network
        from vsr.processes import dist, logs

    logs.setup()
    for line in given.overruled:
        log.warning("%s", line)
    inputs, output = split_files(given.files, given.output)
    device = dist.init(600, given.device)  # always: processes started by torchrun share the work
    weights = given.weights or (VIDEO_WEIGHTS if has_videos(inputs) else PHOTO_WEIGHTS)
    if not given.weights:
        log.info("weights: %s; --weights chooses others", weights)
    network = load_network(find_weights(weights), device=device)
    how = {
        "tiling": Tiling(given.tile, shrink=True, option="--tile"),
        "self_ensemble": given.self_ensemble,
        "device": device,
        "precision": given.precision,
        "exact": given.exact,
    }
    named = ("outscale", "hdr", "codec", "crf", "pix_fmt", "lossless", "fps", "alpha", "quality")
    options = {name: getattr(given, name) for name in (*named, "overwrite", "compare")}
    try:
        outcome = restore_files(network, inputs, output, how=how, **options)
    except OccupiedError as error:
        if given.output is not None or not _like_two_matches(given.files):
            raise
        raise ValueError(
            f"{output}: expected a name for the result of {inputs[0]}, got {error.found}. If both are inputs, as "
            "from a pattern, name a folder for the results with --output. Otherwise choose another name."
        ) from error
    dist.wait_for_all()  # torchrun kills the other processes as soon as one exits with status 1
    dist.shutdown()
    return 1 if outcome.failed else 0


def split_files(files: list[str], output: str | None) -> tuple[list[str], str | None]:
    """Return the inputs and the output: without ``--output``, the last of several names is the output.

    Raises:
        ValueError: The last name is an existing file, for example because the shell has expanded a pattern.
    """
    if output is not None or len(files) == 1:
        return files, output
    *inputs, last = files
    if len(inputs) > 1 and Path(last).is_file():
        raise ValueError(
            f"{last}: expected a folder for the results of {len(inputs)} inputs, got an existing file. "
            "To restore it as well, name the output folder with --output."
        )
    return inputs, last


def _like_two_matches(files: list[str]) -> bool:
    """Return whether two files could be all that the shell has found for a pattern such as *.jpg."""
    paths = [Path(file) for file in files]
    return len(paths) == 2 and all(path.is_file() for path in paths) and len(paths[0].parts) == len(paths[1].parts)
