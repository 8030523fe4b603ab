"""val.compare_alone: the network without its neighbours, or without the other view."""

import logging

import flow_lab
import numpy as np
import pytest
import torch
from differences import assert_identical
from kit import final_state, run, validations
from runs_in_parts import interrupted, options_of

from vsr.config import load_options
from vsr.engine.evaluation.methods import alone_of, network_of
from vsr.engine.evaluation.sets import LoadedSet
from vsr.engine.test import measure_restored
from vsr.engine.test import test as run_test
from vsr.engine.train import train
from vsr.interfaces import Network
from vsr.media.images import write_image
from vsr.models.alone import check_alone, restore_alone
from vsr.registry import MODELS

ALONE = "val.compare_alone=true"
WINDOWS = "VideoTestDataset, num_frame: 3"
CLIPS = "VideoRecurrentTestDataset"
TILES = ["val.tile=12", "val.tile_overlap=4"]
CHUNKS = ["val.chunk=3", "val.chunk_overlap=1"]


def model_of(options):
    return MODELS.build({"type": options.model_type}, options=options, device=torch.device("cpu"), train=False)


class MeanOfClip(Network):
    """Every restored frame is the mean of all frames and their masks."""

    temporal, scale, extra_inputs = "clip", 1, ("mask",)
    seen = 0

    def forward(self, x, mask):
        MeanOfClip.seen += x.shape[1]
        return (x * mask).mean(1, keepdim=True).expand_as(x)


class Swap(Network):
    kind, scale = "stereo", 1

    def forward(self, x):
        return x.roll(3, 1)


def with_network(tiny, network, *overrides):
    model = model_of(options_of(tiny, "train.ema_decay=0", *overrides))
    model.network_g = network
    return model


@pytest.mark.parametrize(
    ("network", "val", "overrides"),
    [
        ("WindowOfFlows", WINDOWS, TILES),
        ("ClipOfFlows", CLIPS, []),
        ("ClipOfFlows", CLIPS, ["val.flip_seq=true"]),
        ("LoopOfFlows", CLIPS, [*CHUNKS, *TILES]),
    ],
)
def test_the_flows_between_copies_of_a_frame_are_zero(tmp_path, network, val, overrides):
    """These networks are exact only if each flow fits its two frames."""
    flow_lab.write_clip(tmp_path)
    roots = f"dataroot_gt: {tmp_path}/frames, dataroot_lq: {tmp_path}/frames, dataroot_flow: {tmp_path}/flow"
    text = flow_lab.OPTIONS.format(root=tmp_path, roots=roots, network=network, train="VideoTrainDataset", val=val)
    (tmp_path / "run.yml").write_text(text)
    options = load_options(tmp_path / "run.yml", [ALONE, *overrides])
    records = alone_of(model_of(options)).validate_on(LoadedSet("val", options))
    assert [record.metrics["l1"] for record in records] == [0] * 7


def test_a_clip_network_gets_each_frame_with_its_own_extra_input_at_a_cost_that_follows_the_length(tiny):
    model = with_network(tiny, MeanOfClip())
    for length in (2, 20):
        lq, mask = torch.rand(1, length, 3, 8, 8), torch.rand(1, length, 1, 8, 8)
        batch = {"lq": lq, "mask": mask, "key": ["c"], "frames": [[f"{i}"] for i in range(length)]}
        MeanOfClip.seen = 0
        torch.testing.assert_close(restore_alone(model, batch), lq * mask)
        assert 7 * length <= MeanOfClip.seen <= (7 + 3) * length  # the watch for runaways may take three more


def test_each_view_is_restored_from_a_pair_of_itself(tiny):
    pair = torch.rand(1, 6, 8, 8)
    model = with_network(tiny, Swap(), "model_type=StereoModel")
    assert torch.equal(restore_alone(model, {"lq": pair, "key": ["p"]}), pair)


@pytest.mark.parametrize(
    "overrides",
    [
        [],
        [f"datasets.val={{type: {CLIPS}, dataroot_gt: ROOT, num_worker_per_gpu: 0}}"],
        [
            "model_type=FMANetModel",
            "network_g={type: FMANet, stage: 2, scale: 2, dim: 6, num_RDB: 1, growth_rate: 4, num_dense_layer: 1, "
            "num_flow: 2, num_FRMA: 1, num_transformer_block: 1, num_heads: 1, ds_kernel_size: 4, us_kernel_size: 3}",
            "train=null",
            "datasets.train=null",
        ],
    ],
    ids=["windows", "clips", "FMA-Net"],
)
def test_the_values_alone_are_those_of_clips_that_stand_still(tiny, tmp_path, overrides):
    pictures = np.random.default_rng(0).integers(0, 256, (3, 16, 16, 3), dtype=np.uint8)
    for folder in ("moving/a", "still/0", "still/1", "still/2"):
        (tmp_path / folder).mkdir(parents=True)
    for number, picture in enumerate(pictures):
        write_image(tmp_path / f"moving/a/{number}.png", picture)
        for copy in range(3):
            write_image(tmp_path / f"still/{number}/{copy}.png", picture)

    def options(folder):
        root = f"datasets.val.dataroot_gt={tmp_path / folder}"
        return options_of(tiny, ALONE, "val.metrics.ssim=null", *overrides, root)

    def values(records):
        return [record.metrics["psnr"] for record in records]

    model = model_of(options("moving"))
    for parameter in model.inference_network.parameters():
        torch.nn.init.normal_(parameter, std=0.1)
    moving = LoadedSet("val", options("moving"))
    alone = values(alone_of(model).validate_on(moving))
    assert alone == pytest.approx(
        values(network_of(model).validate_on(LoadedSet("val", options("still"))))[::3], abs=1e-4
    )
    assert alone != values(network_of(model).validate_on(moving))


@pytest.mark.slow
def test_a_resumed_run_that_compares_has_the_same_weights_and_prints_the_difference(
    tiny, tmp_path, monkeypatch, caplog
):
    train(options_of(tiny, name="plain"))
    interrupted(monkeypatch, options_of(tiny), before=6)
    with caplog.at_level(logging.DEBUG, "vsr"):
        train(options_of(tiny, ALONE))
    plain, compared = (tmp_path / "experiments" / name for name in ("plain", "tiny"))

    expected = final_state(plain, 8)
    assert_identical(final_state(compared, 8), expected)
    assert "measured again" not in caplog.text
    logged = validations(compared)[8, "val"]
    assert logged["psnr"] == validations(plain)[8, "val"]["psnr"]
    total = caplog.text.partition("beside the network alone")[2].partition("total")[2].split()
    assert total[1:3] == [f"{logged['psnr_alone']:.3f}", f"{logged['psnr'] - logged['psnr_alone']:+.3f}"]

    run_test(options_of(tiny, ALONE))
    assert "every neighbour replaced" in (tmp_path / "results/tiny/report.html").read_text(encoding="utf-8")


@pytest.mark.slow
@pytest.mark.long
def test_two_processes_measure_what_one_does(tiny, tmp_path):
    settings = [ALONE, "val.crop_frames=1", "train.total_iter=1", "val.val_at=[0]"]
    train(options_of(tiny, *settings, name="one"))
    status, output = run("train.py", "-opt", str(tiny), "--set", "name=two", *settings, world=2)
    assert status == 0, output
    one, two = (validations(tmp_path / "experiments" / name)[0, "val"] for name in ("one", "two"))
    assert (two["psnr"], two["psnr_alone"]) == pytest.approx((one["psnr"], one["psnr_alone"]))


def test_it_is_refused_where_it_has_no_meaning(tiny, tmp_path):
    window = {"lq": torch.zeros(3, 3, 8, 8)}
    with pytest.raises(ValueError, match="which sees one frame"):
        check_alone(with_network(tiny, torch.nn.Conv2d(3, 3, 1)), window, "datasets.val")
    with pytest.raises(ValueError, match="which sees one view"):
        check_alone(with_network(tiny, torch.nn.Conv2d(3, 3, 1), "model_type=StereoModel"), window, "datasets.val")
    with pytest.raises(ValueError, match="frame prediction"):
        check_alone(model_of(options_of(tiny)), {**window, "interval": 1}, "datasets.val")
    with pytest.raises(ValueError, match="expected false with --restored"):
        measure_restored(options_of(tiny, ALONE), tmp_path)
    with pytest.raises(ValueError, match="expected a validation set"):
        train(options_of(tiny, ALONE, "datasets.val=null"))
