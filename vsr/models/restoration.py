"""The base of all model classes: what it computes, and the training step.

The loop in ``engine/train.py`` calls ``train_step``. Its way, in the order of this file::

    train_step
        accumulate                    for each micro-batch:
            _augmented_batch              to the device, and train.batch_augment
            _backward
                _forward_and_losses       forward, and then losses
                backward()                adds to the gradient
        _update                       clip the gradient, and optimizer.step()
        _update_average               the moving average of the weights (EMA)

``adversary`` (network_d) and ``frozen_teacher`` (train.teacher) are None in most runs: skip their lines at first.
"""

import contextlib
import math
from collections.abc import Iterator, Mapping
from typing import Any, NamedTuple

import torch
from torch import Tensor

from vsr.data.batch_augment import augment_batch, log_unknown_augments
from vsr.interfaces import outputs_of
from vsr.losses.routes import Route
from vsr.models.support import criteria
from vsr.models.support.algorithms import (
    Benchmark,
    attention_kernels,
    check_pooling_gradients,
    compiled,
    own_gradients,
    warn_of_atomics,
)
from vsr.models.support.average import take_average, update_ema
from vsr.models.support.gradients import check_gradients, check_learns
from vsr.models.support.inference_parts import Batch as Batch
from vsr.models.support.own_code import check_own_step, replaces
from vsr.models.support.parallel import averaging, averaging_afterwards, check_equal_weights
from vsr.models.support.pieces import Carry, Piece
from vsr.models.support.training_parts import TrainingParts
from vsr.optim import take_step
from vsr.optim.optional import ScheduleFree
from vsr.processes import dist
from vsr.utils.log_names import apart_from
from vsr.utils.seeds import derive_seed

COMPARED_STEPS = (1, 2, 10, 100)  # after the start of a run: the processes compare their weights


class Pass(NamedTuple):
    """The result of the forward pass over one micro-batch."""

    terms: dict[str, Tensor]  # of the loss, with 'total'; empty in steps that only train the discriminator
    restored: Tensor
    output_names: tuple[str, ...]


class RestorationModel(TrainingParts):
    """Trains a network, step by step. It has no loop, and knows no paths.

    Subclasses override ``forward``, ``losses``, ``restore`` and ``check_sample`` for their kind of data, and little
    else. ``TrainingParts`` has the constructor: it builds ``network_g``, ``criteria`` (the losses), ``optimizer``,
    ``schedule`` and ``network_ema``, and stores them. Its base ``Restorer`` validates.
    """

    _carry: Carry | None = None  # only while a micro-batch runs in pieces

    def forward(self, batch: Batch) -> dict[str, Tensor]:
        """Run the network on a prepared batch; return ``restored`` and further outputs that the losses need.

        Called under autocast if train.precision requires it; the losses are not, and get float32.
        """
        network = self.parallel  # network_g, in DDP if there are several processes
        return outputs_of(network(batch["lq"], **self.extra_inputs_of(batch)))

    def losses(self, outputs: Mapping[str, Tensor], batch: Batch, step: int) -> dict[str, Tensor]:
        """Return the weighted loss terms, scalars, by the names of ``train.losses``; a loss may have several terms."""
        if not self.options.training.losses and "gt" in batch and not self.own_objective:
            raise ValueError(criteria.NO_LOSSES)
        terms: dict[str, Tensor] = {}
        for name in self.criteria:
            terms |= self._terms_of_loss(name, outputs, batch)
        return terms

    def restore(self, batch: Batch) -> Tensor:
        """Restore a prepared batch with ``inference_network``, using tiles and self-ensemble as configured."""
        return self.runner.run(batch["lq"], extras=self.extra_inputs_of(batch))

    # ---------------------------------------------------------------- one training step

    def train_step(self, batches: list[Batch], step: int) -> dict[str, Tensor]:
        """Run forward, backward and update on one step's micro-batches.

        The gradient is the mean over micro-batches and processes; so a loss with reduction 'sum' only sums within one
        process's micro-batch. Nothing here synchronises with the device: the host runs ahead. A step with a non-finite
        gradient is counted but changes nothing (the optimiser reads ``found_inf`` on the device); so is one that the
        offset watch skips.

        Args:
            batches: The batches from the loader: one batch, or several to accumulate over.
            step: The step, from 1. It determines the learning rate and random numbers.

        Returns:
            Scalars on the device, not yet averaged over processes: each loss term by name,
            ``total``, the gradient's norm ``grad_norm``, and the deformable layers' ``offset/<layer>``.
        """
        self._set_rates(step)
        self._start_phase(step)  # train.freeze, and DDP
        with self._undoing_statistics(), self._on_twin():  # batch norms forget a skipped step; fast paths are on
            terms = self.accumulate(batches, step)
            self._check_layers()
            if not self.gradients_checked:
                self.gradients_checked = check_gradients(self.network_g, allow_unused=self.allows_unused)
            offsets, has_large_offsets = self.offsets.read(step)  # train.offset_watch
            terms["grad_norm"] = self._update(has_large_offsets)
        self._update_average()
        return terms | offsets

    def accumulate(self, batches: list[Batch], step: int) -> dict[str, Tensor]:
        """Replace the gradient by that of one step's micro-batches; return the means of the terms.

        Depends only on the weights, the batches, the step and the rank, including random numbers.
        """
        torch.manual_seed(derive_seed(self.options.manual_seed, step, dist.rank()))  # for dropout and the like
        self.network_g.train()
        self.optimizer.zero_grad()
        self.gradients.start_step()
        if self.adversary:
            self.adversary.start_step()
        count = self.batches_per_process or len(batches)  # with train.fit_batch, processes may have different numbers
        means: dict[str, Tensor] = {}
        is_first = True
        for index, batch in enumerate(batches):
            for piece in self._pieces(self._augmented_batch(batch, step, index), step):  # one, except in long clips
                is_last = piece.is_last and index == len(batches) - 1
                divisor = count / piece.share
                with self.benchmark.of(piece.batch), attention_kernels(self.options.training, self.device):
                    terms = self._backward(piece.batch, step, divisor, is_last=is_last)
                if self._replays and is_first and not is_last:  # the next replay of the CUDA graph would overwrite them
                    own_gradients(self.network_g.parameters())
                is_first = False
                for name, term in terms.items():
                    means[name] = means.get(name, 0) + term.detach() / divisor
        return means

    def _augmented_batch(self, batch: Batch, step: int, index: int) -> dict[str, Any]:
        """Prepare and augment micro-batch ``index`` of a step."""
        self._has_augmented = True
        prepared = self.prepare(batch)
        if self.frozen_teacher:
            prepared = self.frozen_teacher.with_gt(prepared)
        seeds = (self.options.manual_seed, step, dist.rank(), index)
        return augment_batch(self.batch_augments, prepared, seeds, self.network_spec.flow_inputs)

    def _backward(self, batch: Batch, step: int, count: float, *, is_last: bool) -> dict[str, Tensor]:
        """Add the gradients of one of ``count`` micro-batches, of network_g and then network_d; return the terms."""
        if self.frozen_teacher:
            batch = self.frozen_teacher.add_teacher_targets(batch)
        trains_g = self.adversary is None or self.adversary.teaches(step)
        frozen_d = self.adversary.frozen() if self.adversary else contextlib.nullcontext()
        # DDP sees only the calls of self.parallel. A user's ``forward`` may call self.network_g, as pieces do.
        average = averaging_afterwards if self._has_own_forward or self._carry else averaging
        with average(self.parallel, now=is_last):  # the processes exchange gradients once in a step
            with torch.set_grad_enabled(trains_g), frozen_d, criteria.explaining_missing_entries(batch):
                result = self._run_pass(self, batch, step)  # ``_forward_and_losses``, perhaps compiled
            if trains_g:
                self._check_pass(batch, result, step)
                self.gradients.scaled(result.terms["total"] / count).backward()
        if self.adversary is None:
            return result.terms
        real = self._target_of(self.adversary.name, batch, "real")
        return result.terms | self.adversary.learn(result.restored, real, step, share=1 / count, last=is_last)

    def _forward_and_losses(self, batch: Batch, step: int) -> Pass:
        """Run the network and the losses; train.compile makes this one graph."""
        with self.gradients.autocast():
            produced = outputs_of(self.forward(batch))
        outputs = {name: _in_float32(output) for name, output in produced.items()}
        restored = self._judged_images(outputs)
        if not torch.is_grad_enabled():  # this step trains only the discriminator
            return Pass({}, restored, tuple(outputs))
        added_later = ("total", "grad_norm", *(self.adversary.terms if self.adversary else ()))
        terms = apart_from(added_later, self.losses(outputs, batch, step))
        if self.adversary:
            real = self._target_of(self.adversary.name, batch, "real")
            terms[self.adversary.name] = self.adversary.loss(restored, real)
        for name, factor in self.loss_factors.items():  # only with train.fit_batch
            if name in terms:
                terms[name] = factor * terms[name]
        terms["total"] = criteria.total_of(terms)
        return Pass(terms, restored, tuple(outputs))

    def _update(self, drop: Tensor | None) -> Tensor:
        """Apply the gradients to the weights, or skip the update if ``drop`` is true; return the norm."""
        gradients = [parameter.grad for parameter in self.network_g.parameters() if parameter.grad is not None]
        norm = self.gradients.finish(gradients)  # undoes the loss scale of float16, and clips
        finite = torch.isfinite(norm)  # equal on all processes, since gradients have been averaged
        if self.adversary:
            finite &= torch.isfinite(self.adversary.finish())
        skips = ~finite
        if drop is not None:
            skips |= drop
        self.skipped = skips.float()
        take_step(self.optimizer, self.skipped)
        if self.adversary:
            self.adversary.update(self.skipped)
        # One more after a skipped step, else 0. An ``if`` would wait for the device.
        self.bad_steps_in_a_row = (self.bad_steps_in_a_row + self.skipped) * self.skipped
        return norm

    def _update_average(self) -> None:
        if self.network_ema is None:
            return
        if isinstance(self.optimizer, ScheduleFree):
            take_average(self.network_ema, self.network_g, self.optimizer)
        else:
            weight = (1 - self.options.training.ema_decay) * (1 - self.skipped)  # 0 after a skipped step
            update_ema(self.network_ema, self.network_g, weight)

    # ---------------------------------------------------------------- the learning rate

    def rate(self, step: int) -> float:
        """Return the learning rate of ``step``.

        ``schedule`` is train.scheduler with the warm-up; its formula is in ``vsr/optim/schedules.py``.
        """
        return self.schedule(step) * self._slowdown()

    def _slowdown(self) -> float:
        """Return the factor by which roll-backs have lowered the rate of all parameters; 1 in most runs."""
        return math.prod(entry["lr_mul"] for entry in self.roll_backs if not entry["parts"])

    def _set_rates(self, step: int) -> None:
        rate = self.rate(step)
        for group in self.optimizer.param_groups:
            group["lr"] = rate * group["lr_mul"]  # the group's factor in train.lr_mul
        if self.adversary:
            self.adversary.set_rate(step, self._slowdown())

    # ---------------------------------------------------------------- what subclasses adapt or call

    def _pieces(self, batch: Batch, step: int) -> Iterator[Piece]:
        """Yield the parts of a micro-batch that each get a pass. Only ``VideoModel`` may have more than one."""
        yield Piece(batch)

    def _terms_of_loss(self, name: str, outputs: Mapping[str, Tensor], batch: Batch) -> dict[str, Tensor]:
        """Return the weighted terms of one loss of train.losses, for its output and its target."""
        route = self.loss_routes.get(name, Route())
        criteria.check_targets({name: route}, batch.keys(), "datasets.train")
        with_target = dict(batch)
        if "gt" in batch or route.target != "gt":  # a loss with ``of_step`` may need no target
            with_target["gt"] = self._target_of(name, batch, route.target)
        return criteria.compute_terms(name, self.criteria[name], route, outputs, with_target, self.network_g)

    def _target_of(self, loss: str, batch: Batch, entry: str) -> Tensor:
        """Return what a loss compares with: the teacher's output, else this entry ('real': see SharpenGT), else GT."""
        if self.frozen_teacher is not None and loss in self.frozen_teacher.losses:
            entry = "teacher"
        target: Tensor = batch[entry if entry in batch else "gt"]
        return target

    def _judged_images(self, outputs: Mapping[str, Tensor]) -> Tensor:
        """Return the output that a discriminator judges."""
        return outputs["restored"]

    # ---------------------------------------------------------------- construction and checks

    def _prepare_training(self) -> None:
        """Build the parts, then apply the options that change how a step is computed, but not its result."""
        super()._prepare_training()
        options = self.options.training
        if options.checkpoint_activations and not self.network_spec.checkpointed:
            name = self.options.network_g.type
            raise ValueError(f"train.checkpoint_activations: expected false, since {name} does not support it.")
        self._has_augmented = False
        self._has_own_forward = replaces(self, "forward")
        self.benchmark = Benchmark(options)
        if options.deterministic:
            warn_of_atomics(self.network_g, self.device)
        self._run_pass = type(self)._forward_and_losses  # a bound method would keep the model in a reference cycle
        if self.compiled:
            self._run_pass = compiled(self._run_pass, options.compile)

    def check_step(self, step: int, start: int) -> None:
        """Check what only a step shows. The loop calls it on every process after each step of a run from ``start``.

        Raises:
            ValueError: The processes have different weights.
        """
        if step == start + 1:
            log_unknown_augments(self.batch_augments, self.network_spec.extra_inputs)
            if not self._has_augmented:
                check_own_step(self, self.options.training)
        if step - start in COMPARED_STEPS:
            for option, network in self.trained_networks().items():
                check_equal_weights(network, option, step)

    def _check_pass(self, batch: Batch, result: Pass, step: int) -> None:
        """Report losses that cannot train the network, and outputs that no loss reads."""
        is_first_pass = not self._term_gradients.checked
        if is_first_pass:
            check_pooling_gradients(result.terms["total"])
            if self._has_own_forward and not self._carry:  # pieces call vsr's ``forward``, and only once
                from vsr.models.support.own_forward import check_forward

                check_forward(self, batch, result.restored)
            if replaces(self, "losses"):
                criteria.log_unused_losses(self.criteria, result.terms, type(self).__name__)
            elif type(self).losses is RestorationModel.losses:  # vsr's other classes read outputs without routes
                criteria.log_unused_outputs(result.output_names, self.criteria, self.loss_routes)
        self._term_gradients.check(result.terms, result.restored, self.network_g, step)
        check_learns(result.terms["total"])


def _in_float32(output: Any) -> Any:
    """Convert an output from the precision of autocast; spectra, and outputs that are no tensors, stay as they are."""
    if isinstance(output, Tensor) and not output.is_complex():
        return output.float()
    return output
