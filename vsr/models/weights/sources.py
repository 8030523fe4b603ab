"""An entry of the table of published weights, and the kinds of its sources."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Url:
    address: str

    def __str__(self) -> str:
        return self.address


@dataclass(frozen=True)
class Page:
    """A folder or an archive that needs a browser."""

    address: str

    def __str__(self) -> str:
        return f"{self.address}, by hand"


@dataclass(frozen=True)
class Wheel:
    """A file inside a Python package, which pip or uv downloads from the configured index; nothing is installed."""

    package: str  # name==version
    member: str

    def __str__(self) -> str:
        return f"the package {self.package}, its file {self.member}"


@dataclass(frozen=True)
class Part:
    """The tensors of another entry whose names start with ``prefix``, except those in ``without``."""

    name: str
    prefix: str
    without: tuple[str, ...] = ()

    def __str__(self) -> str:
        return f"the part {self.prefix}* of {self.name}"


@dataclass(frozen=True)
class Weights:
    """A published file.

    Args:
        network: Type of the network.
        file: Name of the file in the target folder.
        source: Where to download it.
        digest: Its SHA-256, or the first eight digits, which many publishers put into the file name;
            '': unknown.
        size: In bytes; 0: unknown.
        licence: Of the package or repository that publishes it.
        what: Task and training data.
        measured_as: Type of the network with which the published values were measured, if different.
        purpose: The material that it is for, such as 'real video'.
    """

    network: str
    file: str
    source: Url | Page | Wheel | Part
    digest: str
    size: int
    licence: str
    what: str
    measured_as: str = ""
    purpose: str = ""
