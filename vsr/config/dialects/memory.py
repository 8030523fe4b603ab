"""Translate ``train.mode`` of networks with a memory to ``train.freeze``.

freeze: only the memory is trained; all other parameters keep the weights of path.pretrain_network_g. scratch: all
parameters are trained; a checkpoint is optional. Both set path.strict_load_g: false: parameters that are missing in the
checkpoint are initialised randomly, and logged. An override with scratch or null removes the freezing of the file.
"""

from vsr.config.base import put
from vsr.config.reader import Node, mapping, show


def translate_mode(root: Node, problems: list[str], *, over: Node | None) -> None:
    """Translate ``train.mode`` of a file, or of an override that is merged into the file ``over``.

    With freeze, ``train.freeze: {until: N}`` is the first step that trains all parameters.
    """
    train = root.section("train")
    if "mode" not in train:
        return
    mode, mark = train.take("mode")
    if mode in ("scratch", None) and "freeze" not in train and over and "pretrained" in over.section("train", "freeze"):
        train.put("freeze", None, mark)  # remove the freezing by the mode of the file
    if mode is None:
        return
    if mode not in ("freeze", "scratch"):
        problems.append(f"{mark}: expected freeze or scratch, got {show(mode)}. Or write train.freeze.")
        return
    if mode == "freeze":
        phase = train.get("freeze")
        others = [key for key in ("tsa_iter", "fix_flow") if train.get(key)]
        if isinstance(phase, Node) and set(phase) - {"until"}:
            others.append("freeze")
        if others:
            problems.append(f"{mark}: expected either this or {others[0]}, got both. Keep one; freeze may have until.")
            return
        train.put("freeze", phase if isinstance(phase, Node) else mapping(mark), mark)
        for key, value in (("except", ["memory"]), ("pretrained", True)):
            put(root, ["train", "freeze", key], value, mark, problems)
    if not any("strict_load_g" in layer.section("path") for layer in (root, over or root)):
        put(root, ["path", "strict_load_g"], False, mark, problems)
