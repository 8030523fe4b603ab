"""The README's lines for the published systems, in their order, with two processes, on tiny copies of the downloads."""

import json
import re
import shlex
import shutil
import subprocess
import sys
from pathlib import Path

import cv2
import pytest
import yaml
from kit import ROOT, write_frames
from stereo_pairs import made_pair
from videos import counting, write_video

from vsr.cli.main import main
from vsr.data.sets.prediction_clips import hash_partition
from vsr.media.images import read_image, write_image
from vsr.utils.resize import imresize

pytestmark = [pytest.mark.slow, pytest.mark.posix]

SHORT = {
    "train.total_iter": 2, "datasets.train.batch_size_per_gpu": 1, "datasets.train.num_worker_per_gpu": 0,
    "logger.use_tb_logger": False, "accept": ["never_thawed"],
}  # fmt: skip
EDVR = {"num_feat": 8, "deformable_groups": 2, "num_extract_block": 1, "num_reconstruct_block": 1}
NETWORKS = {  # by the folder of the recipes
    "EDVR": EDVR,
    "MemoryEDVR": EDVR,
    "FMANet": {
        "dim": 12, "ds_kernel_size": 6, "us_kernel_size": 3, "num_RDB": 1, "growth_rate": 4, "num_dense_layer": 1,
        "num_flow": 2, "num_FRMA": 1, "num_transformer_block": 1, "num_heads": 2,
    },
    "NAFNet": {"width": 4, "enc_blk_nums": [1, 1], "dec_blk_nums": [1, 1], "train_size": [1, 3, 32, 32]},
    "NAFSSR": {"width": 8, "num_blks": 1},
    "MemoryPrediction": {"channels": [3, 4, 4, 8], "embed_size": 8},
}  # fmt: skip
PREPARING = {  # what the tiny downloads need
    "reds": ["--allow_incomplete"],
    "gopro": ["--crop_size", "32", "--step", "32"],
}


def lines():
    readme = (ROOT / "README.md").read_text(encoding="utf-8")
    block = re.findall(r"^```sh\n(.*?)^```", readme, re.S | re.M)[2]
    return [words for line in block.splitlines() if (words := shlex.split(line, comments=True))]


def lines_by_set():
    """Return the lines from each `vsr data prepare` up to the next, by the name of the set."""
    groups = {}
    for words in lines():
        if words[:3] == ["vsr", "data", "prepare"]:
            group = groups.setdefault(words[3], [])
        group.append(words)
    return groups


def zipped(folder, target):
    shutil.make_archive(target, "zip", folder)
    shutil.rmtree(folder)


def download_reds():
    Path("datasets/REDS").mkdir(parents=True)
    for split, clips in {"train": ("000", "001", "011", "015", "020"), "val": ("000",)}.items():
        sharp = Path("sharp", split, f"{split}_sharp")
        for seed, clip in enumerate(clips):
            write_frames(sharp / clip, 5, (64, 64), seed=seed + len(split), name="{:08d}")
        for kind in ("sharp_bicubic", "blur_bicubic"):
            for frame in sharp.glob("*/*.png"):
                small = Path(kind, split, f"{split}_{kind}", "X4", frame.relative_to(sharp))
                small.parent.mkdir(parents=True, exist_ok=True)
                write_image(small, imresize(read_image(frame), 1 / 4))
        for kind in ("sharp", "sharp_bicubic", "blur_bicubic"):
            zipped(kind, f"datasets/REDS/{split}_{kind}")


def download_gopro():
    for seed, clip in enumerate(("train/GOPR0372_07_00", "test/GOPR0384_11_00")):
        for kind in ("sharp", "blur"):
            write_frames(Path("gopro", clip, kind), 2, (32, 48), seed=seed, name="{:06d}")
        for file in Path("gopro", clip, "blur").iterdir():
            cv2.imwrite(str(file), cv2.blur(cv2.imread(str(file)), (3, 3)))
    zipped("gopro", "GOPRO_Large")


def download_flickr1024():
    for seed, (part, size) in enumerate({"Train": (144, 400), "Validation": (40, 300), "Test": (40, 300)}.items()):
        Path("flickr", part).mkdir(parents=True)
        for view, image in zip("LR", made_pair(size, disparity=4, seed=seed), strict=True):
            write_image(Path("flickr", part, f"0001_{view}.png"), image)
    zipped("flickr", "Flickr1024")


def download_charades():
    Path("charades/Charades_v1_480").mkdir(parents=True)
    for name in {hash_partition(name): name for name in (f"{number:05X}" for number in range(50))}.values():
        write_video(Path(f"charades/Charades_v1_480/{name}.mp4"), counting(12, 72, 96))
    zipped("charades", "Charades_v1_480")


DOWNLOADS = {
    "reds": download_reds,
    "gopro": download_gopro,
    "flickr1024": download_flickr1024,
    "charades": download_charades,
}


def system_of(words):
    return Path(words[words.index("-opt") + 1]).parts[2]


def smaller(words, *, train):
    """Return the overrides that let a line take seconds. A test with --weights finds its network by itself."""
    system = system_of(words)
    options = dict(SHORT) if train else {}
    if "--weights" not in words:
        options |= {f"network_g.{key}": value for key, value in NETWORKS[system].items()}
    if system == "MemoryPrediction" and train:
        options["train.fit_batch"] = False  # two processes cannot share the recipe's one sample
    if system == "MemoryPrediction":
        options |= {f"datasets.{key}.frame_interval": 1 for key in (("train", "val") if train else ("test",))}
    elif train and system != "NAFSSR":
        options["datasets.train.gt_size"] = 32
    return ["--set", *(f"{key}={json.dumps(value)}" for key, value in options.items())] if options else []


def test_each_system_has_a_line_that_tests_it():
    assert [system_of(words) for words in lines() if words[1] == "test.py"] == list(NETWORKS)


@pytest.mark.parametrize("name", lines_by_set())
@pytest.mark.long_except("gopro")
def test_each_system_is_prepared_and_trained_and_its_run_is_tested(name, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("options").symlink_to(ROOT / "options")
    DOWNLOADS[name]()

    tested = []
    for words in lines_by_set()[name]:
        if words[:3] == ["vsr", "data", "prepare"]:
            assert main([*words[1:], *PREPARING.get(words[3], ()), "--workers", "0"]) == 0, words
        elif words[0] == "torchrun":
            assert (words[1], words[2].partition("=")[0], words[3]) == ("--standalone", "--nproc_per_node", "train.py")
            torchrun = [sys.executable, "-m", "torch.distributed.run", "--standalone", "--nproc_per_node=2"]
            command = [*torchrun, ROOT / "train.py", *words[4:], *smaller(words, train=True)]
            ended = subprocess.run(command, capture_output=True, text=True, check=False)
            assert ended.returncode == 0, ended.stderr
            run = Path(re.findall(r"Weights, logs and states: (.+)", ended.stderr)[-1])
        else:
            assert words[:2] == ["python", "test.py"]
            assert main(["test", *words[2:], *smaller(words, train=False)]) == 0, words
            (results,) = {report.parent for report in Path("results").glob("*/report.html")} - set(tested)
            options = yaml.safe_load((results / "options.yml").read_text(encoding="utf-8"))
            assert Path(options["path"]["pretrain_network_g"]).parents[1] == run, words
            tested.append(results)
    if name == "flickr1024":
        best = json.loads(Path("experiments/NAFSSR_T_x4/validation.json").read_text(encoding="utf-8"))["best"]
        assert best["set"] == "Flickr1024-val"
