"""The tasks of `vsr recipes new`: their scales, and the degradations that make their LQ from GT."""

SCALES = {"x2": 2, "x3": 3, "x4": 4, "denoise": 1, "deblur": 1, "decompress": 1}
DAMAGE = {  # the degradations in words
    **dict.fromkeys(("x2", "x3", "x4"), "downscaling, compression, and slight blur and noise"),
    "denoise": "noise and compression",
    "deblur": "motion blur, lens blur, compression and slight noise",
    "decompress": "compression",
}
# What a network learns to undo. The lens blur of deblur only varies the samples: short trainings gained nothing on it.
LEARNED = DAMAGE | {
    "deblur": "motion blur, compression and slight noise; expect no gain on frames that are out of focus"
}
_GRAIN = "{type: Noise, prob: 0.5, noise_range: [1, 5], poisson_scale_range: [0.05, 0.5]}"


def degradations_for(task: str, *, video: bool) -> list[str]:
    """Return the degradations of a task, each stage as a line of YAML."""
    if task == "decompress":
        return ["{type: VideoCompression, crf_range: [23, 38]}" if video else "{type: JPEG, jpeg_range: [15, 80]}"]
    prob = 0.8 if SCALES[task] > 1 else 0.5  # most videos and photos are compressed, whatever else they suffer from
    kind, strength = ("VideoCompression", "crf_range: [18, 30]") if video else ("JPEG", "jpeg_range: [60, 95]")
    codec = f"{{type: {kind}, prob: {prob}, {strength}}}"
    if task == "denoise":
        return ["{type: Noise, noise_range: [2, 30], poisson_scale_range: [0.05, 2]}", codec]
    if task == "deblur":  # some samples get neither blur, and teach the network to keep what is sharp
        motion = "{type: MotionBlur, prob: 0.8, length: [3, 19]}"
        lens = "{type: RandomBlur, prob: 0.35, blur_sigma: [0.3, 3], sinc_prob: 0}"
        return [motion, lens, _GRAIN, codec]
    # Kernels of up to 11 pixels hold these blurs, and OpenCV applies them four times as fast as larger ones.
    blur = f"{{type: RandomBlur, prob: 0.7, blur_kernel_size: 11, blur_sigma: [0.2, {SCALES[task] / 2}]}}"
    return [blur, "{type: Resize}", _GRAIN, codec]
