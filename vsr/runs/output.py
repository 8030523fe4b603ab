"""``Output`` is a fingerprint of a network: a few numbers that summarise its output on a fixed noise input.

Existing runs store these fingerprints, so never change the noise or how the numbers are computed.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field

Reading = Sequence[float]  # the fingerprint for one set of weights; see ``sketch`` in weights/noise_output.py
Shapes = Mapping[str, Sequence[int]]  # the shape of each network input by name; positional ones are '0', '1' ...

TRAINED = "output with the weights "  # the name of a reading is this prefix plus the hash of the weights
UNTRAINED = "output with noise for weights"

# Relative tolerances for rounding errors. float32 rounds to 1e-7, and a deep network to about 1e-6.
ROUNDING = 1e-4
OTHER_DEVICE = 1e-2


@dataclass(frozen=True, kw_only=True)
class Output:
    """The fingerprints of a network's output on the fixed noise.

    Args:
        readings: One fingerprint for each set of weights.
        device: The type of device that computed them, such as 'cuda'.
        made_by: A digest of vsr's code, and the version of PyTorch.
    """

    readings: Mapping[str, Reading]
    device: str
    inputs: Shapes = field(default_factory=dict)
    made_by: str = ""

    @property
    def is_trained(self) -> bool:
        return any(name.startswith(TRAINED) for name in self.readings)

    def differs_from(self, other: "Output") -> bool:
        """Return whether two networks give different outputs. If they share trained weights, only those count."""
        shared = self.readings.keys() & other.readings.keys() if self.inputs == other.inputs else set()
        deciding = {name for name in shared if name.startswith(TRAINED)} or shared
        tolerance = ROUNDING if self.device == other.device else OTHER_DEVICE
        return not all(agree(self.readings[name], other.readings[name], tolerance) for name in deciding)


def agree(one: Reading, other: Reading, tolerance: float = ROUNDING) -> bool:
    """Return whether two readings are equal within ``tolerance``, relative to the output's root mean square."""
    allowed = tolerance * max(one[0], other[0])
    return all(abs(first - second) <= allowed for first, second in zip(one, other, strict=True))
