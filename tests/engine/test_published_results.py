"""``vsr test`` prints the published results of a recipe, but only while it measures what the recipe does."""

import logging

import pytest
import torch
from kit import write_frames

from vsr.config import dump_options, load_options
from vsr.config.published import PublishedResult, PublishedSet, published
from vsr.engine.test import test as run_test
from vsr.reports.measured import Cost
from vsr.reports.published import (
    format_published,
    match_recipe,
    notes_on_bicubic,
    with_bicubic,
    with_data,
    with_shifted_lq,
)
from vsr.reports.results import Results
from vsr.runs.weights.load import build_network
from vsr.tools import recipes
from vsr.utils.records import Record

VID4 = "test/BasicVSR/basicvsr_vid4"
OWN_WEIGHTS = "path.pretrain_network_g=mine.pth"


def match_of(*overrides, file=VID4):
    return match_recipe(load_options(file, overrides), "test")


@pytest.mark.parametrize(
    "overrides",
    [
        [],
        ["name=mine", "datasets.test.dataroot_gt=/data/gt", "datasets.test.dataroot_lq=/data/small"],
        ["datasets.test.dataroot_lq=null", "datasets.test.num_worker_per_gpu=0", "datasets.test.cache_data=true"],
        ["val.compare_bicubic=true", "val.compare_alone=true", "val.tile=64", "val.metrics.ssim.crop_border=4"],
    ],
)
def test_the_paper_and_mmagic_are_both_given_for_the_same_test(overrides):
    match = match_of(*overrides)
    assert [result.values["psnr"] for result in match.results] == [27.24, 27.28]
    assert (match.recipe, match.weights) == (VID4, "")


@pytest.mark.parametrize(
    "change",
    [
        "network_g.num_block=5",
        "datasets.test.clips=[city]",
        "datasets.test.dataroot_lq=elsewhere/BDx4",
        "datasets.test.dataroot_gt=datasets/UDM10/GT",
        "datasets.test.degradations=[{type: BlurDown}]",
        "val.crop_frames=2",
        "val.totals=frames",
        "val.self_ensemble=true",
        "val.metrics={psnr: {type: calculate_psnr}}",
    ],
)
def test_no_result_applies_after_a_change_and_the_option_is_named(change):
    overrides = [change, "datasets.test.dataroot_lq=null"] if "BlurDown" in change else [change]
    match = match_of(*overrides)
    assert not match.results
    assert match.changed == [change.partition("=")[0]]


def test_a_copy_and_a_file_with_a_base_are_compared_like_the_recipe(tmp_path):
    (tmp_path / "copy.yml").write_text(dump_options(load_options(VID4)))
    (tmp_path / "based.yml").write_text(f"base: {VID4}\nname: mine\n")
    for file in (tmp_path / "copy.yml", tmp_path / "based.yml"):
        assert len(match_of(file=file).results) == 2
        assert not match_of("network_g.num_feat=8", file=file).results
    assert match_of("datasets.test.name=Holiday") is None


def test_other_weights_are_noted_and_get_no_results_if_the_degradation_is_unknown():
    assert match_of(OWN_WEIGHTS, "name=mine").weights == "BasicVSR_Vimeo90K_BIx4.pth"
    assert match_of(OWN_WEIGHTS, "name=mine", "datasets.test.dataroot_lq=small") is None  # BI or BD


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.parametrize("track", ["deblur", "deblurcomp", "srblur"])
def test_edvrs_results_on_blurred_frames_are_only_for_basicsrs_padding(track):
    file = f"test/EDVR/edvr_l_{track}_reds4"
    assert match_of("datasets.test.padding=replicate", file=file).results
    other = match_of("datasets.test.padding=reflection_circle", file=file)
    assert (other.results, other.changed) == ((), ["datasets.test.padding"])


@pytest.mark.slow
@pytest.mark.long
def test_every_recipe_finds_its_own_results():
    for recipe, results in published().results.items():
        options = recipes.load(recipes.RECIPES / f"{recipe}.yml")
        for key, section in options.datasets.items():
            if own := [result for result in results if result.set == section.name]:
                match = match_recipe(options, key)
                assert (match.recipe, match.results) == (recipe, own)


def test_a_bicubic_value_near_the_published_one_agrees():
    results = [PublishedResult(set="Vid4", values={"psnr": 23.78}, protocol="Y", source="")]
    assert notes_on_bicubic(results, {"psnr": 23.79})[0].endswith("they agree")


@pytest.mark.slow
def test_a_test_prints_the_differences_and_that_other_data_have_another_bicubic_value(tmp_path, caplog, monkeypatch):
    monkeypatch.setattr("vsr.engine.test_report.cost_to_store", lambda *_: Cost(1))  # counting takes seconds
    write_frames(tmp_path / "gt" / "a", 2, (64, 64), seed=0)
    torch.save({"params": build_network(load_options(VID4).network_g.as_option()).state_dict()}, tmp_path / "mine.pth")
    overrides = [
        f"datasets.test.dataroot_gt={tmp_path / 'gt'}", "datasets.test.dataroot_lq=null",
        "datasets.test.num_worker_per_gpu=0", f"path.results_root={tmp_path}",
        f"path.pretrain_network_g={tmp_path / 'mine.pth'}",
    ]  # fmt: skip
    with caplog.at_level(logging.INFO, "vsr"):
        run_test(load_options(VID4, overrides))
        assert "has 171 frames (calendar, city, foliage, walk), and this one has 2" in caplog.text
        assert "27.28" not in caplog.text
        monkeypatch.setitem(published().sets, "Vid4", PublishedSet(count=2, unit="frame"))
        run_test(load_options(VID4, overrides))
        assert "Bicubic has psnr 23.78 on the published set" in caplog.text
        assert "27.28" not in caplog.text
        monkeypatch.setattr("vsr.reports.published.OTHER_DATA", 10)
        records = run_test(load_options(VID4, overrides))["test"]

    psnr = sum(record.metrics["psnr"] for record in records) / 2
    printed = " ".join(caplog.text.split())
    assert f"psnr {psnr:.3f} 27.28 {psnr - 27.28:+.3f} mmagic (Y, no border)" in printed
    assert "23.78 as published: the data or the protocol differ" in printed
    assert "this test has other weights" in printed
    assert "27.24" in (tmp_path / "BasicVSR_x4_Vid4" / "report.html").read_text(encoding="utf-8")


def measured(recipe, key, keys, definition="PSNR"):
    match = match_recipe(recipes.load(recipes.RECIPES / f"{recipe}.yml"), key)
    records = [Record(name, {"psnr": 30.0, "mse": 30.0}, image="/" not in name) for name in keys]
    results = Results(name="set", records=records, definitions={"psnr": definition, "mse": definition})
    return format_published("set", with_data(match, results), results.totals, [])


def test_every_set_with_a_result_states_its_size():
    assert {result.set for results in published().results.values() for result in results} == set(published().sets)


def test_a_part_of_a_set_or_other_pictures_get_no_difference():
    set5 = ["baby", "Bird_GT", "butterfly", "head", "woman"]
    assert "33.04 -3.040" in " ".join(measured("test/HAT/hat_x4", "test_1", set5).split())
    for keys, reason in ((set5[:3], "this one has 3"), (["cat", *set5[1:]], "this one lacks baby")):
        printed = measured("test/HAT/hat_x4", "test_1", keys)
        assert f"has 5 images (baby, bird, butterfly, head, woman), and {reason}" in printed
        assert "33.04" not in printed


def test_the_results_of_moving_mnist_are_only_for_its_fixed_test_file():
    keys = [f"{sequence}/ahead_{step:02d}" for sequence in range(10_000) for step in range(1, 11)]
    recipe = "test/SimVP/simvp_moving_mnist"
    assert "32.15" in measured(recipe, "test", keys, "MSE, on the fixed test file mnist_test_seq.npy")
    assert "32.15" not in measured(recipe, "test", keys, "MSE, on 10000 sequences, not the fixed test file")


@pytest.mark.parametrize(
    ("recipe", "psnr"),
    [
        ("test/EDVR/edvr_m_x4_reds4", 30.53),
        ("test/FMANet/fmanet_x4_reds4", 28.83),
        ("test/NAFNet/nafnet_w32_gopro", 32.87),
        ("train/NAFSSR/nafssr_t_x4", 23.69),
        ("train/NAFSSR/nafssr_l_x4", 24.17),  # drops paths, but only in training
    ],
)
def test_the_tests_of_the_readme_find_their_results(recipe, psnr):
    assert match_of(OWN_WEIGHTS, file=recipe).results[0].values["psnr"] == psnr


def test_middlebury_at_its_full_size_gets_no_published_result():
    match = match_recipe(load_options("test/NAFSSR/nafssr_t_x4"), "test_3")
    assert with_bicubic(match, {"psnr": 26.41}) == match
    printed = format_published("Middlebury", with_bicubic(match, {"psnr": 32.7}), {"psnr": 35.0}, [])
    assert "Bicubic has psnr 26.40 on the published set, and 32.70 here. Take the reduced scenes" in printed
    assert "29.32" not in printed


def test_bd_that_vsr_makes_has_the_published_results_and_shifted_lq_has_none():
    recipe = "test/BasicVSR/basicvsr_vid4_udm10_bd"
    made = "datasets.test.dataroot_lq=null"
    match = match_of(made, "datasets.test.degradations=[{type: BlurDown}]", file=recipe)
    assert match.results[0].values["psnr"] == 27.98
    assert not with_shifted_lq(match).results
    for stage in ("{type: BlurDown, sigma: 1.0}", "{type: DUFDown}"):
        assert match_of(made, f"datasets.test.degradations=[{stage}]", file=recipe).changed
