"""Gain over Lanczos on compressed footage, as ``vsr restore`` runs a network, and as a recurrent one is published.

python benchmarks/footage.py                                       all 36 rows, with basicvsr_reds4
python benchmarks/footage.py --weights builtin_x4 basicvsr_reds4 --clips slow my.mp4 --crf 18 28 --pictures out/

Each clip is reduced by the scale and encoded by libx264; CRF 0 stands for frames that are not encoded. The network gets
a square from the middle. Gains are in dB of RGB, for the mean of the frames and for the worst one. Flicker is the RMS
change of the error from frame to frame, after undoing the pan, as a multiple of that of Lanczos.
"""

import argparse
import itertools
import tempfile
import time
from pathlib import Path

import av
import cv2
import numpy as np
import skimage.data
import torch
from PIL import Image

import vsr
from vsr.inference import restore_segment
from vsr.jobs.chain import mix_with_bicubic
from vsr.jobs.videos.mixing import bicubic_share
from vsr.runs.weights.find import find_weights

DEMO = Path(__file__).parent.parent / "datasets" / "demo" / "bigbuckbunny.mp4"
PANS = {"slow": (0, 1), "fast": (3, 5), "fixed": (0, 0)}  # rows and columns of GT per frame
REDUCTIONS = {"area": Image.Resampling.BOX, "bicubic": Image.Resampling.BICUBIC, "lanczos": Image.Resampling.LANCZOS}


class InMemory(list):
    """Frames as a clip."""

    def read(self, first: int, stop: int):
        return iter(self[first:stop])


def film(name: str, count: int) -> np.ndarray:
    """Return the GT (t, h, w, 3) of a pan over a photo, of the demo clip, whose camera is fixed, or of a file."""
    if name not in ("slow", "fast"):
        with av.open(DEMO if name == "fixed" else name) as file:
            frames = [frame.to_ndarray(format="rgb24") for frame in itertools.islice(file.decode(video=0), count)]
        if name == "fixed":
            return np.stack([cv2.resize(frame, (640, 360), interpolation=cv2.INTER_AREA) for frame in frames])
        return np.stack(frames)[:, : frames[0].shape[0] // 8 * 8, : frames[0].shape[1] // 8 * 8]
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
    """Return the same square of GT and of LQ, at most ``side`` pixels of LQ."""
    side = min(side, *small.shape[1:3])
    top, left = ((length - side) // 2 for length in small.shape[1:3])
    scale = truth.shape[1] // small.shape[1]
    large = truth[:, scale * top : scale * (top + side), scale * left : scale * (left + side)]
    return large, small[:, top : top + side, left : left + side]


def squared_errors(frames: np.ndarray, truth: np.ndarray) -> np.ndarray:
    """Return the MSE of each frame, without a copy of the whole clip."""
    errors = [np.square(frame.astype(np.float32) - gt).mean() for frame, gt in zip(frames, truth, strict=True)]
    return np.array(errors) + 1e-9  # black frames have none


def frame_gains(restored: np.ndarray, plain: np.ndarray, truth: np.ndarray) -> np.ndarray:
    """Return the dB that each restored frame (t, h, w, 3) gains over the plain enlargement."""
    return 10 * np.log10(squared_errors(plain, truth) / squared_errors(restored, truth))


def flicker_of(restored: np.ndarray, plain: np.ndarray, truth: np.ndarray, pan: tuple[int, int] = (0, 0)) -> float:
    """Return the RMS change of the error from frame to frame, as a multiple of that of the plain enlargement."""
    errors = (frames.astype(np.float32) - truth for frames in (restored, plain))
    height, width = truth.shape[1] - pan[0], truth.shape[2] - pan[1]
    ours, theirs = (np.square(e[1:, :height, :width] - e[:-1, pan[0] :, pan[1] :]).mean() for e in errors)
    return np.sqrt(ours / theirs)


def measure(restored: np.ndarray, plain: np.ndarray, truth: np.ndarray, pan: tuple[int, int]) -> str:
    """Return mean gain, worst gain and flicker as cells of the table."""
    gains = frame_gains(restored, plain, truth)
    return f"{gains.mean():+.2f} | {gains.min():+.2f} | {flicker_of(restored, plain, truth, pan):.2f}"


def as_bytes(frames: torch.Tensor) -> np.ndarray:
    return frames.clamp(0, 1).mul(255).round().byte().permute(0, 2, 3, 1).numpy()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--weights", nargs="+", default=["basicvsr_reds4"], help="names or files, all of one scale")
    parser.add_argument("--clips", nargs="+", default=list(PANS), help=f"{', '.join(PANS)}, or sharp videos")
    parser.add_argument("--reductions", nargs="+", choices=REDUCTIONS, default=list(REDUCTIONS))
    parser.add_argument("--crf", nargs="+", type=int, default=[0, 18, 28, 35])
    parser.add_argument("--frames", type=int, default=40, help="the demo clip has 132")
    parser.add_argument("--side", type=int, default=48, help="of the square in pixels of LQ")
    parser.add_argument("--pictures", type=Path, help="folder for each last frame: GT, Lanczos, and the columns")
    arguments = parser.parse_args()
    networks = {name: vsr.load_network(find_weights(name)) for name in arguments.weights}
    scale, seconds = networks[arguments.weights[0]].scale, dict.fromkeys(networks, 0.0)
    recurrent = [name for name, network in networks.items() if network.temporal == "clip"]
    columns = [*networks, *(f"{name} as published" for name in recurrent)]
    print(f"| clip | reduction | CRF | {' | '.join(f'{name}: gain | worst | flicker' for name in columns)} |")
    print("|---" * (3 + 3 * len(columns)) + "|")
    for name in arguments.clips:
        whole = film(name, arguments.frames)
        for reduction, crf in itertools.product(arguments.reductions, arguments.crf):
            small = resized(whole, 1 / scale, REDUCTIONS[reduction])
            shares = {}
            if crf:
                with tempfile.TemporaryDirectory() as folder:
                    small = compressed(small, crf, video := Path(folder, "small.mp4"))
                    shares = {weights: bicubic_share(video, network) for weights, network in networks.items()}
            truth, small = middle(whole, small, arguments.side)
            plain = resized(small, scale, Image.Resampling.LANCZOS)
            clip, results = torch.from_numpy(small).permute(0, 3, 1, 2) / 255, []
            for weights, network in networks.items():
                begun = time.process_time()
                restored = restore_segment(network, InMemory(clip), 0, len(clip))
                mixed = [mix_with_bicubic(*pair, shares.get(weights, 0)) for pair in zip(restored, clip, strict=True)]
                results.append(as_bytes(torch.stack(mixed)))
                seconds[weights] += time.process_time() - begun
            results += [as_bytes(vsr.restore(networks[weights], clip)) for weights in recurrent]
            cells = " | ".join(measure(frames, plain, truth, PANS.get(name, (0, 0))) for frames in results)
            print(f"| {Path(name).stem} | {reduction} | {crf or 'clean'} | {cells} |", flush=True)
            if arguments.pictures:
                arguments.pictures.mkdir(parents=True, exist_ok=True)
                row = np.hstack([frames[-1] for frames in (truth, plain, *results)])
                Image.fromarray(row).save(arguments.pictures / f"{Path(name).stem}_{reduction}_{crf}.png")
    print("\nprocessor time: " + ", ".join(f"{weights} {total:.1f} s" for weights, total in seconds.items()))


if __name__ == "__main__":
    main()
