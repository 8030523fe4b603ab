"""Expand ``val.protocol``, which names the metrics and totals of a publication."""

import vsr.registry
from vsr.config.dialects.renames import mapping
from vsr.config.reader import Node


def expand_protocol(root: Node) -> None:
    """Replace ``val.protocol`` by its metrics and totals; the settings of the file take precedence.

    The key is removed: otherwise the saved options would restore a metric that the file removes. Unknown names stay.
    """
    val = root.get("val")
    own = val.get("metrics") if isinstance(val, Node) else None
    known = isinstance(val, Node) and val.get("protocol") in vsr.registry.PROTOCOLS.names()
    if not isinstance(val, Node) or not known or not isinstance(own, Node | None):
        return
    name, mark = val.take("protocol")
    protocol = vsr.registry.PROTOCOLS.get(name)()
    metrics = Node(own.mark if own is not None else mark)
    for key, metric in protocol["metrics"].items():
        metrics.put(key, mapping(mark, **metric), mark)
    for key, metric in (own or {}).items():
        assert own is not None
        if isinstance(metric, Node) and "type" not in metric and key in metrics:  # only some arguments differ
            for argument, value in metric.items():
                metrics[key].put(argument, value, metric.where(argument))
        else:
            metrics.put(key, metric, own.where(key))
    val.put("metrics", metrics, val.where("metrics"))
    if "totals" not in val:
        val.put("totals", protocol["totals"], mark)
