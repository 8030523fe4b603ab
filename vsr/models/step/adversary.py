"""Adversarial training: a discriminator with its own optimiser and schedule."""

import contextlib
from collections.abc import Iterator, Mapping
from typing import Any

import torch
from torch import Tensor, nn

from vsr.config import Options
from vsr.data.sample import to_float
from vsr.interfaces import spec_of
from vsr.losses.gan import gradient_penalty_loss, r1_penalty
from vsr.models.step.gradients import Gradients
from vsr.models.step.parallel import averaging, finds_unused, parallel
from vsr.ops import accelerate
from vsr.optim import build_optimizer, build_schedule, load_by_name, take_step
from vsr.optim.optimizers import rate_on
from vsr.processes import dist
from vsr.runs.weights.find import find_checkpoint
from vsr.weights.build import build_network
from vsr.weights.fill import fill
from vsr.weights.read import read_discriminator


class Adversary:
    """network_d, which learns to distinguish restored from real images, and the adversarial loss of network_g.

    In each step first network_g is trained against the current discriminator, then the discriminator on the same
    restored images. Clips are judged frame by frame. Stereo pairs are judged view by view, if network_d has the
    channels of one view.

    Sources: Goodfellow et al., NeurIPS 2014; Ledig et al., SRGAN, CVPR 2017; the relativistic average form:
    Jolicoeur-Martineau, ICLR 2019, in ESRGAN (Wang et al., ECCVW 2018); R1: Mescheder et al., ICML 2018; the
    gradient penalty: Gulrajani et al., NeurIPS 2017.

    Args:
        options: A checked option file with network_d and train.optim_d.
        name, criterion: The adversarial loss of train.losses.
    """

    of_pairs = False  # StereoModel sets it

    def __init__(self, options: Options, name: str, criterion: nn.Module, device: torch.device) -> None:
        train = options.training
        assert options.network_d is not None, "the option rules require both"
        assert train.optim_d is not None, "the option rules require both"
        self.options = train
        self.name = name
        self.criterion = criterion
        self.network = accelerate(build_network(options.network_d.as_option())).to(device)
        if getattr(self.network, "kind", "discriminator") != "discriminator":
            raise ValueError(
                f"network_d.type: expected a discriminator, got {options.network_d.type} ({self.network.kind}). "
                "Use VGGStyleDiscriminator or UNetDiscriminatorSN."
            )
        self._channels = spec_of(self.network).channels or options.network_d.args.get("num_in_ch")
        self.path = options.path
        if train.channels_last:
            self.network.to(memory_format=torch.channels_last)  # type: ignore[call-overload]
        self.optimizer = build_optimizer(train.optim_d.as_option(), self.network.named_parameters(), lr_mul={})
        self.schedule = build_schedule(
            train.scheduler.as_option() if train.scheduler else None,
            base_lr=train.optim_d.args["lr"],
            warmup_iter=train.warmup_iter,
        )
        self.gradients = Gradients(train.precision, train.clip_grad, device)
        self.parallel: nn.Module = self.network
        if dist.world_size() > 1:
            self.parallel = parallel(self.network, device, find_unused=finds_unused(options))

    def load_pretrained(self) -> None:
        """Load path.pretrain_network_d, if set; not for a resumed run, which has its own weights."""
        source = self.path.pretrain_network_d
        if source:
            weights = read_discriminator(find_checkpoint(source), self.path.param_key_d)
            fill(
                self.network, weights, source=source, strict=self.path.strict_load_d, fold_rgb=True, option="network_d"
            )

    def check_sample(self, gt: Tensor, where: str) -> None:
        """Raise ValueError if the discriminator does not accept this ground truth, which has no batch dimension."""
        self.network.eval()  # keep running statistics unchanged
        images = self._images(to_float(gt[None].to(next(self.network.parameters()).device)))
        try:
            with torch.no_grad():
                self.network(images)
        except (ValueError, RuntimeError) as error:
            if isinstance(error, RuntimeError) and "channels" not in str(error):  # such as too little memory
                raise
            raise ValueError(f"network_d: expected a discriminator for the GT of {where}: {error}") from error

    def teaches(self, step: int) -> bool:
        """Return whether network_g is trained in step ``step``; otherwise only the discriminator is."""
        return step > self.options.net_d_init_iters and step % self.options.net_d_iters == 0

    def penalties(self, step: int) -> tuple[str, ...]:
        """Return the names of the penalties that are due in step ``step``."""
        due = {"r1": self.options.r1_reg_weight > 0 and step % self.options.net_d_reg_every == 0}
        due["gp"] = self.options.gp_weight > 0
        return tuple(name for name, now in due.items() if now)

    def set_rate(self, step: int, factor: float) -> None:
        for group in self.optimizer.param_groups:
            group["lr"] = rate_on(self.gradients.device, self.schedule(step) * factor)

    def start_step(self) -> None:
        self.network.train()
        self.optimizer.zero_grad()
        self.gradients.start_step()

    @property
    def terms(self) -> tuple[str, ...]:
        """The names of the adversarial loss, and of all that ``learn`` may return."""
        return (self.name, "d_real", "d_fake", "out_d_real", "out_d_fake", "r1", "gp")

    @contextlib.contextmanager
    def frozen(self) -> Iterator[None]:
        """Freeze the discriminator in this block, so that only its own loss gives it gradients."""
        self.network.requires_grad_(False)
        try:
            yield
        finally:
            self.network.requires_grad_(True)

    def loss(self, restored: Tensor, real: Tensor) -> Tensor:
        """Return the weighted adversarial loss of network_g, a scalar."""
        restored, real = self._images(restored), self._images(real)
        with self.frozen(), self.gradients.autocast():
            if self.options.relativistic:  # real first, as in ESRGAN: each call updates the spectral norms
                with torch.no_grad():
                    truth = self.network(real).float()
            fake = self.network(restored).float()
        if not self.options.relativistic:
            return self._judged(fake, is_real=True, is_disc=False)
        real_loss = self._judged(truth - fake.mean(), is_real=False, is_disc=False)
        return (real_loss + self._judged(fake - truth.mean(), is_real=True, is_disc=False)) / 2

    def learn(self, restored: Tensor, real: Tensor, step: int, *, share: float, last: bool) -> dict[str, Tensor]:
        """Add the gradient of the discriminator's losses for one micro-batch.

        Args:
            restored, real: Images or clips of the same shape.
            share: Factor on the gradient: 1 / number of micro-batches.
            last: Whether this is the step's last micro-batch, in which the processes exchange gradients.

        Returns:
            Detached scalars: d_real and d_fake, the two losses, and the mean outputs out_d_real and out_d_fake;
            also r1 and gp, the unweighted penalties, in steps that compute them.
        """
        restored, real = self._images(restored).detach(), self._images(real)
        penalties = self.penalties(step)
        terms: dict[str, Tensor] = {}
        other: Tensor | float = 0.0  # mean output for the other kind of images, for the relativistic form
        if self.options.relativistic:
            with torch.no_grad(), self.gradients.autocast():
                other = self.network(restored).float().mean()
        for is_real, images in ((True, real), (False, restored)):
            with averaging(self.parallel, now=last and not is_real and not penalties):
                with self.gradients.autocast():
                    output = self.parallel(images)
                output = output.float()
                loss = self._judged(output - other, is_real=is_real, is_disc=True)
                if self.options.relativistic:
                    loss, other = loss / 2, output.detach().mean()
                self.gradients.scaled(loss * share).backward()
            terms["d_real" if is_real else "d_fake"] = loss.detach()
            terms["out_d_real" if is_real else "out_d_fake"] = output.detach().mean()
        for name in penalties:
            with averaging(self.parallel, now=last and name == penalties[-1]):
                terms[name] = self._penalise(name, real, restored, share)
        return terms

    def _penalise(self, name: str, real: Tensor, restored: Tensor, share: float) -> Tensor:
        """Backpropagate the R1 or WGAN-GP penalty, and return it. R1 is scaled up, because it skips steps (lazy R1)."""
        outputs: list[Tensor] = []

        def judge(images: Tensor) -> Tensor:  # float32, because second-order gradients overflow in half precision
            outputs.append(self.parallel(images))
            return outputs[-1]

        if name == "r1":
            images = real.clone().requires_grad_(True)
            penalty, factor = r1_penalty(judge(images), images), self.options.r1_reg_weight / 2
            factor *= self.options.net_d_reg_every
        else:
            penalty, factor = gradient_penalty_loss(judge, real, restored), self.options.gp_weight
        # As in BasicSR, add zero times the output, so that every parameter, even the last bias, gets a gradient.
        self.gradients.scaled((factor * penalty + 0 * outputs[0].sum()) * share).backward()
        return penalty.detach()

    def finish(self) -> Tensor:
        """Unscale and clip the gradient. Return its norm, which is not finite if the gradient has NaN or inf."""
        return self.gradients.finish([p.grad for p in self.network.parameters() if p.grad is not None])

    def update(self, skipped: Tensor) -> None:
        """Apply the gradient, unless ``skipped`` (a tensor on the device) is 1."""
        take_step(self.optimizer, skipped)

    def _images(self, batch: Tensor) -> Tensor:
        """Return what network_d takes: the frames of clips (b, t, c, h, w), or the views of pairs, as images."""
        if batch.dim() == 5:
            return batch.flatten(0, 1)
        if self.of_pairs and self._channels == batch.shape[1] // 2:
            return torch.cat(batch.chunk(2, 1))
        return batch

    def _judged(self, output: Tensor, *, is_real: bool, is_disc: bool) -> Tensor:
        loss: Tensor = self.criterion(output, is_real, is_disc=is_disc)
        return loss

    def weights(self) -> dict[str, Tensor]:
        """Return the discriminator's tensors for a checkpoint."""
        return {name: value.cpu() for name, value in self.network.state_dict().items()}

    def state_dict(self) -> dict[str, Any]:
        return {
            "network": self.network.state_dict(),
            "optimizer": self.optimizer.state_dict(),
            "gradients": self.gradients.state_dict(),
        }

    def load_state_dict(self, state: Mapping[str, Any], source: str) -> None:
        fill(self.network, state["network"], source=source, option="network_d")
        try:
            parameters, weights = self.network.named_parameters(), state["network"]
            load_by_name(self.optimizer, parameters, state["optimizer"], weights=weights, option="train.optim_d")
        except ValueError as error:
            raise ValueError(f"{source}: {error}") from error
        self.gradients.load_state_dict(state["gradients"])
