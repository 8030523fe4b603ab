"""Interpret the logged values of loss terms: unweighted value, share of the total, mean per value, dB."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field

from torch import nn

from vsr.interfaces import Loss, with_defaults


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
    """Return further readings of the terms that have a value in ``numbers``, by term and kind.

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
