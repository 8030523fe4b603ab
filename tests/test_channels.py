"""Networks for grey pictures are refused by the argument's name when the option file is read."""

from pathlib import Path

import pytest

from vsr.config import OptionError, load_options
from vsr.registry import NETWORKS

TRAIN = "train: {total_iter: 1, losses: {pixel: {type: L1Loss}}, optim_g: {type: Adam, lr: 1e-4}}"
IMAGES = """
name: a
model_type: ImageModel
scale: 4
datasets: {train: {type: PairedImageDataset, dataroot_gt: hr}}
"""


def problems(folder: Path, text: str, *overrides: str) -> list[str]:
    (folder / "a.yml").write_text(text)
    try:
        load_options(folder / "a.yml", overrides)
    except OptionError as error:
        return [line.removeprefix(f"{folder}/") for line in error.problems]
    return []


@pytest.mark.parametrize(
    ("network", "arguments"),
    [
        ("type: SwinIR, upscale: 4, in_chans: 1", ["in_chans"]),
        ("type: RRDBNet, num_in_ch: 1, num_out_ch: 1", ["num_in_ch", "num_out_ch"]),
        ("type: EDSR, num_in_ch: 4", ["num_in_ch"]),
        ("type: SRVGGNetCompact, num_out_ch: 1", ["num_out_ch"]),
        ("type: NAFNetSR, img_channel: 1", ["img_channel"]),
        ("type: EDSR", []),
    ],
)
def test_a_network_of_images_takes_three_channels(tmp_path: Path, network: str, arguments: list[str]) -> None:
    found = problems(tmp_path, f"{IMAGES}network_g: {{{network}}}\n{TRAIN}")
    assert len(found) == len(arguments), found
    for line, argument in zip(found, arguments, strict=True):
        assert line.startswith(f"a.yml:6 network_g.{argument}: expected 3 channels for RGB images")


def test_a_discriminator_judges_what_the_data_set_gives(tmp_path: Path) -> None:
    gan = TRAIN.replace(
        "}}, optim_g", "}, gan: {type: GANLoss, gan_type: vanilla}}, optim_d: {type: Adam, lr: 1e-4}, optim_g"
    )
    images = f"{IMAGES}network_g: {{type: EDSR}}\nnetwork_d: {{type: UNetDiscriminatorSN}}\n{gan}"
    assert problems(tmp_path, images) == []
    (line,) = problems(tmp_path, images, "network_d.num_in_ch=1")
    assert "network_d.num_in_ch=1: expected 3 channels" in line
    pairs = images.replace("ImageModel", "StereoModel").replace("PairedImage", "PairedStereoImage")
    assert problems(tmp_path, pairs) == []  # it judges each view
    (line,) = problems(tmp_path, pairs, "network_d.num_in_ch=4")
    assert "expected 6 channels for stereo pairs of two RGB images, got 4. Set it to 6, or to 3 to judge" in line
    assert problems(tmp_path, pairs, "network_d.num_in_ch=6") == []
    (line,) = problems(tmp_path, pairs, "network_d.num_in_ch=6", "network_g={type: NAFSSR, img_channel: 1}")
    assert "img_channel: expected 3 channels" in line  # of one view


def test_networks_of_other_people_may_join_channels_themselves(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    class Mine:
        def __init__(self, *, in_nc: int = 3) -> None:
            pass

    monkeypatch.setattr(NETWORKS, "_entries", dict(NETWORKS._entries))
    NETWORKS.register(Mine)
    text = f"{IMAGES}network_g: {{type: Mine}}\n{TRAIN}"
    assert problems(tmp_path, text, "network_g.in_nc=15") == []  # five frames, one after the other
    (line,) = problems(tmp_path, text, "network_g.in_nc=1")
    assert "network_g.in_nc=1: expected 3 channels" in line


def test_an_option_file_that_names_a_network_alone_may_be_for_grey_weights(tmp_path: Path) -> None:
    text = "name: a\nmodel_type: ImageModel\nnetwork_g: {type: SwinIR, upscale: 1, upsampler: '', in_chans: 1}\n"
    assert problems(tmp_path, text) == []
