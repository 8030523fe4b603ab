"""Watch runs during training. vsr serves the page of `vsr compare` on localhost, and refreshes it.

On a server, forward the port: `ssh -L 8008:localhost:8008 SERVER`. Ctrl-C stops the page, not the runs.

examples:
  vsr watch experiments/edvr_l1
  vsr watch experiments/edvr_l1 experiments/edvr_mse --every 60
"""

import argparse

from vsr.cli.compare import PICTURES


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("runs", nargs="+", metavar="RUN", help="folders of runs")
    parser.add_argument("--port", type=int, default=8008, help="default: %(default)s; 0: any free port")
    parser.add_argument("--every", type=int, default=30, metavar="SECONDS", help="refresh interval (%(default)s)")
    parser.add_argument(
        "--pictures", type=int, default=PICTURES, metavar="N",
        help="number of frames to show for each data set; 0 shows none (%(default)s)",
    )  # fmt: skip


def run(given: argparse.Namespace) -> int:
    import contextlib
    import tempfile
    from pathlib import Path

    from vsr.processes import logs
    from vsr.tools.pages.watch import WatchedPage, make_server

    logs.setup()
    if given.every < 1:
        raise argparse.ArgumentError(None, f"--every: expected 1 or more, got {given.every}.")
    if given.pictures < 0:
        raise argparse.ArgumentError(None, f"--pictures: expected 0 or more, got {given.pictures}.")
    with tempfile.TemporaryDirectory() as folder:
        page = WatchedPage(given.runs, Path(folder), every=given.every, pictures=given.pictures)
        with make_server(page, given.port) as server, contextlib.suppress(KeyboardInterrupt):
            print(f"http://localhost:{server.server_port}", flush=True)
            server.serve_forever()
    return 0
