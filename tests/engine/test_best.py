"""Every figure stands under the weights that made it, and a best value is valid for one definition only."""

import json
import math
import shlex
import shutil
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch
from kit import validations

from vsr.cli.main import main
from vsr.config import Options, load_options
from vsr.engine.evaluation.frame_pictures import frame_writer
from vsr.engine.stages import for_test
from vsr.engine.test import test as run_test
from vsr.engine.train import train
from vsr.models.restoration import RestorationModel
from vsr.runs.checkpoints import checkpoint_digests, weights_digest
from vsr.runs.weights.load import build_network, read_weights
from vsr.tools.comparing.runs import read_compared
from vsr.tools.pages.terminal import compare_text
from vsr.tools.tables.table import make_table
from vsr.utils.records import Record

QUICK = ["val.val_freq=1", "val.compare_bicubic=false", "val.metrics.ssim=null", "val.save_img=false"]


def quick(tiny: Path, steps: int, *overrides: str) -> Options:
    return load_options(tiny, [*QUICK, f"train.total_iter={steps}", *overrides])


def memory(run: Path) -> dict[str, Any]:
    found: dict[str, Any] = json.loads((run / "validation.json").read_text())
    return found


def script(monkeypatch: pytest.MonkeyPatch, *values: tuple[float, ...]) -> list[tuple[float, ...]]:
    """Let each validation find the next PSNRs of its images; return those that are still to come."""
    left = list(values)

    def validate(self: RestorationModel, loader: Any, **_: Any) -> list[Record]:
        return [Record(str(i), {"psnr": value}, image=True) for i, value in enumerate(left.pop(0))]

    monkeypatch.setattr("vsr.models.video.VideoModel.validate", validate)
    return left


@pytest.fixture
def run(tmp_path: Path) -> Path:
    return tmp_path / "experiments" / "tiny"


def test_a_digest_depends_on_the_values_alone() -> None:
    a, b = torch.rand(2, 3, 4, 4), torch.tensor(1.0)
    same = {"x": b, "y": a.contiguous(memory_format=torch.channels_last)}
    assert weights_digest({"a": a, "b": b}) == weights_digest(same) != weights_digest({"a": a, "b": b + 1e-7})


@pytest.mark.slow
def test_after_fine_tuning_the_run_is_tested(tiny: Path, tmp_path: Path, run: Path) -> None:
    start = tmp_path / "start.pth"
    torch.save({"mine": build_network(load_options(tiny).network_g.as_option()).state_dict()}, start)
    tuned = tmp_path / "tuned.yml"
    tuned.write_text(f"base: tiny.yml\npath: {{pretrain_network_g: {start}, param_key_g: mine}}\n")
    options = quick(tuned, 1)
    assert for_test(options) == options  # there is no run yet
    train(options)
    results = tmp_path / "results" / "tiny"
    assert main(["test", "-opt", str(tuned), "--set", *QUICK]) == 0
    tested, validated = read_compared(results).measured["val"], validations(run)[1, "val"]
    assert tested.origin
    assert (tested.totals["psnr"], tested.origin.weights) == (validated["psnr"], validated["origin"]["weights"])
    assert main(["test", "-opt", str(tuned), "--set", *QUICK, f"path.pretrain_network_g={start}"]) == 0
    of_start = results.with_name("tiny_start")
    assert main(["test", "-opt", str(of_start / "options.yml")]) == 0  # repeats that test
    assert read_compared(of_start).measured["val"].checkpoint == "start.pth"
    assert make_table([read_compared(run)]).rows[0].values == {("val", "psnr"): validated["psnr"]}


@pytest.mark.parametrize(
    "change",
    [
        "val.metrics.psnr.crop_border=2", "val.metrics.psnr.better=higher val.totals=frames", "val.weights=raw",
        "val.tile=12 val.tile_overlap=4", "val.self_ensemble=true", "datasets.val.padding=reflection",
    ],
)  # fmt: skip
def test_the_best_weights_are_measured_again_when_the_definition_changes(
    tiny: Path, run: Path, monkeypatch: pytest.MonkeyPatch, change: str
) -> None:
    left = script(monkeypatch, (40.0,), (21.0,), (20.0,))  # step 1, step 2, step 1 again
    train(quick(tiny, 1))
    train(quick(tiny, 2, *change.split()))
    assert not left
    assert (memory(run)["best"]["step"], memory(run)["best"]["value"]) == (2, 21.0)
    assert memory(run)["weights"] in checkpoint_digests(run / "models" / "net_g_best.pth")
    assert read_compared(run).best("val", "psnr") == (21.0, 2)
    assert "psnr on val was measured in another way before step 2" in compare_text([read_compared(run)])


@pytest.mark.slow
def test_measuring_again_keeps_better_weights_and_leaves_the_training_as_it_is(
    tiny: Path, run: Path, clips: Path, tmp_path: Path
) -> None:
    worse = ["val.metrics.psnr.better=lower", "val.weights=raw"]  # so step 1 stays the best
    train(quick(tiny, 1, *worse))
    shutil.rmtree(clips / "val" / "d")
    train(quick(tiny, 3, *worse))
    train(quick(tiny, 3, *worse, "name=whole"))
    whole = run.with_name("whole")
    assert memory(run)["best"] == memory(whole)["best"]
    assert (
        read_compared(run).best("val", "psnr")
        == read_compared(whole).best("val", "psnr")
        == (memory(run)["best"]["value"], 1)
    )
    for name in ("net_g_best.pth", "net_g_3.pth"):
        assert checkpoint_digests(run / "models" / name) == checkpoint_digests(whole / "models" / name)


def test_a_moved_set_keeps_its_best_value_and_lost_weights_do_not(
    tiny: Path, run: Path, clips: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    script(monkeypatch, (40.0,), (21.0,), (20.0,))
    train(quick(tiny, 1))
    moved = f"datasets.val.dataroot_gt={(clips / 'val').rename(clips / 'moved')}"
    train(quick(tiny, 2, moved))
    assert memory(run)["best"]["step"] == 1
    (run / "models" / "net_g_best.pth").unlink()
    train(quick(tiny, 3, moved))
    assert memory(run)["best"]["step"] == 3


def test_the_best_weights_of_an_earlier_version_compete_with_a_new_value(
    tiny: Path, run: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    script(monkeypatch, (40.0,), (21.0,), (22.0,))
    train(quick(tiny, 1))
    (run / "validation.json").write_text(json.dumps({key: memory(run)[key] for key in ("step", "best", "bests")}))
    train(quick(tiny, 2))
    assert (memory(run)["best"]["step"], memory(run)["best"]["value"]) == (1, 22.0)


def test_a_black_frame_does_not_select_the_best_weights(tiny: Path, run: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    # Step 1 is measured again after step 2, in which the second image turns out to be no measure.
    left = script(monkeypatch, (30.0, 70.0), (31.0, math.inf), (30.0, 70.0), (30.5, 90.0), (32.0, 50.0))
    train(quick(tiny, 4))
    assert not left
    assert [entry["psnr"] for entry in validations(run).values()] == [50.0, 31.0, 30.5, 32.0]
    assert (
        read_compared(run).best("val", "psnr")
        == (memory(run)["best"]["value"], memory(run)["best"]["step"])
        == (32.0, 4)
    )


def test_a_new_run_does_not_inherit_best_weights(tiny: Path, run: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    script(monkeypatch, (40.0,), (21.0,))
    train(quick(tiny, 1))
    for saved in (*run.glob("training_states/*"), run / "models" / "net_g_1.pth"):  # killed before its first state
        saved.unlink()
    train(quick(tiny, 1, "network_g.width=4"))
    assert memory(run)["best"]["value"] == 21.0
    assert len(list(run.glob("training_states/abandoned_*/net_g_best.pth"))) == 1


@pytest.mark.slow
def test_the_model_card_has_the_values_of_the_published_weights(
    tiny: Path, run: Path, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    pytest.importorskip("safetensors")
    options = ["val.metrics.psnr.better=lower", "val.weights=raw"]  # so step 1 is the best, and not the newest
    train(quick(tiny, 2, *options))
    first, last = (entry["psnr"] for entry in validations(run).values())
    newest = run / "models" / "net_g_2.pth"
    run_test(quick(tiny, 2, *options, f"path.pretrain_network_g={newest}"))
    for name, more, value in (("the best; $(x)", [], first), ("newest", ["--weights", str(newest)], last)):
        folder = tmp_path / name
        assert main(["publish", str(run), str(folder), "--licence", "mit", "--pictures", *more]) == 0
        card = (folder / "README.md").read_text(encoding="utf-8")
        assert [f"{each:.2f} |" in card for each in (first, last)] == [value == first, value == last]
        assert f"digest {weights_digest(read_weights(folder / 'model.safetensors'))}" in card
        assert shlex.split(next(line for line in card.splitlines() if line.startswith("vsr restore")))[-1] == name
        assert (folder / "report.html").exists() == bool(more)
        assert not any(str(tmp_path).encode() in path.read_bytes() for path in folder.iterdir())


@pytest.mark.slow
def test_results_that_are_outdated_or_changed_are_marked(tiny: Path, run: Path, tmp_path: Path) -> None:
    train(quick(tiny, 1))
    run_test(quick(tiny, 1))
    results = tmp_path / "results" / "tiny"
    assert compare_text([read_compared(results)]).splitlines()[-1] == "psnr: PSNR, RGB, crop 0"
    train(quick(tiny, 3, "datasets.val.name=other"))
    assert (
        "tiny: outdated, as net_g_best.pth has changed since this test" in make_table([read_compared(results)]).doubts
    )
    assert make_table([read_compared(run)]).rows[0].values == {("other", "psnr"): validations(run)[3, "other"]["psnr"]}
    with (results / "val.csv").open("a") as file:
        file.write("d/9,d,9,99.0,x\n")
    assert "tiny: unchecked" in compare_text([read_compared(results)])


def test_frames_with_the_longest_names_are_saved_with_a_suffix(tmp_path: Path) -> None:
    for end in "12":
        frame_writer(tmp_path, "restored")(f"clip/{'图' * 83}{end}", np.zeros((2, 2, 3), np.uint8))
    assert len(list(tmp_path.glob("clip/*.png"))) == 2


def test_a_test_does_not_archive_its_own_input(tiny: Path, clips: Path) -> None:
    options = load_options(tiny, [f"path.results_root={clips.parent}", "name=clips", f"path.pretrain_network_g={tiny}"])
    with pytest.raises(ValueError, match=r"dataroot_gt: expected a file outside .*clips, whose content a new test"):
        run_test(options)


def test_an_option_file_in_the_run_folder_is_kept(tiny: Path, run: Path) -> None:
    run.mkdir(parents=True)
    train(quick(Path(shutil.copy(tiny, run / "options.yml")), 1, "datasets.val=null"))
    assert [path.read_text() for path in run.glob("options_archived_*.yml")] == [tiny.read_text()]
