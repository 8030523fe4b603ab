"""Every option of vsr says what it is; see "Add an option" in CONTRIBUTING.md."""

import dataclasses
import re
import typing
from types import SimpleNamespace

import pytest

from vsr.config import Trait, load_options
from vsr.config.check import table_named
from vsr.config.editor_schema import json_schema
from vsr.config.fields import default_of, option, trait_in, trait_of
from vsr.config.manual import TABLES, section_rows
from vsr.config.sections.train import FreezeOptions
from vsr.config.signatures import arguments, comments
from vsr.config.traits import keys_that_decide, sections, trait_at
from vsr.engine.evaluation import definitions

NAMED_LIKE_STEPS = re.compile(r"(^|_)(iters?|iterations?|steps?|milestones?|freq|frequency|until)(_|$)")
DESCRIBED_LIKE_STEPS = re.compile(r"(?<!per )(?<!per training )\b(steps?|iterations?)\b", re.IGNORECASE)


def holds(hint, kind):
    return hint is kind or any(holds(inner, kind) for inner in typing.get_args(hint))


def omissions(section):
    """Return what the fields of a section have left unsaid."""
    hints = typing.get_type_hints(section)
    descriptions = comments(section)
    found = []
    for field in dataclasses.fields(section):
        trait = trait_of(field)
        hint = hints[field.name]
        if trait.affects is None:
            found.append(f"{field.name}: say what a change affects, by option(default, effect)")

        is_number = any(hint in (kind, kind | None) for kind in (int, float))
        if (is_number or trait.steps) and not trait.range_in_words():
            found.append(f"{field.name}: give its range, by least, most, above or below")

        looks_like_steps = NAMED_LIKE_STEPS.search(field.name) or DESCRIBED_LIKE_STEPS.search(descriptions[field.name])
        if holds(hint, int) and looks_like_steps and not trait.steps:
            found.append(f'{field.name}: say how it counts steps, by steps="count", "first", "fixed" ...')

        default = default_of(field)
        if type(default) in (int, float) and trait.fault(default):
            found.append(f"{field.name}: its default is out of its range")
    return found


@pytest.mark.parametrize("section", sections(), ids=lambda section: section.__name__)
def test_every_option_says_what_it_is(section):
    assert omissions(section) == []


@dataclasses.dataclass
class Careless:
    plain: bool = False
    unbounded: float = option(0.5, "result")
    ema_start_iter: int = option(0, "result", least=0)
    # Steps before the average begins.
    ema_delay: int = option(0, "result", least=0)
    too_low: int = option(0, "result", least=1)


def test_each_kind_of_omission_is_found():
    named = [text.partition(":")[0] for text in omissions(Careless)]
    assert named == [field.name for field in dataclasses.fields(Careless)]


@pytest.mark.parametrize("table", [table for table in TABLES if table not in ("MODELS", "NETWORKS")])
def test_every_built_in_argument_that_counts_steps_says_so(table):
    silent = []
    for name in table_named(table).table:
        for argument, hint, _ in arguments(table, name):
            may_count = table == "SCHEDULERS" or NAMED_LIKE_STEPS.search(argument)
            if may_count and holds(hint, int) and trait_in(hint) is None:
                silent.append(f"{name}.{argument}")
    assert silent == [], "annotate these with a Trait; an empty one says that they count no training steps"


def test_a_mistyped_trait_is_refused():
    with pytest.raises(ValueError, match="expected one of count, first, next, interval, fixed, got True"):
        Trait(steps=True)


def test_the_manual_and_the_editors_schema_show_range_and_steps():
    row = next(row for row in section_rows(FreezeOptions) if row[0] == "`until`")
    assert row[3].endswith("Range: 1 or more. These steps scale with the length of the run.")
    definitions = json_schema()["$defs"]
    assert definitions["ValOptions"]["properties"]["val_at"]["items"] == {"type": "integer", "minimum": 0}
    assert definitions["TrainOptions"]["properties"]["ema_decay"]["exclusiveMaximum"] == 1


def test_the_arguments_that_locate_files_say_so():
    located = {name: trait_at(f"datasets.val.{name}").locates for name in ("dataroot_gt", "dataroot_flow", "clips")}
    assert located == {"dataroot_gt": "recorded", "dataroot_flow": "unrecorded", "clips": None}


def test_a_new_argument_of_a_built_in_set_changes_the_definition_of_results_only_if_it_is_set(tiny, monkeypatch):
    def content(*overrides):
        options = load_options(tiny, overrides)
        return definitions._content(SimpleNamespace(options=options, key="val", section=options.datasets["val"]))

    counted = definitions.COUNTED
    assert "allow_gaps" in content()
    monkeypatch.setitem(counted, "VideoTestDataset", counted["VideoTestDataset"] - {"allow_gaps"})
    assert "allow_gaps" not in content()
    assert "allow_gaps" in content("datasets.val.allow_gaps=true")


def test_the_fields_say_which_options_decide_about_the_samples():
    options = {"datasets": {"train": {"type": "REDSDataset"}}}
    assert {"train.accumulate", "datasets.train.batch_size_per_gpu"} <= set(keys_that_decide("batch", options))
    assert "datasets.train.exclude_clips" in keys_that_decide("files", options)
    of_a_class_that_is_gone = {"datasets": {"train": {"type": "Mine", "gt_size": 64, "root": "data"}}}
    assert keys_that_decide("crops", of_a_class_that_is_gone) == ["datasets.train.gt_size"]
    assert keys_that_decide("files", of_a_class_that_is_gone) == []
