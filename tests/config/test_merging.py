"""Merging of ``base`` and ``--set``: a change means what editing the file would mean, and nothing is lost silently."""

import logging
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest
import yaml
from dialect_files import CFG, EDVR_2019, ESRGAN_2019, HAT, NAFSSR, REALESRGAN
from hypothesis import given
from hypothesis import strategies as st

from vsr.config import OptionError, Options, load_options
from vsr.config.reader import parse, plain, read_override

OWN = """\
name: own
model_type: ImageModel
scale: 4
datasets:
  train: {type: PairedImageDataset, dataroot_gt: gt, gt_size: 64, degradations: [{type: JPEG}, {type: Noise}]}
  val: {type: PairedImageDataset, dataroot_gt: val}
network_g: {type: MSRResNet, num_feat: 8}
path: {pretrain_network_g: start.pth}
train: {total_iter: 40, losses: {pixel: {type: L1Loss}}, optim_g: {type: Adam, lr: 1e-3}}
val: {val_freq: 10, metrics: {psnr: {type: calculate_psnr}}}
"""


@pytest.fixture(autouse=True)
def registries() -> None:
    """Use the project's registries, not those of conftest.py."""


@pytest.fixture(scope="module")
def folder(tmp_path_factory: pytest.TempPathFactory) -> Path:
    return tmp_path_factory.mktemp("merging")


def load(folder: Path, *files: str, overrides: tuple[str, ...] = ()) -> Options:
    """Load option files of which each is the base of the next."""
    for number, text in enumerate(files):
        base = f"base: {number - 1}.yml\n" if number else ""
        (folder / f"{number}.yml").write_text(base + text, encoding="utf-8")
    return load_options(folder / f"{len(files) - 1}.yml", overrides)


def leaves(data: dict[str, Any], above: str = "") -> Iterator[tuple[str, Any]]:
    for key, value in data.items():
        yield from leaves(value, f"{above}{key}.") if isinstance(value, dict) else [(above + key, value)]


def edited(text: str, changes: list[tuple[str, Any]]) -> str:
    data = plain(parse(text or "{}", "x.yml"))
    for path, value in changes:
        *sections, key = path.split(".")
        node = data
        for section in sections:
            node = node.setdefault(section, {})
        node[key] = value
    return yaml.safe_dump(data, sort_keys=False) if data else ""


def as_overrides(changes: list[tuple[str, Any]]) -> tuple[str, ...]:
    return tuple(f"{key}={yaml.safe_dump([value], default_flow_style=True).strip()[1:-1]}" for key, value in changes)


DIALECTS = {"edvr": EDVR_2019, "esrgan": ESRGAN_2019, "hat": HAT, "nafssr": NAFSSR, "realesrgan": REALESRGAN}
NUMBERS = st.integers(1, 9)
FRACTIONS = st.sampled_from([0.1, 0.5, 0.9])
CHANGES = {
    OWN: {"train.total_iter": NUMBERS, "train.optim_g.lr": FRACTIONS, "val.metrics.psnr.crop_border": NUMBERS,
          "network_g.num_block": NUMBERS, "logger.print_freq": NUMBERS, "train.losses.pixel.loss_weight": FRACTIONS},
    EDVR_2019: {"train.beta1": FRACTIONS, "train.beta2": FRACTIONS, "train.niter": NUMBERS, "train.lr_G": FRACTIONS,
                "train.pixel_criterion": st.sampled_from(["l1", "l2", "cb"]), "network_G.back_RBs": NUMBERS,
                "train.restart_weights": st.lists(FRACTIONS, min_size=1, max_size=1)},
    ESRGAN_2019: {"train.gan_type": st.sampled_from(["gan", "ragan"]), "train.beta2_D": FRACTIONS,
                  "train.feature_weight": FRACTIONS, "network_G.nb": NUMBERS},
    HAT: {"tile.tile_size": st.integers(32, 99), "tile.tile_pad": NUMBERS, "val.save_img": st.booleans(),
          "train.mixing_augs.mixup_beta": FRACTIONS, "train.mixing_augs.mixup": st.booleans()},
    NAFSSR: {"val.grids": st.booleans(), "val.crop_size_h": st.integers(200, 400), "train.mixup": st.booleans()},
    REALESRGAN: {"gray_noise_prob": FRACTIONS, "gray_noise_prob2": FRACTIONS, "gt_size": st.sampled_from([64, 128]),
                 "datasets.train.sinc_prob": FRACTIONS, "l1_gt_usm": st.booleans()},
}  # fmt: skip


@pytest.mark.slow
@given(st.data())
def test_bases_and_overrides_mean_what_editing_the_file_means(folder: Path, data: st.DataObject) -> None:
    text = data.draw(st.sampled_from(list(CHANGES)))
    changes = st.lists(st.one_of([st.tuples(st.just(key), value) for key, value in CHANGES[text].items()]), max_size=3)
    middle, top, typed = (data.draw(changes) for _ in range(3))
    merged = load(folder, text, edited("", middle), edited("", top), overrides=as_overrides(typed))
    assert merged == load(folder, edited(text, [*middle, *top, *typed]))


@pytest.mark.parametrize("name", DIALECTS)
def test_every_key_of_a_file_can_be_set_again_without_changing_another(folder: Path, name: str) -> None:
    changes, options = list(leaves(plain(parse(DIALECTS[name], "x.yml")))), load(folder, DIALECTS[name])
    changes = [change for change in changes if change != ("scale", 4)]  # the code of 2019 ignores it in deblurring
    for order in (changes, changes[::-1]):
        assert load(folder, DIALECTS[name], overrides=as_overrides(order)) == options
    assert load(folder, DIALECTS[name], DIALECTS[name]) == options


@pytest.mark.parametrize(
    "heading", ["path:", "train:", "val:", "datasets:", "datasets:\n  val:", "val:\n  metrics:", "train:\n  pixel_opt:"]
)
def test_an_empty_section_keeps_that_of_the_base(folder: Path, heading: str, caplog: pytest.LogCaptureFixture) -> None:
    caplog.set_level("INFO", "vsr")
    assert load(folder, OWN, f"{heading}\n    # entry: 1\n") == load(folder, OWN)
    assert "is empty, so the section of the base is kept" in caplog.text


@pytest.mark.parametrize(
    ("file", "overrides", "logged"),
    [
        ("path: null", (), "1.yml:2 path: removes the section at 0.yml:8, with its keys pretrain_network_g"),
        ("path: {pretrain_network_g: }", (), "removes 'start.pth', set at 0.yml:8"),
        ("network_g: {type: EDSR}", (), "replaces the section at 0.yml:7, with its keys num_feat"),
        ("datasets: {train: {degradations: [{type: JPEG}]}}", (), "list at 0.yml:5, with its entries ['Noise']"),
        ("datasets: {train: {degradations: null}}", (), "removes ['JPEG', 'Noise'], set at 0.yml:5"),
        ("", ("val={val_freq: 5}",), "replaces the section at 0.yml:10, with its keys metrics"),
        ("", ("train.total_iter=5", "train.niter=7"), "--set train.total_iter=5: overruled by --set train.niter=7"),
        ("val: {tile: 64}\ntile: {tile_size: 32, tile_pad: 4}", (), "1.yml:2 val.tile: overruled by 1.yml:3"),
    ],
)  # fmt: skip
def test_what_is_removed_or_overruled_is_logged(
    folder: Path, file: str, overrides: tuple[str, ...], logged: str, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.INFO)
    load(folder, OWN, file, overrides=overrides)
    assert logged in caplog.text.replace(str(folder / "_")[:-1], "")


def test_the_later_of_two_spellings_takes_precedence(folder: Path) -> None:
    assert load(folder, HAT, overrides=("val.tile=100", "tile.tile_size=128")).val.tile == 128 + 2 * 32
    assert load(folder, HAT, overrides=("tile.tile_size=128", "val.tile=100")).val.tile == 100


def test_tiles_of_hat_keep_the_other_keys_of_val(folder: Path) -> None:
    val = load(folder, OWN, overrides=("tile.tile_size=64", "tile.tile_pad=8")).val
    assert (val.tile, val.tile_overlap, val.val_freq, list(val.metrics)) == (80, 16, 10, ["psnr"])


def test_the_batch_of_2019_is_the_total_of_the_gpus_named_last(folder: Path) -> None:
    for overrides, batch in (
        (("datasets.train.batch_size=8",), 4),
        (("datasets.train.batch_size=3", "gpu_ids=[0]"), 3),
    ):
        options = load(folder, EDVR_2019, overrides=overrides)
        assert (options.datasets["train"].batch_size_per_gpu, options.train.reference_batch) == (batch, 32)


def test_the_periods_of_2019_may_be_set_without_their_sums(folder: Path) -> None:
    assert load(folder, EDVR_2019, overrides=("train.T_period=[3, 400]",)).train.scheduler.args["periods"] == [3, 400]


def test_a_list_of_ones_own_replaces_the_clips_of_a_missing_list(folder: Path) -> None:
    text = EDVR_2019.replace("padding: new_info", "meta_info_file: data/meta_info/meta_info_REDS4_test_GT.txt")
    for override, clips in (("name=a", ["000", "011", "015", "020"]), ("datasets.val.meta_info_file=mine.txt", None)):
        assert load(folder, text, overrides=(override,)).datasets["val"].dataset.args["clips"] == clips
    own = text.replace("meta_info_file:", "clips: [a], meta_info_file:")
    assert load(folder, own).datasets["val"].dataset.args["clips"] == ["a"]


def test_an_argument_of_a_protocols_metric_keeps_the_others(folder: Path) -> None:
    text = OWN.replace("metrics: {psnr: {type: calculate_psnr}}", "protocol: FMANet")
    before = load(folder, text).val.metrics["psnr"].metric
    after = load(folder, text, overrides=("val.metrics.psnr.crop_border=9",)).val.metrics["psnr"].metric
    assert after.as_option() == before.as_option() | {"crop_border": 9}


def test_keys_of_an_experiment_cfg_can_be_set_and_have_comments(tmp_path: Path) -> None:
    changed = CFG.replace("stage = 1", "stage = 2 ; second").replace("= 8", "= 4").replace("./out", "./50%  # half")
    (tmp_path / "a.cfg").write_text(CFG)
    (tmp_path / "b.cfg").write_text(changed)
    (tmp_path / "mine.yml").write_text("base: a.cfg\ntraining: {stage: 2, batch_size: 2}\n")
    options = load_options(tmp_path / "mine.yml", ["training.batch_size=4", "training.save_dir=./50%"])
    assert options == load_options(tmp_path / "b.cfg")
    assert options.path.experiments_root == "./50%"


# --- links and typed text ------------------------------------------------------------------------


def test_a_base_is_found_from_where_a_linked_file_really_is(tmp_path: Path) -> None:
    (tmp_path / "project/runs").mkdir(parents=True)
    (tmp_path / "project/tiny.yml").write_text(OWN)
    (tmp_path / "tiny.yml").write_text(OWN.replace("name: own", "name: stranger"))
    (tmp_path / "project/runs/mine.yml").write_text("base: ../tiny.yml\n")
    (tmp_path / "runs").symlink_to("project/runs")
    (tmp_path / "project/mine.yml").write_text("base: runs/mine.yml\n")
    (tmp_path / "project/runs/link.yml").symlink_to("../mine.yml")
    assert load_options(tmp_path / "runs/mine.yml").name == "own"
    assert load_options(tmp_path / "runs/link.yml").name == "own"


def test_a_tilde_is_the_home_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("HOME", str(tmp_path))
    monkeypatch.setenv("USERPROFILE", str(tmp_path))
    (tmp_path / "a.yml").write_text(OWN)
    paths = load_options("~/a.yml", ["path.experiments_root=~/runs", "path.pretrain_network_g={stage: ~/a.yml}"]).path
    assert (Path(paths.experiments_root), Path(paths.pretrain_network_g.stage)) == (
        tmp_path / "runs",
        tmp_path / "a.yml",
    )


@pytest.mark.parametrize("text", ["take #2", "#2", "/films/Alien: cut", "%04d", "@eaDir", "*.png", "D:", "100% real"])
def test_text_in_an_override_stays_as_it_is_typed(text: str) -> None:
    assert plain(read_override(f"a={text}")) == {"a": text}


@pytest.mark.parametrize(
    ("right", "pasted", "named"),
    [
        ("name: own", "name:\u00a0own", "U+00A0 (no-break space)"),
        ("  val: {type", "\u00a0\u00a0val: {type", "U+00A0"),
        ("total_iter", "total_\u200biter", "U+200B (zero width space)"),
        ("1e-3", "1e\u22123", "U+2212 (minus sign)"),
        ("type: Adam", "type: \u201cAdam\u201d", "U+201C"),
        ("scale: 4", "scale\uff1a4", "U+FF1A"),
    ],
)
def test_an_error_names_a_character_pasted_from_a_web_page(folder: Path, right: str, pasted: str, named: str) -> None:
    with pytest.raises(OptionError) as caught:
        load(folder, OWN.replace(right, pasted))
    assert named in str(caught.value)


def test_pasted_characters_in_overrides_are_named(folder: Path, caplog: pytest.LogCaptureFixture) -> None:
    for override in ("train.total_iter=5\u200b", "train.total_iter=5\u00a0name=b", "\u2013debug"):
        with pytest.raises(OptionError, match=r"It has the character U\+(200B|00A0|2013)"):
            load(folder, OWN, overrides=(override,))
    load(folder, OWN, overrides=("name=\u201cmine\u201d",))
    assert "U+201C" in caplog.text
    caplog.clear()
    load(folder, f"{OWN}# a \u201ccomment\u201d\u00a0\n", overrides=("name=Anna\u2019s \u2013 run",))
    assert not caplog.text


def test_an_experiment_cfg_finds_reds4_in_the_folder_that_vsr_prepares(tmp_path: Path) -> None:
    (tmp_path / "a.cfg").write_text(CFG)
    for split, made in (("val", "val_sharp"), ("train", "meta_info_REDS_GT.txt")):
        (tmp_path / made).touch()
        val = load_options(tmp_path / "a.cfg", [f"training.dataset_path={tmp_path}"]).datasets["val"].dataset.args
        assert (val["dataroot_gt"], val["val_partition"]) == (f"{tmp_path}/{split}_sharp", "REDS4")
