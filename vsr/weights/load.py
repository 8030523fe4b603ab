"""Load checkpoints into networks, and explain any mismatch."""

import logging
import math
import os
from collections.abc import Collection, Mapping
from pathlib import Path
from typing import Any

import torch
from torch import Tensor, nn

from vsr.config import Options, findings, load_options
from vsr.config.received import refuse_imports
from vsr.interfaces import spec_of
from vsr.media.array_settings import ArraySettings
from vsr.registry import NETWORKS, Option
from vsr.runs.names import OPTIONS
from vsr.utils.files import same_file
from vsr.utils.meta import on_meta
from vsr.utils.text import and_more
from vsr.weights import fmanet_weights
from vsr.weights.build import build_network
from vsr.weights.channel_order import expects_bgr
from vsr.weights.detect import deduce
from vsr.weights.edited_network import check_network
from vsr.weights.files import holds, read_file, write_file
from vsr.weights.find import Named, find_checkpoint, local_path
from vsr.weights.grey import folded_to_grey
from vsr.weights.input_kind import state_size_multiple
from vsr.weights.key_maps import red_first, translate, unwrap
from vsr.weights.layouts import as_mapping, describe_state, find_discriminator, find_network, get_entry
from vsr.weights.loaded_from import remember_checkpoint
from vsr.weights.mismatch import compare, random_share
from vsr.weights.model_class import base_of_vsr, restores_in_own_way
from vsr.weights.of_run import warn_of_starting_weights
from vsr.weights.trained_network import log_other_network
from vsr.weights.trained_with import PARTS_FROM, TrainedWith, stored_with, trained_with

log = logging.getLogger(__name__)


def list_networks() -> list[str]:
    """Return the names that ``network_g.type`` may have."""
    return NETWORKS.names()


def for_inference(network: nn.Module) -> nn.Module:
    """Switch a network to eval mode and to its fastest memory format; return it.

    ``channels_last`` was measured for inference on a CPU; training is slower with it.
    """
    if spec_of(network).channels_last and next(network.parameters()).device.type == "cpu":
        network.to(memory_format=torch.channels_last)  # type: ignore[call-overload]
    return network.eval()


def load_network(
    path: Named,
    options: Options | Mapping[str, Any] | str | Path | None = None,
    device: str | torch.device = "cpu",
    *,
    param_key: str | None = None,
    bgr: bool | None = None,
    keep: bool = False,
) -> nn.Module:
    """Build a network and load a checkpoint, ready for inference; see also ``build_network``.

    ``vsr.restore`` finds the range and the bands of the training in the network's attribute ``array_settings``. A
    predictor has ``prediction_settings``: unless their ``test_type`` is 'nextframe', its ``forward`` returns
    differences to the last frame, or flows.

    Args:
        path: A .pth or .safetensors file from vsr, BasicSR, NAFNet, KAIR, OpenMMLab (mmagic), Lightning, or from early
            versions of ESRGAN, EDSR, RCAN and EDVR. Other data in the file are ignored, as in a training state.
            FMA-Net writes two files, model_D_best.pt and model_R_best.pt: name the second, or the folder with both.
            A published name, a URL or hf://owner/repo/file is downloaded once. A run folder or the result of
            ``vsr.train`` stands for its weights.
        options: The network's ``{"type": ..., **arguments}``, or an option file or its path. None: the options.yml
            beside the checkpoint or in its run folder; without one, the network is detected from the tensors, and
            assumptions are logged.
        device: Device for the network.
        param_key: Entry of the checkpoint; None: params_ema, else params, else the whole. With ``val.weights: raw`` in
            the option file, params come first.
        bgr: Whether the network was trained on BGR images, like NAFSSR in NAFNet's code; it is then converted to RGB.
            None: RGB for files of vsr; else path.bgr_g of ``options``; else BGR for the files published by NAFNet or
            written by FMA-Net's code, and RGB with a warning for other files of these networks.
        keep: Load the weights of a run although its network was edited, and computes something else now.

    Raises:
        FileNotFoundError: The checkpoint does not exist.
        ValueError: The file is not a checkpoint, or belongs to another network, or to one that was edited since.
    """
    path = local_path(path)
    options = _found_options(path, options)
    option, weights = _with_option(path, options, param_key, bgr)
    network = build_network(option)
    fill(network, weights, source=str(path), fold_rgb=True)
    if isinstance(options, Options) and restores_in_own_way(options.model_type):
        log.info("%s: only its network is loaded, and not the model class %s", path, options.model_type)
    add_facts(network, path, option, options, keep=keep)
    return network.to(device).eval()


def add_facts(
    network: nn.Module,
    path: Path,
    option: Mapping[str, Any],
    options: Options | Mapping[str, Any] | None,
    *,
    keep: bool,
) -> None:
    """Check a network that holds the weights of ``path`` against their run, and note on it how they were trained."""
    if isinstance(options, Options):
        log_other_network(path, options)
        check_network(path, options, keep=keep)
        if options.color == "gray" and spec_of(network).channels is None:  # a user's class need not state them
            network.num_in_ch = 1  # type: ignore[assignment]
        if base_of_vsr(options.model_type) == "NoisyVideoModel" and spec_of(network).takes_photos:
            network.takes_photos = False  # type: ignore[assignment]  # it has learned to average the frames of a clip
    if option["type"] not in NETWORKS.table:
        state_size_multiple(network, option)
    channels = spec_of(network).input_channels
    trained = _settings(path, options)
    returns_frames = trained.prediction is None or trained.prediction.test_type == "nextframe"
    if lines := trained.lines():  # a program shows only warnings, and would take differences for frames
        log.log(logging.INFO if returns_frames else logging.WARNING, "%s: %s", path, "; ".join(lines))
    if trained.prediction:
        network.prediction_settings = trained.prediction  # type: ignore[assignment]
    elif spec_of(network).kind == "prediction":
        log.info("%s: states no prediction.test_type; assuming nextframe", path)
    if trained.arrays != ArraySettings():
        network.array_settings = trained.arrays  # type: ignore[assignment]  # for ``vsr.restore``
    elif channels not in (3, 6) and not trained.prediction:
        log.info("%s: restores images with %d channel%s, not 3", path, channels, "" if channels == 1 else "s")
    remember_checkpoint(network, path)


def find_option(path: str | Path) -> dict[str, Any]:
    """Return the option ``{"type": ..., **arguments}`` with which ``load_network`` builds a checkpoint's network."""
    option, weights = _with_option(Path(path))
    _fitting_option(option, weights, str(path))
    return option


def _found_options(
    path: Path, options: Options | Mapping[str, Any] | str | Path | None
) -> Options | Mapping[str, Any] | None:
    """Return ``options``, loaded if it is a path; without any, those that belong to the checkpoint."""
    if options is None:
        return options_beside(path)
    return load_options(options) if isinstance(options, str | Path) else options


def options_beside(path: Path) -> Options | None:
    """Return the options of the published folder or the run folder that a checkpoint lies in.

    Raises:
        ValueError: They have errors, or name code that is not the user's own.
    """
    for file in (path.parent / OPTIONS, path.parent.parent / OPTIONS) if path.exists() else ():
        if file.is_file():
            refuse_imports(file)
            return load_options(file)
    return None


def _settings(path: Path, options: Options | Mapping[str, Any] | None) -> TrainedWith:
    """Return how a checkpoint was trained. It knows best: its run may have been resumed with another range."""
    if not isinstance(options, Options):
        return trained_with(path)
    stored = stored_with(path)
    stated = TrainedWith.of(options)
    if stored is None:
        return stated
    if differences := stored.differences(stated):
        log.info("%s: was trained with %s as the options say; using its own", path, "; ".join(differences))
    return stored.with_options(stated)


def _with_option(
    path: Path,
    options: Options | Mapping[str, Any] | str | Path | None = None,
    param_key: str | None = None,
    bgr: bool | None = None,
) -> tuple[dict[str, Any], Mapping[str, Tensor]]:
    """Return the option of a checkpoint's network, see ``load_network``, and its weights."""
    options = _found_options(path, options)
    raw = isinstance(options, Options) and options.val.weights == "raw"  # the run's results are of these weights
    stated = options.path.bgr_g if isinstance(options, Options) else None
    weights: Mapping[str, Tensor] = read_weights(path, param_key, averaged=not raw, bgr=bgr, foreign_bgr=stated)
    if options is None:
        weights = _translated(weights, str(path))
        options = trained_with(path).network
    return _network_option(options, weights, str(path)), weights


def _network_option(
    options: Options | Mapping[str, Any] | None, weights: Mapping[str, Tensor], source: str
) -> dict[str, Any]:
    """Return the network in ``options``, or the one detected from ``weights``, without checkpoints for its parts."""
    if isinstance(options, Options):
        options = options.network_g.as_option()
    if options is None:
        options = deduce(weights, source=source)
    return {key: value for key, value in options.items() if key not in PARTS_FROM}


def convert(
    path: str | Path,
    target: str | Path,
    param_key: str | None = None,
    *,
    bgr: bool | None = None,
    options: Options | Mapping[str, Any] | str | Path | None = None,
    overwrite: bool = False,
) -> None:
    """Convert a checkpoint of any framework to vsr's names, which are those of BasicSR and NAFNet.

    Args:
        path, param_key, bgr, options: See ``load_network``.
        target: A .pth file, which gets ``{"params": ...}``, or a .safetensors file. Both keep the range, the bands
            and the test_type of the training.
        overwrite: Replace an existing target that has other content. The files that are read are never replaced.

    Raises:
        ValueError: None of vsr's networks has these tensors, or several do and ``options`` is missing. Nothing is
            written.
        FileExistsError: The target must not be replaced.
    """
    target = Path(target)
    if target.suffix in (".onnx", ".pt2"):
        raise ValueError(f"{target}: expected a .pth or .safetensors file to write. `vsr export` exports programs.")
    if target.is_dir():
        raise FileExistsError(f"{target}: expected a .pth or .safetensors file to write, got a folder.")
    path = local_path(path)
    sources = [path, *fmanet_weights.parts_beside(path), *([options] if isinstance(options, str | Path) else [])]
    if target.exists() and any(os.path.exists(source) and same_file(target, source) for source in sources):
        raise FileExistsError(f"{target}: expected a new file, got one that is converted. Choose another name.")
    if isinstance(options, str | Path):
        options = load_options(options)
    stated = options.path.bgr_g if isinstance(options, Options) else None
    weights = _translated(read_weights(path, param_key, bgr=bgr, foreign_bgr=stated), str(path))
    trained = _settings(path, options)
    weights = _fitting_option(_network_option(options or trained.network, weights, str(path)), weights, str(path))
    if overwrite or not os.path.lexists(target):
        write_file(target, weights, trained.entries())
    elif not holds(target, weights, trained.entries()):
        raise FileExistsError(
            f"{target}: expected a new file, got one with other content. Choose another name, or add --overwrite."
        )


def _fitting_option(option: Option, weights: Mapping[str, Tensor], source: str) -> dict[str, Tensor]:
    """Return ``weights`` by the names of the network of ``option``; raise ValueError unless all match."""
    with on_meta():
        network = build_network(option)
    return _fitting(network, weights, source=source, strict=True)


def read_weights(
    path: str | Path,
    param_key: str | None = None,
    *,
    averaged: bool = True,
    bgr: bool | None = None,
    foreign_bgr: bool | None = None,
) -> dict[str, Tensor]:
    """Return the tensors of a checkpoint by their names in the file.

    The file is read without running code in it (``weights_only``). The prefixes of
    DataParallel and torch.compile are removed; ``fill`` translates the names of other frameworks.

    Args:
        path: See ``load_network``.
        param_key: The entry to read, such as 'params_ema'; None: the first existing one of params_ema, params,
            state_dict, else the whole file.
        averaged: Prefer params_ema to params if there is no ``param_key``.
        bgr: See ``load_network``.
        foreign_bgr: Replaces a ``bgr`` of None, unless vsr has written the file.
    """
    path = find_checkpoint(path)
    content, *others = fmanet_weights.read_parts(path, _read)
    official = param_key is None and fmanet_weights.is_official(content)
    if official:
        content = fmanet_weights.join([content, *others], unwrap)
    if param_key == "params_ema" and "params_ema" not in content and "params" in content:  # as in BasicSR
        log.info("%s: has no entry params_ema; using params", path)
        param_key = "params"
    chosen = content if param_key is None else get_entry(content, param_key)
    if chosen is None:
        found = ", ".join(sorted(map(str, content))[:5])
        raise ValueError(
            f"{path}: expected the entry '{param_key}' (path.param_key_g), found {found}. "
            "Remove param_key_g to use the default."
        )
    network = find_network(chosen, averaged=averaged)
    if network is None:
        if state := describe_state(content):
            raise ValueError(f"{path}: expected weights, got {state[0]}. Use {state[1]} instead.")
        raise ValueError(
            f"{path}: expected a dict of tensors, or one under params_ema, params or state_dict, "
            f"got {', '.join(map(str, list(content)[:5])) or 'an empty dict'}. Is this a checkpoint of a network? "
            "Then name its entry: path.param_key_g, or param_key."
        )
    entry = ".".join(filter(None, (param_key, network[0])))
    log.info("weights: %s%s", path, f", entry '{entry}'" if entry else "")
    weights = {unwrap(name): value for name, value in network[1].items()}
    warn_of_starting_weights(path)
    if bgr is None and official:
        bgr = foreign_bgr is not False
    elif bgr is None:
        bgr = expects_bgr(path, content, weights, foreign_bgr)
    if bgr:
        weights = red_first(weights)
        log.info("%s: converted from BGR, on which it was trained, to RGB", path)
    return weights


def read_discriminator(path: str | Path, param_key: str | None = None) -> dict[str, Tensor]:
    """Return the tensors of a discriminator: from a file of its own, or from one that also has the generator."""
    path = find_checkpoint(path)
    content = _read(path) if path.is_file() else {}
    found = find_discriminator(content if param_key is None else get_entry(content, param_key))
    if found is None:
        return read_weights(path, param_key)
    log.info("weights: %s, entry '%s'", path, found[0])
    return {unwrap(name): value for name, value in found[1].items()}


def _read(path: Path) -> dict[Any, Any]:
    content = read_file(path)
    parts = as_mapping(content)
    if parts is None:
        raise ValueError(
            f"{path}: expected a dict of tensors, got {type(content).__name__}. Save the network's state_dict."
        )
    return dict(parts)


def fill(
    network: nn.Module,
    weights: Mapping[str, Tensor],
    *,
    source: str,
    strict: bool = True,
    fold_rgb: bool = False,
    is_stage: bool = False,
    must_fit: bool = False,
    option: str = "network_g",
) -> set[str]:
    """Copy ``weights`` into ``network``; return the names of the loaded tensors.

    Args:
        network: The network to load into.
        weights: The tensors, as returned by ``read_weights``; names of another framework are translated if that
            increases the number of matches.
        source: Name of the file, for messages.
        strict: Raise an error for any difference in names or shapes. Otherwise matching tensors are loaded, and
            the others are logged.
        fold_rgb: Let a grey network start from the weights of its RGB form, see ``folded_to_grey``.
        is_stage: The weights are from an earlier stage, so further parts and another scale cause no warning.
        must_fit: Refuse any other difference that leaves parameters random, although ``strict`` is not set.
        option: 'network_g' or 'network_d', for messages.

    Raises:
        ValueError: There is a difference and ``strict`` is set, or nothing matches.
    """
    fitting = _fitting(
        network,
        weights,
        source=source,
        strict=strict,
        fold_rgb=fold_rgb,
        is_stage=is_stage,
        must_fit=must_fit,
        option=option,
    )
    network.load_state_dict(fitting, strict=False)
    return set(fitting)


def fits_as_stage(network: nn.Module, weights: Mapping[str, Tensor]) -> bool:
    """Return whether ``weights`` fit ``network``, but for its scale and for whole parts, as between stages."""
    weights = _translated(weights, "the checkpoint", network.state_dict().keys())
    mismatch = compare(network, folded_to_grey(network, weights)[0])
    return not mismatch.exists or mismatch.is_next_stage()


def _fitting(
    network: nn.Module,
    weights: Mapping[str, Tensor],
    *,
    source: str,
    strict: bool,
    fold_rgb: bool = False,
    is_stage: bool = False,
    must_fit: bool = False,
    option: str = "network_g",
) -> dict[str, Tensor]:
    """Return those of ``weights`` that match ``network``, by its names; see ``fill``."""
    own = network.state_dict()
    if weights.keys() != own.keys():
        weights = _translated(weights, source, own.keys())
    if fold_rgb:
        weights, folded = folded_to_grey(network, weights)
        if folded:
            log.info("%s: weights for RGB were folded into those of a grey network: %s", source, and_more(folded))
    mismatch = compare(network, weights)
    fitting = {name: weights[name] for name in mismatch.fitting}
    if mismatch.exists:
        left = random_share(network, fitting)
        if strict or not fitting:
            advice = f", or path.strict_load_{option[-1]}: false to load what matches{left}" if fitting else ""
            raise ValueError(
                f"{source}: {mismatch.report()} Set {option} (options) to the network of the checkpoint{advice}."
            )
        loaded = f"{source}: {len(fitting)} of {len(own)} tensors loaded"
        if is_stage and mismatch.is_next_stage():
            log.info("%s. %s", loaded, mismatch.describe_stage())
        elif (must_fit and left) or mismatch.is_other_network():
            findings.found("unfitting_weights", f"{loaded}{left}. {mismatch.report()} Give {option} their network")
        else:  # the options ask for what matches
            log.info("%s%s. %s", loaded, left, mismatch.report())
    # Buffers may contain infinite values by design, such as attention masks.
    wrong = [name for name, value in fitting.items() if not _finite(value)]
    broken = [name for name in wrong if own[name].is_meta or _finite(own[name])]
    if broken:
        report = f"expected finite weights, got NaN or infinite values in {len(broken)} tensors: {and_more(broken)}."
        if strict:
            raise ValueError(f"{source}: {report} Use a checkpoint of an earlier step, or download the file again.")
        left = random_share(network, own.keys() - broken)
        findings.found("unfitting_weights", f"{source}: {report} They are not loaded{left}. Use an earlier checkpoint")
    return {name: value for name, value in fitting.items() if name not in broken}


def _finite(value: Tensor) -> bool:
    """Return whether all values are finite, using the extremes: ten times faster than checking each value."""
    if not value.is_floating_point() or not value.numel():
        return True
    value = value.float() if value.itemsize == 1 else value  # 8-bit types do not support aminmax
    return all(math.isfinite(extreme) for extreme in torch.aminmax(value.detach()))


def _translated(weights: Mapping[str, Tensor], source: str, wanted: Collection[str] = ()) -> Mapping[str, Tensor]:
    """Return ``weights`` by vsr's names, unless that reduces the number of ``wanted`` names."""
    translated, what = translate(weights)
    if not what or len(translated.keys() & wanted) < len(weights.keys() & wanted):
        return weights
    log.info("%s: translated %s", source, what)
    return translated
