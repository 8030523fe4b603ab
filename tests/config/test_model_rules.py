"""Checks that model classes, networks and protocols add to those of option files."""

import subprocess
import sys
from pathlib import Path
from typing import TYPE_CHECKING, Any

import pytest
from kit import ROOT

import vsr.registry
from vsr.config.dump import dump_options
from vsr.registry import Registry

if TYPE_CHECKING:
    from conftest import Case


class ShortModel:
    """A user's model class without a base class."""

    option_sections = ("prediction",)

    @staticmethod
    def check_options(facts: Any, checker: Any) -> None:
        if facts.get("train", "total_iter") > 50:
            checker.add(facts.where("train", "total_iter"), "expected 50 or less for ShortModel.")


class OwnNet:
    model_type = "ShortModel"

    def __init__(self, *, num_feat: int = 64) -> None:
        pass


class ShorterModel(ShortModel):
    pass


@pytest.fixture(autouse=True)
def own_classes(registries: None) -> None:
    for model in (ShortModel, ShorterModel):
        vsr.registry.MODELS.register(model)
    vsr.registry.NETWORKS.register(OwnNet)


def test_a_model_class_reports_errors_with_their_lines(case: "Case") -> None:
    assert case.problem("VideoModel", "ShortModel") == "x.yml:13 train.total_iter: expected 50 or less for ShortModel."
    assert case.load(case.good, "model_type=ShortModel", "train.total_iter=50").model_type == "ShortModel"


def test_a_section_that_the_model_class_does_not_read_is_refused(case: "Case") -> None:
    (line,) = case.problems(case.good, "prediction.pictures=3")
    assert "prediction" in line
    assert "model_type ShortModel or ShorterModel, got VideoModel." in line
    assert case.load(case.good, "prediction.pictures=3", "model_type=ShortModel", "train.total_iter=5").prediction


def test_a_network_may_require_a_model_class_or_a_subclass_of_it(case: "Case") -> None:
    (line,) = case.problems(case.good, "network_g.type=OwnNet")
    assert line.startswith("x.yml:2 model_type: expected ShortModel for network_g.type OwnNet, got VideoModel.")
    for model in ("ShortModel", "ShorterModel"):
        case.load(case.good, "network_g.type=OwnNet", f"model_type={model}", "train.total_iter=5")


def test_a_model_class_that_cannot_be_imported_is_reported_with_its_line(
    case: "Case", monkeypatch: pytest.MonkeyPatch
) -> None:
    broken = Registry("model", {"VideoModel": "vsr.no_such_module"})
    monkeypatch.setattr(vsr.registry, "MODELS", broken)
    (line,) = case.problems()
    assert line.startswith("x.yml:2 model_type: the model VideoModel could not be imported: ModuleNotFoundError")


def test_a_protocol_may_come_from_a_module_that_the_file_imports(
    case: "Case", tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    source = (
        "from vsr.registry import PROTOCOLS\n\n\n@PROTOCOLS.register\ndef Mine():\n"
        "    return {'totals': 'frames', 'metrics': {'psnr': {'type': 'Metric', 'crop_border': 8}}}\n"
    )
    (tmp_path / "protocol_of_mine.py").write_text(source, encoding="utf-8")
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(vsr.registry, "PROTOCOLS", Registry("protocol", {}))
    text = f"{case.good}imports: [protocol_of_mine]\n"
    val = case.load(text, "val.metrics=null", "val.protocol=Mine").val
    assert (val.totals, val.metrics["psnr"].metric.args["crop_border"]) == ("frames", 8)
    assert "val.protocol" in case.problems(text, "val.protocol=Yours")[0]


def test_importing_the_options_does_not_import_torch() -> None:
    code = "import sys, vsr.config, vsr.config.load; print('torch' in sys.modules)"
    run = subprocess.run([sys.executable, "-c", code], cwd=ROOT, capture_output=True, text=True, check=True)
    assert run.stdout.strip() == "False"


def test_a_model_class_needs_no_check_options(case: "Case") -> None:
    assert not hasattr(vsr.registry.MODELS.get("VideoModel"), "check_options")
    assert case.load().model_type == "VideoModel"


class TunedModel:
    option_sections = ("tuning",)

    @staticmethod
    def check_options(facts: Any, checker: Any) -> None:
        if (facts.get("tuning", "weight") or 0) < 0:
            checker.add(facts.where("tuning", "weight"), "expected 0 or more.")


@pytest.fixture
def tuned(case: "Case") -> str:
    vsr.registry.MODELS.register(TunedModel)
    return case.good.replace("VideoModel", "TunedModel") + "tuning: {weight: 1, depth: 2}\n"


def test_a_class_also_reads_the_sections_of_its_base(case: "Case", tuned: str) -> None:
    vsr.registry.MODELS.register(type("FinerModel", (TunedModel,), {"option_sections": ("finer",)}))
    options = case.load(tuned.replace("TunedModel", "FinerModel"), "finer.depth=1")
    assert options.extra == {"tuning": {"weight": 1, "depth": 2}, "finer": {"depth": 1}}


def test_a_section_of_the_model_class_survives_saving_and_overrides(case: "Case", tuned: str) -> None:
    options = case.load(tuned, "tuning.weight=3")
    assert options.extra == {"tuning": {"weight": 3, "depth": 2}}
    assert case.load(dump_options(options)) == options
    assert case.load(dump_options(options), "tuning.depth=4").extra == {"tuning": {"weight": 3, "depth": 4}}
    assert case.load(tuned, "tuning=null").extra == {"tuning": {}}


def test_a_section_of_the_model_class_is_merged_with_its_base(case: "Case", tuned: str, tmp_path: Path) -> None:
    (tmp_path / "below.yml").write_text(tuned, encoding="utf-8")
    assert case.load("base: below.yml\ntuning: {depth: 5}\n").extra == {"tuning": {"weight": 1, "depth": 5}}


def test_the_model_class_checks_its_section_and_others_refuse_it(case: "Case", tuned: str) -> None:
    assert case.problems(tuned, "tuning.weight=-1") == ["--set tuning.weight=-1: expected 0 or more."]
    (line,) = case.problems(tuned, "model_type=VideoModel")
    assert "tuning: expected this section only with model_type TunedModel, got VideoModel." in line
    assert case.load(tuned, "model_type=VideoModel", "tuning=null") == case.load()
