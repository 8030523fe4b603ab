"""Filter frames with VapourSynth's V-BM3D, both stages, on one thread: bm3d.py SETTINGS < in.npy > out.npy

It runs in another Python, because VapourSynth needs 3.12 or newer: pip install numpy vapoursynth vapoursynth-bm3d
"""

import io
import json
import sys

import numpy as np
import vapoursynth as vs

OPPONENT = 100  # the plugin's number for its colour space


def filtered(frames: np.ndarray, *, luma: float, chroma: float, radius: int, profile: str) -> np.ndarray:
    """Denoise RGB frames (t, h, w, 3); ``luma`` and ``chroma`` are the sigmas in levels of 255."""
    core = vs.core
    core.num_threads = 1
    length, height, width, _ = frames.shape

    def with_pixels(n: int, f: vs.VideoFrame) -> vs.VideoFrame:
        frame = f.copy()
        for plane in range(3):
            np.asarray(frame[plane])[:] = frames[n, ..., plane] / 255
        return frame

    blank = core.std.BlankClip(width=width, height=height, length=length, format=vs.RGBS)
    noisy = core.bm3d.RGB2OPP(blank.std.ModifyFrame(blank, with_pixels), 1)
    settings = {"sigma": [luma, chroma, chroma], "radius": radius, "profile": profile, "matrix": OPPONENT}
    if profile == "fast":
        settings["block_step"] = 4  # its own, wider step gives a worse picture
    basic = core.bm3d.VBasic(noisy, **settings).bm3d.VAggregate(radius, 1)
    final = core.bm3d.VFinal(noisy, basic, **settings).bm3d.VAggregate(radius, 1)
    in_rgb = core.bm3d.OPP2RGB(final, 1)
    results = [np.stack(list(in_rgb.get_frame(n)), -1) for n in range(length)]  # frames() hangs now and then
    return (255 * np.stack(results)).round().clip(0, 255).astype(np.uint8)


if __name__ == "__main__":
    given = np.load(io.BytesIO(sys.stdin.buffer.read()))
    result = io.BytesIO()
    np.save(result, filtered(given, **json.loads(sys.argv[1])))
    sys.stdout.buffer.write(result.getvalue())
