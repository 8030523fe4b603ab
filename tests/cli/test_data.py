"""The commands that prepare data offer what the library has."""

import pytest

from vsr.cli.data import flow, shared
from vsr.cli.data.prepare import flickr1024, reds, stereo, vimeo90k
from vsr.cli.export import AXES
from vsr.cli.main import make_parser
from vsr.data.files import lmdb_encodings
from vsr.inference import complexity, export_forms
from vsr.media.optical_flow import PRESETS, RAFT_ITERATIONS
from vsr.tools.prepare import reds_files, stereo_sets
from vsr.tools.prepare.vimeo90k import LR
from vsr.weights import zoo


def test_choices_are_those_of_the_library() -> None:
    assert shared.ENCODINGS == lmdb_encodings.ENCODINGS
    assert shared.PATCH_SCALES == stereo_sets.SCALES
    assert tuple(PRESETS) == flow.PRESETS
    assert tuple(stereo_sets.FLICKR) == flickr1024.PARTS
    assert (*stereo_sets.TEST_NAMES, "pairs") == stereo.KINDS
    assert tuple(LR) == vimeo90k.LR
    assert reds.SERVERS == reds_files.SERVERS
    assert reds.SUBSETS == reds_files.SUBSETS
    assert export_forms.AXES == AXES


@pytest.mark.parametrize(
    ("command", "flags"),
    [
        ("data flow", ["--method", "--preset"]),
        ("data lists", ["--kind"]),
        ("data lmdb", ["--verify"]),
        ("data prepare reds", ["--subsets", "--server", "--regroup", "--flow"]),
        ("data prepare vimeo90k", ["--lr", "--lmdb_gt"]),
    ],
)
def test_unknown_choices_never_reach_the_library(command: str, flags: list[str], capsys) -> None:
    for flag in flags:
        with pytest.raises(SystemExit):
            make_parser(command).parse_args([flag, "other"])
        assert f"{flag}: invalid choice: 'other'" in capsys.readouterr().err


def test_defaults_are_those_of_the_library() -> None:
    def default(command: str, name: str) -> object:
        return make_parser(command).get_default(name)

    grids = {"data subimages": [480, 240, 0], "data prepare gopro": [512, 256, 0], "data prepare sidd": [512, 384, 0]}
    for command, grid in grids.items():  # those of BasicSR's and NAFNet's scripts
        assert [default(command, key) for key in ("crop_size", "step", "thresh_size")] == grid
    assert default("data lmdb", "tile") == lmdb_encodings.TILE
    assert default("weights get", "folder") == zoo.FOLDER
    assert default("info", "frames") == complexity.CLIP
    assert f"iterations ({RAFT_ITERATIONS})" in make_parser("data flow").format_help()


def test_workers_are_counted_from_0() -> None:
    parser = make_parser("data prepare humaneva")
    assert parser.parse_args(["--workers", "0", "--dry-run"]).workers == 0
    assert parser.parse_args([]).workers >= 1
