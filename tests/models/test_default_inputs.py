"""Extra inputs that have a default, with FastDVDnet on recorded pairs as the example."""

import numpy as np
import pytest
import torch
from kit import write_frames

from vsr.config import load_options
from vsr.data import build_dataset, to_device
from vsr.data.sample import collated
from vsr.engine.evaluation.methods import network_of
from vsr.engine.evaluation.sets import LoadedSet
from vsr.registry import MODELS

OPTIONS = """
name: run
model_type: VideoModel
scale: 1
datasets:
  train: {{type: VideoTrainDataset, {roots}, gt_size: 8, batch_size_per_gpu: 2}}
  val: {{type: VideoTestDataset, {roots}}}
network_g: {{type: FastDVDnet, num_feat: 2, num_frame_feat: 1, default_noise: 12}}
train: {{total_iter: 2, optim_g: {{type: SGD, lr: 0.1}}, losses: {{pixel: {{type: L1Loss}}}}}}
val: {{metrics: {{l1: {{type: calculate_l1}}}}}}
"""


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    root = tmp_path_factory.mktemp("pairs")
    for seed, side in enumerate(("gt", "lq")):
        write_frames(root / side / "a", 5, (8, 8), seed=seed)
    (root / "levels").mkdir()
    np.save(root / "levels/a.npy", np.full((8, 8), 12 / 255))
    roots = f"dataroot_gt: {root}/gt, dataroot_lq: {root}/lq, num_frame: 5, num_worker_per_gpu: 0"
    (root / "run.yml").write_text(OPTIONS.format(roots=roots))
    return root


def maps(root, *keys):
    return [f"datasets.{key}.extra={{noise_map: {root}/levels}}" for key in keys]


def checked(root, *overrides):
    """Return the model, a training batch and the validation set, after the checks of a run."""
    options = load_options(root / "run.yml", overrides)
    model = MODELS.build({"type": options.model_type}, options=options, device=torch.device("cpu"))
    dataset = build_dataset(options.datasets["train"], scale=1, seed=0, key="train")
    model.check_sample(dataset[0, 0], "datasets.train", train=True)
    val = LoadedSet("val", options)
    model.check_sample(val.first_sample(model), "datasets.val", train=False)
    return model, collated([dataset[0, 0], dataset[1, 1]]), val


def results(root, *overrides):
    model, batch, val = checked(root, *overrides)
    loss = float(model.train_step([batch], 1)["total"])
    return loss, [record.metrics["l1"] for record in network_of(model).validate_on(val)]


def test_pairs_without_maps_train_and_validate_as_with_maps_of_default_noise(root, caplog):
    without = results(root)
    [warning] = [message for message in caplog.messages if "default" in message]
    assert "datasets.train: the samples have no 'noise_map', so FastDVDnet uses its default" in warning
    assert without == results(root, *maps(root, "train", "val"), "network_g.default_noise=200")
    assert without != results(root, "network_g.default_noise=200")


def test_validation_may_not_omit_an_input_that_training_has(root):
    with pytest.raises(ValueError, match=r"datasets.val: expected samples with 'noise_map'"):
        checked(root, *maps(root, "train"))


def test_a_teacher_uses_its_default_too(root, tmp_path):
    network = checked(root)[0].network_g.eval()
    torch.save({"params": network.state_dict()}, tmp_path / "teacher.pth")
    arguments = "{type: FastDVDnet, num_feat: 2, num_frame_feat: 1, default_noise: 12}"
    model, batch, _ = checked(root, f"train.teacher={{weights: {tmp_path}/teacher.pth, network: {arguments}}}")
    gt = model.frozen_teacher.gt_of({"lq": batch["lq"][0]})
    torch.testing.assert_close(gt, network(to_device(batch)["lq"][:1], 12 / 255)[0].clamp(0, 1))
