"""Check, before the first stage trains, that each stage can load the weights of the one before it."""

import logging
from collections.abc import Mapping

from torch import nn

from vsr.config import Options
from vsr.config.findings import found, refusing
from vsr.processes import logs
from vsr.processes.errors import SharedError
from vsr.runs.folder import run_root
from vsr.runs.status import status_of
from vsr.utils.memory import on_meta
from vsr.weights.build import build_network
from vsr.weights.fill import compare, folded_to_grey
from vsr.weights.trained_with import PARTS_FROM

log = logging.getLogger(__name__)


def check_next_stage(earlier: Options, later: Options) -> None:
    """Name the tensors that a stage cannot take from the one before it.

    Raises:
        SharedError: The later stage would refuse the weights, as its path.strict_load_g asks.
    """
    if earlier.network_g == later.network_g:
        return
    before = without_weights(earlier.network_g.as_option())
    network = without_weights(later.network_g.as_option())
    if before is None or network is None:
        return
    mismatch = compare(network, folded_to_grey(network, before.state_dict())[0])
    if not mismatch.exists:
        return

    about = f"--all-stages: {later.name} starts from the weights of {earlier.name}"
    if later.path.strict_load_g or not mismatch.fitting:
        raise SharedError(
            f"{about}: {mismatch.report()} Give both stages the same network_g. If the later stage adds or changes "
            "parts on purpose, set its path.strict_load_g: false."
        )
    if not mismatch.is_next_stage():
        with refusing(later.accept, has_begun=bool(status_of(run_root(later)).step)):
            found("unfitting_weights", f"{about}, but {mismatch.report()} Give both stages the same network_g")
    elif mismatch.unlike:  # those that enlarge, for another scale
        log.info("%s, but not these, which have another shape: %s", about, ", ".join(mismatch.unlike))


def without_weights(option: Mapping[str, object]) -> nn.Module | None:
    """Build a network without its memory and its pretrained parts; None if that fails. Its stage then says why."""
    try:
        with logs.muted(logging.WARNING), on_meta():
            return build_network({key: value for key, value in option.items() if key not in PARTS_FROM})
    except Exception as error:  # the user's code may raise anything
        log.debug("could not build network_g without its memory: %r", error)
        return None
