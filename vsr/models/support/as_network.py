"""Run the ``restore`` of a user's model class where a network is expected: in `vsr restore`, and in exports."""

import logging
from dataclasses import replace
from pathlib import Path

import torch
from torch import Tensor, nn

from vsr.config import Options
from vsr.inference.tiles import select_output
from vsr.interfaces import example_extras, spec_of
from vsr.models.restoration import Batch, RestorationModel
from vsr.models.support.build import build_model
from vsr.models.support.own_code import replaces
from vsr.models.support.own_forward import describe_unused_forward, forward_differs_on_noise, noise_for
from vsr.runs.weights.load import add_facts, load_network, options_beside
from vsr.utils.command import with_flag
from vsr.utils.seeds import seeded
from vsr.weights.loaded_from import remember_checkpoint
from vsr.weights.model_class import OF_SAMPLES, base_of_vsr, class_named, class_of_vsr, defines, restores_in_own_way

log = logging.getLogger(__name__)

_BARE = "For the output of the network alone: "
_FACTS = (
    "kind", "temporal", "num_frame", "center_frame_idx", "size_multiple", "min_size", "takes_photos", "extra_inputs",
    "flow_inputs", "array_settings",
)  # fmt: skip


class ModelAsNetwork(nn.Module):
    """Calls ``restore`` of a model. It states the facts of the model's network, but the run's scale and colours."""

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
        batch = {"lq": x, "key": [""] * len(x), **extras}
        if spec_of(self).temporal == "clip":
            batch["frames"] = range(x.shape[1])
        return self.model.restore(batch).detach()


def load_to_restore(
    path: Path,
    options: Options | None = None,
    device: str | torch.device = "cpu",
    *,
    param_key: str | None = None,
    keep: bool = False,
    bare: bool = False,
) -> nn.Module:
    """Return what gives the pictures of a checkpoint's run: its network, or a ``ModelAsNetwork``.

    Args:
        bare: Return the network in any case. ``load_network`` explains the other arguments.

    Raises:
        ValueError: The user's model class needs more than the frames.
    """
    options = options or options_beside(path)
    if bare or options is None or not restores_in_own_way(options.model_type):
        network = load_network(path, options, device, param_key=param_key, keep=keep)
        if not bare and options is not None and defines(class_named(options.model_type), "forward"):
            _check_forward(path, _loaded_model(path, options, device, param_key))
        return network
    model = _loaded_model(path, options, device, param_key)
    add_facts(model.network_g, path, options.network_g.as_option(), options, keep=keep)
    network = ModelAsNetwork(_with_plain_base(model)).eval()
    if obstacle := _obstacle(model) or _failure(network):
        raise ValueError(
            f"{path}: expected a model class that restores from frames alone, but {options.model_type} {obstacle}. "
            "Move that work into the network's forward, or restore by `vsr test`.\n"
            f"{_BARE}{with_flag('--bare')}"
        )
    log.info("%s: restoring by the model class %s; --bare runs the network alone", path, options.model_type)
    remember_checkpoint(network, path)
    return network


def _loaded_model(path: Path, options: Options, device: str | torch.device, param_key: str | None) -> RestorationModel:
    loading = replace(options.path, param_key_g=param_key, strict_load_g=True)
    model = build_model(replace(options, path=loading, val=replace(options.val, metrics={})), device, train=False)
    model.load_pretrained(str(path))
    return model


def _check_forward(path: Path, model: RestorationModel) -> None:
    if "unused_forward" not in model.options.accept and forward_differs_on_noise(model):
        raise ValueError(f"{path}: the model class {describe_unused_forward(model)}.\n{_BARE}{with_flag('--bare')}")


def _with_plain_base(model: RestorationModel) -> RestorationModel:
    """Let ``super().restore`` only call the network: the caller makes the tiles and chunks, or exports a graph."""

    def restore(self: RestorationModel, batch: Batch) -> Tensor:
        return select_output(self.network_g(batch["lq"], **self.extra_inputs_of(batch)), "restored")

    kind = type(model)
    base = class_of_vsr(kind)
    plain = type(base.__name__, (base,), {"restore": restore})
    model.__class__ = type(kind.__name__, (kind, plain), {})
    return model


def _obstacle(model: RestorationModel) -> str:
    """Return why it is unknown what ``restore`` should get; '' if that is the network's own input."""
    if method := next((name for name in OF_SAMPLES if replaces(model, name)), None):
        return f"has its own {method}, which works on the samples of a data set"
    spec = spec_of(model.network_g)
    takes_video = spec.temporal != "image"
    fits = {
        "ImageModel": not takes_video and not spec.is_stereo,
        "StereoModel": spec.is_stereo,
        "VideoModel": takes_video,
        "NoisyVideoModel": takes_video,
    }
    return "" if fits.get(str(base_of_vsr(model.options.model_type))) else "gets other inputs than its network"


@torch.no_grad()
def _failure(network: ModelAsNetwork) -> str:
    """Restore noise twice; return what went wrong, or ''."""
    results: list[Tensor] = []
    for _ in range(2):
        with seeded(0):
            x = noise_for(network).to(network.model.device)
            try:
                results.append(network(x, **example_extras(network.network, x)))
            except Exception as error:  # whatever the user's code raises, such as KeyError for GT
                return f"fails on them ({type(error).__name__}: {error})"
    is_repeated = torch.allclose(results[0], results[1], atol=1e-3, equal_nan=True)
    return "" if is_repeated else "keeps a state from one call to the next"
