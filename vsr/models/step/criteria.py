"""The loss terms of a step: compute those of train.losses, check them, and describe them for the log.

``compute_terms`` calls each loss on the outputs and the batch. ``Term`` and ``readings`` turn a logged value into its
unweighted value, its share of the total, or decibels. The losses themselves are in ``vsr/losses``.
"""

import contextlib
import logging
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, field
from typing import Any

import torch
from torch import Tensor, nn

from vsr.config import Options
from vsr.config.findings import found
from vsr.interfaces import Loss, with_defaults
from vsr.losses.routes import ALL, Route, reduce_target
from vsr.models.sample_checks import check_output

log = logging.getLogger(__name__)

NO_LOSSES = (
    "train.losses: expected at least one loss, because the samples have GT and the model class asks for these losses, "
    "got none. Add for example losses: {pixel: {type: CharbonnierLoss}}, or set own_objective = True in the class."
)


def compute_terms(
    name: str,
    criterion: nn.Module,
    route: Route,
    outputs: Mapping[str, Tensor],
    batch: Mapping[str, Any],
    network: nn.Module,
) -> dict[str, Tensor]:
    """Return the weighted terms of one loss, each summed over the outputs of its route.

    Args:
        name, criterion: A loss of train.losses; see ``vsr.interfaces.Loss`` for its three forms.
        batch: A prepared batch, with the target of this loss as ``gt``, if there is one.
    """
    option = f"train.losses.{name}"
    of_step = getattr(criterion, "of_step", None)
    terms: dict[str, Tensor] = {}
    for output_name in route.output_names(outputs, option):
        output = outputs[output_name]
        # GT is never reduced to the size of the restored images: that would hide a wrong scale.
        is_main_pair = output_name == "restored" and route.target == "gt"

        if of_step is not None:  # the loss reads all outputs and the batch, in any shapes
            fitting = dict(batch)
            if "gt" in batch and not is_main_pair:
                fitting["gt"] = reduce_target(batch["gt"], output)
            values = _named(name, of_step({**outputs, "restored": output}, fitting, network))
        elif is_main_pair:
            check_output(output, batch["gt"], type(network).__name__)
            values = terms_of_pair(name, criterion, output, batch["gt"])
        else:
            target = _fitting_target(output, batch["gt"], option, output_name, route.target)
            values = terms_of_pair(name, criterion, output, target)

        for term, value in values.items():
            terms[term] = terms[term] + value if term in terms else value
    return terms


def terms_of_pair(name: str, criterion: nn.Module, output: Tensor, target: Tensor) -> dict[str, Tensor]:
    """Return the terms of a loss that compares two tensors; by its method ``parts``, if it has one."""
    compare = getattr(criterion, "parts", None) or criterion
    return _named(name, compare(output, target))


def _named(name: str, result: Tensor | Mapping[str, Tensor]) -> dict[str, Tensor]:
    """Return the result of the loss ``name``, a tensor or a dict of tensors, as a dict by the names in the log."""
    if isinstance(result, Mapping):
        return {term_name(name, part): value for part, value in result.items()}
    return {name: result}


def _fitting_target(output: Any, target: Any, option: str, output_name: str, target_name: str) -> Tensor:
    """Return the target in the shape and type of the output; shapes are not broadcast."""
    for key, entry, value in (("output", output_name, output), ("target", target_name, target)):
        if not isinstance(value, Tensor):
            raise ValueError(f"{option}.{key}: expected a tensor as '{entry}', got {type(value).__name__}.")
    reduced = reduce_target(target.to(output.dtype), output)
    if reduced.shape != output.shape:
        raise ValueError(
            f"{option}: expected the output '{output_name}' in the shape of the target '{target_name}', "
            f"{tuple(target.shape)}, or with a smaller height and width, got {tuple(output.shape)}. "
            "Change output or target of the loss."
        )
    return reduced


def total_of(terms: Mapping[str, Tensor]) -> Tensor:
    """Return the sum of the terms. Raise ValueError if there are no terms, or if a term is not a scalar tensor."""
    if not terms:
        raise ValueError(
            "train.losses: expected at least one loss, got none, also from the method losses of the model class. "
            "Add one, or return a term there."
        )
    for name, term in terms.items():
        if not isinstance(term, Tensor):
            raise ValueError(
                f"train.losses.{name}: expected a tensor with a gradient as the loss, got {type(term).__name__}. "
                "Compute it with PyTorch's operations."
            )
        if term.dim():
            raise ValueError(f"train.losses.{name}: expected a scalar loss. Use reduction: mean.")
    return torch.stack(tuple(terms.values())).sum()


def any_compares_with_gt(criteria: Mapping[str, nn.Module], routes: Mapping[str, Route]) -> bool:
    """Return whether any loss is known to need GT. For a loss with ``of_step``, that is unknown until it runs."""
    return any(routes[name].target == "gt" and not hasattr(loss, "of_step") for name, loss in criteria.items())


@contextlib.contextmanager
def explaining_missing_entries(batch: Mapping[str, Any]) -> Iterator[None]:
    """Turn the KeyError for a missing 'gt' into a ValueError. Add a list of the batch's entries to other KeyErrors."""
    try:
        yield
    except KeyError as error:
        if error.args != ("gt",) or "gt" in batch:
            error.add_note(
                f"The batch has the entries {', '.join(batch)}. The option extra of a data set adds further ones, and "
                "so does label of a mix."
            )
            raise
        raise ValueError(
            "datasets.train.dataroot_gt: expected ground truth, which a loss or the model class reads, got none. "
            "Set it, or give each loss of train.losses another target, such as target: lq."
        ) from error


def check_targets(routes: Mapping[str, Route], entries: Collection[str], where: str) -> None:
    """Raise ValueError if a loss names a target that is not among the ``entries`` of the samples of ``where``."""
    for name, route in routes.items():
        if route.target != "gt" and route.target not in entries:
            raise ValueError(
                f"train.losses.{name}.target: expected an entry of the samples of {where} ({', '.join(entries)}), got "
                f"'{route.target}'. Let the data set read it (extra: {{{route.target}: FOLDER}}), or return it from "
                "your own data set."
            )


def adversarial_name(options: Options, criteria: Mapping[str, nn.Module]) -> str | None:
    """Return the name of the adversarial loss; None if there is none.

    Raises:
        ValueError: There are several adversarial losses, or a loss without network_d, or network_d without a loss.
    """
    names = [name for name, criterion in criteria.items() if with_defaults(criterion, Loss).adversarial]
    if len(names) > 1:
        raise ValueError(f"train.losses: expected one adversarial loss, got {', '.join(names)}. Choose one.")
    if names and options.network_d is None:
        raise ValueError(f"network_d: expected a discriminator for train.losses.{names[0]}, got none. Add it.")
    if not names and options.network_d is not None:
        raise ValueError(
            "train.losses: expected an adversarial loss for network_d, got none. Add gan: {type: GANLoss, ...}."
        )
    return names[0] if names else None


def check_routes(options: Options, routes: Mapping[str, Route], adversarial: str | None) -> None:
    """Raise ValueError if a loss names an output or a target that another option overrules."""
    if adversarial is not None and routes[adversarial] != Route():
        raise ValueError(
            f"train.losses.{adversarial}: expected no output or target for an adversarial loss, which judges the "
            "restored images. Remove them."
        )
    for name in options.training.teacher.losses if options.training.teacher else ():
        if name in routes and routes[name].target != "gt":
            raise ValueError(
                f"train.losses.{name}.target: expected none, as the teacher is the target of this loss, got "
                f"'{routes[name].target}'. Remove it, or remove {name} from train.teacher.losses."
            )


def check_parameters(criteria: Mapping[str, nn.Module]) -> None:
    """Refuse losses with trainable parameters: the optimiser has only those of network_g."""
    for name, criterion in criteria.items():
        count = sum(parameter.numel() for parameter in criterion.parameters() if parameter.requires_grad)
        if count:
            found(
                "untrained_loss",
                f"train.losses.{name}: its {count} parameters are not trained and not saved. To train them, move them "
                "into network_g and return them as an output; to keep them fixed, call requires_grad_(False)",
            )


def log_unused_outputs(
    output_names: Collection[str], criteria: Mapping[str, nn.Module], routes: Mapping[str, Route]
) -> None:
    """Log the outputs of the network that no loss compares."""
    if any(hasattr(criterion, "of_step") for criterion in criteria.values()):  # it may read all of them
        return
    compared = {"restored"}.union(*(route.outputs for route in routes.values()))
    unused = [name for name in output_names if name not in compared]
    if unused and ALL not in compared:
        log.info(
            "no loss compares these outputs of network_g: %s. A loss does with 'output: %s', or 'output: all'",
            ", ".join(unused),
            unused[0],
        )


@dataclass(frozen=True)
class Term:
    """Properties of a term returned by ``RestorationModel.losses``.

    Args:
        weight: The factor included in its value; None: unknown.
        values: Number of values over which it sums; 1: it is not a sum.
        decibels: Whether the unweighted value is a negative PSNR.
        without_gradient: Names of the terms that do not train the network. The steps keep this collection up to date.
    """

    weight: float | None = None
    values: int = 1
    decibels: bool = False
    without_gradient: Collection[str] = field(default=(), compare=False)


def describe_terms(
    criteria: Mapping[str, nn.Module], values: int, without_gradient: Collection[str] = ()
) -> dict[str, Term]:
    """Return the properties of each loss term, by the names of the terms in the log.

    Args:
        criteria: The losses by their names in train.losses. They are described by their attributes ``loss_weight``
            (with parts: ``part_weights``, by part), ``reduction`` and ``decibels``; without these, properties are
            unknown.
        values: Number of values in a batch's ground truth, over which a loss with reduction 'sum' sums.
        without_gradient: See ``Term``.
    """
    terms = {}
    for name, criterion in criteria.items():
        loss = with_defaults(criterion, Loss, loss_weight=None, part_weights=None)
        summed = loss.reduction == "sum"
        parts = loss.part_weights or {name: loss.loss_weight}
        for part, weight in parts.items():
            terms[term_name(name, part)] = Term(weight, values if summed else 1, loss.decibels, without_gradient)
    return terms


def term_name(loss: str, part: str) -> str:
    """Return the name of one part of a loss in the log."""
    return loss if part == loss else f"{loss}_{part}"


def readings(numbers: Mapping[str, float], terms: Mapping[str, Term]) -> dict[str, dict[str, float]]:
    """Return values derived from each loss term in ``numbers``, as {term: {kind: value}}. These are the kinds:

    ====== ================================================================================================
    raw    the unweighted value; missing if the weight is 0 or unknown
    share  share of the sum of the absolute values of all terms with a gradient (not a share of the gradient)
    mean   for a sum: raw divided by the number of values
    dB     for PSNRLoss, whose value is negative: the PSNR
    ====== ================================================================================================
    """
    known = {name: term for name, term in terms.items() if name in numbers}
    training = [name for name, term in known.items() if name not in term.without_gradient]
    whole = sum(abs(numbers[name]) for name in training)
    result: dict[str, dict[str, float]] = {}
    for name, term in known.items():
        reading = result[name] = {}
        if term.weight:
            raw = reading["raw"] = numbers[name] / term.weight
            if term.values > 1:
                reading["mean"] = raw / term.values
            if term.decibels:
                reading["dB"] = -raw
        if whole and name in training:
            reading["share"] = abs(numbers[name]) / whole
    return result
