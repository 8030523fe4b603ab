"""Test a model: restore and measure every test set of an option file, and write a report."""

import contextlib
import datetime
import logging
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path

import torch

from vsr import __version__
from vsr.config import Options
from vsr.data.pairing.report import warn_of_faulty_pairs
from vsr.engine.checkpoint import BEST_WEIGHTS
from vsr.engine.evaluate import EvaluationSet, evaluate, frame_writer
from vsr.engine.run_folder import ResultsFolder
from vsr.engine.stages import for_test, run_options
from vsr.media.images import read_image
from vsr.models.restoration import OnFrame, RestorationModel
from vsr.processes import dist, logs
from vsr.registry import MODELS
from vsr.reports.best import step_of
from vsr.reports.costs import cost_to_store
from vsr.reports.ema_lag import warn_of_lagging_average
from vsr.reports.file_names import frame_file
from vsr.reports.measured import write_about
from vsr.reports.origin import weights_digest
from vsr.reports.report import common_baseline, pick_examples, write_report
from vsr.reports.results import format_sets, write_csv, write_sets_csv
from vsr.reports.summary import Example, Results
from vsr.utils.devices import device_name
from vsr.utils.records import Record
from vsr.weights.find import local_path
from vsr.weights.published import TABLE

log = logging.getLogger(__name__)

SETS = "report.csv"  # totals of all sets, if there are several


def test(options: Options, *, named: bool | None = None) -> dict[str, list[Record]]:
    """Test on every section of ``datasets`` except ``train``; option files for training work as well.

    An option file with a section ``train`` tests its run, if that has weights: the best, or else the newest ones. Other
    files test path.pretrain_network_g.

    Args:
        options: A checked option file.
        named: Whether to test path.pretrain_network_g even if there is a run; None: unless the run started from it.

    Returns:
        The records of each set, by the key of its section.
    """
    keys = [key for key in options.datasets if key != "train"]
    if not keys:
        raise ValueError("datasets: expected a section to test on (test, test_2 or val ...), found none. Add one.")
    device = dist.init(options.dist.timeout)
    options = for_test(options, named=named)
    weights = str(local_path(str(options.path.pretrain_network_g)))
    with contextlib.closing(ResultsFolder(options)) as folder:
        model: RestorationModel = MODELS.build(
            {"type": options.model_type}, options=options, device=device, train=False
        )
        model.load_pretrained(weights)
        warn_of_other_pooling(options.network_g.type, Path(weights))
        test_sets = [EvaluationSet(key, options) for key in keys]
        for test_set in test_sets:
            model.check_sample(test_set.first_sample(model), f"datasets.{test_set.key}", train=False)
            test_set.check_memory(model)
        folder.start(options)  # the test can run now; until here the previous results stay in place
        logs.to_file(folder.root / "test.log")
        warn_of_faulty_pairs({part.key: part.dataset for part in test_sets})
        return _test(model, test_sets, weights, folder.root)


def _test(
    model: RestorationModel, test_sets: Sequence[EvaluationSet], weights: str, root: Path
) -> dict[str, list[Record]]:
    """Measure every set, and write its results to ``root`` before the next one starts."""
    options = model.options

    def save(part: EvaluationSet) -> OnFrame | None:
        return frame_writer(pictures_of(part, root), options.val.suffix) if saves(options) else None

    records, reports, data = {}, [], {}
    digest, step = weights_digest(model.inference_network.state_dict()), step_of(Path(weights))
    cost = cost_to_store(options.network_g.as_option(), model.network_g)
    for part, results in evaluate(model, test_sets, save):
        records[part.key] = list(results.records)
        log.info("\n%s", results.table())
        model.compare(results.name, results.totals, results.baselines)
        if dist.is_main():
            data[results.name] = part.fingerprint
            log.info("data of %s: %s", results.name, part.fingerprint)
            write_table(root / f"{results.name}.csv", results, part.fingerprint)
            examples = examples_of(part, model, results, pictures_of(part, root))
            reports.append(replace(results, examples=examples, origin=part.origin(model, digest)))
            write_about(
                root, reports, device=device_name(model.device), step=step, checkpoint=Path(weights).name, cost=cost
            )
    if step is not None and options.val.weights == "ema" and options.path.param_key_g != "params":
        decay = run_options(Path(weights).absolute().parent.parent).get("train.ema_decay", 0)
        warn_of_lagging_average(float(decay), step, "this test has measured")
    if dist.is_main():
        write_totals(root / SETS, reports)
        write_report(root / "report.html", title=options.name, facts=facts(model, weights, reports, data), sets=reports)
        write_more(model, test_sets, root)
        if saves(options):
            log.info("pictures: %s", root / "visualization")
        log.info("report: %s", root / "report.html")
    dist.wait_for_all()  # rank 0 needs minutes for the fingerprint of large sets
    return records


def write_table(path: Path, results: Results, data: str | None) -> None:
    """Write the values of every frame of a set; ``data`` is the fingerprint of its files."""
    write_csv(
        path, results.records, results.baseline, beside=results.beside, fingerprint=data, reference=results.reference
    )


def write_totals(path: Path, sets: Sequence[Results]) -> None:
    """Log and write one table of the totals of several sets; nothing for a single set."""
    rows = [results.row for results in sets]
    if len(sets) > 1 and any(row.restored for row in rows):
        beside = common_baseline(sets)
        log.info("\n%s", format_sets(rows, sets[0].definitions, beside))
        write_sets_csv(path, rows, beside)


def write_more(model: RestorationModel, test_sets: Sequence[EvaluationSet], root: Path) -> None:
    """Let the model class write additional results; a failure is logged and does not stop the test."""
    try:
        for part in test_sets:
            model.write_results(root, part.name, part.dataset)
    except Exception as error:  # disk errors, and errors in the user's own classes
        name = type(model).__name__
        log.warning("%s: could not write results of %s: %s; the test continues", root, name, error)


def warn_of_other_pooling(network: str, weights: Path) -> None:
    """Warn if the weights belong to a network with local pooling, such as NAFNetLocal, but NAFNet is tested.

    The two have the same tensors, so nothing else shows the mistake. On GoPro, whose images are larger than the
    training crops, plain NAFNet is 0.6 dB worse.
    """
    trained = next((entry.measured_as for entry in TABLE.values() if Path(entry.file).name == weights.name), "")
    trained = run_options(weights.parent.parent).get("network_g.type", trained)
    if trained == f"{network}Local":
        log.warning(
            "network_g.type: %s was trained or published as %s, but is tested as %s, which averages over whole images: "
            "expect lower values on images larger than the training crops. Set network_g.type: %s",
            weights, trained, network, trained,
        )  # fmt: skip


def saves(options: Options) -> bool:
    """Return whether to save restored frames: yes, unless val.save_img is false."""
    return options.val.save_img is not False


def pictures_of(part: EvaluationSet, root: Path) -> Path:
    """Return the folder of a set's restored frames."""
    return root / "visualization" / part.name


def examples_of(part: EvaluationSet, model: RestorationModel, results: Results, pictures: Path) -> list[Example]:
    """Return the pictures of a set's best, median and worst frame by the first metric.

    Saved frames are read back; frames that were not saved, which is rare, are restored again.
    """
    values = {record.key: record.metrics for record in results.records}
    examples = []
    first = next(iter(results.definitions), None)
    for label, key in pick_examples(results.records, first, results.higher_is_better[first]) if first else []:
        saved = frame_file(pictures, model.options.val.suffix, key)
        restored = read_image(saved, most_bits=16) if saved.is_file() else None
        before, after, target = part.pictures(model, key, restored)
        examples.append(Example(label=label, key=key, metrics=values[key], before=before, after=after, target=target))
    return examples


def facts(
    model: RestorationModel, weights: str, sets: Sequence[Results], data: Mapping[str, str | None]
) -> dict[str, str]:
    """Return the facts at the top of the report."""
    device = device_name(model.device)
    seconds = [f"{results.name}: {results.seconds:.3f} s per frame (restored, measured, saved)" for results in sets]
    origin = sets[0].origin
    return {
        "Network": model.options.network_g.type,
        "Parameters": f"{sum(p.numel() for p in model.network_g.parameters()):,}",
        "Checkpoint": weights + (", chosen by validation while training" if Path(weights).name == BEST_WEIGHTS else ""),
        **({"Digest of the weights": origin.weights} if origin else {}),
        **({"Inference": origin.method} if origin and origin.method else {}),
        "Scale": f"x{model.options.scale}",
        "Device": f"{device}, {dist.world_size()} process{'es' if dist.world_size() > 1 else ''}",
        "Time": ", ".join(seconds),
        "Data": ", ".join(f"{name}: {found}" for name, found in data.items()),
        "Versions": f"vsr {__version__}, torch {torch.__version__}",
        "Date": datetime.datetime.now().strftime("%Y-%m-%d %H:%M"),
    }
