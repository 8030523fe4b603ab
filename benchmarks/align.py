"""How exactly ``vsr data align`` undoes known distortions of real video, and what that is worth in training.

python benchmarks/align.py [VIDEO ...]      default: the demo's clip
python benchmarks/align.py --train          a small network on misaligned pairs, and on the same pairs after align

GT is the video. The true GT of a pair is a frame that is cropped, stretched and graded in a known way, and LQ is that
at half the size in H.264 (CRF 23). 'same' counts frames whose partner is another one that differs from the true one by
less than a level. 'pixels' is the largest distance in LQ pixels, at a corner, between the written and the true GT
(OpenCV's ECC), and 'levels' their mean difference after a blur; both are the worst of every eighth pair.
Goal: every frame, 0.1 pixels, 1 level.
"""

import argparse
import tempfile
import time
from pathlib import Path

import av
import cv2
import numpy as np
import torch

import vsr
from vsr.data.inspect.pairing.aligned import KEPT
from vsr.media.images import read_image, write_image
from vsr.media.source import VideoSource
from vsr.tools.prepare.align.clip import Settings
from vsr.tools.prepare.align.job import align

CLIP = Path(__file__).parent.parent / "datasets" / "demo" / "bigbuckbunny.mp4"
GRADE = np.array([[0.93, 0.05, 0], [0.02, 0.95, 0], [0, 0.04, 0.88]], np.float32)
# The GT frame of each LQ frame; left, top, width and height as shares of GT; LQ's aspect; gamma; bars in LQ pixels.
CASES = {
    "late and shifted": (lambda n: np.arange(2, n), (0.0094, 0.004, 0.98, 0.98), 1, None, 0),
    "drops, DVD": (lambda n: np.delete(np.arange(5, n), [20, 41, 42, 70]), (0.02, 0.01, 0.95, 0.97), 0.84, 1.15, 12),
    "24 to 30 fps, 4:3": (lambda n: np.arange(0, n - 1, 0.8).astype(int), (0.19, 0, 0.75, 1), 1, 0.85, 0),
    "half the rate": (lambda n: np.arange(1, n, 2), (0.1, 0.1, 0.8, 0.85), 1, 1, 0),
}  # fmt: skip


def distorted(frame: np.ndarray, box: tuple[float, ...], aspect: float, gamma: float | None) -> np.ndarray:
    """Return the true GT: a part of the frame in other proportions and colours."""
    left, top, width, height = np.multiply(box, frame.shape[1::-1] * 2)
    size = int(width * aspect) // 4 * 4, int(height) // 4 * 4
    x, y = width / size[0], height / size[1]
    matrix = np.array([[x, 0, left + x / 2 - 0.5], [0, y, top + y / 2 - 0.5]])
    flags = cv2.INTER_LANCZOS4 | cv2.WARP_INVERSE_MAP
    moved = cv2.warpAffine(frame, matrix, size, flags=flags, borderMode=cv2.BORDER_REPLICATE)
    return moved if gamma is None else np.rint((moved / np.float32(255)) ** gamma @ GRADE.T * 254 + 6).astype(np.uint8)


def halved(frame: np.ndarray) -> np.ndarray:
    return cv2.resize(frame, None, fx=0.5, fy=0.5, interpolation=cv2.INTER_AREA)


def write_video(path: Path, frames: list[np.ndarray], crf: int) -> str:
    with av.open(str(path), "w") as out:
        stream = out.add_stream("libx264", rate=25, options={"crf": str(crf), "preset": "veryfast"})
        stream.codec_context.height, stream.codec_context.width = frames[0].shape[:2]
        for frame in frames:  # OpenCV rounds to the nearest level, PyAV's conversion does not
            yuv = cv2.cvtColor(frame, cv2.COLOR_RGB2YUV_I420)
            out.mux(stream.encode(av.VideoFrame.from_ndarray(yuv, format="yuv420p")))
        out.mux(stream.encode())
    return str(path)


def errors(written: np.ndarray, true: np.ndarray) -> tuple[float, float]:
    """Return the distance in LQ pixels and the difference in levels."""
    one, other = (image.astype(np.float32) for image in (written, true))
    _, matrix = cv2.findTransformECC(one.mean(2), other.mean(2), np.eye(2, 3, dtype=np.float32), cv2.MOTION_AFFINE)
    corners = np.array([(x, y, 1) for x in (0, one.shape[1]) for y in (0, one.shape[0])]).T
    distance = np.hypot(*(matrix @ corners - corners[:2])).max() / 2
    return distance, np.abs(cv2.GaussianBlur(one - other, (0, 0), 2)).mean()


def measure(frames: list[np.ndarray], gt: str, case: str, folder: Path) -> str:
    order, box, aspect, gamma, bars = CASES[case]
    partners = order(len(frames))
    true = [distorted(frames[number], box, aspect, gamma) for number in partners]
    true = [np.pad(frame, ((2 * bars, 2 * bars), (0, 0), (0, 0))) for frame in true]
    lq = write_video(folder / "lq.mp4", list(map(halved, true)), 23)
    begun = time.process_time()
    shots = align(lq, gt, str(folder / "out"), Settings(scale=2))
    seconds, right, same, found = time.process_time() - begun, 0, 0, [(0.0, 0.0)]
    for shot in shots:
        for clip, name, partner, _, _ in (row for row in shot.rows if row.result == KEPT):
            wanted = partners[int(name)]
            right += int(partner) == wanted
            same += int(partner) != wanted and cv2.absdiff(frames[int(partner)], frames[wanted]).mean() < 1
            if int(name) % 8 == 0:
                top, left, height, width = 2 * np.array(shot.fit.region)
                written = read_image(folder / "out" / "gt" / clip / f"{name}.png")
                found.append(errors(written, true[int(name)][top : top + height, left : left + width]))
    kept = sum(row.result == KEPT for shot in shots for row in shot.rows)
    pixels, levels = np.max(found, 0)
    return (
        f"{case:20} {len(partners)} frames: {right} right, {same} same, {kept - right - same} wrong, "
        f"{len(partners) - kept} rejected; {pixels:.3f} pixels, {levels:.2f} levels; {seconds:.0f} s"
    )


def trained(pairs: list[tuple[np.ndarray, np.ndarray]], steps: int) -> torch.nn.Module:
    torch.manual_seed(0)
    network = vsr.build_network({"type": "SRVGGNetCompact", "num_feat": 16, "num_conv": 4, "upscale": 2})
    optimizer, rng = torch.optim.Adam(network.parameters(), 3e-3), np.random.default_rng(0)
    schedule = torch.optim.lr_scheduler.CosineAnnealingLR(optimizer, steps)
    for _ in range(steps):
        crops = []
        for lq, gt in (pairs[at] for at in rng.integers(len(pairs), size=8)):
            y, x = rng.integers(np.subtract(lq.shape[:2], 32))
            crops.append((lq[y : y + 32, x : x + 32], gt[2 * y : 2 * y + 64, 2 * x : 2 * x + 64]))
        lq, gt = (torch.from_numpy(np.stack(side)).permute(0, 3, 1, 2) / 255 for side in zip(*crops, strict=True))
        optimizer.zero_grad()
        (network(lq) - gt).abs().mean().backward()
        optimizer.step()
        schedule.step()
    return network


def train(frames: list[np.ndarray], folder: Path, steps: int, picture: Path) -> None:
    """Train on the first 100 frames, with LQ two frames late and shifted by 3 x 1 GT pixels; test on the last 20."""
    true = [np.roll(frame, (-1, -3), (0, 1)) for frame in frames[2:]]
    lq = list(VideoSource(write_video(folder / "all.mp4", list(map(halved, true)), 18)).read())
    roots = {"lq": lq[:100], "gt": frames[:100]}
    for name, images in roots.items():
        (folder / name).mkdir()
        for number, image in enumerate(images):
            write_image(folder / name / f"{number:03d}.png", image)
    align(str(folder / "lq"), str(folder / "gt"), str(folder / "out"), Settings())
    aligned = [map(read_image, sorted((folder / "out" / side).rglob("*.png"))) for side in roots]
    results = {"bicubic": [cv2.resize(frame, None, fx=2, fy=2, interpolation=cv2.INTER_CUBIC) for frame in lq[-20:]]}
    for name, sides in (("misaligned", roots.values()), ("aligned", aligned)):
        network = trained(list(zip(*sides, strict=True)), steps)
        with torch.no_grad():
            restored = network(torch.from_numpy(np.stack(lq[-20:])).permute(0, 3, 1, 2) / 255)
        results[name] = list((255 * restored.clamp(0, 1)).round().byte().permute(0, 2, 3, 1).contiguous().numpy())
    for name, images in results.items():
        values = [cv2.PSNR(one[8:-8, 8:-8], other[8:-8, 8:-8]) for one, other in zip(images, true[-20:], strict=True)]
        print(f"{name}: {np.mean(values):.2f} dB")
    write_image(picture, np.hstack([images[-1][40:240, 120:320] for images in (*results.values(), true)]))
    print(f"{picture}: {', '.join(results)}, true")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("videos", nargs="*", type=Path, default=[CLIP], help="of each the first 150 frames are used")
    parser.add_argument("--cases", nargs="+", choices=CASES, default=list(CASES))
    parser.add_argument("--train", action="store_true", help="train on the first video, and write align.png")
    parser.add_argument("--steps", type=int, default=1000)
    given = parser.parse_args()
    for video in given.videos:
        frames = list(VideoSource(video).read(0, 150))
        frames = list(map(halved, frames)) if frames[0].shape[1] > 1000 else frames
        with tempfile.TemporaryDirectory() as name:
            if given.train:
                train(frames, Path(name), given.steps, Path("align.png"))
                return
            gt = write_video(Path(name) / "gt.mp4", frames, 10)
            frames = list(VideoSource(gt).read())
            for number, case in enumerate(given.cases):
                (Path(name) / str(number)).mkdir()
                print(f"{video.name:22} {measure(frames, gt, case, Path(name) / str(number))}", flush=True)


if __name__ == "__main__":
    main()
