"""The samples and the random numbers of two processes depend on the seed, the step and the rank, and on nothing else.

support/rank_lab.py trains under torchrun, and records what each process draws.
"""

import itertools

import pytest
import torch
from differences import assert_identical
from kit import run, write_frames

pytestmark = pytest.mark.slow

NOISE = "{type: Noise, gaussian_noise_prob: 1, noise_range: [10, 10], gray_noise_prob: 0}"
OPTIONS = f"""
name: first
model_type: RecordingModel
scale: 2
manual_seed: 3
datasets:
  train:
    type: PairedImageDataset
    gt_size: 16
    use_hflip: false
    use_rot: false
    degradations: [{{type: Resize}}, {NOISE}]
    batch_size_per_gpu: 2
    num_worker_per_gpu: 0
network_g: {{type: RecordingNet}}
train:
  total_iter: 3
  accumulate: 2
  optim_g: {{type: Adam, lr: 1e-3}}
  losses: {{pixel: {{type: L1Loss}}}}
  batch_augment:
    - {{type: RecordLQ, name: degradations in the loader}}
    - {{type: Degrade, stages: [{{type: Resize}}, {NOISE}]}}
    - {{type: RecordLQ, name: degradations on the device}}
    - {{type: RecordNumbers}}
logger: {{use_tb_logger: false, save_checkpoint_freq: 1}}
"""
RUNS = ("first", "resumed", "other_seed")
RANKS = (0, 1)
STEPS = (1, 2, 3)
PICTURES = 24  # one epoch: 3 steps x 2 processes x 2 micro-batches x 2 samples
SOURCES = (
    "drop path of NAFSSR", "drop path", "dropout", "batch augmentation", "degradations in the loader",
    "degradations on the device",
)  # fmt: skip


@pytest.fixture(scope="module")
def records(tmp_path_factory):
    """The record of each run and rank."""
    folder = tmp_path_factory.mktemp("ranks")
    for number in range(PICTURES):
        write_frames(folder / "pictures", 1, (16, 16), seed=0, first=number)
    (folder / "options.yml").write_text(OPTIONS, encoding="utf-8")
    status, output = run("tests/support/rank_lab.py", str(folder), world=2)
    assert status == 0, output
    return {
        (name, rank): torch.load(folder / f"{name}_{rank}.pt", weights_only=True)
        for name, rank in itertools.product(RUNS, RANKS)
    }


def recorded(records, name, source):
    """Return what a source gave in each micro-batch of a run, by its place."""
    return {
        f"{name}, rank {rank}, step {step}, micro-batch {index}": records[name, rank][step][source][index]
        for rank, step, index in itertools.product(RANKS, STEPS, (0, 1))
    }


def test_each_seed_rank_step_and_micro_batch_has_its_own_random_numbers(records):
    repeated = []
    for source in SOURCES:
        draws = recorded(records, "first", source) | recorded(records, "other_seed", source)
        pairs = itertools.combinations(draws, 2)
        repeated += [f"{source}: {one} = {other}" for one, other in pairs if torch.equal(draws[one], draws[other])]
    assert not repeated, "\n".join(repeated)


def test_the_same_seed_step_and_rank_repeat_their_samples_and_random_numbers_also_after_resuming(records):
    for rank in RANKS:
        assert_identical(records["resumed", rank], records["first", rank])


def test_the_ranks_share_out_an_epoch_in_an_order_that_depends_on_the_seed(records):
    first, other = (list(recorded(records, name, "samples").values()) for name in ("first", "other_seed"))
    for batches in (first, other):
        assert [len(batch) for batch in batches] == [2] * 12
        assert sorted(itertools.chain(*batches)) == [f"{number:04d}" for number in range(PICTURES)]
    assert first != other


def test_the_first_weights_depend_on_the_seed_and_not_on_the_rank(records):
    for name in RUNS:
        assert_identical(records[name, 1]["first weights"], records[name, 0]["first weights"])
    first, other = (records[name, 0]["first weights"] for name in ("first", "other_seed"))
    assert [name for name in first if torch.equal(first[name], other[name])] == []
