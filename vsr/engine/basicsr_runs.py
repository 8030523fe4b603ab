"""Continue a run that BasicSR, NAFNet or EDVR's code of 2019 has begun: load its state, and the weights of that step.

Such a state holds the step, and lists of optimisers and schedulers. The weights are in ``models/net_g_STEP.pth``; in
2019 they were in ``models/STEP_G.pth``, with other names of the parameters.
"""

import logging
import math
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

from torch import Tensor, nn

from vsr.engine.run_folder import LAST_STEP_OF_BASICSR, RunFolder
from vsr.engine.states import traces
from vsr.models.restoration import RestorationModel
from vsr.runs.folder import by_step, root_of
from vsr.runs.weights.load import read_weights
from vsr.utils.files import same_file
from vsr.utils.names import MODELS, STATES_OF_2019, weights_name, weights_name_of_2019
from vsr.weights.files import read_file
from vsr.weights.fill import in_own_names
from vsr.weights.key_maps import red_first

log = logging.getLogger(__name__)

# BasicSR's video models give parameters with these names a group of their own; the last is for ft_tsa_only of 2019.
_SECOND_GROUPS = ("spynet", "dcn", "fusion")


def choose_state(folder: RunFolder, named: str | None) -> Path | None:
    """Return the state of BasicSR, if any, for a run that has none of vsr yet. Call on rank 0 alone.

    Args:
        folder: The folder of the run. Its ``resumed_from`` is set.
        named: path.resume_state.

    Raises:
        ValueError: The folder has later states than the named one, or those of another run.
    """
    newest = _newest(folder)
    if named is None:
        chosen = newest
    else:
        chosen = Path(named) if Path(named).is_file() and _is_of_basicsr(_content(Path(named))) else None
    if chosen is None:
        return None
    is_inside = newest is not None and same_file(chosen, newest)
    if traces(folder) and not is_inside:
        raise ValueError(
            f"path.resume_state: expected the newest state in {folder.states}, or none, got {named}. Remove the option "
            "to continue that run, or set another name to start a run from this state. Nothing was changed."
        )
    has_vsrs_names = is_inside and bool(by_step(folder.states))  # vsr's file names do not collide with those of 2019
    last_step = int(chosen.stem) if has_vsrs_names else 0
    folder.resumed_from = [{"path": named or str(chosen), "sha256": None, LAST_STEP_OF_BASICSR: last_step}]
    return chosen


def _newest(folder: RunFolder) -> Path | None:
    """Return the newest readable state in a run folder, if it is BasicSR's."""
    states = by_step(folder.states) or by_step(folder.root / STATES_OF_2019)
    for _, path in sorted(states.items(), reverse=True):
        content = _content(path)
        if content is not None:
            return path if _is_of_basicsr(content) else None
        log.warning("%s: skipped: it is damaged", path)
    return None


def _content(path: Path) -> Any:
    """Return the content of a state; None if it is damaged."""
    try:
        return read_file(path)
    except ValueError:
        return None


def _is_of_basicsr(content: Any) -> bool:
    return isinstance(content, Mapping) and {"iter", "optimizers", "schedulers"} <= content.keys()


def read_state(path: Path, samples_per_step: int) -> dict[str, Any]:
    """Read a BasicSR state into a dict like vsr's own, with ``step``, ``draw``, and the original under 'basicsr'."""
    content = read_file(path)
    step = int(content["iter"])
    return {"step": step, "draw": step * samples_per_step, "basicsr": content}


def load_state(model: RestorationModel, content: Mapping[str, Any], path: Path) -> None:
    """Load a state of BasicSR and the weights of its step into a model.

    Raises:
        FileNotFoundError: The weights are missing.
        ValueError: The state belongs to other networks or optimisers.
    """
    step = int(content["iter"])
    models = root_of(path) / MODELS
    optimizers = content["optimizers"]
    file = _weights_file(models, "g", step)
    # NAFNet trains on stereo pairs in BGR, vsr in RGB. A fork's own classes keep their order.
    is_bgr = model.of_pairs and "intro.weight" in model.network_g.state_dict()
    state = model.state_dict()
    trained = read_weights(file, averaged=False, bgr=is_bgr)
    state["network_g"] = in_own_names(trained, str(file), state["network_g"].keys())
    state["network_ema"] = read_weights(file, bgr=is_bgr) if "params_ema" in read_file(file) else None
    if not getattr(model, "has_own_optimizer", False):
        state["optimizer"] = _with_names(optimizers[0], model.network_g, state["network_g"], path)
    if is_bgr:
        _turn_moments(state["optimizer"])
    if model.adversary and len(optimizers) > 1:
        weights = read_weights(_weights_file(models, "d", step), averaged=False)
        optimizer = _with_names(optimizers[1], model.adversary.network, weights, path)
        state["adversary"] |= {"network": weights, "optimizer": optimizer}
    elif model.adversary:
        state["adversary"] = None
    model.load_state_dict(state, path)
    if load_the_rest := getattr(model, "load_basicsr_state", None):  # a fork's model class may have further state
        load_the_rest(optimizers, models, step)
    else:
        _compare_rate(model, optimizers[0], step)


def _weights_file(models: Path, letter: str, step: int) -> Path:
    path = models / weights_name(step, letter)
    of_2019 = models / weights_name_of_2019(step, letter)
    if not path.is_file() and not of_2019.is_file():
        raise FileNotFoundError(
            f"{path}: expected the weights that belong to BasicSR's state of step {step}, found no such file, nor "
            f"{of_2019.name} as the code of 2019 names it. Restore it, or move that state elsewhere to continue from "
            "an earlier one. To start a new run from weights that are elsewhere, name them in path.pretrain_network_g "
            "instead of the state."
        )
    return path if path.is_file() else of_2019


def _with_names(
    optimizer: Mapping[str, Any], network: nn.Module, weights: Mapping[str, Tensor], path: Path
) -> dict[str, Any]:
    """Return the state of one of BasicSR's optimisers with the names of its parameters, for ``load_by_name``."""
    groups = [group["params"] for group in optimizer["param_groups"]]
    # Early versions of PyTorch numbered the parameters by their addresses.
    moments = [optimizer["state"].get(number) for group in groups for number in group]
    parameters = dict(network.named_parameters())
    names = [name for name in weights if name in parameters]  # the checkpoint has the order of BasicSR's class
    trained = [name for name in names if parameters[name].requires_grad]
    sizes = list(map(len, groups))
    for order in (*_orders(names, sizes), *_orders(trained, sizes)):
        if len(order) == len(moments) and all(map(_fits, moments, (parameters[name] for name in order))):
            return {"state": dict(enumerate(moments)), "param_groups": [], "names": order}
    raise ValueError(
        f"{path}: expected an optimiser of BasicSR for the {len(parameters)} parameters of {type(network).__name__}, "
        f"got one for {len(moments)} others in {len(groups)} groups. Use the option file of that run, with --basicsr "
        "for a fork; or start a run of another name from its weights, with path.pretrain_network_g."
    )


def _orders(names: Sequence[str], sizes: Sequence[int]) -> Iterator[list[str]]:
    """Yield the orders in which BasicSR's models put parameters into groups of these sizes."""
    if len(sizes) == 1:
        yield list(names)
    for part in _SECOND_GROUPS if len(sizes) == 2 else ():
        if sum(part in name for name in names) == sizes[1]:
            yield sorted(names, key=lambda name: part in name)


def _fits(moments: Mapping[str, Any] | None, parameter: Tensor) -> bool:
    tensors = [value for value in (moments or {}).values() if isinstance(value, Tensor) and value.dim()]
    return all(tensor.shape == parameter.shape for tensor in tensors)


def _turn_moments(optimizer: Mapping[str, Any]) -> None:
    """Convert the moments of an optimiser from BGR to RGB, like the weights."""
    by_name = {name: optimizer["state"][i] for i, name in enumerate(optimizer["names"]) if optimizer["state"][i]}
    for kind in by_name["intro.weight"].keys() - {"step"}:
        turned = red_first({name: moments[kind] for name, moments in by_name.items()})
        for name, moments in by_name.items():
            moments[kind] = turned[name]


def _compare_rate(model: RestorationModel, optimizer: Mapping[str, Any], step: int) -> None:
    rates = [float(group["lr"]) for group in optimizer["param_groups"]]
    saved = rates[0] or rates[-1]  # the code of 2019 freezes the first group by a rate of 0
    if not math.isclose(saved, model.rate(step), rel_tol=1e-3):
        log.warning(
            "BasicSR's learning rate in step %d was %.6g, but the options give %.6g; the run follows the options",
            step, saved, model.rate(step),
        )  # fmt: skip
