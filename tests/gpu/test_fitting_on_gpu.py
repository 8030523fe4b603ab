"""train.fit_batch and `vsr recipes new` on simulated cards of different sizes, and Muon without a wait."""

import pytest
import torch
from kit import history, write_frames
from test_runs_on_gpu import waits_in_steps  # noqa: F401  (fixture)
from tiny_networks import WindowNet

from vsr import load_options
from vsr.engine.train import train
from vsr.tools.new_recipe.option_file import write_recipe

pytestmark = pytest.mark.cuda
GIB = 2**30
RECIPE = [
    "datasets.train.batch_size_per_gpu=4",
    "train.reference_batch=32",
    "train.losses.pixel.reduction=sum",
    "train.optim_g={type: SGD, lr: 1e-5}",  # Adam would hide a wrong factor on the gradient
    "network_g.dropout=0",
    "datasets.val=null",
    "train.total_iter=2",
]


def test_cards_of_4_and_24_gib_get_the_recipes_weights(gpu, tiny, tmp_path, monkeypatch, waits_in_steps):  # noqa: F811
    forward, sizes = WindowNet.forward, {}

    def with_ballast(network, x):
        ballast = torch.empty(len(x), GIB, dtype=torch.uint8, device=x.device)  # never written: it takes no real memory
        if network.training:  # the run ends by restoring single samples, to compare them with its input
            sizes[gpu.capacity // GIB] = len(ballast)
        return forward(network, x)

    train(load_options(tiny, [*RECIPE, "train.accumulate=8", "name=recipe"]))
    monkeypatch.setattr(WindowNet, "forward", with_ballast)
    for size in (4, 24):
        monkeypatch.setattr(gpu, "capacity", size * GIB)
        train(load_options(tiny, [*RECIPE, "train.fit_batch=true", f"name=card{size}"]))
    assert sizes == {4: 2, 24: 16}
    assert not waits_in_steps
    runs = tmp_path / "experiments"
    expected = torch.load(runs / "recipe/models/net_g_2.pth", weights_only=True)
    for name in ("card4", "card24"):
        weights = torch.load(runs / name / "models/net_g_2.pth", weights_only=True)
        torch.testing.assert_close(weights, expected, atol=1e-6, rtol=0)
        assert history(runs / name)[2]["grad_norm"] == pytest.approx(history(runs / "recipe")[2]["grad_norm"], 1e-4)


@pytest.mark.parametrize(
    ("task", "network", "frames", "batch", "gib"),
    [("x4", "GatedLKVSR", 15, 4, 24), ("denoise", "LKVSR", 5, 8, 24), ("deblur", "NAFNet", 1, 16, 48)],
)
def test_a_new_recipe_for_video_fits_its_batch_to_the_card(
    gpu, tmp_path, monkeypatch, task, network, frames, batch, gib
):
    for seed in range(2):
        write_frames(tmp_path / f"data/{seed}", 15, (256, 256), seed=seed)
    file = tmp_path / "mine.yml"
    batches = {}
    for size in (2, gib):
        monkeypatch.setattr(gpu, "capacity", size * GIB)
        write_recipe(
            file, data=str(tmp_path / "data"), task=task, device=torch.device("cuda", 0), force=True, new_network=True
        )
        options = load_options(file)
        assert (options.network_g.type, options.datasets["train"].dataset.args["num_frame"]) == (network, frames)
        batches[size] = options.datasets["train"].batch_size_per_gpu
    assert batches[2] < batches[gib] == batch


def test_muon_trains_and_resumes_without_waiting(tiny, tmp_path, waits_in_steps):  # noqa: F811
    muon = ["train.optim_g={type: Muon, lr: 1e-3}", "train.channels_last=true", "datasets.val=null"]
    for total in (2, 4):
        train(load_options(tiny, [*muon, f"train.total_iter={total}"]))
    assert not waits_in_steps
    assert sorted(history(tmp_path / "experiments/tiny")) == [1, 2, 3, 4]
