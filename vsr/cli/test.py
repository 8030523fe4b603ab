"""Test a network on every test set of an option file: metrics, pictures and a report in results/NAME.

If the option file has a section train, vsr tests the checkpoint of that training run; -opt also takes the run folder.
With --weights, any option file measures any run.

examples:
  vsr test -opt demo/edvr_bunny_x4
  vsr test -opt test/EDVR/edvr_m_x4_reds4 --weights experiments/my_run
  vsr test -opt options/test/EDVR/edvr_l_x4_reds4.yml --set val.save_img=false
  vsr test -opt options/test/EDVR/edvr_l_x4_reds4.yml --restored vrt_frames
"""

import argparse
import functools
import importlib
import re
from collections.abc import Callable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING

from vsr.cli.arguments import add_launch
from vsr.cli.main import importing

if TYPE_CHECKING:
    from vsr.config import Options


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_launch(parser)
    parser.add_argument("--debug", action="store_true", help="test the run debug_NAME of `vsr train --debug`")
    parser.add_argument(
        "--keep", action="store_true",
        help="take today's code instead of the run's own; if its network computes something else, write to NAME_edited",
    )  # fmt: skip
    subject = parser.add_mutually_exclusive_group()
    subject.add_argument(
        "-w", "--weights", metavar="WEIGHTS",
        help="test these weights, in their own network: a checkpoint, a run folder, a published name "
        "(`vsr weights list`), a URL or hf://owner/repo/file",
    )  # fmt: skip
    subject.add_argument(
        "--restored", type=Path, metavar="PATH",
        help="run no network, but measure this folder or video, which another program has restored",
    )  # fmt: skip


def run(given: argparse.Namespace) -> int:
    with importing():
        from vsr.cli import launch
        from vsr.engine.stages import check_repeated_test
        from vsr.engine.test import measure_restored, test
        from vsr.runs.weights.tested import names_weights, options_for_weights, options_in

    given.opt = options_in(given.opt)
    with launch.reporting() as outcome:
        if given.weights is not None:
            load = functools.partial(options_for_weights, weights=given.weights)
            test(_load(given, load), named=True, overrides=given.overrides, keep=given.keep)
        elif given.restored is None:
            options = _load(given)
            check_repeated_test(Path(given.opt), options)
            test(options, named=names_weights(given.opt, given.overrides), overrides=given.overrides, keep=given.keep)
        else:
            restored = given.restored.expanduser()
            measure_restored(_named_after(restored, _load_with_any_network(given), given), restored)
    return outcome.status


def _load(given: argparse.Namespace, read: "Callable[[str, Sequence[str]], Options] | None" = None) -> "Options":
    from vsr.cli import launch
    from vsr.config import load_options

    options = launch.load(given, read or functools.partial(load_options, kind="test"))
    return launch.as_trial(options, "--debug" if given.debug else "")


def _load_with_any_network(given: argparse.Namespace) -> "Options":
    """Load an option file whose network_g may be missing, or unknown to vsr."""
    from vsr.config import OptionError, load_options

    try:
        return _load(given)
    except OptionError as error:
        if not any("network_g" in problem for problem in error.problems):
            raise
    importlib.import_module("vsr.models.no_network")
    return load_options(given.opt, [*given.overrides, "network_g={type: NoNetwork}"], kind="test")


def _named_after(restored: Path, options: "Options", given: argparse.Namespace) -> "Options":
    """Name the results after the restored folder or video, unless --set gives a name. A network's results are kept."""
    from vsr.engine.evaluation.restored_frames import results_name

    if any(re.match(r"name\s*=", text) for text in given.overrides):
        return options
    return replace(options, name=results_name(restored, options))
