"""Check the arguments of data sets, degradations and augmentations. The checks of the data are in ``inspect/``."""

from collections.abc import Sequence

# Entries that vsr itself puts into samples and batches.
RESERVED = ("lq", "gt", "key", "frames", "interval", "flow", "lq_sharp", "disparity", "real", "replaced")


def check_range(
    name: str,
    given: Sequence[float],
    *,
    above: float | None = None,
    least: float | None = None,
    most: float | None = None,
) -> tuple[float, float]:
    """Return (low, high); raise ValueError unless these are two numbers in order and within the limits."""
    if len(given) != 2 or not given[0] <= given[1]:
        raise ValueError(f"{name}: expected [min, max], got {list(given)}.")
    if above is not None and not given[0] > above:
        raise ValueError(f"{name}: expected more than {above}, got {given[0]}.")
    if least is not None and not given[0] >= least:
        raise ValueError(f"{name}: expected {least} or more, got {given[0]}.")
    if most is not None and not given[1] <= most:
        raise ValueError(f"{name}: expected {most} or less, got {given[1]}.")
    return given[0], given[1]


def check_at_least(least: int, **values: int) -> None:
    """Raise ValueError for the first of these arguments that is below ``least``."""
    for name, value in values.items():
        if value < least:
            raise ValueError(f"{name}: expected {least} or more, got {value}.")


def check_prob(value: float, name: str = "prob") -> float:
    if not 0 <= value <= 1:
        raise ValueError(f"{name}: expected a probability, 0 to 1, got {value}.")
    return value


def check_shares(name: str, shares: Sequence[float], count: int, of: str) -> None:
    if len(shares) != count or min(shares, default=-1) < 0 or sum(shares) <= 0:
        raise ValueError(f"{name}: expected {count} shares of 0 or more ({of}), got {list(shares)}.")


def check_extra_name(name: str | None) -> str | None:
    """Return the name of an extra sample entry. Raise ValueError if it is reserved or not a Python identifier."""
    if name is not None and (not str(name).isidentifier() or name in RESERVED):
        advice = "Choose another name, such as mask or sigma."
        if name == "flow":
            advice = (
                "For the flow between frames set dataroot_flow; give another flow a name of its own, and state it in "
                "flow_inputs of the network."
            )
        raise ValueError(
            f"extra: expected the name of an argument of the network, other than {', '.join(RESERVED)}, got '{name}'. "
            f"{advice}"
        )
    return name


def check_odd(name: str, value: int) -> None:
    if value < 1 or value % 2 == 0:
        raise ValueError(f"{name}: expected an odd number of 1 or more, got {value}.")


def check_roots(dataroot_gt: object, dataroot_lq: object, scale: int) -> None:
    """Raise ValueError unless the roots determine the source of GT and LQ."""
    if dataroot_gt is None and dataroot_lq is None:
        raise ValueError("dataroot_gt: expected this or dataroot_lq, got neither. Set the folder of the data.")
    if dataroot_lq is None and scale == 1:
        raise ValueError(
            "dataroot_lq: expected a folder at scale 1, got none. LQ is only made from GT if it is smaller."
        )


def check_seed(seed: int) -> int:
    check_at_least(0, seed=seed)
    return seed
