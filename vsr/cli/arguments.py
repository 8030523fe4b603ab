"""Arguments shared by several subcommands. No slow imports here."""

import argparse
import json


def add_option_file(
    parser: argparse.ArgumentParser, text: str = "the option file (YAML)", *, required: bool = True
) -> None:
    """Add ``-opt``, ``--set`` and ``--basicsr``: ``given.opt`` and ``given.overrides``."""
    parser.add_argument("-opt", "--opt", required=required, metavar="FILE", help=text)
    parser.add_argument(
        "--set", "--force_yml", nargs="+", action="extend", default=[], metavar="KEY=VALUE", dest="overrides",
        help="override options, for example train.total_iter=100 network_g.num_feat=32; BasicSR's form a:b=v also "
        "works",
    )  # fmt: skip
    parser.add_argument(
        "--basicsr", action="append", dest="overrides", metavar="FORK",
        type=lambda folder: f"basicsr={json.dumps(folder, ensure_ascii=False)}",
        help="run the code of this fork of BasicSR, a folder: its networks, data sets, losses and model classes",
    )  # fmt: skip


def add_launch(parser: argparse.ArgumentParser) -> None:
    """Add the arguments of training and testing: the option file, and BasicSR's launch arguments."""
    parser.allow_abbrev = False
    add_option_file(parser)
    ignored = "ignored: torchrun and srun set this through the environment"
    parser.add_argument("--auto_resume", action="store_true", help="ignored: runs always resume")
    parser.add_argument("--launcher", choices=["none", "pytorch", "slurm"], help=ignored)
    parser.add_argument("--local_rank", "--local-rank", type=int, help=ignored)
