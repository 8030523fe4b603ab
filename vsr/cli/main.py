"""Find the module of a subcommand, parse its arguments, run it and return the exit status.

A subcommand is a module of this package (``vsr weights get`` is vsr/cli/weights/get.py) with

- a docstring for ``--help``: the first paragraph is printed above the arguments, the rest with an example below them;
- ``add_arguments(parser: argparse.ArgumentParser) -> None``;
- ``run(given: argparse.Namespace) -> int``, which returns the exit status. It raises ValueError, OSError, ImportError
  or RuntimeError for errors that the user can fix, and ``argparse.ArgumentError(None, message)`` for arguments that
  cannot be combined;
- optionally ``STOPPED``, a message about how to continue, which is printed after Ctrl-C.

Only the requested module is imported, and it imports torch, NumPy and OpenCV within ``run``, to keep ``--help`` fast.
"""

import argparse
import contextlib
import gc
import importlib
import io
import logging
import os
import sys
from collections.abc import Iterator, Sequence
from typing import Any, NoReturn

import vsr
from vsr.processes import hangs
from vsr.processes.errors import users_error, users_traceback, where_traceback_is
from vsr.processes.orphans import die_with_torchrun
from vsr.registry import suggest
from vsr.utils.allocator import restart_tuned
from vsr.utils.command import running
from vsr.utils.logins import without_logins
from vsr.utils.text import pasted_hint

DONE, ERROR, USAGE, START_AGAIN, STOPPED = 0, 1, 2, 75, 130  # exit statuses; docs/commands.md
WATCHED = ("train", "test")  # the commands that have dist.timeout
HOLDING_FILES = ("train", "test", "sweep")  # the commands that use a snapshot of the user's files
# The commands without -opt that still load the options stored beside weights, and so accept --import.
WITH_WEIGHTS = (
    "compare", "watch", "table", "publish", "weights info", "weights convert", "weights average", "recipes new",
)  # fmt: skip
COMMANDS = {  # commands and command groups, in the order of ``--help``
    "train": "train a network with an option file, or continue its run",
    "test": "test a network on every test set of an option file",
    "restore": "restore videos, frames or photos",
    "export": "export a network to ONNX or torch.export",
    "compare": "compare runs: curves, values, options, pictures",
    "watch": "show runs in a browser while they train",
    "sweep": "train an option file with several overrides, and compare the runs",
    "table": "print results as a table for LaTeX, Markdown or a spreadsheet",
    "publish": "write a folder to share: weights, options, model card",
    "weights": "list, download, inspect, convert and average checkpoints",
    "weights list": "print the published weights",
    "weights get": "download published weights",
    "weights info": "print what a checkpoint file contains",
    "weights convert": "convert a checkpoint of another framework for vsr and BasicSR",
    "weights average": "average checkpoints, or interpolate between two networks",
    "recipes": "list, copy, write and convert option files (recipes)",
    "recipes new": "write an option file for your own videos, frames or photos",
    "recipes list": "print the names of the recipes that come with vsr",
    "recipes copy": "copy a recipe, to edit it",
    "recipes convert": "convert an option file of another program",
    "options": "explain an option, a network, a loss ...",
    "data": "prepare, convert and check data sets",
    "data prepare": "convert downloaded data sets into the layout of the recipes",
    "data prepare reds": "REDS",
    "data prepare vimeo90k": "Vimeo-90K's septuplets",
    "data prepare vid4": "Vid4, the test set of video super-resolution",
    "data prepare gopro": "GoPro",
    "data prepare sidd": "SIDD Medium",
    "data prepare flickr1024": "Flickr1024, stereo pairs",
    "data prepare stereo": "Middlebury, KITTI 2012 and 2015, or any stereo pairs",
    "data prepare motorcycle": "the stereo pair of the demo",
    "data prepare charades": "Charades, for frame prediction",
    "data prepare humaneva": "HumanEva, for frame prediction",
    "data lmdb": "write images, clips or videos into LMDBs",
    "data subimages": "cut large images into overlapping parts",
    "data scan": "find cuts, bars and frames that are unfit for training",
    "data lists": "write lists of images or clips for meta_info_file",
    "data flow": "compute the optical flow for training FMA-Net",
    "data degrade": "preview degradations of a clip",
    "data align": "make true pairs from two editions of a film, or two sets of photos",
    "data check": "check every data set of an option file",
    "data speed": "measure how fast training samples are read",
    "info": "print properties, cost and arguments of networks",
    "doctor": "print installed packages, devices and operators",
}


def main(arguments: Sequence[str] | None = None) -> int:
    """Run ``vsr`` with arguments, by default those of the process; return the exit status."""
    words = list(sys.argv[1:] if arguments is None else arguments)
    name = ""
    while below := _below(name):
        if not words:
            sys.stderr.write(_overview(name))
            return USAGE
        word = words.pop(0)
        if word in ("-h", "--help"):
            sys.stdout.write(_overview(name))
            return DONE
        if word == "--version" and not name:
            sys.stdout.write(f"vsr {vsr.__version__}\n")
            return DONE
        if word not in below:
            command = f"vsr {name}".strip()
            sys.stderr.write(f"{command}: unknown command '{word}'.{pasted_hint(word) or suggest(word, below)}\n")
            return USAGE
        name = f"{name} {word}".strip()
    return run_command(name, words, prog=f"vsr {name}")


def run_command(name: str, arguments: Sequence[str] | None = None, *, prog: str | None = None) -> int:
    """Run one subcommand; return its exit status.

    Args:
        name: A key of ``COMMANDS``, not of a group.
        arguments: The arguments after the name; None: those of the process.
        prog: Name of the command in ``--help``; None: the name of the script that was started.
    """
    module = _module(name)
    parser = make_parser(name, prog)
    given = parser.parse_args(arguments)
    try:
        watching = hangs.watching(is_command=True) if name in WATCHED else contextlib.nullcontext()
        words = ["vsr", *name.split(), *(sys.argv[1:] if arguments is None else arguments)]
        with watching, running(words), _users_code(name, given, words):
            status = int(module.run(given))
            if status == DONE and name in HOLDING_FILES and not vars(given).get("where"):
                from vsr.processes.restarts import note_done

                note_done()
            return status
    except argparse.ArgumentError as error:
        parser.error(str(error))
    except BrokenPipeError:  # ``vsr options | head``
        with contextlib.suppress(OSError, ValueError):
            os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())  # avoids an error message at exit
        return ERROR
    except Exception as error:
        if own := users_error(error):
            text = users_traceback(own)
        elif isinstance(error, ValueError | OSError | ImportError | RuntimeError):
            text = f"error: {error}{where_traceback_is(error)}"
        else:
            raise
        sys.stderr.write(f"{without_logins(text)}\n")
        return ERROR
    except KeyboardInterrupt:
        sys.stderr.write(f"{vars(module).get('STOPPED', 'stopped')}\n")
        return STOPPED


@contextlib.contextmanager
def _users_code(name: str, given: argparse.Namespace, words: Sequence[str]) -> Iterator[None]:
    """Run a command with a snapshot of the user's current files, or with the stored code of the run that it names."""
    if name != "sweep" and "trusted_modules" not in given:
        yield
        return
    from vsr.processes.restarts import holding_files
    from vsr.runs import own_code

    with contextlib.ExitStack() as stack:
        is_of_sweep = name in HOLDING_FILES and stack.enter_context(holding_files(words))
        stack.enter_context(own_code.importing(vars(given).get("trusted_modules", ()), words))
        opt = vars(given).get("opt")
        keep = vars(given).get("keep")
        is_trial = name == "train" and (given.debug or given.overfit or given.profile)  # trials use the current code
        if not is_of_sweep and not is_trial:
            stack.enter_context(own_code.code_of_run(opt, keep=keep))
        if name == "test" and given.weights:
            stack.enter_context(own_code.code_for_test(given.opt, given.overrides, given.weights, keep=given.keep))
        elif name == "export":
            stack.enter_context(own_code.code_of_run(given.checkpoint, keep=keep, restores=opt is None))
        elif name == "restore" and len(given.weights or ()) == 1:  # several are loaded one by one
            stack.enter_context(own_code.code_of_run(given.weights[0], keep=keep, restores=opt is None))
        elif name == "publish":
            stack.enter_context(own_code.code_of_run(given.run))
        yield


class _Parser(argparse.ArgumentParser):
    """A parser whose errors name invisible characters and typographic dashes, and that refuses a stray -opt."""

    def parse_known_args(self, args: Any = None, namespace: Any = None) -> Any:
        words = sys.argv[1:] if args is None else args
        if "-opt" not in self._option_string_actions and any(word.partition("=")[0] == "-opt" for word in words):
            self.error("-opt: this command has no such flag. See --help")  # argparse would read it as ``-o pt``
        return super().parse_known_args(args, namespace)

    def error(self, message: str) -> NoReturn:
        message = without_logins(message)
        hint = pasted_hint(message)
        super().error(f"{message.rstrip('.')}.{hint}" if hint and hint not in message else message)


def make_parser(name: str, prog: str | None = None) -> argparse.ArgumentParser:
    """Return the parser of one subcommand; see ``run_command``."""
    module = _module(name)
    description, _, epilog = module.__doc__.rstrip().partition("\n\n")
    parser = _Parser(
        prog=prog, description=description, epilog=epilog, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.register("action", None, _Last)
    module.add_arguments(parser)
    if name in WITH_WEIGHTS or "-opt" in parser._option_string_actions:
        parser.add_argument(
            "--import", action="append", default=[], metavar="MODULE", dest="trusted_modules",
            help="import this module, whose code you trust. Weights that are not from your own runs import none",
        )  # fmt: skip
    return parser


class _Last(argparse.Action):
    """Stores the last value of a repeated flag, as argparse does, and warns that the earlier value is ignored."""

    _seen: argparse.Namespace | None = None

    def __call__(
        self, parser: argparse.ArgumentParser, given: argparse.Namespace, value: Any, flag: str | None = None
    ) -> None:
        if self._seen is given and (before := vars(given)[self.dest]) != value:
            sys.stderr.write(without_logins(f"{flag} {before} is ignored: {flag} {value} comes after it\n"))
        vars(given)[self.dest], self._seen = value, given


def _module(name: str) -> Any:
    return importlib.import_module(f"vsr.cli.{name.replace(' ', '.')}")


@contextlib.contextmanager
def importing() -> Iterator[None]:
    """Disable garbage collection while a command imports its modules. It takes a third of torch's import time."""
    searches = gc.isenabled()
    gc.disable()
    try:
        yield
    finally:
        gc.freeze()  # exclude the modules from later collections
        if searches:
            gc.enable()


def start(name: str = "") -> NoReturn:
    """Run ``vsr``, or one subcommand for its own script, as the main program."""
    die_with_torchrun()
    command = name or "".join(sys.argv[1:2])
    if command not in ("train", "test", "restore"):  # these use ``importing``, and must free large tensors soon
        gc.set_threshold(50_000)  # collect less often; imports allocate many objects but no garbage
    if command in ("restore", "test") and not {"-h", "--help"} & set(sys.argv):
        restart_tuned()
    for stream in (sys.stdout, sys.stderr):  # the encoding of files and pipes on Windows (cp1252) lacks many characters
        if isinstance(stream, io.TextIOWrapper) and "utf" not in stream.encoding.lower():
            chosen = stream.isatty() or os.environ.get("PYTHONIOENCODING")
            stream.reconfigure(encoding=None if chosen else "utf-8", errors="replace")
    leave(run_command(name) if name else main())


def leave(status: int) -> NoReturn:
    """Exit with a status.

    In a distributed run, a failed process exits immediately. A regular exit would destroy the process group, where NCCL
    waits for the other ranks while they wait for this one. The launcher would then notice only after ``dist.timeout``.
    """
    hangs.watch_exit()
    if status and int(os.environ.get("WORLD_SIZE", "1")) > 1:
        logging.shutdown()
        for stream in (sys.stdout, sys.stderr):
            with contextlib.suppress(OSError, ValueError):  # closed, or without a reader
                stream.flush()
        os._exit(status)
    if "--where" in sys.argv:  # the folder must be the last line on stdout: send messages printed at exit elsewhere
        with contextlib.suppress(OSError):
            os.dup2(2, 1)
    sys.exit(status)


def _below(name: str) -> dict[str, str]:
    """Return the subcommands of a group with their descriptions. '' is the top level, and a command has none."""
    start = f"{name} " if name else ""
    below = {each.removeprefix(start): text for each, text in COMMANDS.items() if each.startswith(start)}
    return {each: text for each, text in below.items() if " " not in each}


def _overview(name: str) -> str:
    """Return the help of ``vsr`` or of a group of its commands."""
    command = f"vsr {name}".strip()
    below = _below(name)
    width = max(map(len, below)) + 2
    title = f"{COMMANDS[name][0].upper()}{COMMANDS[name][1:]}." if name else f"{vsr.__doc__}".partition("\n")[0]
    lines = [f"usage: {command} COMMAND ...", "", title, ""]
    lines += [f"  {each:<{width}}{text}" for each, text in below.items()]
    return "\n".join([*lines, "", f"{command} COMMAND --help describes a command, with an example.", ""])
