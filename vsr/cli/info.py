"""Print the properties, cost and arguments of networks.

examples:
  vsr info                          a table of all networks with their default arguments
  vsr info EDVR --size 180 320      one network, at this input size
  vsr info -opt FILE --memory       the network of an option file, and its peak memory
"""

import argparse

from vsr.cli.arguments import add_option_file


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("name", nargs="?", help="a registered network; default: a table of all")
    add_option_file(parser, "the network of this option file or recipe", required=False)
    parser.add_argument("--size", nargs=2, type=int, metavar=("HEIGHT", "WIDTH"), help="size of the input in pixels")
    parser.add_argument("--frames", type=int, default=5, metavar="N", help="frames per clip (default: %(default)s)")
    parser.add_argument("--memory", action="store_true", help="also measure the peak memory, on the CPU")
    parser.add_argument(
        "--write", action="store_true", help="regenerate the tables in docs/networks.md of vsr's source folder"
    )


def run(given: argparse.Namespace) -> int:
    if given.name and given.opt:
        raise argparse.ArgumentError(None, "expected a name or -opt, got both. Remove one.")
    if not (given.name or given.opt) and (given.size or given.memory):
        raise argparse.ArgumentError(None, "--size and --memory: expected a name or -opt FILE as well, got neither.")
    from vsr.config import load_options
    from vsr.config.packaged import docs_page
    from vsr.registry import NETWORKS
    from vsr.tools import info
    from vsr.utils.files import atomic_write
    from vsr.utils.text import aligned

    if given.write:
        with atomic_write(docs_page("networks.md"), "w") as file:
            file.write(info.page())
    elif given.name or given.opt:
        option = load_options(given.opt, given.overrides).network_g.as_option() if given.opt else {"type": given.name}
        print(*info.describe(option, given.size, given.frames, memory=given.memory), sep="\n")
    else:
        rows = [info.row({"type": name}) for name in NETWORKS.names()]
        print(*aligned(info.cells(info.HEAD, rows)), sep="\n")
        from vsr.archs.from_spandrel import listing

        print(f"\nThrough the package spandrel (docs/weights.md), with the licence of their code: {listing()}")
    return 0
