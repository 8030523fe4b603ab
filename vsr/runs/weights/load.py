"""``load_network``: build the network of a checkpoint, with the options and the record of the run that has made it."""

import contextlib
import logging
import os
import sys
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any

import torch
from torch import Tensor, nn
from torch.utils.weak import WeakIdKeyDictionary

from vsr.config import Options, load_options
from vsr.config.dump import override
from vsr.config.received import refuse_code, refuse_imports
from vsr.interfaces import spec_of
from vsr.media.array_settings import ArraySettings
from vsr.processes import logs
from vsr.registry import NETWORKS
from vsr.runs.folder import is_of_run, read_options
from vsr.runs.own_code import code_of_run
from vsr.runs.weights.find import Named, find_checkpoint, path_to_hand_out
from vsr.runs.weights.of_run import warn_of_starting_weights
from vsr.runs.weights.settings import trained_with
from vsr.runs.weights.trained_network import check_network, log_other_network
from vsr.utils.files import same_file
from vsr.utils.names import OPTIONS
from vsr.utils.working_folder import find_module
from vsr.weights import fmanet_weights
from vsr.weights.build import build_network, state_size_multiple
from vsr.weights.detect import deduce
from vsr.weights.files import holds, read_file, write_file
from vsr.weights.fill import fill, fitting_option, in_own_names
from vsr.weights.model_class import base_of_vsr, measures_average, restores_in_own_way
from vsr.weights.read import read_network
from vsr.weights.trained_with import PARTS_FROM, Restorer, TrainedWith, stored_with

log = logging.getLogger(__name__)

# Inference drops these options, because they may name classes whose modules it does not import.
_NOT_FOR_RESTORING = (
    "train",
    "network_d",
    "datasets",
    "val.metrics",
    "val.best",
    "val.early_stop",
    "path.pretrain_network_d",
)


# Maps a network to its checkpoint. As an attribute, it would change the hash that names a restore job's results.
_CHECKPOINTS = WeakIdKeyDictionary()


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

    The network's attribute ``array_settings`` holds the value range and the bands of the training, for ``vsr.restore``.
    ``forward`` takes and returns that range scaled to [0, 1]. With ``unbounded``, clamp neither input nor output.
    A frame predictor has ``prediction_settings``. Unless their ``test_type`` is 'nextframe', its ``forward`` returns
    differences to the last frame, or flows.

    Args:
        path: A .pth or .safetensors file from vsr, BasicSR, NAFNet, KAIR, OpenMMLab (mmagic), Lightning, or from early
            versions of ESRGAN, EDSR, RCAN and EDVR. Other data in the file are ignored, as in a training state.
            FMA-Net writes two files, model_D_best.pt and model_R_best.pt: name the second, or the folder with both.
            A published name, a URL or hf://owner/repo/file is downloaded once. A run folder or the result of
            ``vsr.train`` stands for its weights.
        options: The network's ``{"type": ..., **arguments}``, loaded options, or the path of an option file. With None,
            vsr tries the options.yml beside the checkpoint or in its run folder, and then the network type stored in a
            vsr checkpoint. Otherwise it detects the network from the tensors, and logs its assumptions.
        device: Device for the network.
        param_key: The entry of the checkpoint to load. None: params_ema, else params, else the whole file. With
            ``val.weights: raw`` in the option file, params comes first.
        bgr: Whether the network was trained on BGR images, like NAFSSR in NAFNet's code. It is then converted to RGB.
            With None, vsr's files are RGB, and other files follow path.bgr_g of ``options``. Without that, the files
            that NAFNet and FMA-Net publish or write are BGR, and other files of these networks are RGB with a warning.
        keep: Load a run's weights into the current class, even if its output has changed. By default, an edited or
            missing class is taken from the run's copy of the code. Your own imports are not affected.

    Raises:
        FileNotFoundError: The checkpoint does not exist.
        ValueError: The file is not a checkpoint, or belongs to another network, or to one that was edited since.
            Or a run folder holds a fine-tuning that ended far below its start.
    """
    path = path_to_hand_out(path)
    with code_of_weights(path, options, keep=keep):
        options = _found_options(path, options)
        option, weights = _with_option(path, options, param_key, bgr)
        network = build_network(option)
        fill(network, weights, source=str(path), fold_rgb=True)
        if isinstance(options, Options) and restores_in_own_way(options.model_type):
            log.info("%s: only its network is loaded, and not the model class %s", path, options.model_type)
        add_facts(network, path, option, options, keep=keep)
        return network.to(device).eval()


def code_of_weights(
    path: Path, options: object = None, *, keep: bool | None = None
) -> contextlib.AbstractContextManager[None]:
    """Use the code stored with a checkpoint's run in this block, unless the caller passes options from elsewhere."""
    return code_of_run(path if options is None else options, keep=keep, restores=options is None)


def add_facts(
    network: nn.Module,
    path: Path,
    option: Mapping[str, Any],
    options: Options | Mapping[str, Any] | None,
    *,
    keep: bool,
) -> None:
    """Check a loaded network against the run of ``path``, and attach the training's settings as attributes."""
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
    # If the output is not frames, log a warning, because a user's program shows no info lines.
    if lines := trained.lines(bare=False):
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
    with code_of_weights(Path(path)):
        option, weights = _with_option(Path(path))
        fitting_option(option, weights, str(path))
    return option


def _found_options(
    path: Path, options: Options | Mapping[str, Any] | str | Path | None
) -> Options | Mapping[str, Any] | None:
    """Return ``options``, loaded if it is a path; without any, those that belong to the checkpoint."""
    if options is None:
        return options_to_restore(path, bare=True)
    return load_options(options) if isinstance(options, str | Path) else options


def options_beside(path: Path) -> Options | None:
    """Return the options of the published folder or the run folder that a checkpoint lies in.

    Raises:
        ValueError: They have errors, or name code that is not the user's own.
    """
    file = _option_file(path)
    if file is None:
        return None
    refuse_imports(file)
    return load_options(file)


def options_to_restore(path: Path, *, bare: bool = False) -> Options | None:
    """Like ``options_beside``, but without training-only code. A checkpoint without options.yml gives its own options.

    Args:
        bare: For such a lone checkpoint, do not require the user's model class.

    Raises:
        ValueError: See ``options_beside``. Or a lone checkpoint names a class that is not imported.
    """
    file = _option_file(path)
    restorer = restorer_of(path)
    if restorer is None:
        return options_beside(path)
    if file is None:
        return restorer.options(path, bare=bare)
    stated = read_options(file.parent)
    classes = (stated.get("model_type"), (stated.get("network_g") or {}).get("type"))
    is_as_trained = classes == (restorer.model_type, restorer.network["type"]) and not stated.get("base")
    if not is_as_trained or stated.get("basicsr") or restorer.base is None:
        return options_beside(path)
    if restorer.needs_class and not restorer.training_imports and is_of_run(path):  # the class may read any option
        return options_beside(path)

    # The checkpoint can only remove imports. The remaining ones come from the file, and need the user's consent.
    imports = [module for module in stated.get("imports") or () if module not in restorer.training_imports]
    refuse_code({"imports": imports}, file.parent)
    if any(module not in sys.modules and find_module(module) is None for module in imports):
        return options_beside(path)  # so that the error names the file's line instead of an override
    changes: dict[str, Any] = {"imports": imports, **dict.fromkeys(_NOT_FOR_RESTORING)}
    if not restorer.needs_class:
        changes |= {"model_type": restorer.base, "extra": None}
    with logs.muted(logging.INFO):  # which would list the overrides
        return load_options(file, [override(key, value) for key, value in changes.items()])


def restorer_of(path: Path) -> Restorer | None:
    """Return the network and the model class that a checkpoint names."""
    stored = stored_with(path)
    return stored.restorer if stored else None


def _option_file(path: Path) -> Path | None:
    files = (path.parent / OPTIONS, path.parent.parent / OPTIONS) if path.exists() else ()
    return next((file for file in files if file.is_file()), None)


def takes_average(path: Path, options: Options | Mapping[str, Any] | None = None) -> bool:
    """Return whether to prefer params_ema to params. False if the run was validated with its raw weights."""
    if options is None:
        with contextlib.suppress(ValueError):  # a conversion does not need the run's code
            options = options_to_restore(path, bare=True)
        if options is None and (restorer := restorer_of(path)):
            return bool(restorer.settings.get("val") != {"weights": "raw"})
    return not isinstance(options, Options) or measures_average(options)


def averaged_entry(path: Path, options: Options) -> str | None:
    """Return 'params_ema' if a run with these options has measured that entry of a checkpoint; else None."""
    return "params_ema" if measures_average(options) and "params_ema" in read_file(path, device="meta") else None


def _settings(path: Path, options: Options | Mapping[str, Any] | None) -> TrainedWith:
    """Return a checkpoint's training settings. They override the options, which may have changed on a resume."""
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
    averaged = takes_average(path, options)
    stated = options.path.bgr_g if isinstance(options, Options) else None
    weights: Mapping[str, Tensor] = read_weights(path, param_key, averaged=averaged, bgr=bgr, foreign_bgr=stated)
    if options is None:
        weights = in_own_names(weights, str(path))
        restorer = trained_with(path).restorer
        options = restorer.network_option(path) if restorer else None
    return _network_option(options, weights, str(path)), weights


def _network_option(
    options: Options | Mapping[str, Any] | None, weights: Mapping[str, Tensor], source: str
) -> dict[str, Any]:
    """Return the network in ``options``, else detect it from ``weights``. Drop arguments such as spynet_path."""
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
        target: A .pth file, which gets ``{"params": ...}``, or a .safetensors file. Both keep the network, the
            range, the bands and the test_type of the training.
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
    path = path_to_hand_out(path)
    sources = [path, *fmanet_weights.parts_beside(path), *([options] if isinstance(options, str | Path) else [])]
    if target.exists() and any(os.path.exists(source) and same_file(target, source) for source in sources):
        raise FileExistsError(f"{target}: expected a new file, got one that is converted. Choose another name.")
    with code_of_weights(path, options):
        weights, trained = _converted(path, options, param_key, bgr)
    if overwrite or not os.path.lexists(target):
        write_file(target, weights, trained.entries())
    elif not holds(target, weights, trained.entries()):
        raise FileExistsError(
            f"{target}: expected a new file, got one with other content. Choose another name, or add --overwrite."
        )


def _converted(
    path: Path, options: Options | Mapping[str, Any] | str | Path | None, param_key: str | None, bgr: bool | None
) -> tuple[Mapping[str, Tensor], TrainedWith]:
    if isinstance(options, str | Path):
        options = load_options(options)
    stated = options.path.bgr_g if isinstance(options, Options) else None
    stored = read_weights(path, param_key, averaged=takes_average(path, options), bgr=bgr, foreign_bgr=stated)
    weights = in_own_names(stored, str(path))
    trained = _settings(path, options)
    if isinstance(options, Mapping):
        trained = replace(trained, restorer=Restorer.of({"network_g": NETWORKS.named(options)}))
    elif options is None and trained.restorer:
        with contextlib.suppress(ValueError):  # without the user's class, detect the network from the tensors
            options = trained.restorer.network_option(path)
    weights = fitting_option(_network_option(options, weights, str(path)), weights, str(path))
    return weights, trained


def read_weights(
    path: str | Path,
    param_key: str | None = None,
    *,
    averaged: bool = True,
    bgr: bool | None = None,
    foreign_bgr: bool | None = None,
) -> dict[str, Tensor]:
    """Return ``read_network`` of whatever ``load_network`` takes as a path."""
    path = find_checkpoint(path)
    weights = read_network(path, param_key, averaged=averaged, bgr=bgr, foreign_bgr=foreign_bgr)
    warn_of_starting_weights(path)
    return weights


def remember_checkpoint(network: nn.Module, path: Path) -> None:
    _CHECKPOINTS[network] = path.absolute()


def checkpoint_of(network: object) -> Path | None:
    """Return the checkpoint from which ``load_network`` has built this very object; None for any other."""
    path: Path | None = _CHECKPOINTS.get(network) if isinstance(network, nn.Module) else None
    return path
