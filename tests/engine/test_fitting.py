"""train.fit_batch: the recipe's samples and gradient on any processes and memory."""

import functools
import logging
import re

import pytest
import torch
from kit import assert_same_run, history, run
from tiny_networks import WindowNet

from vsr.archs.nafssr import StochasticDepth
from vsr.config import dump_options, load_options
from vsr.engine.batch_fitting import batch_candidates
from vsr.engine.building import plan_memory
from vsr.engine.planning.size_schedule import phases_of
from vsr.engine.steps import StepBatches
from vsr.engine.train import train
from vsr.models import VideoModel
from vsr.registry import LOSSES, MODELS

# Two processes with four samples each. SGD shows a wrong factor on the gradient, which Adam would hide.
RECIPE = [
    "datasets.train.batch_size_per_gpu=4",
    "train.reference_batch=8",
    "train.losses={pixel: {type: CharbonnierLoss, reduction: sum, loss_weight: 1e-3}, mean: {type: L1Loss}}",
    "train.optim_g={type: SGD, lr: 0.05}",
    "network_g.dropout=0",
    "train.total_iter=4",
]
FIT = [*RECIPE, "train.fit_batch=true"]


@pytest.fixture
def memory(monkeypatch):
    """Lets the network run out of memory above ``memory.most`` samples, and records the sizes that fit."""
    forward = WindowNet.forward

    def limited(network, x):
        if len(x) > limited.most:
            raise torch.OutOfMemoryError("out of memory")
        if network.training:
            limited.sizes.append(len(x))
        return forward(network, x)

    limited.most, limited.sizes = 99, []
    monkeypatch.setattr(WindowNet, "forward", limited)
    return limited


def weights(tmp_path, name):
    return torch.load(tmp_path / "experiments" / name / "models/net_g_latest.pth", weights_only=True)["params"]


def assert_like_the_recipe(tiny, tmp_path, name, *more):
    train(load_options(tiny, [*RECIPE, *more, "train.accumulate=2", "name=recipe"]))
    torch.testing.assert_close(weights(tmp_path, name), weights(tmp_path, "recipe"), atol=1e-6, rtol=0)
    fitted, recipe = (history(tmp_path / "experiments" / each) for each in (name, "recipe"))
    for column in ("total", "grad_norm", "samples", "mean/pixel"):
        assert [line[column] for line in fitted.values()] == pytest.approx([v[column] for v in recipe.values()], 1e-4)


@pytest.mark.parametrize(("most", "chosen"), [(1, 1), (3, 2), (99, 4)])
def test_any_memory_gives_the_recipes_weights(tiny, tmp_path, memory, most, chosen):
    memory.most = most
    train(load_options(tiny, FIT))
    assert memory.sizes[-1] == chosen
    memory.most = 99
    assert_like_the_recipe(tiny, tmp_path, "tiny")


def recipe_file(tiny, *more):
    """Return a file that states RECIPE itself."""
    file = tiny.with_name("recipe.yml")
    file.write_text(dump_options(load_options(tiny, [*RECIPE, *more])), encoding="utf-8")
    return file


LOWERED = "datasets.train.batch_size_per_gpu=2"
PHASE = "datasets.train.schedule.b={from_step: 3, batch_size_per_gpu: 3}"


@pytest.mark.parametrize(("in_recipe", "by_hand"), [([], []), ([], ["train.accumulate=4"]), ([PHASE], [])])
def test_a_batch_that_is_lowered_by_hand_gives_the_recipes_weights(tiny, tmp_path, memory, in_recipe, by_hand):
    train(load_options(recipe_file(tiny, *in_recipe), [LOWERED, *by_hand]))
    assert max(memory.sizes) == 2
    assert_like_the_recipe(tiny, tmp_path, "tiny", *in_recipe)


def test_a_run_continues_with_a_lowered_batch_and_without_it(tiny, tmp_path):
    file = recipe_file(tiny)
    for steps, more in ((1, []), (3, [LOWERED]), (4, [])):
        train(load_options(file, [f"train.total_iter={steps}", *more]))
    assert_like_the_recipe(tiny, tmp_path, "tiny")


def test_a_run_that_took_its_lowered_batch_for_the_recipes_continues_so(tiny, tmp_path):
    file = recipe_file(tiny)
    as_before = [LOWERED, "train.reference_batch_per_gpu=null"]
    train(load_options(file, [*as_before, "name=whole"]))
    train(load_options(file, [*as_before, "train.total_iter=2", "datasets.val=null"]))
    train(load_options(file, [LOWERED]))
    assert_same_run(tmp_path / "experiments/whole", tmp_path / "experiments/tiny", 4)


def test_a_lowered_batch_is_refused_if_no_factor_gives_the_recipes_gradient(tiny):
    file = recipe_file(tiny, "train.batch_augment=[{type: Mixup}]", "train.total_iter=1")
    with pytest.raises(ValueError, match=r"is not that of the recipe .* batches of 2 instead of 4 change Mixup"):
        train(load_options(file, [LOWERED]))
    train(load_options(file, [LOWERED, "accept=[other_batch]"]))


def test_only_a_batch_that_divides_the_recipes_total_anew_has_the_recipes_beside_it(tiny):
    file = recipe_file(tiny)
    lowered = {"base": str(file), "datasets": {"train": {"batch_size_per_gpu": 2}}}
    assert load_options(lowered, ["datasets.train.batch_size_per_gpu=1"]).training.reference_batch_per_gpu == 4
    for own in ("train.reference_batch=null", "train.reference_batch=2", PHASE):
        for overrides in ([own, LOWERED], [LOWERED, own]):
            assert load_options(file, overrides).training.reference_batch_per_gpu is None


def test_an_own_loss_that_sums_and_a_schedule_of_batches_keep_their_gradient(tiny, tmp_path, memory):
    @LOSSES.register
    class UndeclaredSum(torch.nn.Module):
        def forward(self, restored, target):
            return 1e-3 * (restored - target).square().sum()

    more = ["train.losses.own={type: UndeclaredSum}", "datasets.train.schedule.b={from_step: 3, batch_size_per_gpu: 3}"]
    try:
        memory.most = 2
        train(load_options(tiny, [*FIT, *more]))
        memory.most = 99
        assert_like_the_recipe(tiny, tmp_path, "tiny", *more)
    finally:
        LOSSES.remove("UndeclaredSum")


def test_a_resumed_run_keeps_its_batch_although_more_memory_is_free(tiny, tmp_path, memory):
    memory.most = 2
    train(load_options(tiny, [*FIT, "name=whole"]))
    train(load_options(tiny, [*FIT, "train.total_iter=2", "datasets.val=null"]))
    memory.most = 99
    train(load_options(tiny, FIT))
    assert_same_run(tmp_path / "experiments/whole", tmp_path / "experiments/tiny", 4)


@pytest.mark.parametrize(("mode", "compiled_sizes"), [("true", [2]), ("max-autotune-no-cudagraphs", [4, 2])])
def test_the_sizes_are_tried_uncompiled(tiny, memory, monkeypatch, mode, compiled_sizes):
    sizes = []

    def compiled(function, **_):
        def call(forward, x):
            if torch._dynamo.eval_frame._stance.stance != "force_eager":
                sizes.append(len(x))
                if sizes[-1] > 2:
                    raise torch.OutOfMemoryError("out of memory")
            return function(forward, x)

        return call

    monkeypatch.setattr(torch, "compile", compiled)
    memory.most = 2 if mode == "true" else 4
    train(load_options(tiny, [*FIT, f"train.compile={mode}", "train.total_iter=1", "datasets.val=null"]))
    assert list(dict.fromkeys(sizes)) == compiled_sizes


BRIEF = ["train.total_iter=1", "datasets.val=null"]


def with_layer(monkeypatch, layer):
    """Let the output of the network pass a further layer."""
    init, forward = WindowNet.__init__, WindowNet.forward

    @functools.wraps(init)
    def built(network, **arguments):
        init(network, **arguments)
        network.last_layer = layer()

    monkeypatch.setattr(WindowNet, "__init__", built)
    monkeypatch.setattr(WindowNet, "forward", lambda network, x: network.last_layer(forward(network, x)))


@pytest.mark.parametrize("part", ["Mixup", "the batch norms of network_g"])
def test_a_part_that_sees_the_batch_stops_a_smaller_one(tiny, memory, monkeypatch, part):
    fit = [*FIT, *BRIEF]
    if part == "Mixup":
        fit.append("train.batch_augment=[{type: Mixup}]")
    else:
        with_layer(monkeypatch, lambda: torch.nn.BatchNorm2d(3))
    train(load_options(tiny, fit))
    memory.most = 2
    refusal = rf"does not fit into the memory: batches of 2 instead of 4 change {part}.* accept: \[other_batch\]"
    for change in ("name=new", "train.total_iter=2"):  # also a run that moves to a smaller GPU
        with pytest.raises(ValueError, match=refusal):
            train(load_options(tiny, [*fit, change]))
    train(load_options(tiny, [*fit, "name=new", "accept=[other_batch]"]))
    train(load_options(tiny, [*fit, "name=new", "train.total_iter=2"]))  # it continues as it began
    assert memory.sizes[-1] == 2


def test_a_batch_norm_with_fixed_statistics_allows_a_smaller_batch(tiny, tmp_path, memory, monkeypatch):
    class Fixed(torch.nn.BatchNorm2d):
        def train(self, mode=True):
            return super().train(False)

    with_layer(monkeypatch, lambda: Fixed(3))
    memory.most = 2
    train(load_options(tiny, FIT))
    memory.most = 99
    assert_like_the_recipe(tiny, tmp_path, "tiny")


@pytest.fixture
def own_terms():
    """Registers OwnTerms, which adds the result of ``own_terms.of(error, step)`` to the losses."""

    @MODELS.register
    class OwnTerms(VideoModel):
        def losses(self, outputs, batch, step):
            return super().losses(outputs, batch, step) | OwnTerms.of(outputs["restored"] - batch["gt"], step)

    yield OwnTerms
    MODELS.remove("OwnTerms")


OWN = "model_type=OwnTerms"


@pytest.mark.parametrize("most", [1, 2])
def test_the_sums_and_means_of_a_model_class_keep_their_gradient(tiny, tmp_path, memory, own_terms, most):
    own_terms.of = lambda error, step: {
        "own_sum": 1e-3 * error.square().sum(),
        "own_mean": error.square().mean(),
        "per_sample": 1e-3 * error.abs().sum() / len(error),
        "late_sum": 1e-3 * (step > 2) * error.abs().sum(),
    }
    memory.most = most
    train(load_options(tiny, [*FIT, OWN]))
    memory.most = 99
    assert_like_the_recipe(tiny, tmp_path, "tiny", OWN)


def test_terms_with_random_numbers_are_told_apart(tiny, tmp_path, memory, own_terms, monkeypatch):
    def noisy(error):
        return (error + torch.rand(len(error), 1, 1, 1)).square()

    own_terms.of = lambda error, _: {"own_sum": 1e-3 * noisy(error).sum(), "own_mean": noisy(error).mean()}
    factors = []
    monkeypatch.setattr(VideoModel, "check_step", lambda model, *_: factors.append(model.loss_factors))
    memory.most = 2
    train(load_options(tiny, [*FIT, *BRIEF, OWN]))
    assert factors == [{"own_sum": 2, "pixel": 2}]


@pytest.mark.parametrize(
    ("term", "cause"),
    [
        (lambda error: error.square().mean().sqrt(), "the loss own, which is neither a sum nor a mean"),
        (lambda error: error.mean(0).square().mean(), "the loss own, which is neither a sum nor a mean"),
        (lambda error: error.mean() if error.requires_grad else None, "OwnTerms, which could not be tried"),
    ],
)
def test_a_term_that_no_factor_mends_stops_a_smaller_batch(tiny, memory, own_terms, term, cause):
    own_terms.of = lambda error, _: {"own": term(error)}
    train(load_options(tiny, [*FIT, *BRIEF, OWN]))
    memory.most = 2
    with pytest.raises(ValueError, match=f"cannot give the recipe's gradient.*{cause}"):
        train(load_options(tiny, [*FIT, *BRIEF, OWN, "name=smaller"]))


def test_a_run_from_before_the_own_terms_were_tried_keeps_their_weight(tiny, memory, own_terms):
    own_terms.of = lambda error, _: {"own_sum": 1e-3 * error.square().sum()}
    memory.most = 2
    options = load_options(tiny, [*FIT, OWN])

    def fitted(before):
        data = StepBatches(options, 1, 8)
        return plan_memory(options, data, torch.device("cpu"), before), data.summed_terms

    stored, summed = fitted(None)
    assert summed == fitted(stored)[1] == ["own_sum", "pixel"]
    del stored["own_terms"]
    stored, summed = fitted(stored)
    assert summed == fitted(stored)[1] == ["pixel"]


@pytest.mark.parametrize("rate", [0, 0.1])
def test_a_drop_path_that_is_drawn_once_a_batch_only_changes_its_random_numbers(
    rate, tiny, memory, caplog, monkeypatch
):
    init = WindowNet.__init__

    @functools.wraps(init)
    def with_drop_path(network, **arguments):
        init(network, **arguments)
        network.drop = StochasticDepth(torch.nn.Identity(), drop_rate=rate, views=1)

    monkeypatch.setattr(WindowNet, "__init__", with_drop_path)
    memory.most = 2
    with caplog.at_level(logging.INFO):
        train(load_options(tiny, [*FIT, "train.total_iter=1", "datasets.val=null"]))
    assert ("the random numbers of the drop path of network_g" in caplog.text) == (rate > 0)


def test_a_sample_that_does_not_fit_gets_other_advice(tiny, memory):
    memory.most = 0
    with pytest.raises(RuntimeError, match=r"batches of lq 1x3x3x8x8.*Set train\.checkpoint_activations"):
        train(load_options(tiny, FIT))


def test_the_sizes_keep_all_processes_busy(tiny):
    (phase,) = phases_of(load_options(tiny, [*FIT, "train.reference_batch=32"]))
    assert batch_candidates(phase, 2, may_grow=True) == [1, 2, 4, 8, 16]
    assert batch_candidates(phase, 3, may_grow=True) == [1, 2, 4]
    assert batch_candidates(phase, 24, may_grow=True) == [1]
    with pytest.raises(ValueError, match=r"32 samples of a step can be divided, got 24\. Start 16"):
        batch_candidates(phase, 24, may_grow=True, is_gan=True)
    with pytest.raises(ValueError, match=r"32 samples of a step can be divided, got 40\. Start 32, or set .*: false"):
        batch_candidates(phase, 40, may_grow=True)


@pytest.mark.slow
@pytest.mark.parametrize(
    "processes", [pytest.param(2, marks=pytest.mark.long), 3, pytest.param(4, marks=pytest.mark.long)]
)
def test_a_run_moves_from_several_processes_to_one(tiny, tmp_path, processes):
    status, output = run("train.py", "-opt", str(tiny), "--set", *FIT, "train.total_iter=2", world=processes)
    assert status == 0, output
    train(load_options(tiny, FIT))
    assert_like_the_recipe(tiny, tmp_path, "tiny")


@pytest.mark.slow
@pytest.mark.long
def test_processes_with_one_sample_train_beside_one_with_two(tiny, tmp_path):
    four = ["datasets.train.batch_size_per_gpu=2", "train.reference_batch=4"]
    status, output = run("train.py", "-opt", str(tiny), "--set", *FIT, *four, world=3)
    assert status == 0, output
    assert_like_the_recipe(tiny, tmp_path, "tiny", *four)


def test_the_advice_for_a_data_set_without_gt_size_can_be_followed(tiny, monkeypatch):
    forward = WindowNet.forward

    def limited(network, x):
        if network.training and x.shape[-1] > 8:
            raise torch.OutOfMemoryError("out of memory")
        return forward(network, x)

    monkeypatch.setattr(WindowNet, "forward", limited)
    whole = ["datasets.train.gt_size=whole", "datasets.val=null", "train.total_iter=1"]
    with pytest.raises(RuntimeError, match="gt_size") as caught:
        train(load_options(tiny, whole))
    advice = re.search(r"datasets\.train\.schedule: {.*}}", str(caught.value))[0]
    train(load_options(tiny, [*whole, advice.replace(": ", "=", 1).replace("SIDE", "16")]))
