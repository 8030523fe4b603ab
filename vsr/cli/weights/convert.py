"""Convert a checkpoint of another framework to the parameter names of vsr and BasicSR.

    vsr weights convert their.pth mine.safetensors

Supported: early versions of ESRGAN, EDSR, RCAN and EDVR, KAIR, OpenMMLab, Lightning, FMA-Net, and training states.
The output is only written if vsr can load it. A file with other content is only replaced with --overwrite.
"""

import argparse


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "file",
        help="the checkpoint; for FMA-Net, give the folder, or give model_R_best.pt with model_D_best.pt beside it",
    )  # fmt: skip
    parser.add_argument("new_file", help="the .pth or .safetensors file to write")
    order = parser.add_mutually_exclusive_group()
    order.add_argument(
        "--bgr", action="store_true", default=None,
        help="the network was trained on BGR images, as NAFSSR was; for FMA-Net, vsr detects this without the flag",
    )  # fmt: skip
    order.add_argument(
        "--rgb", dest="bgr", action="store_false", default=None, help="the network was trained on RGB images"
    )
    parser.add_argument("--options", metavar="YML", help="an option file with the network_g of the weights")
    parser.add_argument("--param_key", help="the entry to convert, for example params instead of params_ema")
    parser.add_argument("--overwrite", action="store_true", help="replace an existing new_file")


def run(given: argparse.Namespace) -> int:
    from vsr.processes import logs
    from vsr.runs.weights.load import convert

    logs.setup()
    convert(
        given.file, given.new_file, given.param_key, bgr=given.bgr, options=given.options, overwrite=given.overwrite
    )
    print(f"wrote {given.new_file}")
    return 0
