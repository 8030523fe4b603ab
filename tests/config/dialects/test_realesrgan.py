import pytest

from vsr.config.dialects.realesrgan import translate_realesrgan
from vsr.config.reader import Node, OptionError, parse, plain

GAN = "model_type: RealESRGANModel\ndatasets: {train: {type: RealESRGANDataset}}\n"


def translated(text: str) -> Node:
    root = parse(text, "x.yml")
    assert isinstance(root, Node)
    translate_realesrgan(root)
    return root


@pytest.mark.parametrize(
    ("text", "first"),
    [
        (f"{GAN}l1_gt_usm: true\npercep_gt_usm: true\ngan_gt_usm: true", {"type": "USM"}),
        (f"{GAN}l1_gt_usm: true\npercep_gt_usm: true\ngan_gt_usm: false", {"type": "USM", "gt": False}),
        # LQ is always made from sharpened GT
        (f"{GAN}l1_gt_usm: false\npercep_gt_usm: false\ngan_gt_usm: false", {"type": "USM", "gt": False}),
        (f"{GAN.replace('GANModel', 'NetModel')}gt_usm: true", {"type": "USM"}),
        (f"{GAN.replace('GANModel', 'NetModel')}gt_usm: false", {"type": "RandomBlur"}),
    ],
)
def test_gt_is_sharpened_for_the_losses_that_the_file_names(text: str, first: dict[str, object]) -> None:
    root = plain(translated(f"{text}\ntrain: {{}}"))
    train = root["datasets"]["train"]
    assert train["type"] == "PairedImageDataset"
    assert train["degradations"][0] == first
    mixed = "gan_gt_usm: false" in text and "l1_gt_usm: true" in text
    assert root["train"] == ({"batch_augment": [{"type": "SharpenGT"}]} if mixed else {})


def test_losses_with_different_sharpening_are_refused() -> None:
    text = f"{GAN}l1_gt_usm: true\npercep_gt_usm: false\ngan_gt_usm: false\n"
    translated(f"{text}train: {{pixel_opt: {{type: L1Loss}}}}")  # no loss reads percep_gt_usm
    with pytest.raises(OptionError, match="percep_gt_usm: expected true, like l1_gt_usm, got false"):
        translated(f"{text}train: {{pixel_opt: {{type: L1Loss}}, perceptual_opt: {{type: PerceptualLoss}}}}")


def test_every_key_moves_to_its_stage() -> None:
    blur = "blur_sigma: [1, 2], blur_sigma2: [3, 4], final_sinc_prob: 0.5"
    text = GAN.replace("Dataset}", f"Dataset, gt_size: 400, {blur}}}")
    root = plain(translated(f"{text}jpeg_range: [1, 2]\njpeg_range2: [3, 4]\nqueue_size: 180\ngt_size: 256\n"))
    assert list(root) == ["model_type", "datasets"]
    train = root["datasets"]["train"]
    assert (list(train), train["gt_size"]) == (["type", "gt_size", "enlarge_small", "degradations"], 256)
    stages = train["degradations"]
    assert (stages[1]["blur_sigma"], stages[5]["blur_sigma"]) == ([1, 2], [3, 4])
    assert (stages[4]["jpeg_range"], stages[8]["groups"][1][0]["jpeg_range"]) == ([1, 2], [3, 4])
    assert stages[8]["groups"][0][1] == {"type": "SincFilter", "prob": 0.5}


def test_files_of_other_models_are_unchanged() -> None:
    text = GAN.replace("RealESRGANModel", "SRModel")
    assert plain(translated(text)) == plain(parse(text, "x.yml"))


PAIRS = (
    "datasets: {train: {type: RealESRGANPairedDataset, dataroot_gt: a, dataroot_lq: b, gt_size: 64, blur_sigma: 1}}\n"
)


@pytest.mark.parametrize("made", ["high_order_degradation: false\n", ""])
@pytest.mark.parametrize(
    ("model", "sharpened", "stages"),
    [
        ("RealESRGANModel", "true", [{"type": "USM"}]),
        ("RealESRGANModel", "false", None),
        ("RealESRNetModel", "true", None),  # its code does not sharpen the GT of pairs
    ],
)
def test_pairs_are_not_degraded(made: str, model: str, sharpened: str, stages: object) -> None:
    text = f"model_type: {model}\n{made}{PAIRS}l1_gt_usm: {sharpened}\nresize_prob2: [1, 0, 0]\ngt_size: 256\n"
    root = plain(translated(text))
    assert list(root) == ["model_type", "datasets"]
    train = {"type": "PairedImageDataset", "dataroot_gt": "a", "dataroot_lq": "b", "gt_size": 64}
    assert root["datasets"]["train"] == (train if stages is None else {**train, "degradations": stages})


def test_pairs_without_lq_are_refused() -> None:
    with pytest.raises(OptionError, match=r"x.yml:3 high_order_degradation: expected datasets.train.dataroot_lq"):
        translated(f"{GAN}high_order_degradation: false\n")
    assert len(plain(translated(f"{GAN}high_order_degradation: true\n"))["datasets"]["train"]["degradations"]) == 9


def test_pairs_with_unsharpened_real_images_need_no_stage() -> None:
    root = plain(translated(f"model_type: RealESRGANModel\n{PAIRS}l1_gt_usm: true\ngan_gt_usm: false\ntrain: {{}}\n"))
    assert "degradations" not in root["datasets"]["train"]
    assert root["train"] == {"batch_augment": [{"type": "SharpenGT"}]}


@pytest.mark.parametrize(
    ("kind", "ignored", "degrades"),
    [("RealESRGANDataset", "dataroot_lq", True), ("RealESRGANPairedDataset", "high_order_degradation", False)],
)
def test_with_lq_and_degradations_the_data_set_decides_and_the_ignored_key_is_named(
    kind: str, ignored: str, degrades: bool, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO", logger="vsr")
    pairs = PAIRS.replace("RealESRGANPairedDataset", kind)
    train = plain(translated(f"model_type: RealESRNetModel\nhigh_order_degradation: true\n{pairs}"))["datasets"][
        "train"
    ]
    assert (train["type"], "degradations" in train, "dataroot_lq" in train) == (
        "PairedImageDataset",
        degrades,
        not degrades,
    )
    assert f"{ignored}: ignored" in caplog.text


def test_small_photos_are_taken_unless_the_file_refuses_them() -> None:
    assert translated(GAN)["datasets"]["train"]["enlarge_small"]
    assert not translated(GAN.replace("Dataset}", "Dataset, enlarge_small: false}"))["datasets"]["train"][
        "enlarge_small"
    ]
