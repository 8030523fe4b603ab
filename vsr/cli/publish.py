"""Write a folder for sharing a trained network: weights (safetensors), options, results, model card, an example.

To use the folder, run `vsr restore in.mp4 out.mp4 --weights FOLDER`. vsr uploads the folder only if you give --push,
and to a private repository unless you add --public.

examples:
  vsr publish experiments/edvr_l1 --licence cc-by-4.0
  vsr publish experiments/edvr_l1 shared/edvr --licence mit --weights experiments/edvr_l1/models/net_g_300000.pth
  vsr publish experiments/my_network --licence mit --code
  vsr publish experiments/edvr_l1 --licence mit --push my_lab/edvr
"""

import argparse


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("run", metavar="RUN", help="the folder of a training run")
    parser.add_argument("folder", nargs="?", help="output folder; default: published/NAME")
    parser.add_argument(
        "--licence", "--license", required=True, help="the licence of the weights, such as cc-by-4.0, apache-2.0 or mit"
    )
    parser.add_argument(
        "-w", "--weights", metavar="FILE",
        help="the checkpoint to publish; default: the best checkpoint of the run, or the last one for a GAN",
    )  # fmt: skip
    parser.add_argument(
        "--pictures", action="store_true",
        help="also publish the report of the test, with pictures of your data, and the names of your files and clips",
    )  # fmt: skip
    parser.add_argument(
        "--code", action="store_true",
        help="also publish those of your Python files that restoring needs, as the run has stored them, and list them",
    )  # fmt: skip
    parser.add_argument("--push", metavar="OWNER/REPO", help="upload the folder to the Hugging Face Hub")
    access = parser.add_mutually_exclusive_group()
    access.add_argument("--public", action="store_true", help="with --push: make the repository public")
    access.add_argument("--private", action="store_true", help="with --push: upload to a private repository (default)")


def run(given: argparse.Namespace) -> int:
    from pathlib import Path

    from vsr.processes import logs
    from vsr.tools.comparing.runs import read_runs
    from vsr.tools.hub import check_push, push
    from vsr.tools.publish import publish

    logs.setup()
    if given.push is not None:
        check_push(given.push, private=not given.public)
    elif given.public or given.private:
        raise argparse.ArgumentError(None, f"--{'public' if given.public else 'private'}: expected --push, too")
    (source,) = read_runs([given.run])
    folder = Path(given.folder or Path("published", source.name))
    weights = Path(given.weights) if given.weights else None
    publish(source, folder, licence=given.licence, weights=weights, pictures=given.pictures, code=given.code)
    print(folder)
    if given.push:
        print(push(folder, given.push, private=not given.public, pictures=given.pictures))
    return 0
