"""The checks before the first step. Each only reads, and raises or logs; all processes call them in this order."""

import logging
from collections.abc import Callable, Mapping
from typing import Any

from vsr.config import Options
from vsr.config.doubtful import check_units
from vsr.config.dump import to_data
from vsr.config.findings import found
from vsr.config.traits import keys_that_decide
from vsr.data.overlap import shared_frames
from vsr.data.pairing.misnamed import warn_of_misnamed_truth
from vsr.data.pairing.noisy_truth import warn_of_noisy_truth
from vsr.data.pairing.own_lq import own_lq_warning
from vsr.data.pairing.report import check_pairs
from vsr.engine.evaluation.sets import LoadedSet
from vsr.engine.guards.sanity_checks import check_frozen, check_rates
from vsr.engine.guards.unreached import log_unreached
from vsr.models.restoration import RestorationModel
from vsr.models.support.criteria import check_parameters
from vsr.processes.transfer import on_rank_0
from vsr.registry import LOSSES, MODELS, NETWORKS

log = logging.getLogger(__name__)

Sets = Mapping[str, Any]  # the data sets that a run or a test reads, by their keys


def _units(options: Options, sets: Sets) -> None:
    of_steps = [options.network_g, options.train] if "train" in sets else []
    check_units(to_data([*of_steps, *(options.datasets[key] for key in sets)]), options.color)


def _ldl(options: Options, sets: Sets) -> None:
    """Raise ValueError for BasicSR's ldl_opt, which names a pixel loss that only its model classes weight."""
    loss = options.training.losses.get("ldl") if "train" in sets else None
    if loss and loss.type in LOSSES.table and options.model_type in MODELS.table and options.basicsr is None:
        raise ValueError(
            "train.ldl_opt: expected a loss that vsr has, got that of LDL, which a map of artifacts weights. To train "
            "without it, add --set train.ldl_opt=null; to run BasicSR's own model class, add --basicsr FOLDER."
        )


def _pairs(options: Options, sets: Sets) -> None:
    on_rank_0(lambda: check_pairs(sets))


def _own_lq(options: Options, sets: Sets) -> None:
    # The user's own network may be an autoencoder, and their model class may degrade the samples.
    if options.network_g.type in NETWORKS.table and options.model_type in MODELS.table:
        for key, dataset in sets.items():
            if text := own_lq_warning(options, key, options.datasets[key], dataset):
                found("identical_pairs", f"datasets.{key}: {text}")


def _truth(options: Options, sets: Sets) -> None:
    if "train" in sets:
        warn_of_noisy_truth(options, sets["train"])
        warn_of_misnamed_truth(options, sets["train"])


def _disjoint(options: Options, sets: Sets) -> None:
    """Raise ValueError if a measured set shares frames with the training."""
    for key, dataset in sets.items():
        shared = "train" in sets and key != "train" and shared_frames(sets["train"], dataset)
        if not shared:
            continue
        advice = "Put them into separate folders"
        if keys := [each.rpartition(".")[2] for each in keys_that_decide("files", options)]:
            advice += f", or select others in datasets.train by {', '.join(keys)}"
        raise ValueError(
            f"datasets.{key}: expected frames that datasets.train does not hold, but they share {shared}. {advice}."
        )


def _held_out(options: Options, sets: Sets) -> None:
    """Check that the sets with test_only are untouched: now, not after the training. Their data may be missing yet."""
    for key in [key for key, section in options.datasets.items() if section.test_only and "train" in sets]:
        try:
            test_set = LoadedSet(key, options).dataset
        except (ValueError, OSError) as error:
            log.info("%s. Training does not need datasets.%s, but `vsr test` will", str(error).rstrip("."), key)
            continue
        _disjoint(options, {"train": sets["train"], key: test_set})
        validated = [] if options.datasets[key].allow_val_overlap else [each for each in sets if each != "train"]
        for val_key in validated:
            if shared := shared_frames(sets[val_key], test_set):
                found(
                    "validated_test_set",
                    f"datasets.{key}: has test_only, but the run validates on its frames: it and datasets.{val_key} "
                    f"share {shared}. Validate on other frames, or set allow_val_overlap: true for datasets.{key}",
                )


OF_THE_DATA: tuple[Callable[[Options, Sets], None], ...] = (_units, _ldl, _disjoint, _held_out, _own_lq, _pairs, _truth)
OF_THE_START: tuple[Callable[[RestorationModel, int], None], ...] = (
    lambda model, _: check_parameters(model.criteria),
    lambda model, start: on_rank_0(lambda: check_frozen(model, start)),
    lambda model, _: log_unreached(model.options),
)


def check_sets(options: Options, sets: Sets) -> None:
    """Run the checks of the data."""
    for check in OF_THE_DATA:
        check(options, sets)


def check_steps(model: RestorationModel, start: int, *, is_longer: bool) -> None:
    """Run the checks of a model that is about to train after step ``start``; ``is_longer`` than its run was so far."""
    check_rates(model, start, is_new=is_longer)
    for check in OF_THE_START:
        check(model, start)
