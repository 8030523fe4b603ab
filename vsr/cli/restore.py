"""Restore a video, photos, a folder of them, frames or stereo pairs with a trained network.

A video keeps its sound, subtitles, chapters and timing. If a job is interrupted, run the same command to continue it.

examples:
  vsr restore in.mp4 out.mp4
  vsr restore in.mp4 --preview --weights builtin_live_x4 --weights realbasicvsr_x4
  vsr restore dvd.vob out.mp4 --start 12:30 --duration 10 --height 1080
  vsr restore noisy.mp4 out.mp4 --weights basicvsrpp_denoise --then basicvsr_reds4
  vsr restore photos/ restored/ --weights experiments/my_run --compare
  vsr restore in.mp4 frames/%06d.png
  vsr restore scene.npy restored.npy --weights experiments/five_bands
  vsr restore today/ forecast/ --weights experiments/radar --frames-ahead 6
  vsr restore in.mp4 out.mp4 --weights experiments/masked --extra mask=masks/
  ffmpeg -i in.avi -f yuv4mpegpipe - | vsr restore - - | ffmpeg -i - out.mp4
  torchrun --standalone --nproc_per_node=4 -m vsr restore videos/ restored/
"""

import argparse
import logging
import re
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vsr.cli.arguments import add_option_file
from vsr.cli.main import STOPPED as STOPPED_STATUS
from vsr.cli.main import importing

if TYPE_CHECKING:
    import torch

    from vsr.config import Options
    from vsr.jobs.inputs import Inputs
    from vsr.jobs.job import RestoreJob

log = logging.getLogger(__name__)

STOPPED = "stopped: the same command continues"
PHOTO_WEIGHTS = "realesrgan_x4plus"  # default
VIDEO_WEIGHTS = "builtin_live_x4"  # default
DEINTERLACE = ("auto", "off", "frames", "fields", "film")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "files", nargs="+", metavar="INPUT [OUTPUT]",
        help="the inputs (videos, photos, file patterns or folders), then the file or folder for the result; by "
        "default the result is written beside the input; the name - stands for a pipe in the y4m format",
    )  # fmt: skip
    parser.add_argument(
        "-o", "--output", metavar="PATH",
        help="the file or folder for the result, instead of OUTPUT; all other paths are then inputs",
    )  # fmt: skip
    parser.add_argument(
        "-w", "--weights", metavar="WEIGHTS", action="append",
        help="a checkpoint, a run folder, a published name (`vsr weights list`), a URL or hf://owner/repo/file; "
        f"default: {VIDEO_WEIGHTS} for videos, and {PHOTO_WEIGHTS} for photos",
    )  # fmt: skip
    add_option_file(
        parser, "an option file or a recipe's name: its network, by default with the weights that `vsr test` would use",
        required=False,
    )  # fmt: skip
    parser.add_argument(
        "--then", metavar="WEIGHTS", action="append",
        help="pass the result through a further network with these weights; may be repeated",
    )  # fmt: skip
    parser.add_argument(
        "--preview", action="store_true",
        help="restore only 3 seconds or 3 photos, and write a video and an HTML page that show the result of each "
        "--weights beside Lanczos upscaling",
    )  # fmt: skip
    parser.add_argument(
        "--overwrite", action="store_true",
        help="replace existing files, even your own files and the results of other inputs, weights or options",
    )  # fmt: skip
    parser.add_argument(
        "--bare", action="store_true", help="use the network alone, although its model class restores in its own way"
    )
    parser.add_argument(
        "--keep", action="store_true",
        help="take today's code instead of the run's own, and go on although it was edited since this job has begun",
    )  # fmt: skip
    parser.add_argument("--compare", action="store_true", help="also write a comparison with bicubic enlargement")

    size = parser.add_argument_group("size", "by default, the result has the size of the network's output")
    size.add_argument(
        "--outscale", type=float, metavar="S",
        help="upscaling factor: the size of the result divided by the size of the input",
    )  # fmt: skip
    size.add_argument(
        "--height", type=int, metavar="PIXELS",
        help="height of the result; the picture keeps its aspect ratio, and gets square pixels",
    )  # fmt: skip
    size.add_argument(
        "--width", type=int, metavar="PIXELS",
        help="width of the result; with --height, the result has the largest size that fits into both",
    )  # fmt: skip

    network = parser.add_argument_group("network")
    network.add_argument("--device", help="cpu, cuda, cuda:1, mps or xpu; default: the best device of this machine")
    network.add_argument("--precision", choices=["auto", "float32", "tf32", "bfloat16", "float16"], default="auto")
    network.add_argument(
        "--tile", type=int, default=0, help="tile size in pixels; default: as large as the memory (VRAM) allows"
    )
    network.add_argument(
        "--pooling", choices=["local", "plain"],
        help="for NAFNet and similar networks: average over a window around each pixel, as NAFNetLocal does, or over "
        "the whole picture; default: as the options of the weights say, else plain for NAFNet",
    )  # fmt: skip
    network.add_argument(
        "--self-ensemble", action="store_true",
        help="average the results of 8 flips and rotations; this takes 8 times as long",
    )  # fmt: skip
    network.add_argument(
        "--exact", action="store_true",
        help="give the network's own result: no mixing or fading; a recurrent one offloads its features to disk",
    )  # fmt: skip
    network.add_argument(
        "--extra", type=named_value, metavar="NAME=PATH", action="append",
        help="an extra input of the network: a folder, a video, one picture or array, or a number; may be repeated",
    )  # fmt: skip
    network.add_argument(
        "--fast", action="store_true",
        help="on a GPU: take half precision where a trial on the frames shows it harmless, and replay CUDA graphs",
    )  # fmt: skip
    network.add_argument(
        "--compile", action="store_true", help="use torch.compile; the start is slow, so use it for long jobs"
    )

    video = parser.add_argument_group("videos")
    video.add_argument(
        "--start", "--from", type=seconds, metavar="TIME",
        help="start of the excerpt to restore, such as 90, 1:30 or 0:01:30.5; with torchrun write --from, because "
        "torchrun reads --start as one of its own flags",
    )  # fmt: skip
    video.add_argument(
        "--duration", type=seconds, metavar="TIME",
        help="length of the excerpt to restore; default: up to the end of the video",
    )  # fmt: skip
    video.add_argument(
        "--deinterlace", choices=DEINTERLACE, default="auto",
        help="frames makes one picture per frame; fields makes one picture per field; film undoes pulldown (inverse "
        "telecine); by default vsr detects the mode from the pictures",
    )  # fmt: skip
    video.add_argument("--codec", help="h264 (default), hevc, av1, vp9, prores or ffv1")
    video.add_argument(
        "--crf", type=int, help="a lower value gives better quality and a larger file; default: 16 for h264"
    )
    video.add_argument("--pix-fmt", metavar="FORMAT", help="pixel format as in ffmpeg; default: yuv420p")
    video.add_argument("--lossless", action="store_true", help="lossless compression")
    video.add_argument(
        "--hdr", choices=["bt709", "keep"], default="bt709",
        help="bt709 converts HDR video to SDR (default); keep leaves it HDR",
    )  # fmt: skip
    video.add_argument("--fps", type=float, help="frame rate of a video made from pictures; default: 25")

    photos = parser.add_argument_group("photos")
    photos.add_argument(
        "--alpha", choices=["network", "bicubic"], default="network",
        help="how to upscale the alpha channel (transparency)",
    )  # fmt: skip
    photos.add_argument("--quality", type=int, default=95, metavar="Q", help="JPEG and WebP quality, 1 to 100 (95)")

    prediction = parser.add_argument_group(
        "prediction", "for weights that predict the frames after a clip; the defaults are those of the training"
    )
    prediction.add_argument("--frames-ahead", type=int, metavar="N", help="the number of frames to predict")
    prediction.add_argument(
        "--frame-interval", type=int, metavar="FRAMES",
        help="the distance of the frames that the network reads, counted in frames of the clip",
    )  # fmt: skip

    arrays = parser.add_argument_group(
        "arrays", "for .npy and TIFF files with any number of bands; the defaults are those of the training"
    )
    ends: dict[str, Any] = {"type": float, "nargs": 2, "metavar": ("LOW", "HIGH")}
    arrays.add_argument(
        "--bands", action="store_true", help="treat the channels as bands, not as colours, like the option color: bands"
    )
    arrays.add_argument(
        "--range", **ends, help="the two values that become 0 and 1 for the network, like the option arrays.range"
    )
    arrays.add_argument(
        "--lq-range", **ends, help="the range of the inputs, if it differs from the range of the results"
    )
    arrays.add_argument(
        "--axes", choices=["hwc", "chw", "thw"],
        help="whether the channels are the last axis or the first, or a stack is a clip of grey frames, like the "
        "option arrays.axes",
    )  # fmt: skip
    arrays.add_argument(
        "--clip", action="store_true",
        help="clip values outside the range, such as hot pixels, and log their number, like the option arrays.clip",
    )  # fmt: skip


def named_value(text: str) -> tuple[str, str]:
    """Split NAME=VALUE."""
    name, _, value = text.partition("=")
    if not name.isidentifier() or not value:
        raise argparse.ArgumentTypeError(f"expected NAME=PATH, such as mask=masks/ or sigma=0.1, got {text!a}")
    return name, value


def seconds(text: str) -> float:
    """Convert a time as ffmpeg takes it: seconds, MM:SS or HH:MM:SS, with a fraction or without."""
    if not re.fullmatch(r"(\d+:){0,2}(\d+\.?\d*|\.\d+)", text):
        raise argparse.ArgumentTypeError(f"expected seconds or HH:MM:SS, such as 90 or 1:30, got {text!a}")
    return float(sum(float(part) * 60**place for place, part in enumerate(reversed(text.split(":")))))


def run(given: argparse.Namespace) -> int:
    with importing():
        from vsr.ops import library

    with library.job():
        return _restore(given)


def _restore(given: argparse.Namespace) -> int:
    with importing():
        from vsr.jobs.inputs import Inputs
        from vsr.jobs.output_folder import OF_EDITED_JOB, OF_OTHER_JOB, OccupiedError
        from vsr.jobs.preview import preview_jobs
        from vsr.jobs.run import run_job
        from vsr.processes import dist, logs

    logs.setup()
    inputs = Inputs(*split_files(given.files, given.output))
    device = dist.init(600, given.device)  # always: processes started by torchrun share the work
    _log_device(device)
    jobs = _jobs(given, inputs, device)
    failed = False
    try:
        if not given.preview:
            [job] = jobs.values()
            failed = bool(run_job(job, inputs).failed)
        elif dist.is_main():
            preview_jobs(jobs, inputs)
    except OccupiedError as error:
        if (
            given.output is not None
            or error.found.startswith((OF_OTHER_JOB, OF_EDITED_JOB))
            or not _like_two_matches(given.files)
        ):
            raise
        raise ValueError(  # without the advice --overwrite, which would destroy an input
            f"{inputs.output}: expected a name for the result of {inputs.names[0]}, got {error.found}. If both are "
            "inputs, as from a pattern, name a folder for the results with --output. Otherwise choose another name."
        ) from error
    except KeyboardInterrupt:
        if not inputs.has_pipe:
            raise
        sys.stderr.write("stopped: the result is not complete, and a job with a pipe cannot be continued\n")
        return STOPPED_STATUS
    dist.wait_for_all()  # torchrun kills the other processes as soon as one exits with status 1
    dist.shutdown()
    return int(failed)


def _log_device(device: "torch.device") -> None:
    from vsr.utils.devices import device_name

    log.info("computing on %s", "the CPU" if device.type == "cpu" else f"{device} ({device_name(device)})")


def _jobs(given: argparse.Namespace, inputs: "Inputs", device: "torch.device") -> dict[str, "RestoreJob"]:
    """Return one job per --weights value, keyed by a short label. Only a preview has several."""
    from vsr.inference import Settings, Tiling
    from vsr.inference.settings import speed_settings
    from vsr.jobs.job import OPTIONS, RestoreJob

    settings = Settings(
        device=device,
        tiling=Tiling(given.tile, shrink=True, option="--tile"),
        self_ensemble=given.self_ensemble,
        exact=given.exact,
        compile=given.compile,
        **speed_settings(given.precision, fast=given.fast),
    )
    options = {name: vars(given)[name] for name in OPTIONS if name != "weights"}
    options["extra"] = _extra_inputs(given.extra or [])
    option_file = _option_file(given)
    if option_file and not given.weights:
        names = [str(option_file.path.pretrain_network_g)]
    else:
        names = _choose_weights(given, inputs)
    networks = _load_networks(given, names, option_file, device)
    then = [networks[name] for name in given.then or []]
    labels = [Path(name).name for name in names]
    if len(set(labels)) < len(names):
        labels = names
    return {
        label: RestoreJob.of(networks[name], settings, then=then, weights=name, **options)
        for label, name in zip(labels, names, strict=True)
    }


def _option_file(given: argparse.Namespace) -> "Options | None":
    """Load ``-opt``. Without ``--weights``, path.pretrain_network_g of the returned options names the weights."""
    if given.opt is None:
        if given.overrides:
            raise argparse.ArgumentError(None, "--set and --basicsr change an option file: add -opt FILE")
        return None
    from vsr.config import load_options
    from vsr.engine.stages import for_test
    from vsr.runs.weights.tested import check_chosen, names_weights

    options = load_options(given.opt, given.overrides)
    if given.weights:
        return options
    chosen = for_test(options, named=names_weights(given.opt, given.overrides))
    check_chosen(options, chosen)
    return chosen


def _load_networks(
    given: argparse.Namespace, names: list[str], option_file: "Options | None", device: "torch.device"
) -> dict[str, "torch.nn.Module"]:
    """Load the weights of ``names``, which the option file describes, and those of ``--then``."""
    from vsr.jobs.command_weights import set_pooling, training_crop
    from vsr.models.as_network import load_to_restore
    from vsr.runs.weights.find import weights_to_hand_out
    from vsr.runs.weights.tested import with_trained_network

    networks, crops = {}, {}
    for name in dict.fromkeys([*names, *(given.then or [])]):
        try:
            file = weights_to_hand_out(name)
        except RuntimeError as error:  # the download has failed
            if name != PHOTO_WEIGHTS:
                raise
            raise RuntimeError(f"{error}\nSmaller weights for photos need no download: --weights builtin_x4") from error
        options = with_trained_network(option_file, file, given.overrides) if option_file and name in names else None
        param_key = options.path.param_key_g if options and not given.weights else None
        networks[name] = load_to_restore(file, options, device, param_key=param_key, keep=given.keep, bare=given.bare)
        if given.pooling:
            crops[name] = training_crop(file, options)
    if given.pooling:
        set_pooling(networks, given.pooling, crops)
    return networks


def _extra_inputs(pairs: list[tuple[str, str]]) -> dict[str, str] | None:
    extras: dict[str, str] = {}
    for name, value in pairs:
        if extras.setdefault(name, value) != value:
            raise ValueError(f"--extra: expected one value for {name}, got {extras[name]} and {value}. Remove one.")
    return extras or None


def _choose_weights(given: argparse.Namespace, inputs: "Inputs") -> list[str]:
    """Return all --weights values for a preview, otherwise only the last. Without the flag, return the default."""
    from vsr.jobs.command_weights import as_begun

    if not given.weights:
        default = VIDEO_WEIGHTS if inputs.has_videos() else PHOTO_WEIGHTS
        return [default if given.preview else as_begun(default, inputs)]
    if given.preview:
        return list(dict.fromkeys(given.weights))
    *earlier, last = given.weights
    for name in (name for name in earlier if name != last):
        log.warning(
            "--weights %s is ignored: --weights %s comes after it. --then applies both, --preview compares them",
            name,
            last,
        )
    return [last]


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
    """Return whether two files could be the shell's expansion of a pattern such as *.jpg, not an input and output."""
    paths = [Path(file) for file in files]
    return len(paths) == 2 and all(path.is_file() for path in paths) and len(paths[0].parts) == len(paths[1].parts)
