"""``vsr info``: what it prints, and what it refuses."""

from typing import Any

import pytest
from kit import ROOT

from vsr.cli.main import run_command
from vsr.registry import NETWORKS
from vsr.tools import info


def test_a_network_is_described_at_the_size_asked_for(capsys: pytest.CaptureFixture[str]) -> None:
    assert run_command("info", ["SRVGGNetCompact", "--size", "10", "20", "--memory"]) == 0
    lines = dict(line.strip().split(maxsplit=1) for line in capsys.readouterr().out.splitlines()[1:])
    assert lines["input"] == "(1, 3, 10, 20)"
    assert lines["output"] == "(1, 3, 40, 80)"
    # 200 pixels: 3 -> 64, 16 times 64 -> 64, 64 -> 48, by 3x3 taps
    assert lines["multiply-adds"].startswith(f"{200 * 9 * (3 * 64 + 16 * 64 * 64 + 64 * 48) / 1e9:.3f} G (convolution")
    assert lines["recomputes"] == "Sequential"
    assert "MiB in addition to weights" in lines["peak"]


def test_nafssr_is_also_counted_as_its_authors_count(capsys: pytest.CaptureFixture[str]) -> None:
    assert run_command("info", ["-opt", "train/NAFSSR/nafssr_t_x4", "--size", "180", "320"]) == 0
    out = capsys.readouterr().out
    assert "multiply-adds  98.9" in out
    assert "authors' code  84.819 G" in out  # PyTorch's FlopCounterMode on the authors' network, halved


def test_a_network_without_attention_between_views_has_one_count(capsys: pytest.CaptureFixture[str]) -> None:
    assert run_command("info", ["NAFNetSR", "--size", "16", "16"]) == 0
    assert "authors' code" not in capsys.readouterr().out


def test_the_network_of_an_option_file_is_described(capsys: pytest.CaptureFixture[str]) -> None:
    assert run_command("info", ["-opt", str(ROOT / "options/demo/edvr_bunny_x4.yml"), "--size", "16", "16"]) == 0
    out = capsys.readouterr().out
    assert out.startswith("EDVR\n")
    assert "takes          5 frames" in out


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (["EDSRR"], "unknown network 'EDSRR'. Did you mean 'EDSR'?"),
        (["EDVR", "--size", "63", "64"], "expected sides that are multiples of 4, got (63, 64)"),
        (["-opt", "nothing.yml"], "nothing.yml"),
    ],
)
def test_a_mistake_is_one_line_without_a_traceback(
    arguments: list[str], message: str, capsys: pytest.CaptureFixture[str]
) -> None:
    assert run_command("info", arguments) == 1
    captured = capsys.readouterr()
    assert message in captured.err
    assert captured.out == ""


@pytest.mark.parametrize("arguments", [["EDVR", "-opt", "x.yml"], ["--size", "64", "64"], ["--memory"]])
def test_arguments_that_do_not_go_together_are_refused(arguments: list[str]) -> None:
    with pytest.raises(SystemExit) as error:
        run_command("info", arguments)
    assert error.value.code == 2


LAB = """
import torch
from torch import nn
from vsr.registry import NETWORKS

class Layers(nn.Module):
    def __init__(self):
        super().__init__()
        self.rate = torch.linspace(0, 1, 3)[1].item()  # as the constructors of many transformers do
        self.conv = nn.Conv2d(4, 3, 1, bias=False)

@NETWORKS.register
class Masked(Layers):
    extra_inputs = ("mask",)
    def forward(self, x, mask):
        return {"mask": mask, "restored": self.conv(torch.cat((x, mask), 1)) * float(x.max())}

@NETWORKS.register
class InStages(Layers):
    def forward(self, x):
        return [x[..., ::2, ::2], self.conv(torch.cat((x, x[:, :1]), 1))]

@NETWORKS.register
class Guided(Layers):
    def forward(self, x, guide):
        return self.conv(torch.cat((x, guide), 1))
"""


@pytest.mark.parametrize(
    ("name", "counted"),
    [("Masked", "0.003 G"), ("InStages", "0.003 G"), ("Guided", "not counted, as it does not run on an example: Type")],
)
def test_a_network_of_the_user_is_counted_as_far_as_it_runs(name: str, counted: str, monkeypatch: Any) -> None:
    monkeypatch.setattr(NETWORKS, "_entries", dict(NETWORKS._entries))
    exec(LAB, {"__name__": "lab"})
    text = "\n".join(info.describe({"type": name}, (500, 500), 5, memory=False))
    assert "parameters     12 (" in text
    assert f"multiply-adds  {counted}" in text
