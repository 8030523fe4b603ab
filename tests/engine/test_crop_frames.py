"""val.crop_frames: the first and last frames of each clip are restored, but not measured."""

import pytest
import torch
from runs_in_parts import options_of

from vsr.engine.evaluation.definitions import origin_of
from vsr.engine.evaluation.evaluate import evaluate
from vsr.engine.evaluation.methods import network_of
from vsr.engine.evaluation.sets import LoadedSet
from vsr.engine.test import measure_restored
from vsr.registry import MODELS

CLIPS = "datasets.val={type: VideoRecurrentTestDataset, dataroot_gt: %s/val, num_worker_per_gpu: 0}"
MIDDLE = ["c/0001", "c/0002", "c/0003", "d/0001", "d/0002"]  # the clips have 5 and 4 frames


def measured(options, on_frame=None):
    model = MODELS.build({"type": "VideoModel"}, options=options, device=torch.device("cpu"))
    part = LoadedSet("val", options)
    results = evaluate(network_of(model), part, on_frame)
    return results, origin_of(part, model, "")


@pytest.mark.parametrize("of_clips", [False, True])
def test_the_other_frames_keep_their_values_and_the_definition_changes(tiny, clips, of_clips):
    overrides = [CLIPS % clips] * of_clips
    whole, origin_of_whole = measured(options_of(tiny, *overrides))
    saved = []
    cropped, origin = measured(options_of(tiny, *overrides, "val.crop_frames=1"), lambda key, _: saved.append(key))

    assert cropped.records == [record for record in whole.records if record.key in MIDDLE]
    assert [record.key for record in cropped.baseline] == MIDDLE
    assert len(saved) == 9
    assert "psnr: PSNR, RGB, crop 0, without 1 frame at each end of a clip" in cropped.table()
    assert origin.definition("psnr") != origin_of_whole.definition("psnr")


def test_the_frames_of_another_program_are_cropped_too(tiny, clips):
    records = measure_restored(options_of(tiny, "val.crop_frames=1"), clips / "val")
    assert [record.key for record in records["val"]] == MIDDLE


def test_a_clip_without_a_frame_left_and_single_images_are_refused(tiny, clips):
    with pytest.raises(ValueError, match=r"more than 4 frames, got 4 in d of datasets\.val"):
        LoadedSet("val", options_of(tiny, "val.crop_frames=2"))
    images = f"datasets.val={{type: PairedImageDataset, dataroot_gt: {clips}/val/c}}"
    with pytest.raises(ValueError, match="not the frames of clips"):
        LoadedSet("val", options_of(tiny, images, "val.crop_frames=1"))
