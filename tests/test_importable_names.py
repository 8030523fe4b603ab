"""vsr as a library: classes and functions by their names, for Python and for type checkers alike."""

import ast
import importlib
from pathlib import Path

import numpy as np
import pytest
import torch
from torch.utils.data import DataLoader

import vsr
from vsr.data import build_dataset, to_device
from vsr.registry import DATASETS, LOSSES, MODELS, NETWORKS, OPTIMIZERS, SCHEDULERS

ROOT = Path(vsr.__file__).parents[1]


TABLES = {
    "losses": LOSSES.table,
    "archs": NETWORKS.table,
    "data": DATASETS.table,
    "optim": OPTIMIZERS.table | SCHEDULERS.table,
    "models": MODELS.table | {"build_model": "vsr.models.build", "RestorationModel": "vsr.models.restoration"},
}


@pytest.mark.parametrize("package", TABLES)
def test_type_checkers_see_every_registered_class_where_it_is(package: str) -> None:
    source = ast.parse((ROOT / "vsr" / package / "__init__.py").read_text(encoding="utf-8"))
    shown = {
        alias.asname: node.module
        for node in ast.walk(source)
        if isinstance(node, ast.ImportFrom)
        for alias in node.names
        if alias.asname
    }
    assert shown == TABLES[package], f"add the new class to the imports in vsr/{package}/__init__.py"
    module = importlib.import_module(f"vsr.{package}")
    assert set(shown) <= set(dir(module))
    assert {name: getattr(module, name).__module__ for name in shown} == shown
    with pytest.raises(AttributeError, match="has no attribute 'Nonsense'"):
        module.Nonsense  # noqa: B018


def test_a_registry_is_listed_and_indexed_like_a_dict() -> None:
    assert list(MODELS) == MODELS.names() == list(dict(MODELS)) == [name for name, _ in MODELS.items()]
    assert len(MODELS) == len(MODELS.names())
    assert "EDVR" in NETWORKS
    assert "EDVR" in repr(NETWORKS)
    assert NETWORKS["EDVR"] is vsr.archs.EDVR
    with pytest.raises(KeyError, match="Did you mean 'EDVR'"):
        NETWORKS["edvr"]


@pytest.mark.parametrize("name", OPTIMIZERS.table)
def test_an_optimiser_takes_parameters_as_those_of_pytorch_do(name: str) -> None:
    layer = torch.nn.Conv2d(4, 4, 3)
    before = layer.weight.clone()
    optimizer = getattr(vsr.optim, name)(layer.parameters(), lr=0.1)
    layer(torch.rand(2, 4, 8, 8)).sum().backward()
    for _ in range(2):  # the first step of SOAP only prepares it
        optimizer.step()
    assert not torch.equal(layer.weight, before)


def test_a_model_class_trains_on_a_data_set_in_a_loop_of_ones_own(tiny: Path, clips: Path) -> None:
    dataset = vsr.data.VideoTrainDataset(dataroot_gt=str(clips / "train"), scale=2, num_frame=3, gt_size=16)
    model = vsr.build_model(tiny, "cpu")
    assert isinstance(model, vsr.models.VideoModel)
    batch = next(iter(vsr.data.build_loader(dataset, batch_size=2)))
    first, *_, last = (float(model.train_step([batch], step)["total"]) for step in (1, 2, 3))
    assert last < first


@pytest.mark.parametrize("name", ["L1Loss", "CharbonnierLoss", "PSNRLoss", "FFTLoss", "EdgeLoss", "SSIMLoss"])
def test_a_loss_says_what_to_do_with_a_batch_of_bytes(name: str) -> None:
    gt = torch.zeros(1, 3, 16, 16, dtype=torch.uint8)
    with pytest.raises(ValueError, match=r"torch\.uint8.*vsr\.data\.to_device"):
        LOSSES[name]()(torch.rand(1, 3, 16, 16), gt)
    with pytest.warns(UserWarning, match="to_device"):
        LOSSES[name]()(gt + 1, gt)


def test_losses_and_networks_are_imported_as_classes() -> None:
    from vsr.archs import MSRResNet
    from vsr.losses import CharbonnierLoss

    network = MSRResNet(num_feat=4, num_block=1, upscale=2)
    x = torch.rand(1, 3, 8, 8)
    with torch.no_grad():
        assert network(x).shape == (1, 3, 16, 16)
    assert float(CharbonnierLoss(eps=1e-12)(x, x + 0.25)) == pytest.approx(0.25)


def test_metrics_are_called_as_basicsrs_and_return_numbers() -> None:
    from vsr.metrics import calculate_psnr, calculate_ssim

    target = np.random.default_rng(0).integers(10, 240, (32, 40, 3), dtype=np.uint8)
    restored = target.copy()
    restored[:4] = 0  # is cropped
    restored[4:, :, 0] += 6  # blue alone
    expected = 10 * np.log10(255**2 / (6**2 / 3))
    assert calculate_psnr(restored, target, crop_border=4) == pytest.approx(expected)
    assert calculate_psnr(restored.astype(np.float64), target.astype(np.float64), 4) == pytest.approx(expected)
    planes = [image.transpose(2, 0, 1) for image in (restored, target)]
    assert calculate_psnr(*planes, 4, input_order="CHW") == pytest.approx(expected)
    in_luma = 10 * np.log10(255**2 / (6 * 24.966 / 255) ** 2)  # blue's share of BT.601 luma
    assert calculate_psnr(restored, target, 4, test_y_channel=True) == pytest.approx(in_luma)
    assert calculate_ssim(target, target, 4) == pytest.approx(1)
    assert calculate_ssim(restored, target, 0) < 0.99


def test_sections_of_loaded_options_build_what_they_name(clips: Path, tmp_path: Path) -> None:
    file = tmp_path / "options.yml"
    file.write_text(
        f"""
name: library
model_type: ImageModel
scale: 2
network_g: {{type: MSRResNet, num_feat: 4, num_block: 1, upscale: 2}}
datasets:
  train: {{type: PairedImageDataset, dataroot_gt: "{clips}/train", gt_size: 16}}
train:
  total_iter: 1
  optim_g: {{type: Adam, lr: 1e-4}}
  losses: {{pixel: {{type: L1Loss, loss_weight: 2.0}}}}
""",
        encoding="utf-8",
    )
    options = vsr.load_options(file)
    network, loss = vsr.build_network(options.network_g), vsr.losses.build(options.train.losses["pixel"])
    dataset = build_dataset(options.datasets["train"], scale=options.scale, seed=0, key="train")
    keys = []
    for batch in map(to_device, DataLoader(dataset, batch_size=4, shuffle=True, num_workers=1)):
        assert loss(network(batch["lq"]), batch["gt"]).item() > 0
        keys += batch["key"]
    assert len(set(keys)) == len(dataset)


def test_niqe_takes_one_image(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    from vsr.metrics import calculate_niqe

    model = tmp_path / "model.npz"  # as in tests/metrics/test_niqe.py, with BasicSR's value for it
    np.savez(model, mu_pris_param=np.linspace(0.5, 2, 36)[None], cov_pris_param=np.diag(np.linspace(0.1, 1, 36)))
    monkeypatch.setattr("vsr.metrics.niqe.fetch_once", lambda *_: model)
    noise = np.load(ROOT / "tests" / "golden" / "metrics_basicsr.npz")["N"]
    assert calculate_niqe(noise, 4) == pytest.approx(13.185522786393667, abs=1e-4)
