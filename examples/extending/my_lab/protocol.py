"""The metrics and totals of a publication; choose it with ``val: {protocol: MyPaper}``."""

from typing import Any

from vsr.registry import PROTOCOLS


@PROTOCOLS.register
def MyPaper() -> dict[str, Any]:  # noqa: N802 (the name in option files)
    return {"totals": "frames", "metrics": {"psnr": {"type": "calculate_psnr", "crop_border": 4}}}
