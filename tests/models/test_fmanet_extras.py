"""A changed FMA-Net with extra inputs, which checks in each call that they belong to its frames."""

import pytest
import torch
from flow_lab import warped, write_clip

import vsr
from vsr.archs.fmanet import FMANet
from vsr.config import load_options
from vsr.data import build_dataset
from vsr.data.sample import collated
from vsr.engine.evaluation.methods import network_of
from vsr.engine.evaluation.sets import LoadedSet
from vsr.interfaces import example_extras
from vsr.media.images import read_image, write_image
from vsr.registry import MODELS, NETWORKS

OPTIONS = """
name: run
model_type: FMANetModel
scale: 2
datasets:
  train: {{type: FMANetDataset, {roots}, gt_size: 16, batch_size_per_gpu: 2, num_worker_per_gpu: 0}}
  val: {{type: FMANetTestDataset, {roots}, gt_frames: all, frames: [0, 2], num_worker_per_gpu: 0}}
network_g: {{type: CheckingFMANet, stage: {stage}, scale: 2, dim: 6, ds_kernel_size: 4, us_kernel_size: 3, num_RDB: 1,
  growth_rate: 2, num_dense_layer: 1, num_flow: 1, num_FRMA: 1, num_transformer_block: 1, num_heads: 1}}
train: {{total_iter: 2, optim_g: {{type: SGD, lr: 0.1}}, losses: {losses}}}
val: {{tile: 16, tile_overlap: 4, metrics: {{l1: {{type: calculate_l1}}}}}}
"""
TERMS = {1: ["recon", "hr_warp", "D_TA"], 2: ["recon", "hr_warp", "D_TA", "output", "lr_warp", "R_TA"]}


@NETWORKS.register
class CheckingFMANet(FMANet):
    extra_inputs = ("guide", "flow")
    sizes = []  # noqa: RUF012

    def __init__(self, **arguments):
        super().__init__(**arguments)
        self.gain = torch.nn.Parameter(torch.zeros(()))

    def forward(self, x, y=None, *, guide, flow=None):
        torch.testing.assert_close(guide[..., ::2, ::2], x)
        if flow is not None:
            frames = warped(x.transpose(1, 2), flow.transpose(1, 2))
            torch.testing.assert_close(frames, x[:, None, :, 1].expand_as(frames))
        self.sizes.append((x.shape[-2:], flow is not None))
        return super().forward(x + self.gain * guide[..., ::2, ::2], y)


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    root = tmp_path_factory.mktemp("fmanet")
    write_clip(root)
    (root / "gt/a").mkdir(parents=True)
    for file in (root / "frames/a").iterdir():
        write_image(root / "gt/a" / file.name, read_image(file).repeat(2, 0).repeat(2, 1))
    return root


def model_of(root, stage, *overrides):
    roots = f"dataroot_gt: {root}/gt, dataroot_lq: {root}/frames, dataroot_flow: {root}/flow"
    losses = {name: {"type": "L1Loss"} for name in TERMS[stage]}
    text = OPTIONS.format(roots=f"{roots}, extra: {{guide: {root}/gt}}", stage=stage, losses=losses)
    (root / "run.yml").write_text(text)
    options = load_options(root / "run.yml", overrides)
    return MODELS.build({"type": options.model_type}, options=options, device=torch.device("cpu"))


@pytest.mark.slow
@pytest.mark.parametrize("stage", [1, 2])
def test_both_stages_train_and_validate_in_tiles_with_extra_inputs(root, stage):
    model = model_of(root, stage, f"val.self_ensemble={stage == 2}")
    dataset = build_dataset(model.options.datasets["train"], scale=2, seed=0, key="train")
    model.check_sample(dataset[0, 0], "datasets.train", train=True)
    model.train_step([collated([dataset[0, draw] for draw in range(4)])], 1)
    assert model.network_g.gain != 0

    CheckingFMANet.sizes.clear()
    assert len(network_of(model).validate_on(LoadedSet("val", model.options))) == 1
    assert CheckingFMANet.sizes == [((16, 16), True)] * (2 if stage == 1 else 16)


def test_example_inputs_have_the_layout_of_the_frames(root):
    network, x = model_of(root, 2).network_g, torch.zeros(1, 3, 3, 8, 8)
    shapes = [
        [entry.shape[1:3] for entry in example_extras(form, x).values()] for form in (network, network.frames_first())
    ]
    assert shapes == [[(1, 3), (2, 3)], [(3, 1), (3, 2)]]


def test_restore_passes_the_extra_inputs_of_each_window_and_knows_which_have_defaults(root):
    network = model_of(root, 2).network_g
    frames = torch.rand(4, 3, 8, 8)
    guide = frames.repeat_interleave(2, -1).repeat_interleave(2, -2)
    assert vsr.restore(network, frames, guide=guide).shape == (4, 3, 16, 16)
    with pytest.raises(ValueError, match="guide: expected this extra input for CheckingFMANet"):
        vsr.restore(network, frames)
