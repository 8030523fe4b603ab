"""Detect valid options that are probably mistakes, such as a noise level of 0.1 where 0 to 255 is the unit."""

import logging
from collections.abc import Callable, Iterator, Mapping
from typing import Any, NamedTuple

from vsr.config.findings import found
from vsr.config.reader import Mark, Node

log = logging.getLogger(__name__)

DEFAULT_CRF = [18, 35]  # VideoCompression's default; a run's options.yml has it even if bitrate is set
LEAST_EMA_DECAY = 0.1  # OpenMMLab's momentum is 1 - decay
# Names from other programs that users may guess for the strength and the type of Gaussian noise.
_SIGMA = ("sigma", "sigma_range", "sigma_test", "noise_level", "noise_sigma", "noise_std")
_SIGMA_OF_A_STAGE = (*_SIGMA, "std", "level")
_SIDE_OF_LQ = ("lq_size", "lr_size", "L_size", "lq_patch_size", "lr_patch_size", "patch_size")  # of other programs
_GAUSSIAN_NOISE = ("GaussianNoise", "GaussNoise", "RandomGaussianNoise", "AWGN")


class Unit(NamedTuple):
    """The unit of an argument. A value between 0 and ``least`` is probably in a unit ``factor`` times as large."""

    words: str
    least: float
    factor: float


_LEVELS = Unit("levels from 0 to 255", least=1, factor=255)
_CRF = Unit("steps from 0 to 51", least=2, factor=51)  # the map that ``extra`` gives is scaled to [0, 1]
_UNITS = {  # by the type and the argument
    ("Noise", "noise_range"): _LEVELS,
    ("AnalogTape", "noise"): _LEVELS,
    ("FastDVDnet", "default_noise"): _LEVELS,
    ("USM", "threshold"): _LEVELS,
    ("SharpenGT", "threshold"): _LEVELS,
    ("VideoCompression", "bitrate"): Unit("bits per second", least=10_000, factor=1000),
    ("VideoCompression", "crf_range"): _CRF,
    ("WebVideo", "first_crf"): _CRF,
    ("WebVideo", "second_crf"): _CRF,
}


def warn_of_doubtful(root: Node) -> None:
    """Log ``doubts_about`` each component of a file, before its defaults are filled in."""
    for mark, component in _components(root, root.mark):
        for doubt in doubts_about(component):
            log.warning("%s: %s", mark, doubt)


def doubts_about(component: Mapping[str, Any]) -> Iterator[str]:
    """Yield the warnings for ``{"type": ..., **arguments}``, which holds only what the user has written."""
    kind = component.get("type")
    if kind == "RandomBlur" and "sinc_prob" not in component and _is_one_value(component.get("blur_sigma")):
        yield (
            "RandomBlur also draws kernels of other shapes, and sinc filters, on which blur_sigma has no effect. For "
            "one Gaussian blur use GaussianBlur with sigma. To keep the mixture, add sinc_prob: 0.1"
        )


def check_ema_decay(decay: float) -> None:
    """Refuse an EMA decay so small that it is probably a momentum (1 - decay)."""
    if 0 < decay < LEAST_EMA_DECAY:
        found(
            "wrong_unit",
            f"train.ema_decay: {decay:g} averages almost nothing: it is the share that the average keeps in a step. "
            f"If it is a momentum, write {1 - decay:g}",
        )


def check_units(options: Any, color: str, is_deep: Callable[[], bool] = lambda: False) -> None:
    """Refuse a number that is in another unit or has no effect, at any depth of plain options.

    Args:
        is_deep: Returns whether the images have more than 8 bits. A value below one 8-bit level is then plausible.
    """
    entries = options.items() if isinstance(options, Mapping) else enumerate(options if type(options) is list else ())
    kind = options.get("type") if isinstance(options, Mapping) else None
    has_bitrate = kind == "VideoCompression" and options.get("bitrate")
    if has_bitrate and options.get("crf_range") not in (None, DEFAULT_CRF, tuple(DEFAULT_CRF)):
        found("unapplied_option", "crf_range has no effect in VideoCompression, as bitrate replaces it. Remove one")
    for name, value in entries:
        check_units(value, color, is_deep)
        unit = _UNITS.get((str(kind), str(name)))
        largest = _largest(value)
        if unit is None or not 0 < largest < unit.least:
            continue
        if unit is _LEVELS and (color == "bands" or is_deep()):
            continue
        meant = largest * unit.factor
        found("wrong_unit", f"{name} of {kind} is in {unit.words}, so {largest:g} is tiny. Did you mean {meant:.10g}?")


def of_noise_alone(component: Mapping[str, Any]) -> dict[str, float]:
    """Return the arguments that limit a Noise to the kind that the user set: noise_range alone is Gaussian colour."""
    has_sigma = "noise_range" in component
    is_one_kind = has_sigma != ("poisson_scale_range" in component)
    if "gaussian_noise_prob" in component:
        is_one_kind = component["gaussian_noise_prob"] in (0, 1)
    if component.get("type") != "Noise" or not is_one_kind:
        return {}
    alone = {"gaussian_noise_prob": float(has_sigma), "gray_noise_prob": 0.0}
    return {name: value for name, value in alone.items() if name not in component}


def use_noise_alone(root: Node) -> None:
    """Put ``of_noise_alone`` into each Noise of a file, before its defaults are filled in."""
    for mark, component in list(_components(root, root.mark)):
        alone = of_noise_alone(component)
        if root.get("color") == "gray":  # all noise is grey there
            alone.pop("gray_noise_prob", None)
        for name, value in alone.items():
            component.put(name, value, mark)


def _gaussian_noise(sigma: Any) -> str:
    """Return the degradation for plain Gaussian noise of this standard deviation or this range, as YAML."""
    ends = list(sigma) if isinstance(sigma, list | tuple) else [sigma, sigma]
    if len(ends) != 2 or not all(isinstance(end, int | float) for end in ends):
        ends = [25, 25]
    if max(ends) < 1:  # given for values in [0, 1]
        ends = [255 * end for end in ends]
    return f"{{type: Noise, gaussian_noise_prob: 1, gray_noise_prob: 0, noise_range: [{ends[0]:g}, {ends[1]:g}]}}"


def advice_on_noise(stage: Mapping[str, Any]) -> str:
    """Return a hint, with a leading space, if a degradation is a wrong guess at Gaussian noise. Else return ''."""
    sigma = next((stage[key] for key in _SIGMA_OF_A_STAGE if key in stage), None)
    if stage.get("type") in _GAUSSIAN_NOISE or (stage.get("type") == "Noise" and sigma is not None):
        return f" Plain Gaussian noise is {_gaussian_noise(sigma)}, on a scale of 0 to 255."
    return ""


def advice_on_key(component: Mapping[str, Any], key: str, table_name: str) -> str:
    """Return a hint for an unknown key where the usual 'Did you mean' would mislead. Return '' for other keys."""
    if table_name == "DATASETS" and key in _SIDE_OF_LQ:
        return " Write gt_size, in pixels of GT: the side of the LQ crop times scale."
    if table_name == "DATASETS" and key in _SIGMA:
        return f" Write degradations: [{_gaussian_noise(component[key])}], on a scale of 0 to 255."
    return advice_on_noise(component) if key in _SIGMA_OF_A_STAGE else ""


def _is_one_value(ends: Any) -> bool:
    return isinstance(ends, list | tuple) and len(ends) == 2 and ends[0] == ends[1]


def _largest(value: Any) -> float:
    """Return the largest number of a range, or a single number; 0 for anything else."""
    values = value if isinstance(value, list | tuple) else [value]
    return max((each for each in values if isinstance(each, int | float)), default=0)


def _components(value: Any, mark: Mark) -> Iterator[tuple[Mark, Node]]:
    """Yield each mapping with a ``type``, at any depth."""
    if isinstance(value, Node):
        if "type" in value:
            yield mark, value
        for key, entry in value.items():
            yield from _components(entry, value.where(key))
    elif isinstance(value, list):
        for number, entry in enumerate(value):
            yield from _components(entry, entry.mark if isinstance(entry, Node) else mark.below(number))
