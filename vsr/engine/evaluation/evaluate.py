"""``evaluate`` measures the network and its baselines on a set, for validations and tests, and returns ``Results``.

A frame passes through these calls:

1. ``evaluate`` runs the network and its baselines on one set.
2. ``Method.validate_on`` loads the set for one of them, and passes the batches to the model's ``validate``.
3. ``restore_and_measure``, in ``vsr/models/validation/inference_parts.py``, lets the model restore each batch.
4. ``Meter.measure_frames`` rounds each frame, and calls ``measure`` of each metric.
"""

import time
from collections.abc import Callable, Sequence

from vsr.engine.evaluation.definitions import definitions
from vsr.engine.evaluation.frame_pictures import output_pictures, writing_in_thread
from vsr.engine.evaluation.methods import INPUT, Method, alone_of, baselines_of
from vsr.engine.evaluation.sets import LoadedSet
from vsr.engine.guards.stopping import StopRequest
from vsr.models.alone import describe_alone
from vsr.models.restoration import RestorationModel
from vsr.models.validation.inference_parts import OnFrame
from vsr.models.validation.measures import higher_is_better
from vsr.processes import dist
from vsr.reports.results import Results


def evaluate(
    method: Method,
    eval_set: LoadedSet,
    on_frame: OnFrame | None = None,
    *,
    stop: StopRequest | None = None,
    among: Sequence[LoadedSet] = (),
    with_alone: bool = True,
) -> Results | None:
    """Measure a method and its baselines on a set. Every process calls it, and gets the same results.

    Args:
        method: Usually the network, from ``network_of``.
        on_frame: Saves each frame that ``method`` restores.
        stop: If a process is asked to stop, the evaluation ends early and returns None.
        among: All sets that are measured together. The definitions of the metrics mention how these sets differ.
        with_alone: Whether to follow val.compare_alone.
    """
    model = method.model
    began = time.perf_counter()
    eval_set.progress.begin()
    records = method.validate_on(eval_set, on_frame, stop)
    seconds_of_all_processes = (time.perf_counter() - began) * dist.world_size()

    baselines = {}
    for name, baseline in baselines_of(model, eval_set).items():
        baselines[name] = baseline.validate_on(eval_set, stop=stop)
    alone = None
    if with_alone and model.options.val.compare_alone:
        alone = alone_of(model).validate_on(eval_set, stop=stop)
    if stop is not None and stop.asked():
        return None
    return Results(
        name=eval_set.name,
        records=records,
        baseline=baselines.pop(INPUT, None),
        beside=eval_set.baseline_kind,
        others=baselines,
        alone=alone,
        alone_means=describe_alone(model) if alone is not None else "",
        reference=eval_set.reference(model),
        definitions=definitions(model, among or [eval_set], legend=True),
        higher_is_better={name: higher_is_better(model.options, model.metrics, name) for name in model.metrics},
        seconds=seconds_of_all_processes / max(len(records), 1),
    )


def save_outputs(
    model: RestorationModel,
    eval_set: LoadedSet,
    writer_of: Callable[[str], OnFrame],
    *,
    stop: StopRequest | None = None,
) -> None:
    """Save the pictures of val.save_outputs and val.draw_memory; every process calls it.

    Each output takes another pass over the set, with the tiles, chunks and self-ensemble of the restored frames.

    Args:
        writer_of: Returns the function that saves the pictures of an output, given the name of their folder.
        stop: A process that is asked to stop skips the rest.
    """
    for name in model.options.val.save_outputs:
        saving = writing_in_thread(writer_of(f"{eval_set.name}_{name}"))
        with eval_set.batches(model, f"{eval_set.name}, {name}", stop=stop) as batches, saving as write:
            for key, picture in output_pictures(model, batches, name):
                write(key, picture)
        dist.wait_for_all()
    if model.options.val.draw_memory and dist.is_main():
        from vsr.engine.evaluation.memory_pictures import memory_pictures

        write = writer_of(f"{eval_set.name}_memory")
        for key, picture in memory_pictures(eval_set, model):
            write(key, picture)
