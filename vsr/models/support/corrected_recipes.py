"""Let a run continue with the settings that it began with, where a later version has corrected its recipe."""

import logging
from collections.abc import Callable, Mapping
from dataclasses import KW_ONLY, dataclass, replace
from typing import Any, Literal

from vsr.config import Options
from vsr.config.dump import stored_options, to_data
from vsr.config.former_defaults import PER_SAMPLE, SPLIT_SCENES, scene_rule
from vsr.config.schema import Component
from vsr.registry import NETWORKS

log = logging.getLogger(__name__)

NET_D = "degradation_learning_network"
NET_D_FACTOR = 1 / 16  # on the learning rate of FMA-Net's Net^D in stage 2; earlier recipes had 1
BORDER = "val.metrics.psnr.crop_border"
FORMER_BORDER = 4  # pixels that earlier recipes of FMA-Net's stage 1 ignored in validation; its authors ignore none


@dataclass(frozen=True)
class Correction:
    """An option that has a corrected value now. Runs and sweeps that have begun with the former value keep that.

    Args:
        value_in: Returns the value in some options; None if the correction does not concern them.
        undo: Returns the options with the former value.
        of_clips: It decides the clips of a few data sets, which log it themselves. --force does not change it.
    """

    key: str
    _: KW_ONLY
    former: int | bool | str
    corrected: int | bool | str
    value_in: Callable[[Options | Mapping[str, Any]], int | bool | str | None]
    undo: Callable[[Options], Options]
    of_clips: bool = False

    def describe(self, begun: str) -> str:
        """Return the warning for a 'run' or a 'sweep' that keeps the former value."""
        former = str(self.former).lower()
        corrected = str(self.corrected).lower()
        return f"{self.key}: stays {former}, as when the {begun} began; new {begun}s use {corrected}, as the authors do"


def keep_as_begun(
    options: Options, state: Mapping[str, Any] | None, *, force: bool = False, of_sweep: bool = False
) -> Options:
    """Return the options with which a run continues.

    Args:
        options: The options from the option file, which may be a corrected recipe, or a file whose translation was
            corrected.
        state: The training state that the run resumes from; None for a new run.
        force: Continue with the corrected settings.
        of_sweep: A sweep has started the run, and has decided about ``CORRECTIONS`` for all its runs.
    """
    if state is None:
        return options
    stored = stored_options(state)
    if not stored.get("train"):
        return options
    for correction in () if of_sweep else CORRECTIONS:
        if correction.of_clips or not force:
            options = _keep_former(options, stored, correction)
    if force:
        return options
    _warn_of_subclass_of_nafssr(options, stored)
    options = _keep_rate_of_net_d(options, stored)
    return _keep_sharpened_real_images(options, stored)


def _keep_rate_of_net_d(options: Options, stored: Mapping[str, Any]) -> Options:
    factor_before = (stored["train"].get("lr_mul") or {}).get(NET_D)
    if factor_before != 1 or options.training.lr_mul.get(NET_D) != NET_D_FACTOR:
        return options
    log.warning(
        "train.lr_mul.%s: stays 1, as when the run began; new runs use %g, as FMA-Net's authors do. --force changes it",
        NET_D,
        NET_D_FACTOR,
    )
    return replace(options, train=replace(options.training, lr_mul={**options.training.lr_mul, NET_D: 1.0}))


def border_of_stage_1(options: Options | Mapping[str, Any]) -> int | None:
    """Return the border that the PSNR ignores in FMA-Net's stage 1; None for other options."""
    data = to_data(options)
    # The stage is found by its loss, because the model class and the network may be subclasses with any names.
    losses = (data.get("train") or {}).get("losses") or {}
    if "recon" not in losses or (data.get("network_g") or {}).get("stage") != 1:
        return None
    metrics = (data.get("val") or {}).get("metrics") or {}
    border: int | None = (metrics.get("psnr") or {}).get("crop_border")
    return border


def with_former_border(options: Options) -> Options:
    """Return the options of FMA-Net's stage 1 with the border of earlier recipes."""
    psnr = options.val.metrics["psnr"]
    metric = replace(psnr.metric, args={**psnr.metric.args, "crop_border": FORMER_BORDER})
    metrics = {**options.val.metrics, "psnr": replace(psnr, metric=metric)}
    return replace(options, val=replace(options.val, metrics=metrics))


def _draws_per_sample(options: Options | Mapping[str, Any]) -> bool | None:
    """Return how NAFSSR draws its drop path; None if it has none, and for other networks."""
    network = to_data(options).get("network_g") or {}
    return network.get(PER_SAMPLE) if network.get("drop_path_rate") else None


def _with_draws_per_sample(options: Options) -> Options:
    network = options.network_g
    return replace(options, network_g=replace(network, args={**network.args, PER_SAMPLE: True}))


def _warn_of_subclass_of_nafssr(options: Options, stored: Mapping[str, Any]) -> None:
    """Warn that the draws of a user's subclass change. vsr cannot keep them: its constructor may lack the argument."""
    network = options.network_g
    began_earlier = scene_rule(stored) != "auto"  # the default of the version that has corrected the draws
    if not began_earlier or not network.args.get("drop_path_rate") or PER_SAMPLE in network.args:
        return
    bases = getattr(NETWORKS.get(network.type), "__mro__", ())
    if any(base.__module__ == "vsr.archs.nafssr" for base in bases):
        log.warning(
            "network_g: %s drew its drop path for each sample when the run began, and draws it once a batch now. To "
            "continue as it began, let its constructor pass %s=True", network.type, PER_SAMPLE,
        )  # fmt: skip


def _of_scenes(former: Literal["always", "never"]) -> Correction:
    return Correction(
        SPLIT_SCENES,
        former=former,
        corrected="auto",
        value_in=lambda options: scene_rule(to_data(options)),
        undo=lambda options: replace(options, split_scenes=former),
        of_clips=True,
    )


CORRECTIONS = (
    # The former border has selected the best weights so far, and stage 2 may have started from them.
    Correction(BORDER, former=FORMER_BORDER, corrected=0, value_in=border_of_stage_1, undo=with_former_border),
    Correction(
        f"network_g.{PER_SAMPLE}", former=True, corrected=False, value_in=_draws_per_sample, undo=_with_draws_per_sample
    ),
    # In this order: 0.3.0 has checked and measured the older runs of a sweep by its own rule.
    _of_scenes("always"),
    _of_scenes("never"),
)


def _keep_former(options: Options, stored: Mapping[str, Any], correction: Correction) -> Options:
    if correction.value_in(stored) != correction.former or correction.value_in(options) != correction.corrected:
        return options
    if not correction.of_clips:
        log.warning("%s. --force changes it", correction.describe("run"))
    return correction.undo(options)


def _keep_sharpened_real_images(options: Options, stored: Mapping[str, Any]) -> Options:
    """Undo the change from USM of GT for all losses to SharpenGT, which spares the discriminator's real images."""
    augments = options.training.batch_augment
    augments_before = stored["train"].get("batch_augment") or []
    stages_before = stored.get("datasets", {}).get("train", {}).get("degradations") or [{}]
    was_sharpened = stages_before[0].get("type") == "USM" and stages_before[0].get("gt") is True
    had_sharpen_gt = any(augment["type"] == "SharpenGT" for augment in augments_before)
    has_sharpen_gt = bool(augments) and augments[-1].type == "SharpenGT"
    if not was_sharpened or had_sharpen_gt or not has_sharpen_gt:
        return options
    log.warning(
        "train.batch_augment: the discriminator's real images stay sharpened, as when the run began; new runs use "
        "SharpenGT, which leaves them as they are. --force changes it"
    )
    section = options.datasets["train"]
    usm = Component(type="USM", args={key: value for key, value in stages_before[0].items() if key != "type"})
    later_stages = [stage for stage in section.degradations if stage.type != "USM"]
    datasets = {**options.datasets, "train": replace(section, degradations=[usm, *later_stages])}
    return replace(options, datasets=datasets, train=replace(options.training, batch_augment=augments[:-1]))
