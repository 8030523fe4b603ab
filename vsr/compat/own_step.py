"""Run a BasicSR model's ``optimize_parameters`` as the training step, with vsr's gradient checks and clipping."""

import inspect
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import torch
from torch import Tensor, nn
from torch.nn.parallel import DistributedDataParallel
from torch.optim import Optimizer

from vsr.compat.adapter import PortedModel
from vsr.compat.datasets import as_basicsr_batch
from vsr.compat.listening import Board
from vsr.compat.models import as_scalar
from vsr.compat.optimizers import parameters_in, skip_step
from vsr.compat.own_code import call
from vsr.compat.saved_attributes import networks_of
from vsr.compat.validation import modes_of, set_modes
from vsr.data.batch_augment import augment_batch
from vsr.models.restoration import Batch
from vsr.models.step.gradients import check_gradients
from vsr.ops.recompute import checkpoint_activations
from vsr.optim.optional import ScheduleFree
from vsr.processes import dist
from vsr.utils import torch_private
from vsr.utils.log_names import apart_from


class SteppingModel(PortedModel):
    """A ``PortedModel`` whose class has its own training step."""

    steps_itself = True
    takes_teacher = False

    def _prepare_training(self) -> None:
        options = self.options
        train = self.options.training
        self._refuse("accumulate", train.accumulate, 1, "It uses one batch per step")
        self._refuse("precision", train.precision, "float32", "Use torch.autocast in it")
        if not self.optimizers:  # the class relies on its base class for them, but does not call it
            self.own.setup_optimizers()
            self.optimizers = list(self.own.optimizers)
        losses = {name: loss for name, loss in train.losses.items() if name != "gan"}
        self.options = replace(options, network_d=None, train=replace(train, losses=losses))  # it trains net_d itself
        super()._prepare_training()
        self.options = options
        if train.checkpoint_activations:
            checkpoint_activations(self.network_g)
        if train.compile:
            self._compile_blocks(self.network_g, None)
        for optimizer in self.optimizers:
            optimizer.register_step_pre_hook(self._before_step)
        self._known: dict[str, Any] = {"tb_logger": Board() if options.logger.use_tb_logger else None}
        if "scaler" in inspect.signature(self.own.optimize_parameters).parameters:  # the fork's train.py makes it
            self.own.grad_scaler = self._known["scaler"] = torch.amp.GradScaler(enabled=self.device.type == "cuda")
        self._modes = modes_of(self.own)  # train or eval mode of each layer after the last step
        self._updates = False  # False: ``accumulate`` repeats a step only to examine it
        self._norm = torch.zeros((), device=self.device)
        self._offsets: dict[str, Tensor] = {}

    def _refuse(self, key: str, value: Any, expected: Any, reason: str) -> None:
        if value != expected:
            name = type(self).__name__
            raise ValueError(f"train.{key}: expected {expected} for the methods of {name}, got {value}. {reason}.")

    def trained_networks(self) -> dict[str, nn.Module]:
        others = {name: network for name, network in self._trained().items() if network is not self.network_g}
        return {"network_g": self.network_g, **others}

    # ---------------------------------------------------------------- the step

    def train_step(self, batches: list[Batch], step: int) -> dict[str, Tensor]:
        """Run ``update_learning_rate``, ``feed_data`` and ``optimize_parameters``, as BasicSR's loop does."""
        self._set_rates(step)
        self.freezing.apply(step)
        self.skipped = torch.zeros((), device=self.device)
        self._updates = True
        try:
            with self._keeping_statistics() as statistics:
                terms = self.accumulate(batches, step)
                statistics.undo(self.skipped)
        finally:
            self._updates = False
        if dist.world_size() > 1 and self.code.defines("reduce_loss_dict"):
            terms = self._of_first_process(terms)
        if not self.averages_itself or isinstance(self.optimizer, ScheduleFree):
            self._update_average()
        self.bad_steps_in_a_row = (self.bad_steps_in_a_row + self.skipped) * self.skipped
        return terms | {"grad_norm": self._norm} | self._offsets

    def accumulate(self, batches: list[Batch], step: int) -> dict[str, Tensor]:
        """Run the step of ``own``, and return its log; weights change only if ``train_step`` calls this."""
        self._begin(step)
        if not self.validates_itself:  # vsr's validation leaves the network in eval mode
            set_modes(self._modes)
        with self._augmenting(step, 0) as seeds:
            batch = augment_batch(
                self.batch_augments, self._on_device(batches[0], "train"), seeds, self.network_spec.flow_inputs
            )
            self._feed(as_basicsr_batch(batch))
        if self.batch_watcher:
            self.batch_watcher.see_batch(batch | self._fed_images())
        with self.benchmark.of(batch):
            call(self.own.optimize_parameters, step=step, known=self._known)
        self._modes = modes_of(self.own)
        terms = {}
        for name, value in self.own.get_current_log().items():
            if name.startswith("m_") and name[2:] in self.metrics:  # NAFNet's validation leaves its totals there
                continue
            terms[name] = as_scalar(value, self.device)
        return apart_from(["grad_norm"], terms)

    def _of_first_process(self, terms: Mapping[str, Tensor]) -> dict[str, Tensor]:
        """Return the loss terms of rank 0, because a fork's ``reduce_loss_dict`` leaves the means only there."""
        values = dist.broadcast_json({name: term.item() for name, term in terms.items()})
        return {name: as_scalar(value, self.device) for name, value in values.items()}

    def _before_step(self, optimizer: Any, *_: Any) -> None:
        """Clip and check the gradient before an optimiser in ``optimize_parameters`` applies it."""
        self._average_the_rest(optimizer)
        gradients = [parameter.grad for parameter in parameters_in(optimizer) if parameter.grad is not None]
        if vars(optimizer).get("grad_scale") is not None:  # a GradScaler leaves the unscaling to fused optimisers
            torch_private.foreach_div_(gradients, optimizer.grad_scale)
            optimizer.grad_scale = None
        norm = self.gradients.finish(gradients)
        skipped = ~torch.isfinite(norm)
        if optimizer is self.optimizer:
            self._norm = norm
            if not self.gradients_checked:
                self.gradients_checked = check_gradients(self.network_g, allow_unused=self.allows_unused)
        if optimizer is self.optimizer and self._updates:
            self._offsets, drop = self.offsets.read(self._step)
            if drop is not None:
                skipped |= drop
        if not self._updates:
            skipped = torch.ones_like(skipped)
        self.skipped = torch.maximum(self.skipped, skipped.float())
        skip_step(optimizer, skipped)

    @property
    def allows_unused(self) -> bool:
        return self.options.basicsr is not None or super().allows_unused  # a fork configures DDP itself

    def _average_the_rest(self, optimizer: Optimizer) -> None:
        """Average the gradients over all processes, for the networks that ``own`` has not wrapped in DDP."""
        if dist.world_size() == 1:
            return
        wrappers = [net for net in networks_of(self.own).values() if isinstance(net, DistributedDataParallel)]
        wrapped = {parameter for wrapper in wrappers for parameter in wrapper.parameters()}
        gradients = [p.grad for p in parameters_in(optimizer) if p.grad is not None and p not in wrapped]
        if gradients:
            means = dist.mean(torch.cat([gradient.flatten() for gradient in gradients]))
            for gradient, mean in zip(gradients, means.split([each.numel() for each in gradients]), strict=True):
                gradient.copy_(mean.view(gradient.shape))

    # ---------------------------------------------------------------- state

    def discriminator_weights(self) -> Mapping[str, Tensor] | None:
        network = self._trained().get("net_d")
        return None if network is None else {name: value.cpu() for name, value in network.state_dict().items()}

    def state_dict(self) -> dict[str, Any]:
        state = super().state_dict()
        if self.options.training.freeze is None:  # a class may freeze layers at a step that a resumed run skips
            parameters = self.network_g.named_parameters()
            state["frozen"] = [name for name, parameter in parameters if not parameter.requires_grad]
        return state

    def load_state_dict(self, state: Mapping[str, Any], source: str | Path) -> None:
        super().load_state_dict(state, source)
        for name, parameter in self.network_g.named_parameters() if "frozen" in state else ():
            parameter.requires_grad_(name not in state["frozen"])
