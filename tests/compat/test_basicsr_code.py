"""People's own BasicSR code, see basicsr_lab.py, in vsr's loop; and BasicSR's helpers in vsr's form."""

import pickle
import random
import sys
from pathlib import Path

import cv2
import numpy as np
import pytest
import torch
import torch.nn.functional as F
from kit import assert_same_run, final_state, forget, history, validations

from vsr.compat import basicsr
from vsr.config import OptionError, load_options
from vsr.data.build import build_dataset
from vsr.engine.train import train

OPTIONS = """
name: lab
model_type: LabCopyModel
imports: [basicsr_lab]
manual_seed: 1
datasets:
  train: {type: LabDataset, size: 8, batch_size_per_gpu: 2, num_worker_per_gpu: 0}
  val: {type: LabDataset, size: 12, num_worker_per_gpu: 0}
network_g: {type: LabNet}
train:
  total_iter: 4
  optim_g: {type: Adam, lr: 1e-2}
  scheduler: {type: MultiStepLR, milestones: [3], gamma: 0.5}
  pixel_opt: {type: LabLoss}
val: {val_freq: 2, metrics: {blue: {type: calculate_blue_error, crop_border: 1, better: lower}}}
logger: {print_freq: 1, save_checkpoint_freq: 1, use_tb_logger: false, log_keys: true}
"""
GAN = [
    "model_type=LabGANModel", "network_d={type: LabJudge}", "train.optim_d={type: Adam, lr: 1e-3}",
    "train.gan_opt={type: GANLoss, gan_type: vanilla, loss_weight: 0.1}",
]  # fmt: skip


@pytest.fixture
def lab(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    monkeypatch.syspath_prepend(Path(__file__).parent)
    monkeypatch.chdir(tmp_path)
    Path("lab.yml").write_text(OPTIONS, encoding="utf-8")
    yield tmp_path / "experiments" / "lab"
    forget("basicsr_lab")


@pytest.mark.parametrize("changes", [["train.ema_decay=0.9"], GAN], ids=["copy of SRModel", "GAN with a pool"])
def test_a_model_class_trains_and_resumes_exactly(lab: Path, changes: list[str]) -> None:
    train(load_options("lab.yml", changes))
    train(load_options("lab.yml", [*changes, "name=parts", "train.total_iter=2"]))
    train(load_options("lab.yml", [*changes, "name=parts"]))
    assert_same_run(lab, lab.parent / "parts", 4)
    assert [entry["lr"] for entry in history(lab).values()] == [0.01, 0.01, 0.01, 0.005]
    names = final_state(lab, 4).keys()
    if changes is GAN:
        assert {".model.attributes.net_d.conv.weight", ".model.attributes.pool", ".model.attributes.count"} <= names


def test_the_average_is_basicsrs_and_a_broken_step_changes_nothing(lab: Path) -> None:
    train(load_options("lab.yml", ["train.ema_decay=0.9", "accept=[long_average]", "extra={broken_step: 3}"]))
    after = {step: final_state(lab, step) for step in (2, 3, 4)} if (lab / "training_states/2.state").exists() else {}
    weights, average = (f".model.{network}.conv.weight" for network in ("network_g", "network_ema"))
    assert torch.equal(after[2][weights], after[3][weights])
    assert torch.equal(after[2][average], after[3][average])
    expected = 0.9 * after[3][average] + 0.1 * after[4][weights]
    torch.testing.assert_close(after[4][average], expected)
    assert not torch.equal(after[3][weights], after[4][weights])


def test_a_model_that_only_changes_its_input_takes_all_options(lab: Path) -> None:
    train(load_options("lab.yml", ["model_type=LabFeedModel", "train.accumulate=2", "train.precision=bfloat16"]))
    assert "pixel" in history(lab)[4]
    assert 0 < validations(lab)[4, "val"]["blue"] < 50


@pytest.mark.slow
def test_a_video_model_adds_to_the_log(lab: Path, clips: Path) -> None:
    roots = {part: f"dataroot_gt: {clips}/{part}, dataroot_lq: {clips}/{part}" for part in ("train", "val")}
    sets = [
        f"datasets.train={{type: VideoRecurrentTrainDataset, {roots['train']}, num_frame: 2, gt_size: 16}}",
        f"datasets.val={{type: VideoRecurrentTestDataset, {roots['val']}}}",
    ]
    clear = ["datasets.train=null", "datasets.val=null"]
    train(load_options("lab.yml", [*clear, *sets, "model_type=LabVideoModel", "network_g.type=LabClipNet"]))
    last = history(lab)[4]
    assert last["twice"] == pytest.approx(2 * last["pixel"])
    assert validations(lab)[4, "val"]["blue"] > 0


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        (["train.accumulate=2"], "train.accumulate: expected 1 for the methods of LabCopyModel, got 2"),
        (["train.precision=bfloat16"], "train.precision: expected float32 .* Use torch.autocast in it"),
        (["model_type=ImageModel", "extra={a: 1}"], "expected .* model_type .*LabCopyModel"),
    ],
)
def test_what_a_class_would_ignore_is_refused(lab: Path, changes: list[str], message: str) -> None:
    with pytest.raises((OptionError, ValueError), match=message):
        train(load_options("lab.yml", changes))


def test_a_model_class_sets_its_own_rates(lab: Path) -> None:
    train(load_options("lab.yml", ["model_type=LabRateModel", "train.total_iter=2"]))
    assert [entry["lr"] for entry in history(lab).values()] == [0.001, 0.002]


def test_a_missing_option_of_a_data_set_is_named(lab: Path) -> None:
    text = Path("lab.yml").read_text(encoding="utf-8").replace("size: 8, ", "")
    Path("lab.yml").write_text(text, encoding="utf-8")
    with pytest.raises(ValueError, match=r"datasets.train: expected the option 'size' for LabDataset, got none"):
        train(load_options("lab.yml"))


def test_what_is_not_of_basicsr_is_refused(lab: Path) -> None:
    with pytest.raises(ValueError, match="expected a subclass of vsr's SRModel"):
        basicsr.MODEL_REGISTRY.register(type("Other", (), {}))
    with pytest.raises(ImportError, match=r"ESRGANModel: .*train\.relativistic"):
        from vsr.compat.basicsr import ESRGANModel  # noqa: F401
    assert not {"Any", "Callable", "F", "TypeVar", "NETWORKS"} & set(dir(basicsr))
    with pytest.raises(ImportError, match="Did you mean 'img2tensor'"):
        from vsr.compat.basicsr import imgs2tensor  # noqa: F401


def test_samples_are_the_same_in_every_process_and_leave_random_numbers_alone(lab: Path) -> None:
    options = load_options("lab.yml")
    dataset = build_dataset(options.datasets["train"], scale=1, seed=1, key="train")
    torch.manual_seed(5)
    expected = torch.rand(1)
    torch.manual_seed(5)
    first, again, other = dataset[0, 7], pickle.loads(pickle.dumps(dataset))[0, 7], dataset[0, 8]
    assert torch.equal(torch.rand(1), expected)
    assert torch.equal(first["lq"], again["lq"])
    assert not torch.equal(first["lq"], other["lq"])


# ---------------------------------------------------------------- helpers


def test_flow_warp_reads_where_the_flow_points() -> None:
    x = torch.arange(20.0).view(1, 1, 4, 5)
    flow = torch.zeros(1, 4, 5, 2)
    flow[..., 0], flow[..., 1] = 1, 2
    warped = basicsr.flow_warp(x, flow)
    torch.testing.assert_close(warped[0, 0, :2, :4], x[0, 0, 2:, 1:])
    assert warped[0, 0, 2:].abs().max() == 0


def test_a_resized_flow_points_to_the_same_place() -> None:
    flow = torch.ones(1, 2, 4, 6)
    for size_type, sizes in (("ratio", (0.5, 2)), ("shape", (2, 12))):
        resized = basicsr.resize_flow(flow, size_type, sizes)
        assert resized.shape == (1, 2, 2, 12)
        assert resized[0, :, 0, 0].tolist() == [2, 0.5]  # x, y


def test_images_become_tensors_and_come_back() -> None:
    image = np.random.default_rng(0).integers(256, size=(4, 6, 3), dtype=np.uint8)
    tensor = basicsr.img2tensor(image.astype(np.float32) / 255)
    assert tensor[0, 0, 0] == pytest.approx(image[0, 0, 2] / 255)  # red, the last one in the file
    np.testing.assert_array_equal(basicsr.tensor2img(tensor), image)
    np.testing.assert_array_equal(basicsr.tensor2img([tensor[None], tensor])[1], image)
    grey = basicsr.tensor2img(2 * tensor[:1] - 1, min_max=(-1, 1))
    np.testing.assert_array_equal(grey, image[..., 2])


def test_pairs_are_cut_and_turned_alike() -> None:
    lq = np.random.default_rng(0).random((6, 8, 3), np.float32)
    gt = lq.repeat(2, 0).repeat(2, 1)
    random.seed(0)
    for _ in range(16):
        part, small = basicsr.paired_random_crop(gt, lq, 8, 2)
        part, small = basicsr.augment([part, small])
        np.testing.assert_array_equal(part, small.repeat(2, 0).repeat(2, 1))
    tensors = [torch.from_numpy(image).permute(2, 0, 1)[None] for image in (gt, lq)]
    part, small = basicsr.paired_random_crop(*tensors, 8, 2)
    assert torch.equal(part, F.interpolate(small, scale_factor=2))
    with pytest.raises(ValueError, match=r"a.png: expected 4 times the LQ size 6x8, got 12x16"):
        basicsr.paired_random_crop(gt, lq, 8, 4, "a.png")


def test_flows_turn_with_their_images(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(random, "random", lambda: 0.0)  # all three
    place = np.stack(np.meshgrid(np.arange(4.0), np.arange(4.0)), -1)  # x, y
    flow = np.stack((np.full((4, 4), 1.0), np.full((4, 4), 2.0)), -1)
    _, turned = basicsr.augment(place, flows=flow)
    # Mirrored, upside down and transposed: what was 1 to the right and 2 down is 2 to the left and 1 up.
    assert turned[0, 0].tolist() == [-2, -1]


def test_files_are_listed_in_pairs_and_read(tmp_path: Path) -> None:
    for folder, suffix in (("gt", ""), ("lq", "x2")):
        (tmp_path / folder).mkdir()
        for name in ("10", "9"):
            cv2.imwrite(str(tmp_path / folder / f"{name}{suffix}.png"), np.full((2, 3, 3), int(name), np.uint8))
    folders = [str(tmp_path / "lq"), str(tmp_path / "gt")]
    pairs = basicsr.paired_paths_from_folder(folders, ["lq", "gt"], "{}x2")
    assert [(Path(p["lq_path"]).name, Path(p["gt_path"]).name) for p in pairs] == [
        ("9x2.png", "9.png"),
        ("10x2.png", "10.png"),
    ]
    content = basicsr.FileClient("disk").get(pairs[0]["gt_path"], "gt")
    assert basicsr.imfrombytes(content, float32=True).max() == pytest.approx(9 / 255)
    (tmp_path / "lq" / "9x2.png").unlink()
    with pytest.raises(ValueError, match="expected the LQ image '9x2' for"):
        basicsr.paired_paths_from_folder(folders, ["lq", "gt"], "{}x2")


def test_every_helper_is_there() -> None:
    assert "basicsr" not in sys.modules
    for name in ("RRDBNet", "SpyNet", "L1Loss", "ResidualBlockNoBN", "DCNv2Pack", "trunc_normal_", "get_root_logger"):
        assert callable(getattr(basicsr, name))
    block = basicsr.make_layer(basicsr.ResidualBlockNoBN, 2, num_feat=4)
    basicsr.default_init_weights(block, 0.1, bias_fill=0.5)
    assert block[1].conv2.bias.tolist() == [0.5] * 4
