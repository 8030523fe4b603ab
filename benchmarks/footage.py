"""Gain of a recurrent network over Lanczos on compressed footage, as published and as ``vsr restore`` runs it.

python benchmarks/footage.py                                       all 36 rows, with basicvsr_reds4
python benchmarks/footage.py --clips slow --reductions area --crf 18 28 --pictures out/

Each clip is reduced to a quarter and encoded by libx264; CRF 0 stands for frames that are not encoded. The network gets
a square from the middle. Gains are in dB of RGB, for the mean of the frames and for the worst one. Flicker is the RMS
change of the error from frame to frame, after undoing the pan, as a multiple of that of Lanczos.
"""

import argparse
import itertools
import tempfile
from pathlib import Path

import av
import cv2
import numpy as np
import skimage.data
import torch
from PIL import Image

import vsr
from vsr.inference import restore_part
from vsr.jobs.mixing import mixed_for
from vsr.models.weights.find import find_weights

DEMO = Path(__file__).parent.parent / "datasets" / "demo" / "bigbuckbunny.mp4"
SCALE = 4
PANS = {"slow": (0, 1), "fast": (3, 5), "fixed": (0, 0)}  # rows and columns of GT per frame
REDUCTIONS = {"area": Image.Resampling.BOX, "bicubic": Image.Resampling.BICUBIC, "lanczos": Image.Resampling.LANCZOS}


class InMemory(list):
    """Frames as a clip."""

    def read(self, first: int, stop: int):
        return iter(self[first:stop])


def film(name: str, count: int) -> np.ndarray:
    """Return the GT (t, h, w, 3) of a pan over a photo, or of the demo clip, whose camera is fixed."""
    if name == "fixed":
        with av.open(DEMO) as file:
            frames = [frame.to_ndarray(format="rgb24") for frame in itertools.islice(file.decode(video=0), count)]
        return np.stack([cv2.resize(frame, (640, 360), interpolation=cv2.INTER_AREA) for frame in frames])
    photo = skimage.data.coffee() if name == "slow" else skimage.data.astronaut()
    down, right = PANS[name]
    photo = np.pad(photo, ((0, down * count), (0, right * count), (0, 0)), mode="reflect")
    return np.stack([photo[i * down : i * down + 320, i * right : i * right + 320] for i in range(count)])


def resized(frames: np.ndarray, factor: float, method: Image.Resampling) -> np.ndarray:
    size = round(frames.shape[2] * factor), round(frames.shape[1] * factor)
    return np.stack([np.asarray(Image.fromarray(frame).resize(size, method)) for frame in frames])


def compressed(frames: np.ndarray, crf: int, path: Path) -> np.ndarray:
    """Write frames as a video, and return the decoded ones."""
    with av.open(path, "w") as file:
        stream = file.add_stream("libx264", rate=25, options={"crf": str(crf), "threads": "1"})
        stream.height, stream.width, stream.pix_fmt = *frames.shape[1:3], "yuv420p"
        for frame in frames:
            file.mux(stream.encode(av.VideoFrame.from_ndarray(frame, format="rgb24")))
        file.mux(stream.encode())
    with av.open(path) as file:
        return np.stack([frame.to_ndarray(format="rgb24") for frame in file.decode(video=0)])


def middle(truth: np.ndarray, small: np.ndarray, side: int) -> tuple[np.ndarray, np.ndarray]:
    """Return the same square of GT and of LQ, ``side`` pixels of LQ."""
    top, left = ((length - side) // 2 for length in small.shape[1:3])
    large = truth[:, SCALE * top : SCALE * (top + side), SCALE * left : SCALE * (left + side)]
    return large, small[:, top : top + side, left : left + side]


def measure(restored: np.ndarray, plain: np.ndarray, truth: np.ndarray, pan: tuple[int, int]) -> str:
    """Return mean gain, worst gain and flicker as cells of the table."""
    errors = [frames.astype(np.float32) - truth for frames in (restored, plain)]
    ours, theirs = (np.square(error).mean((1, 2, 3)) for error in errors)
    gains = 10 * np.log10(theirs / ours)
    height, width = truth.shape[1] - pan[0], truth.shape[2] - pan[1]
    ours, theirs = (np.square(e[1:, :height, :width] - e[:-1, pan[0] :, pan[1] :]).mean() for e in errors)
    return f"{gains.mean():+.2f} | {gains.min():+.2f} | {np.sqrt(ours / theirs):.2f}"


def as_bytes(frames: torch.Tensor) -> np.ndarray:
    return frames.clamp(0, 1).mul(255).round().byte().permute(0, 2, 3, 1).numpy()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--weights", default="basicvsr_reds4", help="name or file of a recurrent network for x4")
    parser.add_argument("--clips", nargs="+", choices=PANS, default=list(PANS))
    parser.add_argument("--reductions", nargs="+", choices=REDUCTIONS, default=list(REDUCTIONS))
    parser.add_argument("--crf", nargs="+", type=int, default=[0, 18, 28, 35])
    parser.add_argument("--frames", type=int, default=40, help="at most 132, the length of the demo clip")
    parser.add_argument("--side", type=int, default=48, help="of the square in pixels of LQ, at most 80")
    parser.add_argument("--pictures", type=Path, help="folder for each last frame: GT, Lanczos, published, vsr restore")
    arguments = parser.parse_args()
    network = vsr.load_network(find_weights(arguments.weights))
    print("| clip | reduction | CRF | published: gain | worst | flicker | `vsr restore`: gain | worst | flicker |")
    print("|---" * 9 + "|")
    for name in arguments.clips:
        whole = film(name, arguments.frames)
        for reduction, crf in itertools.product(arguments.reductions, arguments.crf):
            small, chosen = resized(whole, 1 / SCALE, REDUCTIONS[reduction]), network
            if crf:
                with tempfile.TemporaryDirectory() as folder:
                    video = Path(folder, "small.mp4")
                    small, chosen = compressed(small, crf, video), mixed_for(video, network)
            truth, small = middle(whole, small, arguments.side)
            plain = resized(small, SCALE, Image.Resampling.LANCZOS)
            clip = torch.from_numpy(small).permute(0, 3, 1, 2) / 255
            published = as_bytes(vsr.restore(network, clip))
            stable = as_bytes(torch.stack(list(restore_part(chosen, InMemory(clip), 0, len(clip)))))
            cells = " | ".join(measure(frames, plain, truth, PANS[name]) for frames in (published, stable))
            print(f"| {name} | {reduction} | {crf or 'clean'} | {cells} |", flush=True)
            if arguments.pictures:
                arguments.pictures.mkdir(parents=True, exist_ok=True)
                row = np.hstack([frames[-1] for frames in (truth, plain, published, stable)])
                Image.fromarray(row).save(arguments.pictures / f"{name}_{reduction}_{crf}.png")


if __name__ == "__main__":
    main()
