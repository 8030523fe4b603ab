"""``vsr.train`` in a loop: callbacks, histories, classes as types, threads, results that outlive their names."""

import json
import pickle
import random
import shutil
import threading

import numpy as np
import pytest
import torch
from kit import assert_same_run, run_in_processes

import vsr
from vsr.api.results import history_of
from vsr.registry import DATASETS, LOSSES

SHORT = {"train.total_iter": 2, "train.scheduler": None}


def test_a_callback_sees_each_validation_and_does_not_change_the_run(tiny):
    seen = []

    def callback(validated):
        seen.append(validated)
        return [random.random(), torch.rand(1)]  # true, but not True

    run = vsr.train(tiny, callback=callback)
    logged = {entry["step"]: entry["psnr"] for entry in run.history if "val" in entry}
    assert {each.step: each.metrics["val"]["psnr"] for each in seen} == logged
    assert list(logged) == [4, 8]
    assert [entry["step"] for entry in run.history if "pixel" in entry] == list(range(1, 9))
    assert_same_run(run.folder, vsr.train(tiny, name="plain").folder, 8)


def test_true_finishes_the_run_until_it_is_forced_on(tiny):
    run = vsr.train(tiny, {"val.val_freq": 3}, callback=lambda validated: np.float32(validated.step) > 2)
    assert (run.step, run.history[-1]["step"]) == (3, 3)
    assert (run.folder / "models/net_g_latest.pth").is_file()
    assert vsr.train(tiny, {"val.val_freq": 3}) == run
    with pytest.raises(ValueError, match="manual_seed was 3"):
        vsr.train(tiny, seed=4)
    assert vsr.train(tiny, force=True).history[-1]["step"] == 8


def test_the_error_of_a_callback_reaches_the_caller_after_the_state_is_saved(tiny, tmp_path, capsys):
    def prune(_):
        raise LookupError("pruned")

    with pytest.raises(LookupError, match="pruned"):
        vsr.train(tiny, {"val.val_freq": 3}, callback=prune)
    assert (tmp_path / "experiments/tiny/training_states/3.json").is_file()
    assert "stops with an error" not in capsys.readouterr().err
    resumed, plain = (vsr.train(tiny, {"val.val_freq": 3}, name=name) for name in ("tiny", "plain"))
    assert_same_run(resumed.folder, plain.folder, 8)


ON_ONE_RANK = """
import json, os, pathlib, sys, vsr
rank = int(os.environ["RANK"])
def prune(validated):
    if rank == 1:
        raise LookupError("pruned")
try:
    vsr.train({file!r}, name="raises", callback=prune)
except LookupError as error:
    raised = str(error)
run = vsr.train({file!r}, callback=lambda validated: rank == 1)
try:
    vsr.train({file!r}, seed=5)
except ValueError as error:
    refused = "manual_seed" in str(error)
pathlib.Path(sys.argv[1] + str(rank)).write_text(json.dumps([raised, run.history[-1]["step"], refused]))
"""


@pytest.mark.slow
@pytest.mark.posix
def test_all_processes_follow_the_callback_of_one(tiny, tmp_path):
    run_in_processes(ON_ONE_RANK.format(file=str(tiny)), 2, tmp_path)
    assert [json.loads((tmp_path / f"done{rank}").read_text()) for rank in (0, 1)] == [["pruned", 4, True]] * 2


def test_a_callback_that_could_not_be_called_is_refused_at_once(tiny):
    with pytest.raises(TypeError, match="one argument"):
        vsr.train(tiny, callback=lambda step, metrics: None)
    with pytest.raises(ValueError, match="expected a validation set"):
        vsr.train(tiny, {"datasets.val": None, "val.val_freq": None}, callback=print)


def test_the_history_drops_what_a_resume_has_repeated():
    first = [{"step": 2, "pixel": 9}, {"step": 2, "val": "a", "psnr": 1}, {"step": 4, "pixel": 8}]
    again = [{"step": 4, "pixel": 7}, {"step": 4, "val": "a", "psnr": 2}, {"step": 4, "val": "b", "psnr": 3}]
    remeasured = {"step": 4, "val": "a", "psnr": 4}
    lost = [{"step": 4, "val": "a", "psnr": 0}, {"step": 6, "pixel": 6}]
    logged = [*first, *lost, *again, remeasured | {"origin": {}}]
    assert history_of(logged) == [*first[:2], again[0], again[2], remeasured]


def test_keywords_set_their_options(tiny):
    run = vsr.train(tiny, name="007", seed=np.int64(5), fraction=0.25)
    assert (run.folder.name, run.options.manual_seed, run.step) == ("007", 5, 2)
    with pytest.raises(ValueError, match="one budget"):
        vsr.train(tiny, hours=1, fraction=0.5)


def test_results_follow_their_files_into_the_archive_and_serve_as_weights(tiny):
    first = vsr.train(tiny, SHORT)
    tested = vsr.test(first)
    weights, report = first.weights.read_bytes(), tested.report.read_bytes()
    copy = pickle.loads(pickle.dumps(first))
    for seed in (4, 5):
        vsr.test(vsr.train(tiny, SHORT, seed=seed, fresh=True))
    assert first.weights == tested.weights == copy.weights
    assert (first.weights.read_bytes(), tested.report.read_bytes()) == (weights, report)
    assert vsr.test(first).metrics == vsr.test(tiny, weights=first).metrics == tested.metrics

    clip = torch.rand(3, 3, 8, 8)
    assert torch.equal(vsr.restore(first, clip), vsr.restore(vsr.load_network(first), clip))
    tuned = vsr.train(tiny, SHORT | {"path.pretrain_network_g": first}, name="tuned")
    assert tuned.options.path.pretrain_network_g == str(first.weights)
    shutil.rmtree(first.folder)
    assert not first.weights.exists()


def test_classes_serve_as_types_and_a_set_may_index_a_tensor(tiny, request):
    class Patches(torch.utils.data.Dataset):
        gt = torch.rand(6, 3, 3, 16, 16)

        def __len__(self):
            return 6

        def __getitem__(self, index):
            return {"lq": self.gt[index][..., ::2, ::2], "gt": self.gt[index][1]}

    class Cubed(torch.nn.Module):
        def forward(self, restored, target):
            return (restored - target).abs().pow(3).mean()

    request.addfinalizer(lambda: (DATASETS.remove("Patches"), LOSSES.remove("Cubed")))
    own = {
        "datasets.train": {"type": Patches, "num_worker_per_gpu": 0, "batch_size_per_gpu": 2},
        "train.losses.pixel": {"type": Cubed},
    }
    run = vsr.train(tiny, SHORT | own)
    assert run.options.training.losses["pixel"].type == "Cubed"
    assert isinstance(vsr.build_network({"type": vsr.archs.ESPCN}), vsr.archs.ESPCN)


@pytest.mark.parametrize(
    ("guess", "answer"),
    [
        (lambda tiny: vsr.train(tiny, {"train.losses.pixel": torch.nn.L1Loss()}), "class of the loss"),
        (lambda tiny: vsr.train(tiny, {"train.losses.pixel.type": torch.nn.L1Loss}), "Write 'L1Loss' as text"),
        (lambda tiny: vsr.test(tiny, weights=torch.nn.Identity()), "torch.save"),
        (lambda _: vsr.build_network("EDVR"), '{"type": "EDVR"}'),
    ],
)
def test_a_wrong_guess_names_its_counterpart(tiny, guess, answer):
    with pytest.raises((TypeError, AttributeError, ValueError)) as error:
        guess(tiny)
    assert answer in str(error.value)


def test_a_mistyped_run_folder_is_answered_with_the_right_one(tiny, tmp_path):
    (tmp_path / "experiments/my_run/models").mkdir(parents=True)
    with pytest.raises(FileNotFoundError, match=r"similar name: .*my_run"):
        vsr.test(tiny, weights=tmp_path / "experiments/my_rnu")


def test_calls_in_threads_wait_for_each_other(tiny):
    alone = vsr.train(tiny, SHORT)
    runs = {}
    together = threading.Barrier(2)

    def trial(name):
        together.wait()
        runs[name] = vsr.train(tiny, SHORT, name=name)

    threads = [threading.Thread(target=trial, args=[name]) for name in "ab"]
    for thread in threads:
        thread.start()
    for thread in threads:
        thread.join()
    assert runs["a"].metrics == runs["b"].metrics == alone.metrics
    assert [(run.folder / "train.log").read_text().count("finished: 2") for run in runs.values()] == [1, 1]
