"""vsr options: keys of the schema, arguments of constructors, and typing mistakes."""

import pytest

from vsr.cli.main import main


def printed(capsys: pytest.CaptureFixture[str], *names: str) -> str:
    assert main(["options", *names]) == 0
    return capsys.readouterr().out


@pytest.mark.parametrize("name", ["total_iter", "train.total_iter"])
def test_a_key_is_found_with_and_without_its_section(name: str, capsys: pytest.CaptureFixture[str]) -> None:
    assert printed(capsys, name) == (
        "train.total_iter: int, required\n"
        "    Number of training steps (iterations). Range: 1 or more. These steps scale with the length of\n"
        "    the run.\n"
    )


def test_the_name_of_a_data_set_is_any(capsys: pytest.CaptureFixture[str]) -> None:
    text = printed(capsys, "datasets.val_2.batch_size_per_gpu")
    assert text.startswith("datasets.NAME.batch_size_per_gpu: int, default 1\n")


def test_a_section_comes_with_its_keys_and_a_component_with_its_arguments(capsys: pytest.CaptureFixture[str]) -> None:
    text = printed(capsys, "clip_grad", "CharbonnierLoss")
    assert "\n  train.clip_grad.norm: " in text
    assert "\nCharbonnierLoss: a loss\n" in text
    assert "\n  loss_weight: float, default 1.0\n" in text


def test_an_argument_is_explained_for_each_component_that_has_it(capsys: pytest.CaptureFixture[str]) -> None:
    text = printed(capsys, "datasets.train.gt_size")
    assert text.startswith("gt_size: int or a list of int or 'whole', required\n")
    assert "(PairedImageDataset)" in text


def test_a_typing_mistake_gets_the_nearest_names_as_suggestion(capsys: pytest.CaptureFixture[str]) -> None:
    assert main(["options", "totl_iter"]) == 1
    assert "Did you mean train.total_iter" in capsys.readouterr().err


def test_without_a_name_all_sections_and_components_are_listed(capsys: pytest.CaptureFixture[str]) -> None:
    text = printed(capsys)
    assert "train: TrainOptions" in text
    assert "BasicVSRPlusPlus" in text
