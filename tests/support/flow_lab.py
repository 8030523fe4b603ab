"""Clips of ramps with their true flow, and networks that restore a frame from its neighbours; ``imports: [flow_lab]``.

A frame is linear in x and y, so frame(p + flow) = frame(p) + gradient . flow holds exactly, also in a tile and after
any flip. So the networks restore without error if, and only if, each vector fits its two frames and their axes.
"""

import numpy as np
import torch
from torch import nn

from vsr.interfaces import Network, RecurrentNetwork
from vsr.media.images import write_image
from vsr.registry import NETWORKS

SIZE = (16, 20)
PLACES = np.array([(0, 0), (2, 1), (3, 4), (7, 3), (8, 8), (6, 11), (11, 12)])  # (x, y) of the scene in each frame
OPTIONS = """
name: run
model_type: VideoModel
scale: 1
imports: [flow_lab]
datasets:
  train: {{type: {train}, {roots}, num_frame: 3, gt_size: 8, batch_size_per_gpu: 2, num_worker_per_gpu: 0}}
  val: {{type: {val}, {roots}, num_worker_per_gpu: 0}}
network_g: {{type: {network}}}
path: {{experiments_root: {root}, results_root: {root}/results}}
train: {{total_iter: 2, optim_g: {{type: SGD, lr: 0.1}}, losses: {{pixel: {{type: MSELoss}}}}}}
val: {{metrics: {{l1: {{type: calculate_l1}}}}}}
logger: {{print_freq: 1, use_tb_logger: false}}
"""


def write_clip(root, name="a", distance=2):
    """Write ``frames``, ``flow`` between frames up to a distance, and ``motion``: from each frame to ``still``."""
    rows, columns = np.indices(SIZE)
    for folder in ("frames", "flow", "motion", "still"):
        (root / folder / name).mkdir(parents=True)

    def frame(place):
        x, y = columns - place[0], rows - place[1]
        return np.dstack([100 + 4 * x, 100 + 5 * y, 120 + 2 * x - 3 * y]).astype(np.uint8)

    def flow(start, end):
        return np.broadcast_to(end - start, (*SIZE, 2)).astype(np.float32)

    for i, place in enumerate(PLACES):
        write_image(root / f"frames/{name}/im{i + 1}.png", frame(place))
        write_image(root / f"still/{name}/im{i + 1}.png", frame((4, 6)))
        np.save(root / f"motion/{name}/im{i + 1}.npy", flow(place, np.array((4, 6))))
        for j, other in enumerate(PLACES):
            if 0 < abs(i - j) <= distance:
                np.save(root / f"flow/{name}/im{i + 1}_im{j + 1}.npy", flow(place, other))


def warped(frames, flow):
    """Return frames (..., 3, h, w) at p + flow(p)."""
    along_x = frames[..., :1, 1:2] - frames[..., :1, :1]
    along_y = frames[..., 1:2, :1] - frames[..., :1, :1]
    return frames + along_x * flow[..., :1, :, :] + along_y * flow[..., 1:, :, :]


class _Exact:
    scale, extra_inputs = 1, ("flow",)

    def __init__(self):
        super().__init__()
        self.weight = nn.Parameter(torch.ones(()))


@NETWORKS.register
class WindowOfFlows(_Exact, Network):
    temporal, num_frame = "window", 3

    def forward(self, x, flow):
        return self.weight * warped(x, flow).mean(1)


@NETWORKS.register
class ClipOfFlows(_Exact, Network):
    temporal = "clip"

    def forward(self, x, flow):
        assert flow.shape == (len(x), 2, x.shape[1] - 1, 2, *x.shape[-2:])
        from_next = torch.cat([warped(x[:, 1:], flow[:, 0]), x[:, -1:]], 1)
        from_previous = torch.cat([x[:, :1], warped(x[:, :-1], flow[:, 1])], 1)
        return self.weight * (from_next + from_previous) / 2


@NETWORKS.register
class LoopOfFlows(_Exact, RecurrentNetwork):
    """Hands the last frame down to the first, and that up again: one wrong flow spoils all frames after it."""

    branches = ("backward", "forward")

    def update(self, branch, features, state, flow):
        state = features.get("backward", features["frame"]) if state is None else warped(state, flow)
        return {branch: state}, state

    def decode(self, features):
        return self.weight * (features["backward"] + features["forward"]) / 2


@NETWORKS.register
class FromStill(_Exact, Network):
    """Restores each frame from the extra input ``still`` and the flow to it."""

    extra_inputs, flow_inputs = ("still", "motion"), ("motion",)

    def forward(self, x, still, motion):
        return self.weight * warped(still, motion)


@NETWORKS.register
class ClipFromStill(FromStill):
    temporal = "clip"
