"""``vsr weights average``. The expected means are computed by hand."""

from pathlib import Path

import pytest
import torch
from differences import assert_identical

import vsr
from vsr.cli.main import main
from vsr.weights.files import with_entries
from vsr.weights.trained_with import TrainedWith

EDSR = {"type": "EDSR", "num_feat": 4, "num_block": 1, "upscale": 2, "res_scale": 0.5}


@pytest.fixture(autouse=True)
def _in_a_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def write(name, raw, ema, **arguments):
    """Write a checkpoint as a run does, in which all weights of an entry have one value."""
    network = EDSR | arguments
    tensors = vsr.build_network(network).state_dict()
    values = {"params": raw, "params_ema": ema}
    entries = {key: {name: torch.full_like(tensors[name], value) for name in tensors} for key, value in values.items()}
    record = TrainedWith.of({"model_type": "ImageModel", "scale": 2, "network_g": network})
    with Path(name).open("wb") as file:
        torch.save(with_entries(entries, record.entries()), file)


def average(*words):
    return main(["weights", "average", *words])


def values_of(weights):
    return torch.cat([tensor.flatten() for tensor in weights.values()]).unique().tolist()


def test_the_mean_of_each_entry_loads_in_the_network_of_its_inputs():
    write("a.pth", raw=1.0, ema=2.0)
    write("b.pth", raw=5.0, ema=10.0)
    assert average("a.pth", "b.pth", "--factors", "1", "3", "-o", "mean.pth") == 0
    content = torch.load("mean.pth", weights_only=True)
    assert {key: values_of(weights) for key, weights in content.items()} == {"params": [4.0], "params_ema": [8.0]}

    assert average("a.pth", "b.pth", "-o", "mean.safetensors") == 0
    loaded = vsr.load_network("mean.safetensors")
    assert values_of(loaded.state_dict()) == [6.0]
    expected = vsr.build_network(EDSR)
    expected.load_state_dict(loaded.state_dict())
    x = torch.rand(1, 3, 4, 4)
    assert_identical(loaded(x), expected(x))  # the tensors do not show res_scale


def test_counters_masks_and_half_precision_of_another_program(capsys):
    def foreign(name, weight, count, index=(1, 0)):
        fixed = {"a.mask": torch.tensor([0, -torch.inf]), "a.index": torch.tensor(index)}
        torch.save({"state_dict": {"a.weight": weight, "a.num_batches_tracked": torch.tensor(count), **fixed}}, name)

    foreign("a.pth", torch.tensor([60000.0]).half(), 7)
    foreign("b.pth", torch.tensor([100000.0]), 4)
    assert average("a.pth", "b.pth", "b.pth", "--factors", "1", "1", "0", "-o", "mean.pth") == 0
    mean = {name: tensor.tolist() for name, tensor in torch.load("mean.pth", weights_only=True)["params"].items()}
    assert mean == {"a.weight": [80000.0], "a.num_batches_tracked": 7, "a.mask": [0, -torch.inf], "a.index": [1, 0]}

    foreign("c.pth", torch.tensor([1.0]), 4, index=(0, 1))
    assert average("a.pth", "c.pth", "-o", "other.pth") == 1
    assert "other integers in a.index" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("other", "words", "message"),
    [
        ({"num_feat": 8}, "-o new.pth", "other shapes in conv_first.weight"),
        ({"res_scale": 1.0}, "-o new.pth", "network_g.res_scale 0.5 and 1.0"),
        ({}, "-o new.pth --factors 1", "--factors: expected 2"),
        ({}, "-o new.pth --factors 1 nan", "--factors: expected numbers from 0 on"),
        ({}, "-o ./b.pth --overwrite", "got one that is averaged"),
        ({}, "-o old.pth", "add --overwrite"),
    ],
)
def test_a_refusal_writes_nothing(other, words, message, capsys):
    write("a.pth", raw=0.1, ema=0.1)
    write("b.pth", raw=0.2, ema=0.2, **other)
    Path("old.pth").write_text("the user's")
    before = {file: file.read_bytes() for file in Path().iterdir()}
    assert average("a.pth", "b.pth", *words.split()) == 1
    assert message in capsys.readouterr().err
    assert {file: file.read_bytes() for file in Path().iterdir()} == before


@pytest.mark.slow
def test_arguments_that_change_no_output_may_differ():
    network = {"type": "NAFNet", "width": 4, "middle_blk_num": 1, "enc_blk_nums": [1], "dec_blk_nums": [1]}
    for name, kind in (("a.pth", "NAFNet"), ("b.pth", "NAFNetLocal")):
        record = TrainedWith.of({"model_type": "ImageModel", "network_g": network | {"type": kind}})
        torch.save(with_entries({"params": vsr.build_network(network).state_dict()}, record.entries()), name)
    assert average("a.pth", "b.pth", "-o", "mean.pth") == 0
    assert type(vsr.load_network("mean.pth")).__name__ == "NAFNet"
