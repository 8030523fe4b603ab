"""``vsr train --debug``, ``--overfit`` and ``--profile``: short runs that start again each time. Start at ``try_out``.

Each is an ordinary run of ``train`` with other options, in a folder of its own, and with its own ``Watch``.
"""

import contextlib
import copy
import itertools
import logging
import math
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

import torch
import torch.nn.functional as F
from torch import Tensor, nn
from torch.optim.optimizer import register_optimizer_step_pre_hook

from vsr.config import Component, DatasetOptions, Options, StageOptions, load_options
from vsr.config.sections.datasets import validation_keys
from vsr.config.sections.val import BestOptions, MetricOptions
from vsr.data.sample import to_device
from vsr.engine.building import BuiltRun
from vsr.engine.planning.reference_batch import fits_batch, stated_batch
from vsr.engine.profiling import ProfileWatch, profiled_steps
from vsr.engine.run_folder import flag_of
from vsr.engine.train import Outcome, train
from vsr.engine.watch import Watch, batch_picture, hooked, is_in_block, may_hook_network, table_of_blocks
from vsr.inference.complexity import CostCounter
from vsr.inference.inputs import evaluating
from vsr.interfaces import Metric
from vsr.media.images import write_image
from vsr.metrics.base import LEFT_MARGIN
from vsr.metrics.meter import Frame, Meter
from vsr.models.restoration import Batch
from vsr.models.step.parallel import finds_unused
from vsr.models.validation.measures import build_metrics, values_by_frame
from vsr.ops.recompute import is_in_backward_pass
from vsr.processes import dist, logs
from vsr.processes.transfer import on_rank_0
from vsr.registry import DATASETS
from vsr.reports.tracking.log import TrainLog
from vsr.runs.folder import newest_weights, run_root
from vsr.utils import names
from vsr.utils.records import totals
from vsr.utils.seeds import keeping_random_state, seed_torch
from vsr.utils.text import amount, and_more
from vsr.utils.torch_private import tree_leaves

log = logging.getLogger(__name__)

DEBUG, OVERFIT, PROFILE = "--debug", "--overfit", "--profile"

DEBUG_STEPS = 16
DEBUG_EVERY = 8  # steps between validations and checkpoints, as in BasicSR
DEBUG_SAMPLES = 4  # of each validation set
DEBUG_FRAMES = 10  # of each whole clip there

OVERFIT_STEPS = 500  # at least
OVERFIT_ROUNDS = 100  # through the batches, at least
OVERFIT_WARMUP = 0.05  # of the steps
OVERFIT_LINES = 10  # of the log; the batches are measured twice as often
PSNR = {"psnr": MetricOptions(metric=Component(type="calculate_psnr", args={}))}  # if val.metrics is empty


@dataclass(frozen=True)
class Trial:
    """What a flag asks for.

    Args:
        flag: DEBUG, OVERFIT or PROFILE.
        batches: The number of batches of OVERFIT.
        keeps_length: OVERFIT takes the steps of train.total_iter.
    """

    flag: str
    batches: int = 1
    keeps_length: bool = False


def try_out(stages: Sequence[Options], trial: Trial) -> Outcome:
    """Run a trial of each stage, from the weights that the trial of the stage before has left."""
    device = dist.init(stages[-1].dist.timeout)
    earlier = None
    for stated in stages:
        options = _apart(stated, trial.flag, follows_trial=earlier is not None)
        watch: Callable[[BuiltRun, TrainLog], Watch]
        if trial.flag == DEBUG:
            options = _for_debug(options)
            watch = partial(DebugWatch, stated=stated)
        elif trial.flag == OVERFIT:
            options = _for_overfit(options, trial)
            watch = partial(OverfitWatch, stated=stated, batches=trial.batches)
        else:
            options = _for_profile(options, device)
            watch = ProfileWatch
        if train(options, earlier_stage=earlier, trial=trial.flag, watch=watch) is Outcome.STOPPED:
            return Outcome.STOPPED
        earlier = options
    return Outcome.FINISHED


# ---------------------------------------------------------------- the options of a trial


def renamed(options: Options, flag: str) -> Options:
    """Return the options with the name of the trial: debug_NAME, or debug_NAME_2 if that folder is of another run."""
    keeps_name = flag == DEBUG and options.name.startswith("debug")  # as in BasicSR
    first = options.name if keeps_name else f"{flag.removeprefix('--')}_{options.name}"
    candidates = itertools.chain([first], (f"{first}_{number}" for number in itertools.count(2)))
    name = next(name for name in candidates if _is_free(Path(options.path.experiments_root, name), flag))
    if name != first:
        log.info("%s: takes the name %s, as it has not made the folder %s", flag, name, first)
    return replace(options, name=name)


def _is_free(root: Path, flag: str) -> bool:
    return not root.exists() or flag_of(root) == flag


def _apart(options: Options, flag: str, *, follows_trial: bool) -> Options:
    """Return the options of a new run that shares neither a folder, nor a state, nor a tracker with the real one."""
    options = replace(
        options,
        name=on_rank_0(lambda: renamed(options, flag).name),
        path=replace(options.path, resume_state=None),
        logger=replace(options.logger, visdom=None, wandb=None, mlflow=None, trackio=None),
        val=replace(options.val, val_at=[], early_stop=None),
    )
    named = options.path.pretrain_network_g
    if not isinstance(named, StageOptions):
        return options
    if follows_trial:  # which may have no best weights
        return replace(options, path=replace(options.path, pretrain_network_g=replace(named, weights="last")))
    if on_rank_0(lambda: _has_weights(named)):
        return replace(options, accept=[*options.accept, "stale_stage"])
    log.info("%s: starts from random weights, as the stage %s has none yet", flag, named.stage)
    path = replace(options.path, pretrain_network_g=None)
    return replace(options, path=path, accept=[*options.accept, "random_frozen"])


def _has_weights(named: StageOptions) -> bool:
    with logs.muted(logging.WARNING):
        root = run_root(load_options(named.stage, kind="train"))
    return newest_weights(root / names.MODELS) is not None


def _lasting(options: Options, steps: int, *, log_every: int, save_every: int) -> Options:
    """Return the options of a run of so many steps; all other numbers of steps of the recipe follow."""
    fraction = steps / options.training.total_iter

    def in_recipe(interval: int) -> int:
        return max(interval, round(interval / fraction))

    return replace(
        options,
        train=replace(options.training, fraction=None if fraction == 1 else fraction, hours=None),
        val=replace(options.val, val_freq=in_recipe(save_every) if validation_keys(options.datasets) else None),
        logger=replace(options.logger, print_freq=in_recipe(log_every), save_checkpoint_freq=in_recipe(save_every)),
    )


def _plain(options: Options, accumulate: int) -> Options:
    """Return options whose steps are quick to start and can be stopped in a debugger.

    A step takes ``accumulate`` batches on each process, however many the recipe takes on all its GPUs.
    """
    fits = fits_batch(options)  # if the real run divides its batch to fit into the memory, so does this one
    options = _with_training(options, accumulate=accumulate, scale_iterations=False, compile=False, cuda_graph=False)
    samples = stated_batch(options) * dist.world_size()
    options = _with_training(
        options, fit_batch=fits, reference_batch=samples if fits else None, reference_batch_per_gpu=None
    )
    return replace(
        options, datasets={key: replace(each, num_worker_per_gpu=0) for key, each in options.datasets.items()}
    )


def _steady(options: Options) -> Options:
    """Return the options of a run without validation, all of whose steps are alike.

    They have the sizes of the recipe's first step, and train the parameters that its last step does.
    """
    section = options.datasets["train"]
    section = replace(
        section,
        schedule={name: entry for name, entry in section.schedule.items() if entry.from_step == 1},
        iters=[options.training.total_iter] if section.iters else [],
        gt_sizes=section.gt_sizes[:1],
        mini_batch_sizes=section.mini_batch_sizes[:1],
    )
    val = replace(options.val, metrics={}, protocol=None, best=BestOptions(), compare_alone=False, weights="raw")
    freeze = options.training.freeze
    options = _with_training(options, freeze=freeze if freeze and freeze.until is None else None, net_d_init_iters=0)
    return replace(options, datasets={"train": section}, val=val)


def _with_training(options: Options, **changes: Any) -> Options:
    return replace(options, train=replace(options.training, **changes))


def _for_debug(options: Options) -> Options:
    steps = min(DEBUG_STEPS, options.training.total_iter)
    options = _lasting(_plain(options, options.training.accumulate), steps, log_every=1, save_every=DEBUG_EVERY)
    log.info(
        "%s: %s in one process, without workers or compiling; it validates on %d samples of each set",
        DEBUG, amount(steps, "step"), DEBUG_SAMPLES,
    )  # fmt: skip
    return replace(
        options,
        datasets={key: each if key == "train" else _with_short_clips(each) for key, each in options.datasets.items()},
        val=replace(options.val, crop_frames=0),
        find_unused_parameters=True,  # ``DebugWatch`` names all of them at the end
    )


def _with_short_clips(section: DatasetOptions) -> DatasetOptions:
    """Return a validation set of whole clips with only their first frames; any other set as it is."""
    args = section.dataset.args
    if "frames" not in args or not hasattr(DATASETS.get(section.dataset.type), "frame"):
        return section
    first, last = args["frames"] or (0, -1)
    if args.get("num_frame", -1) > 0:
        changed = {"num_frame": min(args["num_frame"], DEBUG_FRAMES)}
    elif first >= 0 and (last == -1 or last >= first + DEBUG_FRAMES):
        changed = {"frames": [first, first + DEBUG_FRAMES - 1]}  # type: ignore[dict-item]
    else:
        return section
    return replace(section, dataset=replace(section.dataset, args={**args, **changed}), fingerprint=None)


def _for_overfit(options: Options, trial: Trial) -> Options:
    total = options.training.total_iter
    steps = total if trial.keeps_length else max(OVERFIT_STEPS, OVERFIT_ROUNDS * trial.batches)
    options = _with_training(_steady(_plain(options, 1)), warmup_iter=round(OVERFIT_WARMUP * total) or -1)
    if options.training.scheduler and not options.has_foreign_code:  # restarts would hide the trend of the curve
        options = _with_training(options, scheduler=Component(type="WarmupStableDecayLR", args={}))
    log.info(
        "%s: %s on the first %s of each process. For another length, add --set train.total_iter=STEPS",
        OVERFIT, amount(steps, "step"), "batch" if trial.batches == 1 else f"{trial.batches} batches",
    )  # fmt: skip
    return _lasting(options, steps, log_every=math.ceil(steps / OVERFIT_LINES), save_every=steps)


def _for_profile(options: Options, device: torch.device) -> Options:
    steps = profiled_steps(options.datasets["train"], device)
    fits = fits_batch(options)
    options = _steady(options)
    if options.training.scale_iterations:  # it would multiply the steps
        options = _with_training(options, scale_iterations=False, fit_batch=fits)
    return _lasting(options, steps, log_every=steps, save_every=steps)


# ---------------------------------------------------------------- --debug


class DebugWatch(Watch):
    """Shows the first batch and the first pass of the network, and finds the parameters that do not learn.

    Args:
        stated: The options of the real run.
    """

    def __init__(self, run: BuiltRun, progress: TrainLog, *, stated: Options) -> None:
        super().__init__(run, progress)
        self._is_unused_refused = not (finds_unused(stated) or stated.has_foreign_code)
        self._first_pass: _FirstPass | None = None
        self._has_drawn = False
        self._trainable: set[str] = set()
        self._reached: set[str] = set()  # by a gradient
        self._moved: set[str] = set()  # by a gradient that is not 0
        for val_set in run.val_sets:
            val_set.most_samples = DEBUG_SAMPLES
            val_set.fingerprint = None  # it would read the whole set

    @contextlib.contextmanager
    def during(self, step: int, batches: list[Batch]) -> Iterator[None]:
        with contextlib.ExitStack() as stack:
            stack.enter_context(super().during(step, batches))
            stack.enter_context(register_optimizer_step_pre_hook(self._note_gradients))
            if step == 1:
                self._first_pass = _FirstPass(self.model.network_g, samples=len(batches[0]["key"]))
                stack.enter_context(self._first_pass.watching(with_network=may_hook_network(self.model, step)))
            yield

    def needs_batches(self, step: int) -> bool:
        return not self._has_drawn

    def begin_batch(self) -> None:
        super().begin_batch()
        if self._first_pass is not None and self._has_drawn:
            self._first_pass.is_over = True

    def see_batch(self, batch: Batch) -> None:
        super().see_batch(batch)
        if not self._has_drawn:  # now, since the network may fail
            self._has_drawn = True
            self.progress.guarded(names.BATCH_PICTURE, self._save_picture, batch)

    def _save_picture(self, batch: Batch) -> None:
        picture = batch_picture(batch, self.model.options)
        if picture is not None:
            write_image(self.run.folder.root / names.BATCH_PICTURE, picture)
            log.info("the first batch, as the network gets it: %s", self.run.folder.root / names.BATCH_PICTURE)

    def _parameters(self) -> Iterator[tuple[str, nn.Parameter]]:
        for option, network in self.model.trained_networks().items():
            yield from network.named_parameters("" if option == "network_g" else option)

    def _note_gradients(self, *_: Any) -> None:
        for name, parameter in self._parameters():
            if parameter.requires_grad:
                self._trainable.add(name)
            if parameter.grad is not None and name not in self._moved:
                self._reached.add(name)
                if parameter.grad.any():
                    self._moved.add(name)

    def after(self, step: int, terms: Mapping[str, Tensor]) -> None:
        super().after(step, terms)
        if step != self.run.plan.last_step:
            return
        all_names = [name for name, _ in self._parameters()]
        frozen = [name for name in all_names if name not in self._trainable]
        unused = [name for name in all_names if name in self._trainable - self._reached]
        still = [name for name in all_names if name in self._reached - self._moved]
        steps = amount(step, "step")
        if frozen:
            log.info("frozen in all steps: %s", _by_layer(frozen, all_names))
        if unused:
            advice = "Do they affect the output?" + (" A real run refuses them" if self._is_unused_refused else "")
            log.warning("no gradient in %s: %s. %s", steps, _by_layer(unused, all_names), advice)
        if still:
            log.warning("the gradient was 0 in %s: %s", steps, _by_layer(still, all_names))
        if not unused and not still:
            log.info("all %s got a gradient", amount(len(self._trainable), "trainable tensor"))


def _by_layer(chosen: Sequence[str], all_names: Sequence[str]) -> str:
    """List the names of parameters; if all those of a block are among them, 'BLOCK.*' stands for them."""

    def blocks_of(name: str) -> list[str]:
        return list(itertools.accumulate(name.split(".")[:-1], "{}.{}".format))

    with_others = {block for name in set(all_names) - set(chosen) for block in blocks_of(name)}
    listed = (next((f"{block}.*" for block in blocks_of(name) if block not in with_others), name) for name in chosen)
    return and_more(dict.fromkeys(listed), 30)


class _FirstPass:
    """Notes the output and the multiply-adds of each layer in the first call of a network.

    Args:
        samples: The size of the batch.
    """

    def __init__(self, network: nn.Module, samples: int) -> None:
        self.is_over = False
        self._network = network
        self._samples = samples
        self._counter = CostCounter()
        self._counted = 0
        self._running: list[str] = []  # the layers that have been called and have not returned
        self._macs: Counter[str] = Counter()  # without those of inner layers
        self._calls: Counter[str] = Counter()
        self._outputs: dict[str, str] = {}  # the last of each layer, and the latest layer last

    @contextlib.contextmanager
    def watching(self, *, with_network: bool) -> Iterator[None]:
        """Take the first step in this block, and log the table, also after an error: it shows how far the pass came."""
        try:
            with contextlib.ExitStack() as stack:
                for name, layer in self._network.named_modules():
                    if name or with_network:
                        stack.enter_context(hooked(layer, partial(self._enter, name), partial(self._leave, name)))
                stack.enter_context(self._counter)
                yield
        finally:
            columns = {"calls": self._calls_of, "output": self._output_of, "multiply-adds": self._macs_of}
            title = f"network_g on a batch of {self._samples}; the multiply-adds are those of one sample"
            log.info("%s\n%s", title, table_of_blocks(self._network, columns))

    def _count(self) -> bool:
        """Give the work since the last call to the running layer; return whether the pass goes on."""
        before, self._counted = self._counted, self._counter.macs.total()
        if self.is_over or is_in_backward_pass():
            return False
        if self._running:
            self._macs[self._running[-1]] += self._counted - before
        return True

    def _enter(self, name: str) -> None:
        if self._count():
            self._running.append(name)
            self._calls[name] += 1

    def _leave(self, name: str, output: Any) -> None:
        if not self._count():
            return
        self._running.pop()
        shapes = ["x".join(map(str, leaf.shape)) or "()" for leaf in tree_leaves(output) if isinstance(leaf, Tensor)]
        self._outputs.pop(name, None)
        self._outputs[name] = and_more(shapes, 2)
        self.is_over = not name

    def _calls_of(self, block: str) -> str:
        return str(self._calls[block] or "")

    def _output_of(self, block: str) -> str:
        """Return the shape of the last output; for a block that is not called itself, that of its last layer."""
        if block in self._running and not self.is_over:
            return "FAILED"
        of_layers = [shapes for name, shapes in self._outputs.items() if is_in_block(name, block)]
        return self._outputs.get(block, of_layers[-1] if of_layers else "not called")

    def _macs_of(self, block: str) -> str:
        macs = sum(macs for name, macs in self._macs.items() if is_in_block(name, block))
        return f"{macs // self._samples:,}"


# ---------------------------------------------------------------- --overfit


class OverfitWatch(Watch):
    """Repeats the first batches, measures them as a validation would, and draws the curves.

    Args:
        stated: The options of the real run, with its metrics.
        batches: The number of steps after which the batches repeat.
    """

    def __init__(self, run: BuiltRun, progress: TrainLog, *, stated: Options, batches: int) -> None:
        super().__init__(run, progress)
        model = self.model
        run.data.period = model.batch_period = batches
        self._period = batches
        self._interval = batches * math.ceil(run.plan.last_step / (2 * OVERFIT_LINES * batches))
        # The metrics of a class that validates itself are only the names of what it reports.
        chosen = PSNR if model.validates_itself else stated.val.metrics or PSNR
        measuring = replace(stated, val=replace(stated.val, metrics=chosen))
        self._metrics = build_metrics(measuring, of_pairs=model.of_pairs, device=model.device)
        self._step = 0
        self._samples: list[dict[str, Any]] = []  # prepared batches of one, on the host
        self._losses: dict[str, dict[int, Tensor]] = defaultdict(dict)  # by name and step
        self._values: dict[str, dict[int, float]] = defaultdict(dict)
        self._of_input: dict[str, float] | None = None
        self._measures = True

    def during(self, step: int, batches: list[Batch]) -> contextlib.AbstractContextManager[None]:  # type: ignore[override]
        self._step = step
        return super().during(step, batches)

    def needs_batches(self, step: int) -> bool:
        return step <= self._period

    def see_batch(self, batch: Batch) -> None:
        super().see_batch(batch)
        if self._step <= self._period and isinstance(batch.get("lq"), Tensor):
            self._samples += _samples_of(batch)

    def after(self, step: int, terms: Mapping[str, Tensor]) -> None:
        super().after(step, terms)
        for name, value in terms.items():
            if name != "grad_norm" and "/" not in name and not name.startswith("out_d_"):
                self._losses[name][step] = value
        is_last = step == self.run.plan.last_step
        if step == self._period or step % self._interval == 0 or is_last:
            self._measure(step, is_last=is_last)

    def close(self) -> None:
        """Show the result, also of a run that was stopped."""
        if self._losses and dist.is_main():
            self.progress.guarded(names.OVERFIT_CURVES, self._conclude)

    def _measure(self, step: int, *, is_last: bool) -> None:
        model = self.model
        if not self._measures or not self._samples:
            return
        try:
            with torch.no_grad(), evaluating(model.network_g), keeping_random_state():
                seed_torch(model.options.manual_seed, model.device)
                restored = [model.restore_at_precision(self._on_device(sample)).cpu() for sample in self._samples]
                values = self._totals(restored, with_own_metrics=True)
        except Exception as error:
            if not model.options.has_foreign_code or dist.world_size() > 1:
                raise
            self._measures = False  # the validation of such a class may need more than a training batch has
            log.warning(
                "%s: shows only the losses, as the model class cannot test a training batch: %s", OVERFIT, error
            )
            return
        if self._of_input is None:
            enlarged = [_enlarged_lq(sample) for sample in self._samples]
            has_input = all(each is not None for each in enlarged)
            self._of_input = self._totals(enlarged, with_own_metrics=False) if has_input else {}

        for name, value in values.items():
            self._values[name][step] = value
        self.progress.write({"step": step, "val": "batches", **values})
        self.progress.scalars({f"val/batches/{name}": value for name, value in values.items()}, step)
        if is_last and dist.is_main():
            self.progress.guarded(names.BATCH_PICTURE, self._save_picture, restored)

    def _on_device(self, sample: Batch) -> dict[str, Any]:
        return to_device(copy.deepcopy(sample), self.model.device)  # the network may change its input

    def _totals(self, restored: Sequence[Any], *, with_own_metrics: bool) -> dict[str, float]:
        """Return the means over the samples of all processes, by each metric that can measure frames of their size."""
        model = self.model
        height, width = restored[0].shape[-2:]
        metrics: dict[str, Metric] = {
            name: each
            for name, each in self._metrics.items()
            if each.min_size <= min(height, width - LEFT_MARGIN * each.left_only)
        }
        own_metrics = {name: model.metrics[name] for name in model.own_metrics} if with_own_metrics else {}

        def frames() -> Iterator[Frame]:
            for number, (sample, result) in enumerate(zip(self._samples, restored, strict=True)):
                pictures = result.flatten(0, -4)
                has_target = "gt" in sample and sample["gt"].shape == result.shape
                own = model.own_values(result.to(model.device), self._on_device(sample)) if own_metrics else {}
                for index, values in enumerate(values_by_frame(own, len(pictures), type(model).__name__)):
                    target = sample["gt"].flatten(0, -4)[index] if has_target else None
                    key = f"{dist.rank()}_{number}/{index}"
                    yield Frame(key=key, restored=pictures[index], target=target, own_values=values)

        meter = Meter(metrics | own_metrics, bands=model.of_bands, pairs=model.of_pairs, threads=False, warns=False)
        return totals(meter.measure_frames(frames()), meter.metrics)

    def _save_picture(self, restored: Sequence[Tensor]) -> None:
        shown: dict[str, Tensor] = {
            name: torch.cat([each[name] for each in self._samples]) for name in ("lq", "gt") if name in self._samples[0]
        }
        picture = batch_picture({**shown, "restored": torch.cat(list(restored))}, self.model.options)
        if picture is not None:
            write_image(self.run.folder.root / names.BATCH_PICTURE, picture)

    def _loss_curves(self) -> dict[str, dict[int, float]]:
        """Return the losses of rank 0, each as its means over the rounds through the batches, by their last step."""
        curves = {}
        for name, by_step in self._losses.items():
            rounds = defaultdict(list)
            for step, value in zip(by_step, torch.stack(list(by_step.values())).tolist(), strict=True):
                rounds[self._period * math.ceil(step / self._period)].append(value)
            curves[name] = {step: sum(values) / len(values) for step, values in rounds.items()}
        if len(curves) == 2:  # a single loss
            curves.pop("total", None)
        return curves

    def _draw_curves(self) -> None:
        from matplotlib.figure import Figure  # slow to import

        figure = Figure(figsize=(4.5 * (1 + len(self._values)), 3.5), layout="constrained")
        of_losses, *of_metrics = figure.subplots(1, 1 + len(self._values), squeeze=False, sharex=True)[0]
        curves = self._loss_curves()
        for name, curve in curves.items():
            of_losses.plot(list(curve), list(curve.values()), label=name)
        is_positive = all(value > 0 for curve in curves.values() for value in curve.values())
        of_losses.set(title="losses", xlabel="step", yscale="log" if is_positive else "linear")
        of_losses.legend()
        for axes, (name, curve) in zip(of_metrics, self._values.items(), strict=True):
            axes.plot(list(curve), list(curve.values()), marker=".", label="network")
            if (of_input := self._input_value(name)) is not None:
                axes.axhline(of_input, color="grey", linestyle="--", label=self._input_name)
            axes.set(title=name, xlabel="step")
            axes.legend()
        figure.savefig(self.run.folder.root / names.OVERFIT_CURVES, dpi=110)

    def _input_value(self, metric: str) -> float | None:
        value = (self._of_input or {}).get(metric, math.nan)
        return value if math.isfinite(value) else None

    @property
    def _input_name(self) -> str:
        if "interval" in self._samples[0]:
            return "last frame"
        return "bicubic" if self.model.options.scale > 1 else "input"

    def _conclude(self) -> None:
        self._draw_curves()
        lines = [f"{OVERFIT}: from the first round through the batches to the last"]
        for name, curve in (self._loss_curves() | self._values).items():
            first, last = curve[min(curve)], curve[max(curve)]
            lines.append(f"  {name}: {first:.4g} -> {last:.4g}")
            if name in self._values and (of_input := self._input_value(name)) is not None:
                lines[-1] += f" ({self._input_name}: {of_input:.4g})"
        files = [self.run.folder.root / name for name in (names.OVERFIT_CURVES, names.BATCH_PICTURE)]
        log.info("%s\nlook at %s", "\n".join(lines), " and ".join(str(file) for file in files if file.exists()))


def _samples_of(batch: Batch) -> Iterator[dict[str, Any]]:
    """Yield copies of the samples of a prepared batch, each as a batch of one on the host that ``restore`` takes."""
    size = len(batch["lq"])
    for index in range(size):
        sample = {}
        for name, entry in batch.items():
            is_listed = isinstance(entry, list) and name != "frames"
            if (is_listed or (isinstance(entry, Tensor) and entry.dim())) and len(entry) == size:
                entry = entry[index : index + 1]
            sample[name] = entry.detach().to("cpu", copy=True) if isinstance(entry, Tensor) else entry
        if "gt" in sample and sample["gt"].dim() == 5:  # without names of frames, a clip would be taken for a window
            sample["frames"] = [[str(frame)] for frame in range(sample["gt"].shape[1])]
        yield sample


def _enlarged_lq(batch: Mapping[str, Any]) -> Tensor | None:
    """Return LQ in the shape of GT; None if a batch has no such pair."""
    if "lq" not in batch or "gt" not in batch:
        return None
    lq, gt = batch["lq"], batch["gt"]
    if "interval" in batch:  # future frames are compared with a copy of the last frame
        lq = lq[:, -1] if gt.dim() == 4 else lq[:, -1:].expand(-1, gt.shape[1], -1, -1, -1)
    elif lq.dim() > gt.dim():  # a window
        lq = lq[:, lq.shape[1] // 2]
    if lq.shape[:-2] != gt.shape[:-2]:
        return None
    return F.interpolate(lq.flatten(0, -4), gt.shape[-2:], mode="bicubic").reshape(gt.shape)
