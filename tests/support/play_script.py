"""Run a .vpy script as mpv does, in a Python that has VapourSynth: SCRIPT FRAMES.npy OUT.npy PLUGIN [full|limited].

The frames are (t, 3, h, w): RGB in float32, or YUV 4:4:4 in uint8. The last argument tags their range.
"""

import runpy
import sys

import numpy as np
import vapoursynth as vs

script, source, target, plugin, *tag = sys.argv[1:]
frames = np.load(source)
kind = vs.YUV444P8 if frames.dtype == np.uint8 else vs.RGBS
blank = vs.core.std.BlankClip(width=frames.shape[3], height=frames.shape[2], format=kind, length=len(frames), fpsnum=25)
if tag:
    blank = vs.core.std.SetFrameProps(blank, _ColorRange={"full": 0, "limited": 1}[tag[0]])


def filled(n: int, f: vs.VideoFrame) -> vs.VideoFrame:
    frame = f.copy()
    for i, plane in enumerate(frames[n]):
        np.asarray(frame[i])[:] = plane
    return frame


runpy.run_path(script, {"video_in": vs.core.std.ModifyFrame(blank, blank, filled), "plugin": plugin})
clip = vs.get_output().clip
assert (clip.fps, clip.format.id) == (blank.fps, blank.format.id)
np.save(target, [[np.array(frame[i]) for i in range(3)] for frame in clip.frames()])
