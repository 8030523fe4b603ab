"""The code of a fork is what runs: its constructor, its samples, its networks and its validation."""

import logging
from collections.abc import Iterator
from pathlib import Path

import pytest
import torch
from kit import assert_same_run, history, run, validations, write_frames
from small_forks import write_fork

from vsr.compat.forks import unload_fork
from vsr.config import Options, load_options
from vsr.engine.test import test as run_test
from vsr.engine.train import train
from vsr.reports.results import totals

# A copy of BasicSR with tuples as samples, two networks that no option names, and a total that is no mean.
PAIR = {
    "basicsr/utils/registry.py": "class Registry:\n    _obj_map = {}\nDATASET_REGISTRY = Registry()  # unused\n",
    "basicsr/data/pair_dataset.py": """
import torch
import basicsr.utils.registry

class PairedImageDataset:
    def __init__(self, opt):
        self.opt = opt

    def __len__(self):
        return 3

    def __getitem__(self, index):
        gt = torch.rand(3, 4, 4)
        return gt / (2 + index), gt
""",
    "basicsr/metrics/error.py": "def calculate_error(a, b):\n    return (a - b).abs().mean()\n",
    "basicsr/models/base_model.py": "class BaseModel:\n    def __init__(self, opt):\n        self.net_g = None\n",
    "basicsr/models/two_model.py": """
import copy
import torch
from basicsr.metrics import error
from basicsr.models.base_model import BaseModel

class TwoModel(BaseModel):
    def __init__(self, opt):
        super().__init__(opt)
        self.first = torch.nn.Conv2d(3, 3, opt["model"])
        if path := opt["path"].get("pretrain_network_g"):
            self.first.load_state_dict(torch.load(path)["params"])
        self.others = [copy.deepcopy(self.first).to("cuda")]
        parameters = [*self.first.parameters(), *self.others[0].parameters()]
        self.optimizers.append(torch.optim.Adagrad(parameters, opt["train"]["rate"] if "train" in opt else 1))

    def feed_data(self, data):
        self.lq, self.gt = data

    def optimize_parameters(self, current_iter):
        self.log_dict = {"apart": (self.first.weight - self.others[0].weight).abs().sum().item()}
        self.optimizers[0].zero_grad()
        (self.others[0](self.first(self.lq)) - self.gt).abs().mean().backward()
        self.optimizers[0].step()

    @torch.no_grad()
    def nondist_validation(self, dataloader, current_iter, tb_logger, save_img):
        values = []
        for lq, gt in dataloader:
            values.append(error.calculate_error(self.others[0](self.first(lq)), gt).item())
        print("values", *values)
        total = max(values) if self.opt["val"]["tile"] == "worst" else sum(values) / len(values)
        self.metric_results = {"error": total}
""",
}
OF_PAIR = """
name: run
model_type: TwoModel
basicsr: pair
model: 1
datasets:
  train: {type: PairedImageDataset, num_worker_per_gpu: 0}
  val: {type: PairedImageDataset, num_worker_per_gpu: 0}
path: {strict_load_g: ~, visualization: elsewhere}
train: {total_iter: 4, rate: 0.1}
val: {val_freq: 2, tile: mean, metrics: {error: {type: calculate_error, better: lower}}}
logger: {print_freq: 1, save_checkpoint_freq: 2, use_tb_logger: false}
"""
# A package with the habits of BasicSR's recurrent models, on vsr's data sets.
CLIPS = {
    "lab/archs/clip_arch.py": """
import torch
from basicsr.utils.registry import ARCH_REGISTRY

@ARCH_REGISTRY.register()
class TwoAtATime(torch.nn.Conv2d):
    def __init__(self):
        super().__init__(6, 6, 1)

    def forward(self, x):
        b, t, c, h, w = x.shape
        return x + 0.01 * super().forward(x.reshape(b * t // 2, 2 * c, h, w)).reshape(x.shape)
""",
    "lab/models/clip_model.py": """
from collections import Counter
import torch
from basicsr.metrics import calculate_metric
from basicsr.models.video_recurrent_model import VideoRecurrentModel
from basicsr.utils import tensor2img
from basicsr.utils.registry import MODEL_REGISTRY

@MODEL_REGISTRY.register()
class InnerModel(VideoRecurrentModel):
    def dist_validation(self, dataloader, current_iter, tb_logger, save_img):
        dataset, option = dataloader.dataset, self.opt["val"]["metrics"]["psnr"]
        lengths = Counter(dataset.data_info["folder"])
        self.metric_results = {clip: torch.zeros(n - 2, 1, device="cuda") for clip, n in lengths.items()}
        for index in range(self.opt["rank"], len(dataset), self.opt["world_size"]):
            data = dataset[index]
            data["lq"].unsqueeze_(0), data["gt"].unsqueeze_(0)
            self.feed_data(data)
            data["lq"].squeeze_(0), data["gt"].squeeze_(0)
            self.test()
            visuals = self.get_current_visuals()
            for i in range(lengths[data["folder"]] - 2):
                images = {"img": tensor2img(visuals["result"][0, i + 1]), "img2": tensor2img(visuals["gt"][0, i + 1])}
                self.metric_results[data["folder"]][i] = calculate_metric(images, option)
        for table in self.metric_results.values():
            torch.distributed.reduce(table, 0)
        self._log_validation_metric_values(current_iter, dataset.opt["name"], tb_logger)

@MODEL_REGISTRY.register()
class InheritingModel(VideoRecurrentModel):
    def nondist_validation(self, *args):
        super().nondist_validation(*args)

@MODEL_REGISTRY.register()
class RestoringModel(VideoRecurrentModel):
    def nondist_validation(self, dataloader, current_iter, tb_logger, save_img):
        for data in dataloader:
            self.feed_data(data)
            self.test()
            self.get_current_visuals()

@MODEL_REGISTRY.register()
class PlainModel(VideoRecurrentModel):
    def feed_data(self, data):
        super().feed_data(data)
""",
}
OF_CLIPS = """
name: run
model_type: InnerModel
basicsr: clips
datasets:
  train:
    {type: VideoRecurrentTrainDataset, dataroot_gt: train, dataroot_lq: train, num_frame: 2, gt_size: 8,
     num_worker_per_gpu: 0}
  val: {type: VideoRecurrentTestDataset, dataroot_gt: val, dataroot_lq: val, num_worker_per_gpu: 0}
network_g: {type: TwoAtATime}
train: {total_iter: 1, optim_g: {type: Adam, lr: 1e-3}, pixel_opt: {type: L1Loss}}
val: {metrics: {psnr: {type: calculate_psnr, crop_border: 0}}}
logger: {use_tb_logger: false}
"""
RUN = Path("experiments/run")


@pytest.fixture(autouse=True)
def forks(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    monkeypatch.chdir(tmp_path)
    for name, files, options in (("pair", PAIR, OF_PAIR), ("clips", CLIPS, OF_CLIPS)):
        write_fork(Path(name), files)
        Path(f"{name}.yml").write_text(options, encoding="utf-8")
    for seed, (clip, count) in enumerate({"train/a": 4, "val/b": 4, "val/c": 6}.items()):
        write_frames(Path(clip), count, (12, 12), seed=seed)
    yield
    unload_fork()


def of_pair(*changes: str) -> Options:
    return load_options("pair.yml", changes)


def printed_values(capsys: pytest.CaptureFixture[str]) -> list[float]:
    lines = [line for line in capsys.readouterr().out.splitlines() if line.startswith("values")]
    return [float(word) for word in lines[-1].split()[1:]]


def test_any_samples_and_networks_train_resume_and_test(capsys: pytest.CaptureFixture[str]) -> None:
    train(of_pair())
    values = printed_values(capsys)
    assert validations(RUN)[4, "val"]["error"] == pytest.approx(sum(values) / 3)
    assert [record.metrics["error"] for record in run_test(of_pair())["val"]] == values  # both networks were loaded
    train(of_pair("name=parts", "train.total_iter=2"))
    train(load_options("experiments/parts/options.yml", ["train.total_iter=4"]))
    assert_same_run(RUN, Path("experiments/parts"), 4)


def test_a_total_that_is_no_mean_is_the_forks(capsys: pytest.CaptureFixture[str]) -> None:
    train(of_pair("val.tile=worst", "train.total_iter=1"))
    assert validations(RUN)[1, "val"]["error"] == max(printed_values(capsys))


def test_a_copy_of_the_pretrained_network_is_pretrained() -> None:
    torch.save({"params": torch.nn.Conv2d(3, 3, 1).state_dict()}, "start.pth")
    train(of_pair("path.pretrain_network_g=start.pth", "train.total_iter=1"))
    assert history(RUN)[1]["apart"] == 0
    Path("start.pth").unlink()
    train(of_pair("path.pretrain_network_g=start.pth", "train.total_iter=2"))  # a resumed run does not need it
    with pytest.raises(FileNotFoundError, match=r"start\.pth"):
        train(of_pair("path.pretrain_network_g=start.pth", "name=new"))


def test_only_the_frames_that_a_validation_measures_count(caplog: pytest.LogCaptureFixture) -> None:
    train(load_options("clips.yml"))
    with caplog.at_level(logging.WARNING):
        found = {
            name: [record.metrics["psnr"] for record in run_test(options, overrides=changes)["val"]]
            for name in ("InnerModel", "InheritingModel", "RestoringModel", "PlainModel")
            for changes in [[f"model_type={name}"]]
            for options in [load_options("clips.yml", changes)]
        }
    every = found["PlainModel"]  # by vsr's validation
    assert found["InnerModel"] == every[1:3] + every[5:9]
    assert found["InheritingModel"] == found["RestoringModel"] == every
    assert caplog.text.count("measures nothing itself") == 1
    assert validations(RUN)[1, "val"]["psnr"] == pytest.approx((sum(every[1:3]) / 2 + sum(every[5:9]) / 4) / 2)


@pytest.mark.parametrize("check", ["", "assert w < 64; "], ids=["frames in pairs", "only the sizes of the data"])
def test_a_network_that_fails_the_first_trials_trains_with_vsrs_model(check: str) -> None:
    source = Path("clips/lab/archs/clip_arch.py")
    source.write_text(source.read_text(encoding="utf-8").replace("return x +", f"{check}return x +"), encoding="utf-8")
    train(load_options("clips.yml", ["model_type=VideoRecurrentModel", "train.ema_decay=0.5"]))
    assert validations(RUN)[1, "val"]["psnr"] > 30


@pytest.mark.slow
@pytest.mark.parametrize("fork", ["pair", "clips"])
def test_two_processes_train_alike_and_validate_as_one(fork: str) -> None:
    here = Path.cwd()
    changes = [f"basicsr={here / fork}", f"path.experiments_root={here / 'experiments'}"]
    changes.append("val.val_freq=null")
    if fork == "clips":
        changes += [
            f"datasets.{part}.dataroot_{kind}={here / part}" for part in ("train", "val") for kind in ("gt", "lq")
        ]
    status, output = run("train.py", "-opt", str(here / f"{fork}.yml"), "--set", *changes, world=2)
    assert status == 0, output  # the run compares the weights of its processes
    options = load_options(f"{fork}.yml", changes)
    alone = totals(run_test(options)["val"], options.val.metrics)
    (name,) = alone
    assert validations(RUN)[options.train.total_iter, "val"][name] == pytest.approx(alone[name])
