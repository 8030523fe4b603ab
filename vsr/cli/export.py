"""Export a network as an ONNX model (.onnx) or a torch.export program (.pt2), and compare it with the original.

examples:
  vsr export net_g_best.pth edvr.onnx --size 180 320
  vsr export -opt test/NAFNet/nafnet_w64_gopro nafnet.onnx --size 256 256 --dynamic batch size
"""

import argparse

from vsr.cli.arguments import add_option_file

AXES = ("batch", "size")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("checkpoint", nargs="?", help="default: path.pretrain_network_g of the option file")
    parser.add_argument("file", help="the .onnx or .pt2 file to write")
    add_option_file(parser, "an option file or a recipe's name; default: as stated in the checkpoint", required=False)
    parser.add_argument("--param_key", help="entry of the checkpoint; default: params_ema, else params, else the whole")
    parser.add_argument("--size", nargs=2, type=int, required=True, metavar=("HEIGHT", "WIDTH"), help="input size")
    parser.add_argument("--batch", type=int, default=1, help="batch size of the input")
    parser.add_argument("--num_frame", type=int, help="frames of the input, for networks that take whole clips")
    parser.add_argument("--dynamic", nargs="+", default=[], choices=AXES, help="axes that may change at run time")
    parser.add_argument("--opset", type=int, default=20, help="opset of the ONNX model")


def run(given: argparse.Namespace) -> int:
    from vsr.config import load_options
    from vsr.engine.stages import trained_weights
    from vsr.inference.export import export_onnx, export_program, save_program
    from vsr.models.weights.load import load_network
    from vsr.processes import logs

    logs.setup()
    if not given.file.endswith((".onnx", ".pt2")):
        raise ValueError(f"{given.file}: expected a name that ends in .onnx or .pt2.")
    options, checkpoint = load_options(given.opt, given.overrides) if given.opt else None, given.checkpoint
    if checkpoint is None and options is None:
        raise ValueError("checkpoint: expected a file, or an option file that names one. Add it.")
    if checkpoint is None and options is not None:
        named = options.path.pretrain_network_g  # an earlier stage is only the starting point of training
        checkpoint = named if isinstance(named, str) else trained_weights(options)
    network = load_network(checkpoint, options, param_key=given.param_key)
    form = {key: getattr(given, key) for key in ("batch", "num_frame", "dynamic")}
    if given.file.endswith(".onnx"):
        report = export_onnx(network, given.file, given.size, opset=given.opset, **form)
    else:
        program, report = export_program(network, given.size, **form)
        save_program(program, given.file)
    print(f"{given.file}: {report}")
    return 0
