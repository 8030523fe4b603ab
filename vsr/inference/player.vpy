"""Restore a video with an ONNX model in VapourSynth, by the onnxruntime or OpenVINO plugin of vs-mlrt.

vspipe -c y4m -a source=in.mp4 -a plugin=ort -a device=CUDA THIS.vpy - | ffmpeg -i - out.mkv
mpv --vf=vapoursynth=THIS.vpy in.mp4
"""

import functools
import os
import threading
from pathlib import Path

import vapoursynth as vs
from vapoursynth import core

MODEL = Path(__file__).with_name($model)
FRAMES = $frames  # that the model takes at once
RETURNS_ALL = $whole  # False: it returns the centre frame
GREY, HALF = $grey, $half
CONTEXT = FRAMES // 4  # if it returns all: frames at each end that the neighbouring chunk restores instead
IN_MPV = "video_in" in globals()
MATRICES = (1, 4, 5, 6, 7, 9)  # of ITU-T H.273, which VapourSynth converts without knowing the transfer

plugin = globals().get("plugin", "ort" if hasattr(core, "ort") else "ov")
device = globals().get("device", "CPU")  # ort: CPU, CUDA or DML; ov: CPU, GPU or NPU


class MpvFrames:
    """The frames of mpv, which holds only a few, and tells the length of a video only by failing after its end."""

    def __init__(self, video):
        self.video = video
        self.held = {}
        self.most_held = 2 * FRAMES + (os.cpu_count() or 1) + 16  # mpv asks for a frame per processor at once
        self.count = 0
        self.has_ended = False
        self.lock = threading.Lock()

    def clip(self, *, endless):
        """Return the video; ``endless``: the last frame repeats, so that the frames before it have neighbours."""
        blank = core.std.BlankClip(self.video)
        return core.std.ModifyFrame(blank, blank, lambda n, f: self.frame(n, endless))

    def frame(self, number, endless):
        with self.lock:
            while self.count <= number and not self.has_ended:
                self.fetch()
            if number >= self.count and not endless:
                raise vs.Error("the video has ended")
            return self.held[min(number, self.count - 1)]

    def fetch(self):
        try:
            frame = self.video.get_frame(self.count).copy()
        except vs.Error:
            self.has_ended = True
            return
        if frame.props.get("_ColorSpace") in MATRICES:  # mpv's name for the matrix
            frame.props["_Matrix"] = frame.props["_ColorSpace"]
        self.held[self.count] = frame
        self.held.pop(self.count - self.most_held, None)
        self.count += 1


def open_video():
    if "source" not in globals():
        raise ValueError("source: expected a video, got none. Add it: vspipe -a source=in.mp4")
    for name, function in (("bs", "VideoSource"), ("lsmas", "LWLibavSource"), ("ffms2", "Source")):
        if hasattr(core, name):
            return getattr(getattr(core, name), function)(globals()["source"])
    raise ValueError("source: expected a plugin that reads videos, got none: pip install vapoursynth-bestsource")


def model(clips, **more):
    if plugin == "ort":
        return core.ort.Model(clips, str(MODEL), provider=device, **more)
    if plugin != "ov" or HALF:
        raise ValueError(f"plugin: expected ort, or ov for a model in float32, got {plugin}.")
    exact = {"INFERENCE_PRECISION_HINT": "f32"} if device == "CPU" else {}  # some CPUs would use bfloat16
    return core.ov.Model(clips, str(MODEL), device=device, config=lambda: exact, **more)


def shifted(clip, by):
    """Return frame n + by at n. Beyond the ends the window continues on its other side, as in vsr."""
    half, last = FRAMES // 2, len(clip) - 1
    if len(clip) < FRAMES:
        return core.std.Splice([clip[min(max(n + by, 0), last)] for n in range(len(clip))])
    if by < 0:
        return clip[half - by] * -by + clip[:by]
    return clip[by:] + clip[last - half - by] * by if by else clip


def plane_of(clip, name):
    """Return a plane of the model's output. std.PropToClip would ask for a frame now, when mpv has only black ones."""
    return core.std.ModifyFrame(clip, clip, lambda n, f: f.props[name])


def in_chunks(clip):
    """Restore overlapping chunks; the last one ends with the clip."""
    clip = clip + clip[-1] * (FRAMES - len(clip)) if len(clip) < FRAMES else clip
    step, last = FRAMES - 2 * CONTEXT, len(clip) - FRAMES
    covered = -(-last // step) * step
    inputs = [clip[i : i + covered : step] + clip[last + i] if last else clip[i] for i in range(FRAMES)]
    found = model(inputs, flexible_output_prop="plane")
    frames = [plane_of(found["clip"], f"plane{i}") for i in range(found["num_planes"])]
    if not GREY:
        frames = [core.std.ShufflePlanes(frames[i : i + 3], [0, 0, 0], vs.RGB) for i in range(0, len(frames), 3)]
    inner = [core.std.Interleave(frames[CONTEXT : CONTEXT + step], modify_duration=False)[:covered]] if last else []
    start, end = frames[:CONTEXT], frames[CONTEXT + covered - last :]
    return core.std.Splice([*(frame[0] for frame in start), *inner, *(frame[-1] for frame in end)])


def matrix_of(clip):
    """Return the matrix that players assume for a video of this size without tags, which y4m does not have."""
    return "709" if max(clip.width, clip.height) >= 1280 or min(clip.width, clip.height) > 576 else "170m"


def has_full_range(props):
    """Newer versions of VapourSynth call the property _Range, and swap its values."""
    if "_Range" in props:
        return props["_Range"] == 1
    return props.get("_ColorRange") == 0


def with_colours_of(video, restored):
    """Convert RGB to the matrix and range of each frame of the video: mpv shows the result with those of its input."""

    @functools.cache
    def converted(matrix, is_full):
        named = {"matrix": matrix} if matrix in MATRICES else {"matrix_s": matrix_of(video)}
        return core.resize.Bicubic(restored, format=video.format.id, range_s="full" if is_full else "limited", **named)

    def like_frame(n, f):
        return converted(f.props.get("_Matrix"), has_full_range(f.props))

    return core.std.FrameEval(converted(None, False), like_frame, prop_src=video)


if IN_MPV:
    from_mpv = MpvFrames(globals()["video_in"])
    video = from_mpv.clip(endless=False)
    padded = from_mpv.clip(endless=True)
else:
    video = padded = open_video()

untagged = {"matrix_in_s": matrix_of(video)} if video.format.color_family == vs.YUV else {}
rgb = core.resize.Bicubic(padded, format=vs.RGBS, **untagged)
clip = core.std.Limiter(core.resize.Point(rgb, format=vs.GRAYS, matrix_s="170m") if GREY else rgb, 0, 1)
if HALF:
    clip = core.resize.Point(clip, format=clip.format.replace(bits_per_sample=16).id)

if RETURNS_ALL:
    restored = in_chunks(clip)[: len(clip)]
else:
    restored = model([shifted(clip, i - FRAMES // 2) for i in range(FRAMES)])

if GREY:
    restored = core.std.ShufflePlanes([restored], [0, 0, 0], vs.RGB)
    restored = core.std.SetFrameProps(restored, _Matrix=vs.MATRIX_RGB)  # resize refuses RGB with the matrix of grey
restored = core.std.Limiter(core.resize.Point(restored, format=vs.RGBS), 0, 1)
restored = core.std.AssumeFPS(restored, video) if video.fps_num else restored
restored = core.std.CopyFrameProps(restored, rgb)  # with the durations of the frames
if video.format.color_family == vs.RGB:
    result = core.resize.Bicubic(restored, format=video.format.id)
elif IN_MPV:
    result = with_colours_of(video, restored)
else:
    result = core.resize.Bicubic(restored, format=video.format.id, matrix_s=matrix_of(restored))
result.set_output()
