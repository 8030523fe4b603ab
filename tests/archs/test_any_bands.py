"""Every network with an argument for its channels takes any number, and so does every loss that needs no RGB."""

import pytest
import torch
from test_contracts import NAMES, SLOW_IN_BFLOAT16, SMALL, kind_of

import vsr
from vsr.config.channels import IN_ARGUMENTS, OUT_ARGUMENTS
from vsr.inference import frames_first
from vsr.interfaces import outputs_of, spec_of
from vsr.ops import accelerated
from vsr.registry import LOSSES, NETWORKS, parameters_of

OF_RGB_OR_GREY = {"TOFlow"}
OF_BANDS = [name for name in NAMES if kind_of(name) not in ("stereo", "flow") and name not in OF_RGB_OR_GREY]


def option_of(name, bands):
    arguments = parameters_of(NETWORKS.get(name))
    channels = {argument: bands for argument in (*IN_ARGUMENTS, *OUT_ARGUMENTS) if argument in arguments}
    if name == "MemoryPrediction":
        channels["channels"] = [bands, *SMALL[name]["channels"][1:]]
    return {"type": name, **SMALL[name], **channels}


@pytest.mark.parametrize("bands", [2, 6])
@pytest.mark.parametrize(
    "name", [pytest.param(n, marks=[pytest.mark.slow] * (n in SLOW_IN_BFLOAT16)) for n in OF_BANDS]
)
def test_a_network_takes_any_bands_and_loads_its_weights(name, bands, tmp_path):
    option = option_of(name, bands)
    torch.save({"params": vsr.build_network(option).state_dict()}, tmp_path / "weights.pth")
    network = vsr.load_network(tmp_path / "weights.pth", option)
    spec = spec_of(network)
    side = spec.fixed_size[0] if name == "VGGStyleDiscriminator" else spec.valid_side(8)
    frames = () if spec.temporal == "image" else (spec.num_frame or 4,)
    with torch.no_grad():
        output = outputs_of(frames_first(accelerated(network))(torch.rand(1, *frames, bands, side, side)))["restored"]
    assert output.isfinite().all()
    assert spec.kind == "discriminator" or output.shape[-3] == bands


@pytest.mark.parametrize("name", sorted(OF_RGB_OR_GREY))
def test_the_other_networks_name_their_argument(name):
    with pytest.raises(ValueError, match="num_in_ch: expected 3, or 1 for grey, got 5"):
        vsr.build_network(option_of(name, 5))


@pytest.mark.parametrize("bands", [2, 6])
def test_the_temporal_loss_follows_the_mean_of_the_bands(bands):
    still = torch.rand(1, 1, bands, 16, 16).expand(1, 2, -1, -1, -1)
    flickering = still + torch.tensor([0, 0.1]).view(1, 2, 1, 1, 1)
    loss = LOSSES.build({"type": "TemporalLoss"}).of_step({"restored": flickering}, {"gt": still}, None)
    assert float(loss) == pytest.approx(0.1, rel=1e-3)
