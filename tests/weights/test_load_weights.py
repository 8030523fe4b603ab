"""Checkpoints into networks."""

from pathlib import Path

import pytest
import tiny_networks
import torch
from differences import assert_identical

import vsr
from vsr.config import load_options
from vsr.engine.train import train
from vsr.runs.weights.load import convert, read_weights
from vsr.weights.fill import fill


@pytest.fixture
def network() -> tiny_networks.WindowNet:
    torch.manual_seed(0)
    return tiny_networks.WindowNet()


@pytest.mark.fault
@pytest.mark.parametrize("entry", ["params", "params_ema", "state_dict", None])
@pytest.mark.parametrize("prefix", ["", "module."])
def test_every_spelling_of_a_checkpoint_is_read(
    network: tiny_networks.WindowNet, tmp_path: Path, entry: str | None, prefix: str
) -> None:
    weights = {prefix + key: value for key, value in network.state_dict().items()}
    torch.save({entry: weights} if entry else weights, tmp_path / "net.pth")
    read = read_weights(tmp_path / "net.pth")
    assert_identical(read, network.state_dict())


def test_the_average_is_taken_unless_another_entry_is_named(tmp_path: Path) -> None:
    torch.save({"params": {"a": torch.zeros(1)}, "params_ema": {"a": torch.ones(1)}}, tmp_path / "net.pth")
    assert read_weights(tmp_path / "net.pth")["a"] == 1
    assert read_weights(tmp_path / "net.pth", "params")["a"] == 0
    with pytest.raises(ValueError, match="expected the entry 'params_g'"):
        read_weights(tmp_path / "net.pth", "params_g")


def test_safetensors_are_read(network: tiny_networks.WindowNet, tmp_path: Path) -> None:
    save_file = pytest.importorskip("safetensors.torch").save_file
    save_file(network.state_dict(), tmp_path / "net.safetensors")
    assert torch.equal(read_weights(tmp_path / "net.safetensors")["first.bias"], network.first.bias)


@pytest.mark.fault
def test_a_checkpoint_of_another_network_is_refused_with_names_and_shapes() -> None:
    wide = tiny_networks.WindowNet(width=16).state_dict()
    wide["frist.bias"] = wide.pop("first.bias")
    with pytest.raises(ValueError, match=r"1 missing: first\.bias") as error:
        fill(tiny_networks.WindowNet(), wide, source="net.pth")
    text = str(error.value)
    assert text.startswith("net.pth: expected the 4 tensors of WindowNet, got 4.")
    assert "Is 'frist.bias' the network's 'first.bias'?" in text
    assert "first.weight (16, 9, 3, 3) instead of (8, 9, 3, 3)" in text


def test_without_strict_what_fits_is_loaded(network: tiny_networks.WindowNet) -> None:
    other = tiny_networks.WindowNet()
    weights = network.state_dict()
    del weights["last.bias"]
    kept = other.last.bias.clone()
    fill(other, weights, source="net.pth", strict=False)
    assert torch.equal(other.first.weight, network.first.weight)
    assert torch.equal(other.last.bias, kept)
    with pytest.raises(ValueError, match="4 missing"):
        fill(other, {"elsewhere": torch.zeros(1)}, source="net.pth", strict=False)


@pytest.mark.fault
def test_a_checkpoint_that_holds_code_is_not_run(tmp_path: Path) -> None:
    class Evil:
        def __reduce__(self):
            return (Path.touch, (tmp_path / "pwned",))

    torch.save({"params": Evil()}, tmp_path / "net.pth")
    with pytest.raises(ValueError, match="which was not run"):
        read_weights(tmp_path / "net.pth")
    assert not (tmp_path / "pwned").exists()


@pytest.mark.parametrize("content", [b"", b"not a checkpoint", b"PK\x03\x04cut"])
def test_a_file_that_is_no_checkpoint_is_named(tmp_path: Path, content: bytes) -> None:
    (tmp_path / "net.pth").write_bytes(content)
    with pytest.raises(ValueError, match=r"net\.pth: expected a"):
        read_weights(tmp_path / "net.pth")


@pytest.mark.parametrize("suffix", ["pth", "safetensors"])
@pytest.mark.parametrize("part", [0.02, 0.5, 0.98])
def test_a_file_cut_short_is_named(network: tiny_networks.WindowNet, tmp_path: Path, suffix: str, part: float) -> None:
    path = tmp_path / f"net.{suffix}"
    if suffix == "pth":
        torch.save({"params": network.state_dict()}, path)
    else:
        pytest.importorskip("safetensors.torch").save_file(network.state_dict(), path)
    path.write_bytes(path.read_bytes()[: int(part * path.stat().st_size)])
    with pytest.raises(ValueError, match=rf"net\.{suffix}: expected a checkpoint, could not read it"):
        read_weights(path)


def test_a_web_page_is_refused_as_checkpoint_without_advice_to_run_it(tmp_path: Path) -> None:
    (tmp_path / "net.pth").write_text("<!DOCTYPE html><html><body>Sign in</body></html>")
    with pytest.raises(ValueError, match="got a web page") as refused:
        read_weights(tmp_path / "net.pth")
    assert "weights_only" not in str(refused.value)


def test_a_converted_checkpoint_may_go_into_a_new_folder(network: tiny_networks.WindowNet, tmp_path: Path) -> None:
    torch.save({"state_dict": network.state_dict()}, tmp_path / "net.pth")
    convert(tmp_path / "net.pth", tmp_path / "new" / "folder" / "net.pth", options={"type": "WindowNet"})
    assert torch.equal(read_weights(tmp_path / "new/folder/net.pth", "params")["first.bias"], network.first.bias)


@pytest.mark.parametrize(
    "content",
    [
        {"some.thing.weight": torch.zeros(8, 3, 3, 3), "some.thing.bias": torch.zeros(8)},
        {"epoch": 0, "iter": 6, "optimizers": [], "schedulers": []},
        {"conv_first.weight": torch.zeros(8, 3, 3, 3), "body.0.rdb1.conv1.weight": torch.zeros(4, 8, 3, 3)},
    ],
    ids=["unknown names", "no weights", "parts of a network"],
)
def test_what_cannot_be_converted_is_refused_and_nothing_is_written(content: dict, tmp_path: Path) -> None:
    torch.save(content, tmp_path / "net.pth")
    with pytest.raises(ValueError, match=r"net\.pth: expected"):
        convert(tmp_path / "net.pth", tmp_path / "new" / "net.pth")
    assert [path.name for path in tmp_path.iterdir()] == ["net.pth"]


def test_weights_are_converted_to_safetensors_and_back(tmp_path: Path) -> None:
    pytest.importorskip("safetensors")
    network = vsr.build_network({"type": "MSRResNet", "num_feat": 4, "num_block": 1})
    torch.save({"params": network.state_dict()}, tmp_path / "a.pth")
    convert(tmp_path / "a.pth", tmp_path / "b.safetensors")
    convert(tmp_path / "b.safetensors", tmp_path / "c.pth")
    found = read_weights(tmp_path / "c.pth")
    assert_identical(found, network.state_dict())
    with pytest.raises(ValueError, match="`vsr export` exports programs"):
        convert(tmp_path / "a.pth", tmp_path / "d.onnx")


@pytest.mark.fault
@pytest.mark.parametrize("value", [float("nan"), float("inf"), -float("inf")])
@pytest.mark.parametrize("dtype", [torch.float32, torch.bfloat16])
def test_weights_that_are_not_finite_are_refused_by_name(value: float, dtype: torch.dtype, tmp_path: Path) -> None:
    network = vsr.build_network({"type": "MSRResNet", "num_feat": 4, "num_block": 1}).to(dtype)
    weights = network.state_dict()
    weights["body.0.conv2.weight"][1, 2, 0, 1] = value
    torch.save({"params": weights, "unused": {"a.b": torch.tensor([value])}}, tmp_path / "net.pth")
    with pytest.raises(ValueError, match=r"net\.pth: expected finite weights, .*: body\.0\.conv2\.weight\."):
        vsr.load_network(tmp_path / "net.pth")
    with pytest.raises(ValueError, match="expected finite weights"):
        convert(tmp_path / "net.pth", tmp_path / "new.pth")
    other = vsr.build_network({"type": "MSRResNet", "num_feat": 4, "num_block": 1})
    loaded = fill(other, weights, source="net.pth", strict=False).keys()  # the way out: it keeps its own there
    assert weights.keys() - loaded == {"body.0.conv2.weight"}
    assert other.body[0].conv2.weight.isfinite().all()


def test_a_mask_may_contain_infinities() -> None:
    def masked() -> torch.nn.Module:
        network = torch.nn.Linear(2, 2)
        network.register_buffer("mask", torch.tensor([0.0, -float("inf")]))
        return network

    assert "mask" in fill(masked(), masked().state_dict(), source="net.pth")


def test_weights_of_another_network_are_named(tmp_path: Path) -> None:
    torch.save(vsr.build_network({"type": "VGGStyleDiscriminator", "num_feat": 4}).state_dict(), tmp_path / "net_d.pth")
    with pytest.raises(ValueError, match="The file has VGGStyleDiscriminator"):
        vsr.load_network(tmp_path / "net_d.pth", {"type": "EDSR", "num_feat": 4, "num_block": 1})


def test_load_network_finds_the_options_of_its_run(tiny: Path, tmp_path: Path) -> None:
    train(load_options(tiny, ["train.total_iter=1"]))
    path = tmp_path / "experiments" / "tiny" / "models" / "net_g_1.pth"
    network = vsr.load_network(path)
    assert not network.training
    assert torch.equal(network.first.weight, read_weights(path)["first.weight"])
    given = vsr.load_network(path, {"type": "WindowNet", "width": 8})
    assert torch.equal(given.first.weight, network.first.weight)


def test_load_network_without_options_deduces_the_network(tmp_path: Path) -> None:
    saved = vsr.build_network({"type": "EDVR", "num_feat": 8, "deformable_groups": 2, "num_reconstruct_block": 3})
    torch.save({"params": saved.state_dict()}, tmp_path / "net.pth")
    network = vsr.load_network(tmp_path / "net.pth")
    assert type(network).__name__ == "EDVR"
    assert not network.training
    assert_identical(network.state_dict(), saved.state_dict())


def test_the_files_that_training_started_from_are_not_needed_again(tmp_path: Path) -> None:
    option = {"type": "BasicVSR", "num_feat": 4, "num_block": 1}
    torch.save({"params": vsr.build_network(option).state_dict()}, tmp_path / "net.pth")
    network = vsr.load_network(tmp_path / "net.pth", {**option, "spynet_path": "gone/spynet.pth"})
    assert type(network).__name__ == "BasicVSR"


def test_networks_that_cannot_be_deduced_need_options(tmp_path: Path) -> None:
    torch.save({"a": torch.zeros(1)}, tmp_path / "net.pth")
    with pytest.raises(ValueError, match=r"net\.pth: .* Name the network: options="):
        vsr.load_network(tmp_path / "net.pth")


def test_a_missing_file_that_is_published_says_how_to_get_it(tmp_path: Path) -> None:
    with pytest.raises(FileNotFoundError, match=r"vsr weights get basicvsr_reds4 --folder .*weights$"):
        vsr.load_network(tmp_path / "weights" / "BasicVSR_REDS4.pth")
    with pytest.raises(FileNotFoundError, match=r"vsr weights get spynet_sintel_final$"):
        vsr.load_network("experiments/pretrained_models/flownet/spynet_sintel_final-3d2a1287.pth")
    with pytest.raises(FileNotFoundError, match=r"no such file\. Check the path\.$"):
        vsr.load_network(tmp_path / "other.pth")


def test_a_loaded_network_has_the_layers_of_pytorch_and_returns_what_they_return(tmp_path: Path) -> None:
    option = {"type": "RRDBNet", "num_in_ch": 3, "num_out_ch": 3, "num_feat": 8, "num_block": 1, "num_grow_ch": 4}
    network = vsr.build_network(option).eval()
    torch.save({"params": network.state_dict()}, tmp_path / "net.pth")
    loaded = vsr.load_network(tmp_path / "net.pth", option)
    assert type(network.conv_first) is type(loaded.conv_first) is torch.nn.Conv2d
    assert loaded(torch.rand(1, 3, 9, 8)).is_contiguous()  # callers may ``view`` it
    x = torch.rand(1, 3, 9, 8)
    with torch.no_grad():
        torch.testing.assert_close(loaded(x), network(x), rtol=1e-4, atol=1e-5)
