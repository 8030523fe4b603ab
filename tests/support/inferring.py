"""Run a network on one batch, through the tiles and the watch that vsr's runners use."""

import torch

from vsr.inference.extra_inputs import Inputs
from vsr.inference.inputs import frames_first
from vsr.inference.recurrent import RunawayWatch, Warned
from vsr.inference.settings import Tiling, check_tile
from vsr.inference.tiles import Mosaic, Partition
from vsr.interfaces import spec_of


def infer(network, x, *, tile=0, tile_overlap=16, self_ensemble=False, **extras):
    check_tile(tile, tile_overlap)
    tiling = Tiling(tile, tile_overlap)
    network = frames_first(network)
    spec = spec_of(network)

    @torch.no_grad()
    def run(inputs):
        partition = Partition(inputs.lq.shape[-2:], spec, tiling, self_ensemble)
        mosaic = Mosaic(partition)
        for part, own in partition.cut(Inputs.of_batch(inputs.lq, inputs.extras, spec.scale)):
            mosaic.add(part, network(own.lq, **own.extras))
        return mosaic.result()

    inputs = Inputs.of_batch(x, extras, spec.scale)
    restored = run(inputs)
    if spec.temporal == "clip" and spec.kind == "restoration":
        RunawayWatch(run, network, Warned()).clips(restored, inputs)
    return restored
