"""val.batch_size restores several samples at once, and changes no record."""

import pytest
import torch
from kit import write_frames
from prediction_sets import write_humaneva

import vsr
from vsr.engine.evaluation.evaluate import evaluate
from vsr.engine.evaluation.methods import network_of
from vsr.engine.evaluation.sets import LoadedSet
from vsr.models.validation.inference_parts import in_batches


def measured(file, overrides, size):
    """Return the values of the network and of the baselines, and the size of each batch that the model restores."""
    options = vsr.load_options(file, overrides | {"val.batch_size": size})
    model = vsr.build_model(options, torch.device("cpu"), train=False)
    sizes = []
    restore = model.restore
    model.restore = lambda batch: sizes.append(len(batch["key"])) or restore(batch)
    results = evaluate(network_of(model), LoadedSet("val", options))
    passes = [results.records, results.baseline, *results.others.values()]
    values = [(record.key, name, value) for each in passes for record in each for name, value in record.metrics.items()]
    return values, sizes


def assert_same(file, overrides, size, expected_sizes):
    alone, _ = measured(file, overrides, 1)
    together, sizes = measured(file, overrides, size)
    assert [entry[:2] for entry in together] == [entry[:2] for entry in alone]
    assert [entry[2] for entry in together] == pytest.approx([entry[2] for entry in alone], rel=1e-4)
    assert sizes == expected_sizes


def test_windows_of_another_size_begin_a_new_batch(tiny, clips):
    write_frames(clips / "val/e", 3, (32, 32), seed=5)
    assert_same(tiny, {}, 4, [4, 4, 1, 3])


@pytest.mark.parametrize(
    "overrides",
    [
        {"prediction.test_type": "opticalflow", "network_g.num_out_ch": 2},
        {
            "datasets.val.frames_ahead": 2,
            "datasets.val.frame_interval": 2,
            "val.metrics.mse.type": "calculate_frame_mse",
        },
    ],
)
def test_predictions_keep_their_own_losses_and_baselines(tmp_path, overrides):
    assert_same(write_humaneva(tmp_path), overrides, 2, [2, 1])


def test_whole_clips_stay_apart_and_lists_are_joined_as_the_loader_would():
    clip = {"key": ["a"], "lq": torch.zeros(1, 2, 3, 4, 4), "frames": [["0"], ["1"]]}
    seen = []

    def restore(batch):
        seen.append((batch["key"], batch["frames"]))
        return batch["lq"]

    sequence = clip | {"interval": torch.ones(1)}
    assert len(list(in_batches(restore, [clip, clip, sequence, sequence], 8))) == 4
    assert seen == [(["a"], [["0"], ["1"]])] * 2 + [(["a", "a"], [["0", "0"], ["1", "1"]])]
