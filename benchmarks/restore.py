"""The time for reading, converting and encoding: ``vsr restore`` compared with a plain loop, alternating in one run.

python benchmarks/restore.py                        EDVR-M on frames of 320x180
python benchmarks/restore.py --size 640 360 --frames 40 --weights basicvsr_reds4

On a busy machine the two speeds vary by more than their difference. So the last line gives the processor time of
everything but the network, which is replaced by its stored results: the overhead if no core is idle.
"""

import argparse
import itertools
import tempfile
import time
from pathlib import Path

import av
import cv2
import torch

import vsr
from vsr.inference import restore_segment
from vsr.jobs.chain import to_frame
from vsr.jobs.from_python import restore as restore_file
from vsr.media.source import VideoSource
from vsr.ops import accelerate
from vsr.runs.weights.find import find_weights

CLIP = Path(__file__).parent.parent / "datasets" / "demo" / "bigbuckbunny.mp4"
EDVR_M = {"type": "EDVR", "num_feat": 64, "num_reconstruct_block": 10, "with_tsa": False}


class InMemory:
    """A clip whose frames are already in memory."""

    def __init__(self, path: Path) -> None:
        self.frames = [to_frame(picture) for picture in VideoSource(path).read()]

    def __len__(self) -> int:
        return len(self.frames)

    def read(self, first: int, stop: int):
        return iter(self.frames[first:stop])


def write_clip(path: Path, size: tuple[int, int], count: int) -> None:
    """Write the first frames of the demo's clip in another size; it repeats if necessary."""
    with av.open(str(path), "w") as out:
        stream = out.add_stream("libx264", rate=25)
        stream.codec_context.width, stream.codec_context.height = size
        pictures = (picture for _ in itertools.count() for picture in VideoSource(CLIP).read())
        for picture in itertools.islice(pictures, count):
            small = cv2.resize(picture, size, interpolation=cv2.INTER_AREA)
            out.mux(stream.encode(av.VideoFrame.from_ndarray(small, format="rgb24")))
        out.mux(stream.encode(None))


def edvr_m(device: torch.device | str) -> torch.nn.Module:
    """Return an EDVR-M with random weights."""
    network = vsr.build_network(EDVR_M).eval().to(device)
    for parameter in network.parameters():  # as they are at first, features are so small that CPUs slow down
        if parameter.dim() == 4:
            torch.nn.init.kaiming_normal_(parameter, a=1)
    return accelerate(network)  # for the plain loop


@torch.inference_mode()
def measure(
    network: torch.nn.Module, size: tuple[int, int], count: int, rounds: int, folder: Path, *, fast: bool = False
) -> tuple[float, float]:
    """Return frames a second of a plain loop and of ``vsr restore``, the best of some rounds in turns.

    Args:
        size: Width and height of the frames that are restored.
        count: Frames.
        folder: For the clip and the results.
        fast: ``vsr restore`` gets --fast.
    """
    source = folder / "in.mp4"
    write_clip(source, size, count)
    clip = InMemory(source)
    loop, restored = [], []
    for number in range(rounds):
        began = time.perf_counter()
        for _ in restore_segment(network, clip, 0, len(clip)):
            pass
        middle = time.perf_counter()
        restore_file(network, source, folder / f"{number}.mp4", fast=fast)
        loop.append(middle - began)
        restored.append(time.perf_counter() - middle)
    return count / min(loop), count / min(restored)


@torch.inference_mode()
def processor_share(network: torch.nn.Module, source: Path) -> float:
    """Return the processor time of ``vsr restore`` without the network, divided by that of the network."""
    clip = InMemory(source)
    began = time.process_time()
    results = list(restore_segment(network, clip, 0, len(clip)))
    middle = time.process_time()
    scale = results[0].shape[-1] / clip.frames[0].shape[-1]
    restore_file(lambda _: results.pop(0)[None], source, source.with_name("stored.mp4"), outscale=scale)
    return (time.process_time() - middle) / (middle - began)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--weights", help="as for vsr restore; default: an EDVR-M with random weights")
    parser.add_argument("--size", nargs=2, type=int, default=[320, 180], metavar=("WIDTH", "HEIGHT"))
    parser.add_argument("--frames", type=int, default=20)
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--device", default="cpu")
    given = parser.parse_args()
    if given.weights:
        network = accelerate(vsr.load_network(find_weights(given.weights), device=given.device))
    else:
        network = edvr_m(given.device)
    with tempfile.TemporaryDirectory() as folder:
        loop, restored = measure(network, tuple(given.size), given.frames, given.rounds, Path(folder))
        share = processor_share(network, Path(folder, "in.mp4"))
    print(f"plain loop: {loop:.2f} frames a second; vsr restore: {restored:.2f}")
    print(f"reading, encoding and joining add {100 * (loop / restored - 1):.1f} % (the least of {given.rounds} rounds)")
    print(f"they take {100 * share:.1f} % of the network's processor time")


if __name__ == "__main__":
    main()
