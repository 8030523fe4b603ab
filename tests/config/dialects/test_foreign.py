"""Files that are not option files of vsr are identified in one message."""

import io
import json
import re
import typing
import zipfile
from dataclasses import fields, is_dataclass
from pathlib import Path

import pytest
import torch

from vsr.config import OptionError, Options, load_options
from vsr.config.dialects import hints
from vsr.config.dialects.hints import advice
from vsr.config.reader import parse, plain

# Shortened option files of other programs.
KAIR = """{
  "task": "sr_x4"  // the run's name
  , "model": "plain"
  , "scale": 4
  , "path": {"root": "http://a//b"}
  , "datasets": {"train": {"dataset_type": "sr", "dataroot_H": "HR", "H_size": 96, "dataloader_batch_size": 32}}
  , "netG": {"net_type": "swinir", "upscale": 4}
}
"""
NEOSR = """
name = "train_compact"
model_type = "image"
scale = 4
use_amp = true

[datasets.train]
type = "paired"
dataroot_gt = 'C:\\datasets\\gt'
patch_size = 48
accumulate = 2

[network_g]
type = "compact"
"""
MMAGIC = """
_base_ = ['../_base_/default_runtime.py']
scale = 4
model = dict(
    type='BasicVSR',
    generator=dict(type='BasicVSRNet', mid_channels=64))
"""
REDUX = """
name: 4x_ESRGAN
scale: 4
use_amp: true
amp_bf16: true
num_gpu: auto
datasets:
  train:
    type: pairedimagedataset
    dataroot_gt: [hr]
    lq_size: 64
    accum_iter: 2
network_g: {type: esrgan, use_pixel_unshuffle: true}
train:
  grad_clip: true
  losses:
    - type: msssiml1loss
val: {val_enabled: false}
"""


def only_problem(path: Path) -> str:
    with pytest.raises(OptionError) as caught:
        load_options(path)
    (line,) = caught.value.problems
    assert line.startswith(f"{path}: expected ")
    return line


@pytest.mark.parametrize(
    ("name", "text", "parts"),
    [
        (
            "a.json",
            KAIR,
            ["KAIR", "coming-from-basicsr", "H_size: 96 is gt_size: 96", "dataloader_batch_size: 32 is batch"],
        ),
        ("a.json", json.dumps({"task": "x", "scale": 4, "netG": {}}), ["KAIR"]),
        ("a.toml", NEOSR, ["neosr", "patch_size: 48 is gt_size: 192", "accumulate: 2 is train.accumulate: 2"]),
        ("a.yml", NEOSR, ["neosr"]),
        ("a.yml", "name: a\nmodel_type: otf\nscale: 4\nnetwork_g: {type: compact}\n", ["neosr"]),
        ("a.py", MMAGIC, ["mmagic"]),
        ("a.yml", "model: {type: BasicVSR}\ntrain_dataloader: {batch_size: 8}\n", ["mmagic"]),
        ("a.yml", "total_iters: 9\nmodel: {name: EDVRModel}\ndataset: {train: {}}\n", ["PaddleGAN"]),
        ("a.yml", "model: srragan\ndatasets: {train: {mode: LRHROTF, dataroot_HR: hr}}\n", ["traiNNer"]),
        ("a.yml", REDUX, ["traiNNer-redux", "lq_size: 64 is gt_size: 256", "accum_iter: 2 is train.accumulate: 2"]),
        ("a.yml", "<!DOCTYPE html>\n<html><body>404</body></html>", ["a web page", "Raw"]),
        ("a.json", '{"name": "a",, }', ["invalid JSON"]),
        ("a.ini", "[training]\nnepochs = 1.2.3\n", ["an INI or TOML file"]),
        ("a.yml", "name: a\n\tscale: 4\n", ["Indent with spaces", "a.yml:2"]),
        ("a.yml", " \n", ["an empty file"]),
    ],
)
def test_a_file_of_another_program_is_identified_in_one_message(
    name: str, text: str, parts: list[str], tmp_path: Path
) -> None:
    path = tmp_path / name
    path.write_text(text, encoding="utf-8")
    with pytest.raises(OptionError) as caught:
        load_options(path)
    (line,) = caught.value.problems
    assert line.startswith(str(path))
    for part in parts:
        assert part in line


def saved(**options: bool) -> bytes:
    file = io.BytesIO()
    torch.save({"params": {"a": torch.zeros(300_000)}}, file, **options)  # above the limit of option files
    return file.getvalue()


def zipped() -> bytes:
    file = io.BytesIO()
    with zipfile.ZipFile(file, "w") as archive:
        archive.writestr("options/a.yml", "name: a")
    return file.getvalue()


@pytest.mark.parametrize(
    ("content", "what"),
    [
        (saved, "a checkpoint"),
        (lambda: saved(_use_new_zipfile_serialization=False), "a checkpoint"),
        (
            lambda: (64).to_bytes(8, "little") + b'{"a":{"dtype":"F32","shape":[1],"data_offsets":[0,4]}}',
            "a checkpoint",
        ),
        (zipped, "an archive"),
        (lambda: b"\x89PNG\r\n\x1a\n" + bytes(99), "an image"),
        (lambda: "name: a".encode("utf-16"), "UTF-16"),
        (lambda: "name: Größe".encode("latin-1"), "the byte 0xf6 in line 1"),
    ],
)
def test_a_binary_file_is_identified(content: object, what: str, tmp_path: Path) -> None:
    path = tmp_path / "a.yml"
    path.write_bytes(content())  # type: ignore[operator]
    assert what in only_problem(path)


def test_json_with_comments_is_read_like_yaml(case: object) -> None:

    text = json.dumps(plain(parse(case.good, "good")), indent=1).replace('"scale": 4,', '"scale": 4, // of "http://x"')
    assert "//" in text
    assert case.load(text).scale == 4  # type: ignore[attr-defined]


@pytest.mark.parametrize(
    ("path", "value", "wanted"),
    [
        ("datasets.train.lq_size", 64, "gt_size: 256,"),
        ("datasets.train.patch_size", 48, "gt_size: 192,"),
        ("datasets.train.lq_size", [64, 64], "gt_size, in pixels of GT"),
        ("datasets.train.accum_iter", 4, "train.accumulate: 4."),
        ("use_amp", True, "train.precision: bfloat16"),
        ("use_amp", False, "train.precision: float32"),
        ("train.grad_clip", True, "train.clip_grad: {norm: 1}."),
        ("train.grad_clip", 0.5, "train.clip_grad: {norm: 0.5}."),
        ("train.grad_clip", False, "without it gradients are not clipped"),
        ("train.lr", 2e-4, "train.optim_g.lr: 0.0002."),
    ],
)
def test_the_equivalent_of_another_programs_key_is_suggested(path: str, value: object, wanted: str) -> None:
    assert advice(path, value, 4).startswith(" In vsr it is ")
    assert wanted in advice(path, value, 4)


def test_arguments_of_networks_get_no_advice() -> None:
    assert advice("network_g.patch_size", 1, 4) == ""
    assert advice("train.total_itr", 1, 4) == ""


def test_an_unknown_key_gets_the_advice_instead_of_the_nearest_name(case: object) -> None:
    line = case.problem("gt_size: 64", "lq_size: 16")  # type: ignore[attr-defined]
    assert line == (
        "x.yml:8 datasets.train.lq_size: not an argument of the dataset Clips. "
        "In vsr it is gt_size: 64, in pixels of GT (scale 4 times those of LQ)."
    )


def test_advice_names_options_that_exist() -> None:
    sections = {name: hint for name, hint in typing.get_type_hints(Options).items() if not name.startswith("network")}
    named = set()
    for table in (hints._OF_SETS, hints._OF_RUNS):
        for answer in table.values():
            named |= set(re.findall(r"(?<![.\w])(train|val|path|logger)\.(\w+)", answer(4, 2)))
    assert len(named) > 15
    for section, key in named:
        known = next(kind for kind in (sections[section], *typing.get_args(sections[section])) if is_dataclass(kind))
        assert key in {field.name for field in fields(known)}, f"{section}.{key}"


@pytest.mark.parametrize(
    ("keys", "wanted"),
    [
        ({"use_amp": True, "amp_bf16": False}, "float16"),
        ({"use_amp": True, "amp_bf16": True}, "bfloat16"),
        ({"use_amp": False, "amp_bf16": True}, "float32"),
        ({"fp16": False, "bf16": True}, "bfloat16"),
        ({"fp16": True}, "float16"),
    ],
)
def test_the_keys_for_mixed_precision_are_read_together(keys, wanted) -> None:
    hints = {advice(key, value, 4, keys) for key, value in keys.items()}
    assert hints == {f" In vsr it is train.precision: {wanted}."}
