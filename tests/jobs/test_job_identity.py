"""A job knows its results by the whole network; a fall-back replaces none."""

import pytest
import torch
from doubling import Doubled, level_of, photo
from file_jobs import restore_files
from videos import counting, write_video

import vsr
from vsr.cli.main import main
from vsr.interfaces import Network
from vsr.jobs import inputs
from vsr.jobs.photos import files as photo_files
from vsr.jobs.videos import segments
from vsr.utils import nvidia
from vsr.weights import zoo


@pytest.fixture(autouse=True)
def _short_segments(monkeypatch, tmp_path, caplog):
    monkeypatch.setattr(segments, "SEGMENT", 4)
    monkeypatch.chdir(tmp_path)
    caplog.set_level("INFO", logger="vsr")


class Dimmed(Network):
    extra_inputs = ("gain",)

    def __init__(self, factor):
        super().__init__()
        self.factor = factor

    def forward(self, x, gain=1.0):
        return self.factor * gain * x


def test_a_network_with_another_argument_has_other_results(tmp_path, caplog):
    source = photo(tmp_path / "in.png", 100)
    for factor, level in ((1.0, 100), (0.5, 50), (0.5, 50)):
        vsr.restore(Dimmed(factor), source, "out.png", overwrite=True)
        assert level_of(tmp_path / "out.png") == level
    assert caplog.text.count("already restored") == 1


def test_files_get_the_default_of_an_extra_input_and_tensors_the_given_one(tmp_path, caplog):
    class Needy(Dimmed):
        def forward(self, x, gain):
            return gain * x

    video = write_video(tmp_path / "in.mp4", counting(2))
    vsr.restore(Dimmed(1.0), video, "out.mp4")
    assert "Dimmed runs with the default of its extra input gain" in caplog.text
    with pytest.raises(ValueError, match=r"Needy: expected its extra input gain, got none\. Add --extra gain=PATH"):
        vsr.restore(Needy(1.0), video, "other.mp4")
    with pytest.raises(ValueError, match="Tensors go with frames in memory"):
        vsr.restore(Dimmed(1.0), video, "other.mp4", gain=torch.ones(1))
    frames, gain = torch.rand(2, 3, 8, 8), torch.rand(2, 1, 8, 8)
    torch.testing.assert_close(vsr.restore(Needy(1.0), frames, gain=gain), gain * frames)


def test_finding_the_scale_of_a_network_leaves_its_statistics(tmp_path):
    network = torch.nn.Sequential(torch.nn.BatchNorm2d(3))
    vsr.restore(network, write_video(tmp_path / "in.mp4", counting(1)), "out.mp4")
    assert (network.training, network[0].num_batches_tracked) == (True, 0)


@pytest.fixture
def offline(monkeypatch, tmp_path):
    """Let downloads fail; w.pth has a tiny network."""

    def fetch(*_, **__):
        raise RuntimeError("no connection")

    monkeypatch.setattr(zoo, "fetch", fetch)
    monkeypatch.setattr(zoo, "cache_root", lambda: tmp_path / "cache")
    network = vsr.build_network({"type": "SRVGGNetCompact", "num_feat": 4, "num_conv": 1})
    torch.save({"params": network.state_dict()}, "w.pth")


@pytest.mark.usefixtures("offline")
def test_default_weights_list_a_folder_once_and_record_nothing_for_an_unreadable_video(tmp_path, monkeypatch, capsys):
    walks, walk = [], inputs.walk
    monkeypatch.setattr(inputs, "walk", lambda folder, **more: walks.append(folder) or walk(folder, **more))
    (tmp_path / "in").mkdir()
    (tmp_path / "in" / "a.mp4").write_bytes(b"no video")
    assert main(["restore", "in", "in", "-o", "out"]) == 1
    assert (len(walks), capsys.readouterr().err.count("named more than once")) == (1, 1)
    assert not (tmp_path / "out").exists()


def test_one_slow_photo_does_not_decide_the_forecast(tmp_path, monkeypatch, caplog):
    now = [0.0]
    monkeypatch.setattr(photo_files.time, "perf_counter", lambda: now[-1])
    seconds = {1: 0.4, 2: 1.5, 3: 0.4, 4: 0.4, 5: 0.4}
    network = Doubled(events={call: lambda s=taken: now.append(now[-1] + s) for call, taken in seconds.items()})
    restore_files(network, [photo(tmp_path / f"{number}.png") for number in range(5)], "out")
    assert "5 photos of up to 32x24; will take about 2 s" in caplog.text


@pytest.mark.usefixtures("offline")
def test_the_command_names_the_cpu_and_why_a_gpu_is_not_used(tmp_path, monkeypatch, capsys):
    monkeypatch.setattr(torch.cuda, "is_available", lambda: False)
    monkeypatch.setattr(torch.version, "cuda", None)
    monkeypatch.setattr(nvidia, "DRIVER", tmp_path / "none")  # as on Windows
    monkeypatch.setattr(nvidia, "_ask_nvidia_smi", lambda *_, **__: "572.16")
    for name in ("CUDA_VISIBLE_DEVICES", "VSR_DEVICE"):
        monkeypatch.delenv(name, raising=False)
    words = ["restore", photo(tmp_path / "a.png").name, "-w", "w.pth"]
    assert main(words) == 0
    assert "on the CPU, although there is a GPU: torch" in capsys.readouterr().err
    assert main([*words, "--device", "cpu"]) == 0
    assert "computing on the CPU\n" in capsys.readouterr().err
