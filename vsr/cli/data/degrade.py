"""Preview what degradations do to a clip, in one picture.

    vsr data degrade clip.mp4 --stages Interlace AnalogTape "{type: MPEG2, quantiser: [12, 16]}"
    vsr data degrade clip.mp4 --stages Interlace AnalogTape --together --draws 4
    vsr data degrade clip.mp4 -opt train/RealBasicVSR/realbasicvsr_reds --draws 4

CLIP is a video file or a folder of frames. The picture has one row for each degradation. A row shows a whole frame, and
then a detail of that frame and of the next two frames, enlarged three times. `vsr options degradation` lists the
degradations. If CLIP holds arrays, vsr reads them with the options color and arrays of the file in -opt, and the
picture shows the bands of val.show_bands.
"""

import argparse
from pathlib import Path

from vsr.cli.arguments import add_option_file


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("clip", metavar="CLIP", help="a video file or a folder of frames, in high quality")
    parser.add_argument(
        "--stages", nargs="+", default=[], metavar="STAGE",
        help="the degradations to show, each as a name or as YAML with arguments",
    )  # fmt: skip
    parser.add_argument(
        "--together", action="store_true",
        help="apply the degradations one after another, and show the result in one row",
    )  # fmt: skip
    add_option_file(parser, "show datasets.train.degradations of an option file or recipe", required=False)
    parser.add_argument("--scale", type=int, help="GT size / LQ size (default: from the option file, or 1)")
    parser.add_argument("--first", type=int, default=0, metavar="N", help="the first frame to use (%(default)s)")
    parser.add_argument(
        "--draws", type=int, default=1, metavar="N", help="number of random variants of each degradation (%(default)s)"
    )
    parser.add_argument("--seed", type=int, default=0, help="random seed (%(default)s)")
    parser.add_argument("--output", default="degraded.png", metavar="FILE", help="the picture to write (%(default)s)")


def run(given: argparse.Namespace) -> int:
    from vsr.config import load_options
    from vsr.config.reader import parse, plain
    from vsr.data.files.reading import reading_as
    from vsr.media.images import write_image
    from vsr.tools.prepare.contact_sheet import Stages, check_sheet_file, contact_sheet
    from vsr.utils.own_files import record_own

    if bool(given.stages) == bool(given.opt):
        raise argparse.ArgumentError(None, "expected --stages or -opt, and not both")
    if given.overrides and not given.opt:
        raise argparse.ArgumentError(None, "--set changes the file of -opt; write the arguments into --stages")
    check_sheet_file(Path(given.output), given.clip)
    rows: dict[str, Stages] = {}
    scale = given.scale or 1
    reading, show_bands = reading_as(), list[int]()
    if given.opt:
        options = load_options(given.opt, given.overrides)
        train = options.datasets.get("train")
        scale = given.scale or options.scale
        reading, show_bands = reading_as(options.color, options.arrays), options.val.show_bands
        if train is None or not train.degradations:
            raise ValueError(f"{given.opt}: expected datasets.train.degradations, got none. Use --stages.")
        rows[Path(given.opt).stem] = [stage.as_option() for stage in train.degradations]
    else:
        stages = [plain(parse(text, "--stages")) for text in given.stages]
        stages = [{"type": stage} if isinstance(stage, str) else stage for stage in stages]
        rows = {text: [stage] for text, stage in zip(given.stages, stages, strict=True)}
        if given.together:
            rows = {", then ".join(given.stages): stages}
    with reading:
        sheet = contact_sheet(
            given.clip, rows, scale=scale, first=given.first, draws=given.draws, seed=given.seed, show_bands=show_bands
        )
    write_image(given.output, sheet)
    record_own(Path(given.output))
    print(f"{given.output}: {len(rows) * given.draws} rows below the original clip")
    return 0
