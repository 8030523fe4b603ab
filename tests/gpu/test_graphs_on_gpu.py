"""CUDA graphs on the simulated GPU: its rules, and training steps that equal eager ones bit for bit."""

import gc
import logging
import os
import random
import subprocess
import sys

import numpy as np
import pytest
import replay_lab
import torch
from kit import ROOT, assert_same_run
from test_option_files import place, reduced, save_pretrained, tree  # noqa: F401  (fixtures)

from vsr import build_model, build_network, load_options
from vsr.cli.main import main
from vsr.engine.train import train
from vsr.models.restoration import RestorationModel
from vsr.models.step import replay
from vsr.ops import graph_rules, warp
from vsr.runs.folder import read_options, run_root
from vsr.utils.cuda_graphs import Graphs

pytestmark = [pytest.mark.cuda, pytest.mark.usefixtures("gpu")]
CUDA = torch.device("cuda", 0)
GRAPH, EAGER = "train.cuda_graph=true", "train.cuda_graph=false"
GIVES_UP = "continues without a CUDA graph"


@pytest.fixture(autouse=True)
def quick_captures(monkeypatch):
    monkeypatch.setattr("vsr.utils.cuda_graphs.gc", type("Idle", (), {"collect": staticmethod(lambda: 0)}))


# ---------------------------------------------------------------- the rules of the simulated device


def captured(function, pool=None):
    graph = torch.cuda.CUDAGraph()
    with torch.cuda.stream(torch.cuda.Stream()), torch.cuda.graph(graph, pool=pool):
        result = function()
    return graph, result


def test_a_capture_changes_nothing_and_a_replay_has_the_recorded_numbers_and_memory():
    x, factor, calls = torch.ones(2, device=CUDA), torch.tensor(2.0), []
    graph, y = captured(lambda: calls.append(0) or x.mul_(factor) + 1)
    assert x.tolist() == [1, 1]
    assert y.isnan().all()
    factor.fill_(5)
    graph.replay()
    graph.replay()
    assert (x.tolist(), y.tolist(), calls) == ([4, 4], [5, 5], [0])


def test_a_replay_reads_rubbish_from_freed_memory_and_spoils_later_results_of_its_pool():
    held, pool = [torch.ones(2, device=CUDA)], torch.cuda.graph_pool_handle()
    first, doubled = captured(lambda: held[0] * 2, pool)
    second, later = captured(lambda: torch.ones(2, device=CUDA), pool)
    second.replay()
    assert later.tolist() == [1, 1]
    held.clear()
    first.replay()
    assert doubled.isnan().all()
    assert later.isnan().all()


@pytest.mark.parametrize(
    "forbidden", [lambda x: x.item(), lambda x: torch.ones(1).to(CUDA, non_blocking=True), torch.cuda.get_rng_state]
)
def test_a_capture_fails_at_a_wait_an_upload_and_a_question_to_the_generator(forbidden):
    x = torch.ones((), device=CUDA)
    with pytest.raises(RuntimeError, match="capture"):
        captured(lambda: forbidden(x))
    Graphs(CUDA, "")._recover()
    assert torch.rand(1, device=CUDA).isfinite()


# ---------------------------------------------------------------- one function


def test_a_function_takes_effect_once_in_each_call_and_its_results_stay(gpu):
    graphs, total = Graphs(CUDA, "option"), torch.zeros((), device=CUDA)
    with gpu.counting() as counts:
        results = [
            graphs.call(lambda x: total.add_(x) * 2, torch.full((), number, device=CUDA), state=lambda: [total])
            for number in (1.0, 2.0, 3.0, 4.0)
        ]
    assert [float(result) for result in results] == [2, 6, 12, 20]
    assert counts.launches["graph"] == 3


def on_another_stream(x):
    with torch.cuda.stream(torch.cuda.default_stream()):  # as torchvision's deformable convolution up to 0.28
        return x * 1


@pytest.mark.parametrize(
    ("fault", "cause"),
    [
        (lambda x: x + 0 * x.item(), "waits for the GPU"),
        (lambda x: torch.cuda.synchronize() or x, "not permitted"),  # which spoils the capture
        (lambda x: x + torch.zeros(1).to(CUDA, non_blocking=True)[0], "Cannot copy"),
        (lambda x: x + 0 * random.random(), "random numbers on the host"),
        (lambda x: on_another_stream(x + 0), "differs from the eager result"),
    ],
)
def test_a_function_that_cannot_be_replayed_goes_on_eagerly_from_an_unharmed_state(fault, cause, caplog):
    def sums(graphs):
        torch.manual_seed(0)
        total = torch.zeros((), device=CUDA)

        def add(x):
            return total.add_(fault(x + torch.rand((), device=CUDA))) * 1

        return [float(graphs.call(add, torch.ones((), device=CUDA), state=lambda: [total])) for _ in range(4)]

    eager = Graphs(CUDA, "option")
    eager.is_on = False
    assert sums(Graphs(CUDA, "option")) == sums(eager)
    (line,) = caplog.messages
    assert cause in line


def test_a_graph_keeps_the_constants_that_a_cache_evicts():
    graphs, (x, flow) = Graphs(CUDA, "option"), torch.rand(2, 1, 2, 5, 5, device=CUDA)
    for _ in range(3):
        warped = graphs.call(lambda pair: warp.flow_warp(*pair), (x, flow))
        warp._kept_grid.cache_clear()
    assert graphs.is_on
    assert warped.equal(warp.flow_warp(x, flow))


def test_an_overflow_postpones_the_comparison(gpu):
    graphs = Graphs(CUDA, "option")
    with gpu.counting() as counts:
        for value in (1.0, torch.nan, torch.inf, 1.0, 1.0):
            graphs.call(torch.exp, torch.full((), value, device=CUDA))
    assert counts.launches["graph"] == 2


# ---------------------------------------------------------------- whole runs

STEPS = 30
SKIPPED, DIVERGED, KILLED, THAW = 8, (17, 18, 19), 25, 12
FAMILIES = {
    "EDVR": ("EDVR/edvr_m_x4_vimeo90k_wotsa", "train.offset_watch.action=skip"),
    "NAFNet": ("NAFNet/nafnet_w64_gopro", "train.precision=float16", "train.accumulate=2"),
    "NAFSSR": ("NAFSSR/nafssr_t_x4", "train.precision=bfloat16", "train.checkpoint_activations=true"),
    "BasicVSR++": ("BasicVSR/basicvsrpp_reds",),
    "FMA-Net": ("FMANet/stage2_reds_x4", "train.channels_last=true"),
    "GAN": ("RRDBNet/esrgan_x4_div2k", "train.net_d_iters=2", "train.r1_reg_weight=1", "train.net_d_reg_every=2"),
    "memory": ("MemoryPrediction/unet_spatial_weight_pixsim_charades",),
    "ConvLSTM": ("ConvLSTM/convlstm_moving_mnist", "train.optim_g={type: Muon, lr: 1e-3}"),
}


@pytest.fixture
def mishaps(gpu, monkeypatch):
    """Spoil the samples of some steps, and fail one; each happens once in a run. Count the calls of each step."""
    step_of, seen, calls = RestorationModel.train_step, set(), {}

    def train_step(model, batches, step):
        is_first = (model.options.name, step) not in seen
        seen.add((model.options.name, step))
        if is_first and step == KILLED:
            raise ConnectionError("the plug is pulled")
        if is_first and step in (SKIPPED, *DIVERGED):
            batches = [{**batch, "gt": batch["gt"].float() * torch.nan} for batch in batches]
        with gpu.counting() as loading:
            for index, batch in enumerate(batches):
                model._augmented_batch(batch, step, index)
        with gpu.counting() as counts:
            terms = step_of(model, batches, step)
        calls[step] = (counts.launches - loading.launches), counts.waits
        return terms

    monkeypatch.setattr(RestorationModel, "train_step", train_step)
    return calls


@pytest.mark.parametrize("family", FAMILIES)
@pytest.mark.long_except("EDVR")
def test_replayed_steps_equal_eager_ones_through_all_that_happens_to_a_run(family, place, mishaps, caplog):  # noqa: F811
    recipe, *settings = FAMILIES[family]
    file = f"options/train/{recipe}.yml"
    overrides = reduced(load_options(file))
    small = load_options(file, overrides)
    save_pretrained(small)
    first_weight = next(iter(dict(build_network(small.network_g.as_option()).named_parameters())))
    overrides += [
        f"train.total_iter={STEPS}", "train.warmup_iter=20", "train.ema_decay=0.5", "train.reference_batch=null",
        "train.freeze=null", f"train.freeze={{parts: [{first_weight}], until: {THAW}}}", "accept=[random_frozen]",
        "train.max_bad_steps=2", "train.on_divergence.action=roll_back", "val.val_freq=10",
        "logger.save_checkpoint_freq=5", *settings,
    ]  # fmt: skip
    if family == "NAFNet":  # its first steps overflow, and lower the loss scale
        overrides.append("train.max_bad_steps=20")
    for name, mode in (("eager", EAGER), ("graph", GRAPH)):
        options = load_options(file, [*overrides, mode, f"name={name}"])
        with pytest.raises(ConnectionError):
            train(options)
        train(options)
    assert GIVES_UP not in caplog.text
    assert_same_run(place / "experiments" / "eager", place / "experiments" / "graph", STEPS)
    without_capture = [launches for launches, waits in mishaps.values() if not waits and launches["graph"]]
    assert {launches["graph"] for launches in without_capture} == {1 + options.training.accumulate}
    assert max(launches.total() for launches in without_capture) <= 30


def train_both_ways(tiny, gpu, *overrides, replayed=(GRAPH,)):
    """Assert that two runs are the same; return the number of replays."""
    for name, mode in (("eager", [EAGER]), ("graph", replayed)):
        random.seed(0)
        np.random.seed(0)  # noqa: NPY002
        options = load_options(tiny, ["imports=[replay_lab]", "val.val_freq=8", *overrides, *mode, f"name={name}"])
        with gpu.counting() as counts:
            train(options)
    assert_same_run(run_root(options).with_name("eager"), run_root(options), 8)
    return counts.launches["graph"]


PLAIN = "network_g={type: ReplayedNet}"


@pytest.mark.parametrize(
    ("name", "settings"),
    [
        *((name, [f"network_g={{type: {name}}}"]) for name in ("CountingNet", "PythonDrawNet", "NumpyDrawNet")),
        *((name, [f"network_g={{type: {name}}}"]) for name in ("HostDrawNet", "ReadingNet", "RememberingNet")),
        ("AlternatingEDVR", ["network_g={type: AlternatingEDVR}", "scale=4"]),
        *((name, [PLAIN, f"model_type={name}"]) for name in ("LateLossModel", "AnnealingModel")),
        ("GrowingLoss", [PLAIN, "train.losses.pixel={type: GrowingLoss}"]),
    ],
)
@pytest.mark.long_except("Counting*", "LateLoss*", "Growing*")
def test_with_fast_a_class_with_a_state_of_the_host_trains_as_it_does_eagerly(name, settings, tiny, gpu, caplog):
    caplog.set_level(logging.INFO)
    settings = [*settings, "train.precision=bfloat16"]
    assert train_both_ways(tiny, gpu, *settings, replayed=["train.fast=true"]) == 0
    (line,) = [line for line in caplog.messages if line.startswith("train.fast")]
    assert f"the code of {name}" in line
    assert "replayable = True" in line


@pytest.mark.parametrize(
    "settings",
    [
        ["train.accumulate=3", "datasets.train.schedule.large={from_step: 5, gt_size: 24, batch_size_per_gpu: 1}"],
        ["train.optim_g={type: Lion, lr: 1e-4}", "train.clip_grad.norm=0.01"],
        ["train.optim_g={type: SGD, lr: 1e-2, momentum: 0.9}", "train.lr_mul={last: 0.5}"],
        ["train.optim_g={type: Adan, lr: 1e-3}"],  # not fused: only its passes are replayed
    ],
    ids=["phases", "Lion", "SGD", "Adan"],
)
def test_a_plain_network_is_replayed_after_one_added_line(settings, tiny, gpu, caplog):
    assert train_both_ways(tiny, gpu, PLAIN, *settings) >= 7
    assert GIVES_UP not in caplog.text


def test_dropout_in_a_recomputed_block_goes_on_eagerly(tiny, gpu, caplog):
    train_both_ways(tiny, gpu, "network_g={type: RecomputedNet}", "train.checkpoint_activations=true")
    assert "draws other random numbers" in caplog.text


def test_a_failure_after_a_replayed_update_saves_no_state_under_the_step_before(tiny, monkeypatch):
    def check_step(model, step, start):
        if step == 7:
            raise ConnectionError

    monkeypatch.setattr(RestorationModel, "check_step", check_step)
    options = load_options(tiny, ["imports=[replay_lab]", PLAIN, GRAPH])
    with pytest.raises(ConnectionError):
        train(options)
    assert [file.name for file in (run_root(options) / "training_states").glob("*.state")] == ["4.state"]


SMALL_EDSR = ["model_type=ImageModel", "network_g={type: EDSR, num_feat: 4, num_block: 1, upscale: 2}"]


def model_of(tiny, *settings):
    model = build_model(load_options(tiny, [*SMALL_EDSR, *settings]), CUDA)
    model.take_added_layers()
    return model


def test_an_edited_file_a_patch_and_a_hook_keep_a_network_of_vsr_eager(tiny, monkeypatch):
    model = model_of(tiny, GRAPH)
    network = model.network_g
    assert replay.obstacle(model, [network]) is None
    with network.conv_first.register_forward_hook(lambda *_: None):
        assert "a hook of a Conv2d" in replay.obstacle(model, [network])
    with monkeypatch.context() as patch:
        patch.setattr(type(network), "forward", replay_lab.GainNet.forward)
        assert "the code of EDSR" in replay.obstacle(model, [network])

    files_of = graph_rules.files_of
    edited = lambda *given: {name: text + "x = 1" * ("blocks" in name) for name, text in files_of(*given).items()}  # noqa: E731
    monkeypatch.setattr(graph_rules, "files_of", edited)
    monkeypatch.setattr(graph_rules, "_are_unedited", graph_rules._are_unedited.__wrapped__)
    assert "the code of EDSR" in replay.obstacle(model, [network])
    monkeypatch.setattr(type(network), "replayable", True, raising=False)
    assert replay.obstacle(model, [network]) is None


def test_fast_takes_what_is_not_stated(tiny):
    taken = model_of(tiny, "train.fast=true")
    assert (taken.options.training.precision, taken.options.training.channels_last) == ("bfloat16", True)
    assert taken.cuda_graphs is not None
    stated = model_of(tiny, "train.fast=true", "train.precision=float32", EAGER)
    assert (stated.options.training.precision, stated.options.training.channels_last) == ("float32", False)
    assert stated.cuda_graphs is None


@pytest.mark.parametrize(("began", "precision"), [(["--fast"], "bfloat16"), ([], "float32")])
def test_a_run_stores_its_precision_and_continues_with_it(began, precision, tiny, tmp_path):
    assert main(["train", "-opt", str(tiny), *began, "--set", "train.total_iter=1"]) == 0
    assert main(["train", "-opt", str(tiny), "--fast", "--set", "train.total_iter=2"]) == 0
    assert read_options(tmp_path / "experiments" / "tiny")["train"]["precision"] == precision
    assert main(["test", "-opt", str(tiny), "--set", "train.total_iter=2"]) == 0


def test_a_validation_gets_the_memory_of_the_graphs(tiny, gpu):
    model = model_of(tiny, GRAPH)
    batch = {"lq": torch.rand(2, 3, 16, 16), "gt": torch.rand(2, 3, 32, 32), "key": ["a", "b"]}
    model.train_step([batch], 1)
    gc.collect()
    without_graphs = gpu.allocated
    for step in (2, 3):
        model.train_step([batch], step)
    assert gpu.allocated > without_graphs + batch["gt"].nbytes
    with model._validating():
        assert gpu.allocated == pytest.approx(without_graphs, abs=16)  # a few scalars


@pytest.mark.long
def test_two_ranks_replay_what_they_compute_eagerly(tiny, tmp_path):
    launcher = [sys.executable, "-m", "torch.distributed.run", "--standalone", "--nproc_per_node=2"]
    command = [*launcher, ROOT / "tests/support/second_device.py", ROOT / "train.py", "-opt", tiny, "--set"]
    settings = [
        "imports=[replay_lab]", PLAIN, f"train.total_iter={STEPS}", "train.accumulate=2", "train.precision=float16",
        "train.freeze={parts: [first], until: 12}", "accept=[random_frozen, idle_steps]", "val.val_freq=10",
        "network_d={type: UNetDiscriminatorSN, num_in_ch: 3, num_feat: 4}", "train.optim_d={type: Adam, lr: 1e-3}",
        "train.losses.gan={type: GANLoss, gan_type: vanilla, loss_weight: 0.1}", "train.net_d_iters=2",
    ]  # fmt: skip
    environment = {**os.environ, "PYTHONPATH": f"{ROOT}:{ROOT / 'tests/support'}", "VSR_DEVICE": "cuda:0"}
    for name, mode in (("eager", EAGER), ("graph", GRAPH)):
        words = [*command, *settings, mode, f"name={name}"]
        run = subprocess.run(words, env=environment, capture_output=True, text=True, check=False)
        assert run.returncode == 0, run.stderr[-3000:]
    assert "takes a CUDA graph" in run.stderr
    assert GIVES_UP not in run.stderr
    assert_same_run(tmp_path / "experiments" / "eager", tmp_path / "experiments" / "graph", STEPS)
