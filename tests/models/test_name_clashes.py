"""A user's model class that has a name of vsr's is reported before the first step."""

import re

import pytest
from kit import ROOT

import vsr
from vsr.config.findings import RefusalError, refusing
from vsr.models import VideoModel
from vsr.models.subclass_checks import OVERRIDABLE, SETTABLE, names_of_vsr
from vsr.registry import MODELS


@pytest.fixture
def build(tiny, caplog):
    """A function that builds a model class, and returns the warnings."""

    def build(kind, *, train=True):
        MODELS.register(kind)
        caplog.clear()
        try:
            vsr.build_model(vsr.load_options(tiny, {"model_type": kind.__name__}), "cpu", train=train)
        finally:
            MODELS.remove(kind.__name__)
        return "\n".join(record.getMessage() for record in caplog.records if record.name.endswith("findings"))

    return build


class HidesAMethod(VideoModel):
    def __init__(self, **arguments):
        super().__init__(**arguments)
        self.weights = {"edge": 0.5}


class HidesAMethodInTheClass(VideoModel):
    rate = 0.5


class HasAMethodThatNeverRuns(VideoModel):
    def schedule(self, step):
        return 0.5


def test_a_finished_run_of_such_a_class_can_be_tested(build):
    with refusing([]):
        assert not build(HidesAMethod, train=False)


class Mixin:
    def losses(self, outputs, batch, step):
        self.schedule = lambda step: 0.5  # only in a step
        return super().losses(outputs, batch, step)


class SetsItLate(Mixin, VideoModel):
    pass


class SetsItTooEarly(VideoModel):
    def __init__(self, **arguments):
        self.offsets, self._layers = [1, 2], 3
        super().__init__(**arguments)


class HasItsOwnMethods(VideoModel):
    criteria = ("sharp", "smooth")

    def rate(self, step):
        return 0.5


@pytest.mark.parametrize(
    ("kind", "names"),
    [
        (HidesAMethod, ["weights"]),
        (HidesAMethodInTheClass, ["rate"]),
        (HasAMethodThatNeverRuns, ["schedule"]),
        (SetsItLate, ["schedule"]),
        (SetsItTooEarly, ["_layers", "offsets"]),
        (HasItsOwnMethods, ["criteria", "rate"]),
    ],
)
def test_each_replaced_name_is_refused_unless_accepted(build, kind, names, caplog):
    with refusing([]), pytest.raises(RefusalError, match=rf"got {names[0]}, .* accept: \[replaced_name\]"):
        build(kind)
    caplog.set_level("INFO", "vsr")
    with refusing(["replaced_name"]):
        assert re.findall(rf"accepted: .*{kind.__name__}: .* got (\w+),", build(kind)) == names


class MeansIt(VideoModel):
    option_sections = ("mine",)

    def __init__(self, *, options, device, train=True):
        super().__init__(options=options, device=device, train=train)
        self.options, self.device = options, device
        self.term_weights = {"edge": 0.5}
        self.network_g.weights = 1

    @staticmethod
    def check_options(facts, checker):
        pass

    def losses(self, outputs, batch, step):
        return {"own": outputs["restored"].mean()}

    def rate(self, step):
        return super().rate(step) / 2


def test_overrides_that_are_meant_get_no_warning(build):
    assert build(MeansIt) == ""


def test_the_page_lists_every_public_name_where_it_belongs():
    page = (ROOT / "docs/model-classes.md").read_text(encoding="utf-8")
    _, methods, attributes, worth_reading, others = page.split("\n## ")
    reserved = others.partition("| part |")[2]
    assert set(re.findall(r"(?m)^\| `(\w+)\(", methods)) == OVERRIDABLE
    assert set(re.findall(r"(?m)^\| `(\w+)`", attributes)) == SETTABLE
    public = {name for kind in MODELS.table for name in names_of_vsr(MODELS[kind]) if not name.startswith("_")}
    assert set(re.findall(r"`(\w+)`", reserved)) == public - OVERRIDABLE - SETTABLE
    first_column = "".join(re.findall(r"(?m)^\| (`.*?) \|", worth_reading))
    assert set(re.findall(r"`(\w+)", first_column)) <= public
