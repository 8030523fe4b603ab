"""Train a shrunk recipe with ``vsr.train`` in the current folder, and record it."""

import contextlib
from collections.abc import Callable
from pathlib import Path
from typing import Any
from unittest import mock

import torch
import yaml
from torch import Tensor, nn

import vsr
from benchmarks.lock_step import recipes
from benchmarks.lock_step.recipes import RECIPES, Recipe
from benchmarks.lock_step.trace import DISCRIMINATOR, Trace, Weights, around, in_float64, parameters_of
from vsr.archs import spynet
from vsr.config import dump_options
from vsr.losses import perceptual
from vsr.models.restoration import Batch, RestorationModel
from vsr.weights.key_maps import can_turn_colours, red_first

SHIPPED = Path(__file__).parents[2] / "options/train"


def train(key: str, steps: int) -> Trace:
    """Train a recipe in so many steps. Its earlier stage must have been trained in this folder."""
    recipe = RECIPES[key]
    recorder = _Recorder(steps)
    with contextlib.ExitStack() as patches:
        if not recipe.float32:
            patches.enter_context(in_float64())
            patches.enter_context(around(torch, "_fused_adam_", _with_flag_in_float32))
            patches.enter_context(around(torch, "_fused_adamw_", _with_flag_in_float32))
        patches.enter_context(mock.patch.object(perceptual, "_CHANNELS", recipes.VGG_CHANNELS))
        patches.enter_context(around(spynet.BasicModule, "__init__", recipes.narrow_spynet_level))
        patches.enter_context(around(RestorationModel, "take_added_layers", recorder.see_built))
        patches.enter_context(around(RestorationModel, "train_step", recorder.see_step))
        _write_pretrained(recipe)
        run = vsr.train(_write_options(key, steps), fresh=True)
    (totals,) = run.metrics.values()
    recorder.trace.psnr = totals["psnr"]
    return recorder.trace


def _with_flag_in_float32(update: Callable[..., None], *arguments: Any, found_inf: Tensor, **keywords: Any) -> None:
    """PyTorch's fused optimisers read only from a float32 whether they have to skip a step."""
    update(*arguments, found_inf=found_inf.to(torch.float32), **keywords)


def _shipped_options(recipe: Recipe) -> dict[str, Any]:
    """Return the complete options of the recipe as it is shipped."""
    return yaml.safe_load(dump_options(vsr.load_options(SHIPPED / recipe.ours)))


def _write_options(key: str, steps: int) -> Path:
    recipe = RECIPES[key]
    file = _shipped_options(recipe)
    file["name"] = key
    file["accept"] = ["long_average", "random_frozen"]  # the authors' code has the decay and the parts as they are
    file["train"] = recipes.scaled(file["train"], file["train"]["total_iter"], steps)
    recipes.changed(file, {**recipes.changes_of_both(recipe, steps), **recipe.our_changes})
    file["train"]["reference_batch"] = recipe.processes * file["datasets"]["train"]["batch_size_per_gpu"]
    file["train"]["fit_batch"] = recipe.processes > 1
    if recipe.after:
        start = file["path"]["pretrain_network_g"]
        assert Path(start["stage"]).name == Path(RECIPES[recipe.after].ours).name, f"{key} follows {start['stage']}"
        start["stage"] = f"{recipe.after}.yml"
    path = Path(f"{key}.yml")
    path.write_text(yaml.safe_dump(file, sort_keys=False), encoding="utf-8")
    return path


def _write_pretrained(recipe: Recipe) -> None:
    """Write random weights for the parts that the recipe takes pretrained."""
    with torch.random.fork_rng():
        torch.manual_seed(0)
        if recipes.SPYNET in recipe.shrink.values():
            torch.save({"params": parameters_of(spynet.SpyNet())}, recipes.SPYNET)
        if recipes.VGG in recipe.our_changes.values():
            vgg = perceptual.VGGFeatures("vgg19", ["pool5"])
            for layer in vgg.modules():
                if isinstance(layer, nn.Conv2d):
                    nn.init.kaiming_uniform_(layer.weight)  # with the default, the features would fade to nothing
            torch.save(vgg.state_dict(), recipes.VGG)


class _Recorder:
    """Watches the model class, and changes nothing."""

    def __init__(self, steps: int) -> None:
        self.steps = steps
        self.trace = Trace()
        self._model: RestorationModel | None = None

    def see_built(self, take_added_layers: Callable[..., None], model: RestorationModel) -> None:
        """Start a new trace with each new model: train.fit_batch first tries some steps on another one."""
        take_added_layers(model)
        if model is not self._model:
            self._model = model
            self.trace = Trace(built=_trained_weights(model))

    def see_step(
        self, train_step: Callable[..., dict[str, Tensor]], model: RestorationModel, batches: list[Batch], step: int
    ) -> dict[str, Tensor]:
        trace = self.trace
        if step == 1:
            trace.weights[0] = _trained_weights(model)
        trace.batches.append([_tensors_of(model.prepare(batch)) for batch in batches])
        trace.draws.append([])
        with around(torch, "rand", self._see_draw):
            terms = train_step(model, batches, step)
        trace.add_step(float(terms["total"]), lambda: _trained_weights(model), self.steps)
        if step == self.steps:
            trace.ema = _as_authors_have_them(model.network_ema)
        return terms

    def _see_draw(self, rand: Callable[..., Tensor], *arguments: Any, **keywords: Any) -> Tensor:
        drawn = rand(*arguments, **keywords)
        if drawn.numel() == 1:
            self.trace.draws[-1].append(float(drawn))
        return drawn


def _tensors_of(batch: Batch) -> dict[str, Tensor]:
    return {name: value.clone() for name, value in batch.items() if isinstance(value, Tensor)}


def _trained_weights(model: RestorationModel) -> Weights:
    discriminator = model.trained_networks().get("network_d")
    return _as_authors_have_them(model.network_g) | parameters_of(discriminator, DISCRIMINATOR)


def _as_authors_have_them(network: nn.Module | None) -> Weights:
    """Return the parameters. The authors' NAFSSR and FMA-Net work on BGR, and swapping red and blue undoes itself."""
    weights = parameters_of(network)
    return red_first(weights) if can_turn_colours(weights) else weights
