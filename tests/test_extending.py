"""The examples from docs/extending.md, run unchanged, and classes that do not inherit from vsr.interfaces."""

import importlib
import itertools
import pkgutil
import re
import shutil
import sys
import weakref
from pathlib import Path

import numpy as np
import pytest
import torch
from kit import ROOT, history, write_frames

import vsr.registry
from vsr.config import OptionError, load_options
from vsr.config.steps import scale_steps
from vsr.engine.test import test as run_test
from vsr.engine.train import train
from vsr.inference import restore_segment
from vsr.media.images import read_image, write_image
from vsr.optim import build_schedule

PAGE = (ROOT / "docs" / "extending.md").read_text(encoding="utf-8")


@pytest.fixture
def my_lab(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """A copy of examples/extending, with lab.yml and the page's examples under the names in their first lines."""
    shutil.copytree(ROOT / "examples" / "extending", tmp_path, dirs_exist_ok=True)
    for name, code in re.findall(r"```python\n# (\S+)\n(.*?)```", PAGE, re.DOTALL):
        (tmp_path / name).parent.mkdir(exist_ok=True)
        (tmp_path / name).write_text(code, encoding="utf-8")
    (tmp_path / "lab.yml").write_text(re.search(r"```yaml\n# lab.yml\n(.*?)```", PAGE, re.DOTALL)[1], encoding="utf-8")
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.chdir(tmp_path)
    yield tmp_path
    for registry in [r for r in vars(vsr.registry).values() if isinstance(r, vsr.registry.Registry)]:
        for name in [name for name, entry in registry._entries.items() if entry.__module__.startswith("my_lab")]:
            del registry._entries[name]
    for name in [name for name in sys.modules if name.startswith("my_lab")]:
        del sys.modules[name]


def test_the_examples_of_the_manual_train_and_test_together(my_lab: Path) -> None:
    rng = np.random.default_rng(0)
    for part, side in (("lq", 20), ("gt", 40)):
        (my_lab / "datasets" / "arrays" / part).mkdir(parents=True)
        for name in ("a", "b"):
            np.save(
                my_lab / "datasets" / "arrays" / part / name, rng.integers(256, size=(side, side, 3), dtype=np.uint8)
            )
    write_frames(my_lab / "datasets" / "photos", 2, (32, 48), seed=1)
    fast = ["train.total_iter=2", "val.val_freq=2", "logger.print_freq=1", "logger.use_tb_logger=false"]
    workers = [f"datasets.{name}.num_worker_per_gpu=0" for name in ("train", "val", "val_2")]
    options = load_options(my_lab / "lab.yml", [*fast, *workers, "path.experiments_root=runs", "path.results_root=out"])
    train(options)
    assert (my_lab / "runs" / "my_lab" / "models" / "net_g_2.pth").is_file()
    log = (my_lab / "runs" / "my_lab" / "log.jsonl").read_text(encoding="utf-8")
    assert all(f'"{term}"' in log for term in ("pixel", "consistency", "rmse"))
    results = run_test(options)
    assert [record.key for record in results["val_2"]] == ["a", "b"]
    assert all(0 < record.metrics["rmse"] < 255 for records in results.values() for record in records)


@pytest.mark.parametrize(("name", "term"), [("masked", "pixel"), ("deep", "coarse")])
def test_the_examples_of_a_mask_and_of_deep_supervision_train_and_test(my_lab: Path, name: str, term: str) -> None:
    options_text = re.search(rf"```yaml\n(# {name}.yml\n.*?)```", PAGE, re.DOTALL)[1]
    assert len((options_text + (my_lab / "my_lab" / f"{name}.py").read_text(encoding="utf-8")).splitlines()) <= 30
    (my_lab / f"{name}.yml").write_text(options_text, encoding="utf-8")
    holes = np.zeros((32, 48, 1), np.uint8)
    holes[10:14] = 1
    for seed, part in enumerate(("train", "val")):
        write_frames(my_lab / part / "gt", 1, (32, 48), seed=seed)
        for folder, image in (
            ("lq", read_image(my_lab / part / "gt" / "0000.png") * (1 - holes)),
            ("masks", 255 * holes),
        ):
            (my_lab / part / folder).mkdir()
            write_image(my_lab / part / folder / "0000.png", image)
    fast = ["train.total_iter=2", "logger.print_freq=1", "logger.use_tb_logger=false"]
    workers = [f"datasets.{part}.num_worker_per_gpu=0" for part in ("train", "val")]
    options = load_options(my_lab / f"{name}.yml", [*fast, *workers])
    train(options)
    assert history(my_lab / "experiments" / name)[2][term] > 0
    run_test(options)
    pictures = my_lab / "results" / name / "visualization"
    if name == "deep":
        assert read_image(pictures / "val_small" / "0000.png").shape == (16, 24, 3)
    else:
        changed = read_image(pictures / "val" / "0000.png") != read_image(my_lab / "val" / "gt" / "0000.png")
        np.testing.assert_array_equal(changed.any(2), holes[..., 0] > 0)


@pytest.mark.slow
def test_the_example_of_a_data_set_trains_the_recurrent_example(my_lab: Path) -> None:
    (my_lab / "clips").mkdir()
    gt = np.random.default_rng(0).integers(256, size=(3, 3, 1, 1), dtype=np.uint8).repeat(16, 2).repeat(16, 3)
    for name in ("a", "b"):
        np.savez(my_lab / "clips" / name, lq=gt[..., ::2, ::2], gt=gt)
    section = re.search(r"`datasets.train: (.*?)`", PAGE)[1]
    (my_lab / "clips.yml").write_text(
        "name: clips\nmodel_type: VideoModel\nscale: 2\nimports: [my_lab.clips, my_lab.recurrent]\n"
        f"datasets: {{train: {section}}}\nnetwork_g: {{type: TwoWaySR, scale: 2, num_feat: 4}}\n"
        "train: {total_iter: 1, losses: {pixel: {type: L1Loss}}, optim_g: {type: Adam, lr: 1e-3}}\n",
        encoding="utf-8",
    )
    settings = ["datasets.train.num_worker_per_gpu=0", "logger={use_tb_logger: false, log_keys: true}"]
    train(load_options(my_lab / "clips.yml", settings))
    assert sorted(history(my_lab / "experiments" / "clips")[1]["keys"]) == ["a", "b"]


def test_the_recurrent_example_streams_an_endless_video_with_flat_memory(my_lab: Path) -> None:
    network = importlib.import_module("my_lab.recurrent").TwoWaySR(num_feat=4)
    alive: weakref.WeakSet[torch.Tensor] = weakref.WeakSet()
    update = network.update

    def watched(*args):
        found, state = update(*args)
        alive.add(state)
        return found, state

    network.update = watched
    endless = (torch.rand(3, 4, 6) for _ in itertools.count())
    counts = [len(alive) for _ in itertools.islice(vsr.restore(network, endless, chunk=8, chunk_overlap=2), 60)]
    assert 0 < max(counts[30:]) <= max(counts[:30]) <= 8 + 2


def test_the_recurrent_example_runs_exactly_in_chunks(my_lab: Path) -> None:
    class Frames(list):
        def read(self, first: int, stop: int):
            return iter(self[first:stop])

    network, clip = importlib.import_module("my_lab.recurrent").TwoWaySR(), torch.rand(20, 3, 4, 6)
    parts = [restore_segment(network, Frames(clip), i, i + 10, chunk=3, exact=my_lab / "states") for i in (10, 0)]
    later, earlier = (torch.stack(list(part)) for part in parts)
    torch.testing.assert_close(torch.cat((earlier, later)), network(clip[None])[0])


def test_the_deformable_example_reaches_all_its_parameters(my_lab: Path) -> None:
    network = importlib.import_module("my_lab.deformable").DeformableSR(num_feat=4)
    restored = network(torch.rand(1, 3, 3, 4, 6))
    restored.sum().backward()
    assert restored.shape == (1, 3, 3, 8, 12)
    assert [name for name, parameter in network.named_parameters() if parameter.grad is None] == []


def test_the_listed_blocks_take_what_the_table_says() -> None:
    x = torch.rand(1, 8, 8, 8)
    pyramid = [x, x[..., :4, :4], x[..., :2, :2]]
    calls = {
        "ModulatedDeformConv2dPack": lambda block: block(8, 8, 3, padding=1)(x, x, x[:, :2]),
        "ModulatedDeformConv2d": lambda block: block(8, 8, 3, padding=1, deform_groups=2)(
            x, torch.zeros(1, 2 * 2 * 9, 8, 8), torch.ones(1, 2 * 9, 8, 8)
        ),
        **dict.fromkeys(("NAFBlock", "LayerNorm2d", "ResidualBlockNoBN"), lambda block: block(8)(x)),
        "Upsample": lambda block: block(2, 8)(pyramid[1]),
        "SCAM": lambda block: block(8)(x, x)[0],
        "PCDAlignment": lambda block: block(num_feat=8)(pyramid, pyramid),
    }
    table = PAGE.partition("| block | call |")[2].partition("\n\n")[0]
    blocks = map(pkgutil.resolve_name, re.findall(r"`(vsr\.[\w.]+)\(", table))
    assert {block.__name__: calls[block.__name__](block).shape for block in blocks} == dict.fromkeys(calls, x.shape)


def test_the_window_example_extracts_each_frame_once(my_lab: Path) -> None:
    network, clip = importlib.import_module("my_lab.window").WindowDenoiser(), torch.rand(40, 3, 4, 6)
    expected, extracted, extract = network(clip[None, 1:4])[0], [], network.extract
    network.extract = lambda frames: extracted.append(len(frames)) or extract(frames)
    torch.testing.assert_close(vsr.restore(network, clip)[2], expected)
    assert sum(extracted) < 2 * len(clip)  # every window through forward: three times


def test_the_example_of_a_schedule_is_checked_and_scaled(my_lab: Path) -> None:
    own = ["imports=[my_lab.schedule]", "train.scheduler={type: PolynomialLR, decay_steps: 100}"]
    scheduler = scale_steps(load_options("demo/edvr_bunny_x4", own), 4).training.scheduler
    assert build_schedule(scheduler.as_option(), 1.0)(201) == 0.5**2
    with pytest.raises(OptionError, match="expected 1 or more, got -5"):
        load_options("demo/edvr_bunny_x4", [*own, "train.scheduler.decay_steps=-5"])


def test_the_examples_check_options_and_define_metrics(my_lab: Path) -> None:
    with pytest.raises(OptionError, match=r"scale=1: expected 2 or more for model_type ConsistentImageModel, got 1"):
        load_options(my_lab / "lab.yml", ["scale=1"])
    chosen = ["imports=[my_lab.network, my_lab.loss, my_lab.data, my_lab.degradation, my_lab.model, my_lab.protocol]"]
    val = load_options(my_lab / "lab.yml", [*chosen, "val={val_freq: 1000, protocol: MyPaper}"]).val
    assert (val.totals, list(val.metrics)) == ("frames", ["psnr"])


def test_the_examples_give_the_documented_results(my_lab: Path) -> None:
    load_options(my_lab / "lab.yml")  # imports them
    build = {table: getattr(vsr.registry, table).build for table in ("LOSSES", "METRICS", "DEGRADATIONS", "NETWORKS")}
    # Huber: delta * (|error| - delta / 2) above delta
    loss = build["LOSSES"]({"type": "HuberLoss", "delta": 0.02, "loss_weight": 2.0})
    assert loss(torch.zeros(1, 3, 4, 4), torch.full((1, 3, 4, 4), 0.1)).item() == pytest.approx(2 * 0.02 * 0.09)
    black, grey = np.zeros((4, 4, 3), np.uint8), np.full((4, 4, 3), 7, np.uint8)
    assert build["METRICS"]({"type": "RMSE"}).measure(black, grey, before=None, disparity=None) == 7
    stage = build["DEGRADATIONS"]({"type": "Gamma", "gamma": [2, 2]})
    image = np.full((2, 2, 3), 127.5, np.float32)
    np.testing.assert_allclose(stage.apply(image, stage.draw(np.random.default_rng(0)), None, (2, 2)), 255 / 4)
    assert vsr.restore(build["NETWORKS"]({"type": "SmallSR"}), torch.rand(2, 3, 5, 7)).shape == (2, 3, 10, 14)
