"""Run a user's model class where a network is expected: in `vsr restore`, and in exports."""

import logging
from collections.abc import Callable, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import torch
from torch import Tensor, nn

from vsr.config import Options
from vsr.inference.tiles import select_output
from vsr.interfaces import example_extras, spec_of
from vsr.models.build import build_model
from vsr.models.restoration import Batch, RestorationModel
from vsr.models.subclass_checks import describe_unused_forward, forward_differs_on_noise, noise_for
from vsr.processes import logs
from vsr.processes.errors import users_line
from vsr.runs.weights.load import (
    add_facts,
    averaged_entry,
    code_of_weights,
    load_network,
    options_to_restore,
    remember_checkpoint,
)
from vsr.runs.weights.noise_output import attempt
from vsr.utils.command import with_flag
from vsr.utils.seeds import seeded
from vsr.weights.model_class import (
    OF_SAMPLES,
    base_of_vsr,
    class_named,
    class_of_vsr,
    is_ported,
    replaces,
    restores_in_own_way,
)

log = logging.getLogger(__name__)

_ROUNDING = 1e-3
_OTHER_PICTURE = 0.05  # mean difference; tiles and a self-ensemble change less
_BARE = "For the output of the network alone: "
_FACTS = (
    "kind", "temporal", "num_frame", "center_frame_idx", "size_multiple", "min_size", "takes_photos", "extra_inputs",
    "flow_inputs", "array_settings",
)  # fmt: skip


class ModelAsNetwork(nn.Module):
    """Wraps ``model.restore`` as a network.

    It copies the attributes in ``_FACTS`` from the model's network, and takes the scale and the channels from the run.
    """

    def __init__(self, model: RestorationModel) -> None:
        super().__init__()
        self.model = model
        self.network = model.network_g
        for name in _FACTS:
            if hasattr(self.network, name):
                setattr(self, name, getattr(self.network, name))
        self.scale = model.enlarges
        self.fixed_size = spec_of(self.network).fixed_size
        self.num_in_ch = {"rgb": 3, "gray": 1}.get(model.options.color, spec_of(self.network).channels)

    def forward(self, x: Tensor, **extras: Tensor) -> Tensor:
        self.model.network_g = self.network  # this module may be a copy, with fast paths or on another device
        self.model.device = x.device
        return self.model.restore(self.batch_of(x, extras)).detach()

    def batch_of(self, x: Tensor, extras: Mapping[str, Tensor]) -> Batch:
        """Return the batch that a data set would give for these frames."""
        batch: dict[str, Any] = {"lq": x, "key": [""] * len(x), **extras}
        if spec_of(self).temporal == "clip":
            batch["frames"] = range(x.shape[1])
        return batch


class PortedAsNetwork(ModelAsNetwork):
    """Calls ``feed_data`` and ``test`` of a class that was written for BasicSR.

    Attributes:
        gt_value: The value that fills the dummy GT. ``feed_data`` often requires a GT, although ``test`` ignores it.
    """

    def __init__(self, model: Any) -> None:
        super().__init__(model)
        self.gt_value = 0.0
        networks = {name: part for name, part in vars(model.own).items() if isinstance(part, nn.Module)}
        self._names_of_network = [name for name, part in networks.items() if part is self.network]
        self.further = nn.ModuleDict({name: part for name, part in networks.items() if part is not self.network})

    def forward(self, x: Tensor, **extras: Tensor) -> Tensor:
        model: Any = self.model
        vars(model.own).update(self.further.items(), **dict.fromkeys(self._names_of_network, self.network))
        vars(model.own)["device"] = model.own.opt.device = x.device
        model.own.opt.host = model
        try:
            return super().forward(x, **extras)
        finally:
            self.eval()  # BasicSR's ``test`` ends with net_g.train()

    def batch_of(self, x: Tensor, extras: Mapping[str, Tensor]) -> Batch:
        frames = x[:, 0] if spec_of(self).temporal == "window" else x
        shape = (*frames.shape[:-2], *(side * self.scale for side in x.shape[-2:]))
        return {**super().batch_of(x, extras), "gt": x.new_full(shape, self.gt_value)}


def load_to_restore(
    path: Path,
    options: Options | None = None,
    device: str | torch.device = "cpu",
    *,
    param_key: str | None = None,
    keep: bool = False,
    bare: bool = False,
) -> nn.Module:
    """Load a checkpoint for inference. Return its network, or a ``ModelAsNetwork`` if its model class must restore.

    Args:
        bare: Return the network in any case. ``load_network`` explains the other arguments.

    Raises:
        ValueError: The user's model class needs more than the frames.
    """
    with code_of_weights(path, options, keep=keep):
        options = options or options_to_restore(path, bare=bare)
        if bare or options is None or not restores_in_own_way(options.model_type):
            network = load_network(path, options, device, param_key=param_key, keep=keep)
            if not bare and options is not None and replaces(class_named(options.model_type), "forward"):
                _check_forward(path, _loaded_model(path, options, device, param_key))
            return network
        model = _loaded_model(path, options, device, param_key)
        add_facts(model.network_g, path, options.network_g.as_option(), options, keep=keep)
        wrapper = PortedAsNetwork if is_ported(model) else ModelAsNetwork
        network = wrapper(_with_plain_base(model)).eval()
        if obstacle := _obstacle(model) or _failure(network):
            raise ValueError(
                f"{path}: expected a model class that restores from frames alone, but {options.model_type} {obstacle}. "
                "Move that work into the network's forward, or restore by `vsr test`.\n"
                f"{_BARE}{with_flag('--bare')}"
            )
        # Most BasicSR classes only call their network. Return the bare network then, because it has the fast paths.
        if is_ported(model) and _only_calls_network(network):
            with logs.muted(logging.INFO):
                return load_network(path, options, device, param_key=param_key, keep=keep)
        log.info("%s: restoring by the model class %s; --bare runs the network alone", path, options.model_type)
        remember_checkpoint(network, path)
        return network


def _loaded_model(path: Path, options: Options, device: str | torch.device, param_key: str | None) -> RestorationModel:
    if is_ported(class_named(options.model_type)):  # its constructor loads the weights, by default from params
        param_key = param_key or averaged_entry(path, options)
    loading = replace(options.path, pretrain_network_g=str(path), param_key_g=param_key, strict_load_g=True)
    model = build_model(replace(options, path=loading, val=replace(options.val, metrics={})), device, train=False)
    model.load_pretrained(str(path))
    return model


def _check_forward(path: Path, model: RestorationModel) -> None:
    if "unused_forward" not in model.options.accept and forward_differs_on_noise(model):
        raise ValueError(f"{path}: the model class {describe_unused_forward(model)}.\n{_BARE}{with_flag('--bare')}")


def _with_plain_base(model: RestorationModel) -> RestorationModel:
    """Make ``super().restore`` a plain call of the network, because the caller does the tiling, chunking or export."""

    def restore(self: RestorationModel, batch: Batch) -> Tensor:
        return select_output(self.network_g(batch["lq"], **self.extra_inputs_of(batch)), "restored")

    kind = type(model)
    # For a BasicSR class, the last base is the model class of vsr that its adapter extends.
    base = kind.__bases__[-1] if is_ported(kind) else class_of_vsr(kind)
    plain = type(base.__name__, (base,), {"restore": restore})
    model.__class__ = type(kind.__name__, (kind, plain), {})
    return model


def _obstacle(model: RestorationModel) -> str:
    """Return why vsr cannot build the input of ``restore`` from frames alone, or '' if it can."""
    if method := next((name for name in OF_SAMPLES if replaces(model, name)), None):
        return f"has its own {method}, which works on the samples of a data set"
    if is_ported(model):
        return ""
    spec = spec_of(model.network_g)
    takes_video = spec.temporal != "image"
    fits = {
        "ImageModel": not takes_video and not spec.is_stereo,
        "StereoModel": spec.is_stereo,
        "VideoModel": takes_video,
        "NoisyVideoModel": takes_video,
    }
    return "" if fits.get(str(base_of_vsr(model.options.model_type))) else "gets other inputs than its network"


def _failure(network: ModelAsNetwork) -> str:
    """Restore noise twice; return what went wrong, or ''."""
    try:
        first, second = (_on_noise(network, network) for _ in range(2))
        if not _are_equal(first, second):
            return "keeps a state from one call to the next"
        return _failure_of_ported(network, first) if isinstance(network, PortedAsNetwork) else ""
    except Exception as error:  # whatever the user's code raises, such as KeyError for GT
        return f"fails on them ({type(error).__name__}: {error}){users_line(error)}"


def _failure_of_ported(network: PortedAsNetwork, restored: Tensor) -> str:
    """Return why ``test`` of a BasicSR class is unfit for inference, or ''. ``restored`` is its output on noise."""
    model: Any = network.model
    network.gt_value = 0.5
    if not _are_equal(restored, _on_noise(network, network)):
        return "uses GT for its result"
    if not model.validates_itself:
        return ""

    def difference(x: Tensor, **extras: Tensor) -> Tensor:
        x = x.mean((-2, -1), keepdim=True) + (x - 0.5) / 20  # weak noise, which tiling changes little
        validated = model.validated_result(network.batch_of(x, extras)).to(x.device)
        return (validated.clamp(0, 1) - network(x, **extras).clamp(0, 1)).abs().mean()

    found = attempt(lambda: _on_noise(difference, network))  # None: its validation needs a real data set
    differs = found is not None and found > _OTHER_PICTURE
    return "gives other pictures in its validation method than in its test method" if differs else ""


def _only_calls_network(network: ModelAsNetwork) -> bool:
    """Return whether a model class gives the output of its network, clamped or not."""
    restored = _on_noise(network, network)
    alone = attempt(lambda: select_output(_on_noise(network.network, network), "restored"))
    return alone is not None and (_are_equal(restored, alone) or _are_equal(restored, alone.clamp(0, 1)))


@torch.no_grad()
def _on_noise(restore: Callable[..., Tensor], network: ModelAsNetwork) -> Tensor:
    """Call ``restore`` with seeded noise in the input shape of the network."""
    with seeded(0):
        x = noise_for(network).to(network.model.device)
        return restore(x, **example_extras(network.network, x))


def _are_equal(one: Tensor, other: Tensor) -> bool:
    return one.shape == other.shape and torch.allclose(one, other, atol=_ROUNDING, equal_nan=True)
