"""Export a network as an ONNX model (.onnx) or a torch.export program (.pt2), and compare it with the original.

examples:
  vsr export experiments/NAME edvr.onnx --size 180 320
  vsr export -opt test/NAFNet/nafnet_w64_gopro nafnet.onnx --size 256 256 --dynamic batch size
  vsr export experiments/NAME mine.onnx --layout players --precision float16
"""

import argparse
import re
import struct
import tempfile
from pathlib import Path
from typing import TYPE_CHECKING

from vsr.cli.arguments import add_option_file
from vsr.utils.files import same_file
from vsr.utils.provenance import Seal, short_digest

if TYPE_CHECKING:
    from vsr.config import Options

AXES = ("batch", "size")
FOR_PLAYERS = ("center_frame", "state", "fade")
OF_THE_FORM = ("layout", "size", "batch", "num_frame", "dynamic", "opset", "precision", "deform", *FOR_PLAYERS)
# An exported file ends with three hashes: of its options and flags, of the checkpoint, and of all preceding bytes.
STAMP = re.compile(rb"(?P<settings>[0-9a-f]{16}) (?P<weights>[0-9a-f]{16}) [0-9a-f]{16}")
STAMP_BYTES = 50


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "checkpoint", nargs="?",
        help="a checkpoint file, a run folder or the name of published weights; default: the checkpoint that `vsr "
        "test -opt` would use",
    )  # fmt: skip
    parser.add_argument("file", help="the .onnx or .pt2 file to write")
    add_option_file(parser, "an option file or a recipe's name; default: as stated in the checkpoint", required=False)
    parser.add_argument(
        "--param_key",
        help="the entry of the checkpoint to load; default: params_ema if it exists, else params, else the whole file",
    )  # fmt: skip
    parser.add_argument(
        "--layout", default="tensors", choices=("tensors", "players"),
        help="players: the model takes frames of any size, stacked along the channel axis as vs-mlrt expects, and "
        "comes with a .vpy script for VapourSynth and mpv",
    )  # fmt: skip
    parser.add_argument(
        "--size", nargs=2, type=int, metavar=("HEIGHT", "WIDTH"),
        help="size of the input; --layout players does not need it",
    )  # fmt: skip
    parser.add_argument("--batch", type=int, default=1, help="batch size of the input")
    parser.add_argument("--num_frame", type=int, help="number of input frames, for networks that take whole clips")
    parser.add_argument("--dynamic", nargs="+", default=[], choices=AXES, help="axes that may change at run time")
    parser.add_argument("--opset", type=int, default=20, help="opset of the ONNX model")
    parser.add_argument(
        "--precision", default="float32", choices=("float32", "float16"), help="precision of the ONNX model"
    )
    parser.add_argument(
        "--deform", choices=("DeformConv", "GridSample"),
        help="ONNX operator for deformable convolutions; default: DeformConv, or GridSample with --layout players",
    )  # fmt: skip
    parser.add_argument(
        "--center_frame", action="store_true",
        help="with --layout players: a network that restores a whole clip returns only the centre frame",
    )  # fmt: skip
    parser.add_argument(
        "--state", action="store_true",
        help="with --layout players: the model takes one frame and the recurrent state, and returns the restored "
        "frame and the next state",
    )  # fmt: skip
    parser.add_argument(
        "--fade", action="store_true",
        help="with --layout players: let the recurrent features fade, as `vsr restore` does in long videos",
    )  # fmt: skip
    parser.add_argument(
        "--bare", action="store_true", help="use the network alone, although its model class restores in its own way"
    )
    parser.add_argument(
        "--keep", action="store_true",
        help="take today's code instead of the run's own, although its network may compute something else",
    )  # fmt: skip
    parser.add_argument(
        "--overwrite", action="store_true",
        help="replace an existing file even if it is not an unchanged export of the same weights and options",
    )  # fmt: skip


def run(given: argparse.Namespace) -> int:
    from vsr.config import load_options
    from vsr.engine.stages import for_test
    from vsr.inference.export import export_onnx, export_program, save_program
    from vsr.inference.players import export_for_players, for_players, write_script
    from vsr.media.array_settings import array_settings_of
    from vsr.models.as_network import load_to_restore
    from vsr.processes import logs
    from vsr.runs.weights.find import weights_to_hand_out
    from vsr.runs.weights.load import options_to_restore
    from vsr.runs.weights.tested import check_chosen, names_weights, with_trained_network
    from vsr.utils.files import atomic_write, sha256
    from vsr.weights.files import ENTRY
    from vsr.weights.trained_with import TrainedWith

    logs.setup()
    _check_flags(given)
    options = load_options(given.opt, given.overrides) if given.opt else None
    checkpoint = given.checkpoint
    if checkpoint is None and options is None:
        raise ValueError("checkpoint: expected a file, or an option file that names one. Add it.")
    param_key = given.param_key
    if checkpoint is None and options is not None:
        chosen = for_test(options, named=names_weights(given.opt, given.overrides))
        check_chosen(options, chosen)
        checkpoint = chosen.path.pretrain_network_g
        param_key = param_key or chosen.path.param_key_g
    source = weights_to_hand_out(checkpoint)
    target = Path(given.file)
    files = sorted(source.glob("*.pt")) if source.is_dir() else [source]  # FMA-Net has two
    weights = _digest("".join(map(sha256, files)).encode())
    if target.exists() and any(same_file(target, each) for each in files):
        raise ValueError(f"{target}: expected another file for the export, got its checkpoint. Name another one.")
    if options is not None:
        options = with_trained_network(options, source, given.overrides)
    options = options or options_to_restore(source, bare=given.bare)
    origin = _digest(_settings(given, options, param_key).encode()) + b" " + weights
    _check_target(target, origin, overwrite=given.overwrite)
    network = load_to_restore(source, options, param_key=param_key, keep=given.keep, bare=given.bare)
    trained = TrainedWith(arrays=array_settings_of(network), prediction=getattr(network, "prediction_settings", None))
    form = {key: vars(given)[key] for key in ("batch", "num_frame", "dynamic")}
    with tempfile.TemporaryDirectory() as folder:
        made = Path(folder, "exported")
        if given.layout == "players":
            played = for_players(network, **{key: vars(given)[key] for key in ("num_frame", *FOR_PLAYERS)})
            deform = given.deform or "GridSample"
            report = export_for_players(
                played, made, given.size, opset=given.opset, precision=given.precision, deform=deform
            )
        elif given.file.endswith(".onnx"):
            deform = given.deform or "DeformConv"
            report = export_onnx(
                network, made, given.size, opset=given.opset, precision=given.precision, deform=deform, **form
            )
        else:
            program, report = export_program(network, given.size, **form)
            save_program(program, made)
        content = made.read_bytes()
        if given.file.endswith(".onnx") and not trained.is_ordinary:
            content += _metadata("vsr.trained_with", trained.entries()[ENTRY])
        content = _stamped(content, origin, onnx=given.file.endswith(".onnx"))
    _check_target(target, origin, overwrite=given.overwrite)  # again, because the file may have appeared meanwhile
    target.parent.mkdir(parents=True, exist_ok=True)
    with atomic_write(target) as file:
        file.write(content)
    print(f"{given.file}: {report}")
    for line in trained.lines():
        print(f"{given.file}: {line}")
    if given.layout == "players" and not given.state:
        written = write_script(played, target, precision=given.precision)
        about = "script for VapourSynth and mpv" if written else "kept, because it was edited. Delete it for a new one"
        print(f"{target.with_suffix('.vpy')}: {about}")
    return 0


def _check_flags(given: argparse.Namespace) -> None:
    """Raise ValueError for a flag that the format or the layout does not have."""
    if not given.file.endswith((".onnx", ".pt2")):
        raise ValueError(f"{given.file}: expected a name that ends in .onnx or .pt2.")
    players = given.layout == "players"
    if given.file.endswith(".pt2") and (players or given.precision != "float32" or given.deform):
        raise ValueError(f"{given.file}: expected a name that ends in .onnx for --layout, --precision and --deform.")
    if players and (given.batch != 1 or "batch" in given.dynamic):
        raise ValueError("--batch, --dynamic batch: expected neither with --layout players, which has a batch of 1.")
    flags = [f"--{key}" for key in FOR_PLAYERS if vars(given)[key]]
    if flags and not players:
        raise ValueError(f"{', '.join(flags)}: expected --layout players, got {given.layout}. Add it.")
    if not players and given.size is None:
        raise ValueError("--size: expected HEIGHT WIDTH, got none. Add it, or --layout players for any size.")


def _settings(given: argparse.Namespace, options: "Options | None", param_key: str | None) -> str:
    """Return a string with all settings that determine an export, apart from the checkpoint."""
    flags = {key: vars(given)[key] for key in OF_THE_FORM}
    of_options = options and (options.network_g.as_option(), options.val.weights, options.path.bgr_g, options.arrays)
    return repr((flags, param_key, of_options))


def _check_target(target: Path, origin: bytes, *, overwrite: bool) -> None:
    """Raise ValueError if ``target`` exists, unless it is an unchanged export of these weights with these settings."""
    if target.is_dir():
        raise ValueError(f"{target}: expected a file for the export, got a folder. Name another one.")
    if overwrite or not target.exists():
        return
    content = target.read_bytes()
    stamp = STAMP.fullmatch(content[-STAMP_BYTES:])
    if stamp is None or not Seal().is_intact(content):
        found = "one that vsr export did not write, or that was changed since"
    elif not origin.endswith(stamp["weights"]):
        found = "an export of other weights"
    elif not origin.startswith(stamp["settings"]):
        found = "an export of these weights that does not record these options and flags"
    else:
        return
    raise ValueError(f"{target}: expected no such file, got {found}. Name another file, or allow it with --overwrite.")


def _stamped(content: bytes, source: bytes, *, onnx: bool) -> bytes:
    """Append the hashes of ``STAMP``: to an ONNX model as a metadata entry, to a .pt2 file as its zip comment."""
    if onnx:
        content += _metadata("vsr", " " * STAMP_BYTES)[:-STAMP_BYTES]
    else:
        content = content[:-2] + struct.pack("<H", STAMP_BYTES)  # a zip file ends with the length of its comment
    return Seal().add(content + source + b" ")


def _metadata(key: str, value: str) -> bytes:
    """Return a metadata entry to append to an ONNX file. Protobuf readers merge concatenated messages."""
    from onnx import ModelProto

    return bytes(ModelProto(metadata_props=[{"key": key, "value": value}]).SerializeToString())


def _digest(content: bytes) -> bytes:
    return short_digest(content).encode()
