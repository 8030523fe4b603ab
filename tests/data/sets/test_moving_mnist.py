"""MovingMNISTDataset: its motion, its partitions, the fixed test file, and bad files."""

import gzip

import numpy as np
import pytest
import torch
from mnist_files import TEST_LEVELS, idx_bytes, write_mnist

from vsr.data.sets.moving_mnist import MovingMNISTDataset, bouncing, moving_digits


@pytest.fixture
def root(tmp_path):
    return write_mnist(tmp_path)


def built(root, partition, **arguments):
    usual = {"H": 12, "W": 16, "num_sequence": 100}
    return MovingMNISTDataset(dataroot=str(root), partition=partition, **usual | arguments)


def frames_of(sample):
    return torch.cat((sample["lq"], sample["gt"]))[:, 0]


def test_a_digit_stops_at_an_edge_and_returns():
    assert bouncing(0.625, 0.25, 7, 32) == [28, 32, 24, 16, 8, 0, 8]  # by hand


def test_a_digit_moves_by_a_tenth_of_the_free_space():
    dots = np.full((1, 1, 1), 255, np.uint8)
    frames = moving_digits(dots, (2, 1001, 1001), np.random.default_rng(0))
    before, after = (np.argwhere(frame) for frame in frames)
    distances = np.linalg.norm(before[:, None] - after, axis=2).min(1)
    assert distances.max() == pytest.approx(100, abs=1.5)  # an edge may shorten the way of the other one


def test_the_partitions_share_no_digit_and_overlapping_digits_are_not_added(root):
    levels = {}
    for partition in ("train", "val", "test"):
        dataset = built(root, partition)
        levels[partition] = {int(level) for index in range(100) for level in frames_of(dataset[index]).unique()} - {0}
    assert levels == {"train": set(range(1, 23)), "val": {23, 24}, "test": set(TEST_LEVELS)}


def test_training_sequences_follow_the_seed_and_the_draw_and_test_sequences_do_not(root):
    one, again, other = (built(root, "train", seed=seed) for seed in (1, 1, 2))
    assert torch.equal(frames_of(one[3, 7]), frames_of(again[3, 7]))
    assert not torch.equal(frames_of(one[3, 7]), frames_of(one[3, 8]))
    assert not torch.equal(frames_of(one[3, 7]), frames_of(other[3, 7]))
    assert torch.equal(*(frames_of(built(root, "test", seed=seed)[3]) for seed in (1, 2)))


def test_one_frame_ahead_has_no_axis_of_time(root):
    several, one = (built(root, "val", frames_ahead=count)[0] for count in (10, 1))
    assert several["lq"].shape == several["gt"].shape == (10, 1, 12, 16)
    assert torch.equal(one["gt"], several["gt"][0])
    assert "frames" not in one


def test_the_fixed_file_is_read_if_it_is_there_and_fits(root, caplog, monkeypatch):
    caplog.set_level("INFO")
    assert built(root, "test").protocol_note == "on 100 sequences made from the test digits, not the fixed test file"
    sequences = np.random.default_rng(0).integers(0, 256, (20, 3, 12, 16), np.uint8)
    np.save(root / "mnist_test_seq.npy", sequences)
    assert built(root, "test").protocol_note.endswith("that is not the fixed test file")  # which has 10,000 sequences
    monkeypatch.setattr("vsr.data.sets.moving_mnist.FILE_SEQUENCES", 3)
    fixed = built(root, "test")
    assert (len(fixed), fixed.protocol_note) == (3, "on the fixed test file mnist_test_seq.npy")
    assert np.array_equal(frames_of(fixed[2]), sequences[:, 2])
    assert "the first 2 sequences of the fixed" in built(root, "test", num_sequence=2).protocol_note
    assert "held-out training digits" in built(root, "val").protocol_note
    assert "not the fixed test file" in built(root, "test", frames_ahead=11).protocol_note
    assert "has 20 frames of 12x16, and the options need 21 of 12x16" in caplog.text


@pytest.mark.parametrize(
    ("name", "content"),
    [
        ("t10k-images-idx3-ubyte", b""),
        ("t10k-images-idx3-ubyte", idx_bytes([1, 2])[:-1]),
        ("t10k-images-idx3-ubyte", b"<html>Not found, but long enough</html>"),
        ("t10k-images-idx3-ubyte.gz", gzip.compress(idx_bytes([1, 2]), mtime=0)[:-9]),
        ("t10k-images-idx3-ubyte.gz", b"<html>"),
        ("mnist_test_seq.npy", b""),
        ("mnist_test_seq.npy", b"<html>Not found</html>"),
    ],
    ids=lambda value: value if isinstance(value, str) else len(value),
)
def test_a_damaged_file_is_named(root, name, content):
    (root / name).write_bytes(content)
    with pytest.raises(ValueError, match=f"{name}: expected .* Download it again"):
        built(root, "test")


def test_a_missing_file_and_frames_smaller_than_a_digit_are_refused(root):
    with pytest.raises(ValueError, match="H and W: expected at least 4 and 4"):
        built(root, "train", H=3)
    (root / "t10k-images-idx3-ubyte").unlink()
    with pytest.raises(FileNotFoundError, match=r"dataroot: expected t10k-images-idx3-ubyte\.gz"):
        built(root, "test")
