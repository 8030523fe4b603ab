"""Files that are not option files of vsr are identified in one message."""

import json
from pathlib import Path

import pytest

from vsr.config import OptionError, load_options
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


@pytest.mark.parametrize(
    ("name", "text", "parts"),
    [
        ("a.json", KAIR, ["KAIR", "coming-from-basicsr"]),
        ("a.json", json.dumps({"task": "x", "scale": 4, "netG": {}}), ["KAIR"]),
        ("a.toml", NEOSR, ["neosr"]),
        ("a.yml", "name: a\nmodel_type: otf\nscale: 4\nnetwork_g: {type: compact}\n", ["neosr"]),
        ("a.py", MMAGIC, ["mmagic"]),
        ("a.yml", "model: {type: BasicVSR}\ntrain_dataloader: {batch_size: 8}\n", ["mmagic"]),
        ("a.yml", "total_iters: 9\nmodel: {name: EDVRModel}\ndataset: {train: {}}\n", ["PaddleGAN"]),
        ("a.yml", "model: srragan\ndatasets: {train: {mode: LRHROTF, dataroot_HR: hr}}\n", ["traiNNer"]),
        ("a.yml", REDUX, ["traiNNer-redux"]),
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


@pytest.mark.parametrize(
    ("content", "what"),
    [("name: a".encode("utf-16"), "UTF-16"), ("name: Größe".encode("latin-1"), "the byte 0xf6 in line 1")],
)
def test_another_encoding_is_named(content: bytes, what: str, tmp_path: Path) -> None:
    (tmp_path / "a.yml").write_bytes(content)
    with pytest.raises(OptionError, match=what):
        load_options(tmp_path / "a.yml")


def test_json_with_comments_is_read_like_yaml(case: object) -> None:

    text = json.dumps(plain(parse(case.good, "good")), indent=1).replace('"scale": 4,', '"scale": 4, // of "http://x"')
    assert "//" in text
    assert case.load(text).scale == 4  # type: ignore[attr-defined]


def test_an_unknown_key_gets_the_advice_instead_of_the_nearest_name(case: object) -> None:
    line = case.problem("gt_size: 64", "lq_size: 16")  # type: ignore[attr-defined]
    assert line == (
        "x.yml:8 datasets.train.lq_size: not an argument of the dataset Clips. "
        "Write gt_size, in pixels of GT: the side of the LQ crop times scale."
    )
