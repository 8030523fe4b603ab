"""FMA-Net's experiment.cfg is translated to vsr's recipes."""

import logging
from collections.abc import Callable
from pathlib import Path

import pytest

from vsr.config import OptionError, load_options
from vsr.config.convert import convert
from vsr.runs.weights.find import find_checkpoint

ROOT = Path(__file__).parents[3]
PUBLISHED = """\
[experiment]
seed = 1234

[training]
dataset_path = ./dataset/REDS4
save_dir = ./results/FMA-Net
log_dir = log_dir
gpu = 0
nThreads = 8
batch_size = 8
lr = 0.0002
num_epochs = 400
finetuning = False
need_patch = True
save_train_img = True
patch_size = 256
scale = 4
stage = 2
num_seq = 3
lr_warping_loss_weight = 0.1
hr_warping_loss_weight = 0.1
flow_loss_weight = 0.0001
D_TA_loss_weight = 0.1
R_TA_loss_weight = 0.1
Net_D_weight = 0.1

[network]
in_channels = 3
dim = 90
ds_kernel_size = 20
us_kernel_size = 5
num_RDB = 12
growth_rate = 18
num_dense_layer = 4
num_flow = 9
num_FRMA = 4
num_transformer_block = 2
num_heads = 6
LayerNorm_type = WithBias
ffn_expansion_factor = 2.66
bias = False

[validation]
val_period = 5

[test]
custom_path = /path/to/custom/dataset
"""


Write = Callable[..., Path]


@pytest.fixture(autouse=True)
def registries() -> None:
    """Use the project's registries, not those of conftest.py."""


@pytest.fixture
def write(tmp_path: Path) -> Write:
    def written(*changes: tuple[str, str]) -> Path:
        text = PUBLISHED
        for old, new in changes:
            assert old in text
            text = text.replace(old, new)
        path = tmp_path / "experiment.cfg"
        path.write_text(text, encoding="utf-8")
        return path

    return written


@pytest.mark.parametrize("stage", [1, 2])
def test_the_published_file_is_the_recipe(stage: int, write: Write, caplog: pytest.LogCaptureFixture) -> None:
    with caplog.at_level(logging.INFO):
        options = load_options(write(("stage = 2", f"stage = {stage}")))
    recipe = load_options(ROOT / f"options/train/FMANet/stage{stage}_reds_x4.yml")
    assert options.network_g == recipe.network_g
    assert options.train is not None
    assert recipe.train is not None
    assert options.train.losses == recipe.train.losses
    assert options.train.scheduler == recipe.train.scheduler
    assert options.train.optim_g == recipe.train.optim_g
    assert options.train.lr_mul == recipe.train.lr_mul
    assert options.train.total_iter == recipe.train.total_iter
    assert options.val.metrics == recipe.val.metrics
    assert (options.val.val_freq, options.val.totals) == (recipe.val.val_freq, recipe.val.totals)
    assert (options.manual_seed, options.scale, options.name) == (1234, 4, f"FMANet_stage{stage}")
    train, val = (options.datasets[key].dataset.args for key in ("train", "val"))
    assert train["dataroot_lq_sharp"] == "./dataset/REDS4/train_sharp_bicubic"
    assert val["dataroot_lq"] == "./dataset/REDS4/val_blur_bicubic"
    assert val["gt_frames"] == ("all" if stage == 1 else "centre")
    assert (train["val_partition"], val["val_partition"], train["gt_size"]) == ("REDS4", "REDS4", 256)
    assert options.datasets["train"].num_worker_per_gpu == 8
    best = "./results/FMA-Net/FMANet_stage1/models/net_g_best.pth"
    assert options.path.pretrain_network_g == (best if stage == 2 else None)
    for message in ("training.gpu: '0' is ignored", "26068 windows, 3258 steps", "learning rate"):
        assert message in caplog.text
    line = next(number for number, text in enumerate(PUBLISHED.splitlines(), 1) if text.startswith("save_dir"))
    assert (
        f"experiment.cfg:{line} training.save_dir: the run folder is ./results/FMA-Net/FMANet_stage{stage}"
        in caplog.text
    )


def test_numbers_follow_the_file_and_a_flow_weight_of_0_needs_no_flow(write: Write) -> None:
    changes = [("batch_size = 8", "batch_size = 16"), ("num_epochs = 400", "num_epochs = 20"), ("= 0.0001", "= 0")]
    options = load_options(write(*changes), ["train.optim_g.lr=1e-3"])
    assert options.train is not None
    assert options.train.total_iter == 20 * 1629  # 26068 / 16, without the smaller last batch
    assert options.train.scheduler is not None
    assert options.train.scheduler.args["milestones"] == [13 * 1629, 18 * 1629, 19 * 1629, 20 * 1629]
    assert options.train.losses["flow"].args["loss_weight"] == 0
    assert options.datasets["train"].dataset.args["dataroot_flow"] is None
    assert options.train.optim_g.args["lr"] == 1e-3


def test_it_can_be_converted(write: Write, tmp_path: Path) -> None:
    path = write()
    (tmp_path / "new.yml").write_text(convert(path).text, encoding="utf-8")
    assert load_options(tmp_path / "new.yml") == load_options(path)


def test_all_errors_are_reported_with_their_lines(write: Write, tmp_path: Path) -> None:
    changes = [("lr = 0.0002\n", ""), ("seed = 1234", "seed = x"), ("dim = 90", "dim = 91.5"), ("[test]", "[tests]")]
    changes += [("gpu = 0", "gpus = 0"), ("save_train_img = True", "save_train_img = 3")]
    with pytest.raises(OptionError) as caught:
        load_options(write(*changes))
    said = str(caught.value)
    assert "experiment.cfg training.lr: expected a value, got nothing" in said
    assert "experiment.cfg:2 experiment.seed: expected a whole number, got 'x'" in said
    assert "training.gpus: unknown key" in said
    assert "tests: unknown section" in said
    assert "training.save_train_img: expected True or False, got 3" in said
    with pytest.raises(OptionError, match=r"experiment.cfg:\d+ network.dim: expected int, got 91.5"):
        load_options(write(("dim = 90", "dim = 91.5")))
    with pytest.raises(OptionError, match=r"network.dimension: not an argument of the network FMANet"):
        load_options(write(("dim = 90", "dimension = 90")))
    with pytest.raises(FileNotFoundError, match=r"none\.cfg: expected an option file"):
        load_options(tmp_path / "none.cfg")
    (tmp_path / "no.cfg").write_text("name: x\n")
    with pytest.raises(OptionError, match="could not read it"):
        load_options(tmp_path / "no.cfg")


def test_it_may_be_the_base_of_a_file(write: Write, tmp_path: Path) -> None:
    write()
    mine = tmp_path / "mine.yml"
    mine.write_text("base: experiment.cfg\nname: mine\ntrain: {losses: {flow: {loss_weight: 0.5}}}\n")
    options = load_options(mine)
    assert (options.name, options.train.total_iter) == (
        "mine",
        load_options(tmp_path / "experiment.cfg").train.total_iter,
    )
    assert options.train.losses["flow"].args["loss_weight"] == 0.5


def test_one_channel_means_grey_images(write: Write) -> None:
    assert load_options(write(("in_channels = 3", "in_channels = 1"))).color == "gray"


@pytest.mark.parametrize("change", [("seed = 1234", "seed = 1\ncolor = gray"), ("in_channels = 3", "in_channels = 2")])
def test_errors_say_how_to_give_a_key_of_vsr(write: Write, change: tuple[str, str]) -> None:
    with pytest.raises(OptionError, match="with --set KEY=VALUE"):
        load_options(write(change))


def touch(*paths: str) -> None:
    for path in map(Path, paths):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch()


def clips(split: str, lengths: dict[str, int], *, nested: bool = True) -> None:
    for kind, below in (("sharp", ""), ("blur_bicubic", "X4/")):
        name = f"{split}_{kind}"
        folder = f"dataset/REDS4/{name}/{split}/{name}" if nested else f"dataset/REDS4/{name}"
        touch(*(f"{folder}/{below}{clip}/{i}.png" for clip, length in lengths.items() for i in range(length)))


@pytest.mark.parametrize("names", [("street", "park"), ("000", "011")])
def test_own_clips_are_all_used_and_make_the_epoch(write: Write, monkeypatch, names) -> None:
    file = write(("batch_size = 8", "batch_size = 2"), ("num_epochs = 400", "num_epochs = 20"))
    monkeypatch.chdir(file.parent)
    clips("train", dict(zip(names, (7, 8), strict=True)))
    clips("val", {names[0]: 3})
    options = load_options(file)
    train, val = (options.datasets[key].dataset.args for key in ("train", "val"))
    assert (train["val_partition"], val["val_partition"], options.datasets["val"].name) == (None, None, "val")
    assert val["dataroot_lq"] == "./dataset/REDS4/val_blur_bicubic/val/val_blur_bicubic/X4"
    steps = (5 + 6) // 2  # as the official loader counts: windows of 3 frames, without the last, smaller batch
    assert (options.train.total_iter, options.val.val_freq) == (20 * steps, 5 * steps)


@pytest.mark.parametrize("split", ["val", "train"], ids=["generate_reds4.py", "vsr data prepare reds"])
def test_reds4_is_kept_out_of_the_training(write: Write, monkeypatch, split) -> None:
    file = write(("num_epochs = 400", "num_epochs = 1"))
    monkeypatch.chdir(file.parent)
    clips("train", {"001": 100}, nested=split == "val")
    clips(split, dict.fromkeys(("000", "011", "015", "020"), 100), nested=split == "val")
    options = load_options(file)
    val = options.datasets["val"].dataset.args
    assert (val["dataroot_gt"], val["val_partition"]) == (f"./dataset/REDS4/{split}_sharp", "REDS4")
    assert options.train.total_iter == 98 // 8


OF_STAGE_1, OWN_STAGE_1 = "model_stage1/model_D_best.pt", "FMANet_stage1/models/net_g_best.pth"
BEST, LATEST = "model_stage2/model_R_best.pt", "model_stage2/model_R_latest.pt"


@pytest.mark.parametrize(
    ("kind", "finetuning", "there", "wanted"),
    [
        ("test", False, [OF_STAGE_1, BEST, LATEST], BEST),
        ("test", False, [OF_STAGE_1, OWN_STAGE_1], None),  # Net^R would be random
        ("train", True, [OF_STAGE_1, BEST, LATEST], LATEST),
        ("train", True, [BEST], BEST),
        ("train", False, [OF_STAGE_1, BEST], OF_STAGE_1),
        ("train", False, [OF_STAGE_1, OWN_STAGE_1], OWN_STAGE_1),
    ],
)
def test_the_official_weights_are_found_in_save_dir(write: Write, monkeypatch, kind, finetuning, there, wanted) -> None:
    file = write(("finetuning = False", f"finetuning = {finetuning}"))
    monkeypatch.chdir(file.parent)
    touch(*(f"results/FMA-Net/{name}" for name in there))
    assert load_options(file, kind=kind).path.pretrain_network_g == (wanted and f"./results/FMA-Net/{wanted}")


def test_a_fine_tuning_without_weights_is_refused_unless_its_run_has_begun(write: Write, monkeypatch) -> None:
    file = write(("finetuning = False", "finetuning = True"))
    monkeypatch.chdir(file.parent)
    touch(f"results/FMA-Net/{OWN_STAGE_1}")
    with pytest.raises(OptionError, match=r"finetuning: expected official weights to fine-tune in .*model_stage2"):
        load_options(file)
    touch(f"results/FMA-Net/{OWN_STAGE_1.replace('1', '2')}")
    assert load_options(file).path.pretrain_network_g.endswith(OWN_STAGE_1)


def test_stage_2_without_stage_1_names_the_ways(write: Write, monkeypatch) -> None:
    file = write()
    monkeypatch.chdir(file.parent)
    with pytest.raises(FileNotFoundError, match=r"training.stage=1.*FMA-Net/model_stage1.*finetuning = True"):
        find_checkpoint(load_options(file).path.pretrain_network_g)
