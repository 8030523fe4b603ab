"""Write an option file that trains on your own videos, frames, photos or pairs.

    vsr recipes new mine.yml --data night.mp4 --task denoise --noisy
    vsr recipes new mine.yml --data film.mp4 --task x4
    vsr recipes new mine.yml --data film.mp4 --task x4 --from basicvsr_reds4
    vsr recipes new mine.yml --data photos/ --task denoise
    vsr recipes new mine.yml --data 'clips/*/sharp' --lq 'clips/*/dark' --task denoise

--data names your high-quality material. If that folder has subfolders such as gt and lq (or hr and lr, sharp and blur,
target and input), at any depth, vsr uses them as pairs. If it has train, and val or test, vsr uses that split.
Otherwise vsr keeps some clips or photos for validation, each with all its sub-images and sizes. If the list of
`vsr data scan` is beside the data, vsr uses that list. From long videos vsr takes excerpts, and it reports everything
that it does not use.

vsr goes by the names and sizes of the files. If two folders repeat each other's names, as dark copies or masks do, it
asks which is the ground truth, and prints a command for each answer. A pattern in quotes selects folders, videos or
photos, and vsr takes all that it matches. Folders of numbered images of one size count as clips, so add --kind photos
if they hold photos. FILE_pairs.png shows some of the pairs that were taken. Runs and results of vsr below --data are
skipped.

With --noisy, --data is the noisy footage itself: videos, frames or TIFF stacks, but no photos. The network learns from
the neighbours of each frame, and needs no clean frames. The range of the values is taken from the data.

For x2 and x4 on videos or frames, the file fine-tunes vsr's built-in weights.

The batch size is chosen to fit the free memory, and a short trial shows how long the training will take. So run this
command on the machine that will train.
"""

import argparse
import shlex
from collections.abc import Iterator
from pathlib import Path

from vsr.cli.data.shared import printing

TASKS = ("x2", "x3", "x4", "denoise", "deblur", "decompress")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("file", type=Path, metavar="FILE", help="the new option file; the run is named after it")
    parser.add_argument(
        "--data", required=True, metavar="FOLDER", help="a video, a folder of videos or images, or a pattern"
    )
    parser.add_argument(
        "--task", required=True, choices=TASKS,
        help="what the network shall learn; without pairs, deblur learns motion blur and compression, not defocus",
    )  # fmt: skip
    parser.add_argument(
        "--noisy", action="store_true", help="with --task denoise: learn from noisy video alone, without clean frames"
    )
    parser.add_argument(
        "--axes", choices=("hwc", "chw", "thw"),
        help="with --noisy: thw if the slices or pages of a stack are its frames in time, like the option arrays.axes",
    )  # fmt: skip
    start = parser.add_mutually_exclusive_group()
    start.add_argument(
        "--from", dest="weights", metavar="WEIGHTS",
        help="fine-tune these weights: a checkpoint, a run folder or the name of published weights",
    )  # fmt: skip
    start.add_argument(
        "--new-network", action="store_true", help="train from scratch, also where built-in weights fit the task"
    )
    parser.add_argument(
        "--lq", metavar="FOLDER", help="the same material in low quality, or one of several kinds of LQ in --data"
    )
    parser.add_argument(
        "--kind", choices=("videos", "frames", "photos"),
        help="the kind of data to train on; default: the most common kind in --data",
    )  # fmt: skip
    parser.add_argument(
        "--steps", type=int,
        help="number of training steps (iterations); default: 100000, or 10000 to fine-tune; on a CPU, a tenth. "
        "--noisy has its own default",
    )  # fmt: skip
    parser.add_argument("--force", action="store_true", help="overwrite FILE and its lists, also edited ones")


@printing
def run(given: argparse.Namespace) -> Iterator[str]:
    from vsr.tools.new_recipe.forecast import refusal_of, training_time
    from vsr.tools.new_recipe.noisy import write_noisy_recipe
    from vsr.tools.new_recipe.option_file import write_recipe
    from vsr.utils.devices import choose_device

    device = choose_device()
    if given.noisy:
        _check_noisy(given)
        yield from write_noisy_recipe(
            given.file, data=given.data, device=device, weights=given.weights, steps=given.steps, kind=given.kind,
            axes=given.axes, force=given.force,
        )  # fmt: skip
    elif given.axes:
        raise ValueError("--axes: expected it only with --noisy. For other tasks on arrays see docs/bands.md.")
    else:
        yield from write_recipe(
            given.file, data=given.data, task=given.task, device=device, lq=given.lq, weights=given.weights,
            steps=given.steps, kind=given.kind, force=given.force, new_network=given.new_network,
        )  # fmt: skip
    if refusal := refusal_of(given.file):  # keep the file, so that the user can add ``accept`` to it
        yield f"warning: wrote {given.file}, but `vsr train` will refuse it: {refusal}"
        return
    yield f"wrote {given.file}; start with: vsr train -opt {shlex.quote(str(given.file))}"
    yield training_time(given.file, device)


def _check_noisy(given: argparse.Namespace) -> None:
    if given.task != "denoise":
        raise ValueError(
            f"--task: expected denoise with --noisy, got {given.task}. Only noise is new in each frame, so a video "
            "alone teaches nothing else. Denoise it first, and then restore the result with another network."
        )
    if given.lq is not None:
        raise ValueError(
            "--lq: expected no pairs with --noisy, which learns from --data alone. If you have clean frames, remove "
            "--noisy; else give the noisy footage as --data."
        )
