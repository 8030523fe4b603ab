"""The section ``val`` of an option file."""

# ruff: noqa: RUF009 (option() makes a dataclass field, as field() does)

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Literal

from vsr.config.fields import REQUIRED, Component, component, named, option


@dataclass(frozen=True, kw_only=True)
class MetricOptions:
    """One metric, a column of the results."""

    metric: Component = component("METRICS", "measurement", rest=True)
    # 'higher' or 'lower'; null: as the metric defines it.
    better: str | None = option(None, "measurement")


@dataclass(frozen=True, kw_only=True)
class BestOptions:
    """How the best weights, net_g_best.pth, are chosen."""

    # Key in datasets; null: the first one that is not train.
    set: str | None = option(None, "measurement")
    # Name in val.metrics. null: the first one; a run with a GAN or perceptual loss then hands out its last weights,
    # unless that metric is perceptual.
    metric: str | None = option(None, "measurement")


@dataclass(frozen=True, kw_only=True)
class EarlyStopOptions:
    """Finish a run before total_iter when the metric of val.best no longer improves."""

    # Validations in a row without an improvement, after which the run finishes.
    patience: int = option(REQUIRED, "length", least=1)
    # An improvement must exceed this, in the unit of the metric.
    min_delta: float = option(0.0, "length", least=0)


@dataclass(frozen=True, kw_only=True)
class ValOptions:
    """Validation during training, and tests."""

    # Steps between validations; null: after the last step only.
    val_freq: int | None = option(None, "measurement", least=1, steps="interval", basicsr=True, compared="never")
    # Additional steps to validate after; 0: before the first step.
    val_at: list[int] = option(list, "measurement", least=0, steps="count", compared="never")
    # Validate the EMA weights, if there are any, or the trained ones.
    weights: Literal["ema", "raw"] = option("ema", "measurement")
    # Precision of validation and tests. Published results use float32.
    precision: Literal["float32", "tf32", "bfloat16", "float16"] = option("float32", "measurement")
    # Save all restored frames; null: in tests only, not during training.
    save_img: bool | None = option(None, "logs", basicsr=True)
    # Further outputs of the network to save as pictures, such as a mask: [mask].
    save_outputs: list[str] = option(list, "logs")
    # With color: bands, the three bands that pictures show as red, green and blue, from 0; empty: the first three.
    show_bands: list[int] = option(list, "logs")
    # MemoryEDVR: draw the weights of the memory for this many samples of each set.
    draw_memory: int = option(0, "logs", least=0)
    # Suffix of the names of saved images.
    suffix: str | None = option(None, "logs", basicsr=True)
    # Metrics by name: {psnr: {type: ...}}.
    metrics: Mapping[str, MetricOptions] = option(dict, "measurement", basicsr=True, compared="never")
    # Metrics and totals of a publication. Those of this file are added, and take precedence.
    protocol: str | None = named("PROTOCOLS", "measurement", default=None, compared="never")
    # Total of a data set: the mean of the means of its clips, or the mean of all frames.
    totals: Literal["clips", "frames"] = option("clips", "measurement", compared="never")
    # Frames at the start and at the end of each clip that are restored, but not measured, as in older papers.
    crop_frames: int = option(0, "measurement", least=0, compared="never")
    # Set and metric that choose the best checkpoint.
    best: BestOptions = option(BestOptions, "measurement", compared="never")
    # Finish when validation no longer improves; null: at total_iter.
    early_stop: EarlyStopOptions | None = option(None, "length")
    # Also measure the bicubically enlarged LQ as a baseline; at scale 1 the LQ itself.
    compare_bicubic: bool = option(False, "measurement", compared="never")
    # Also measure the network with every neighbour replaced by the frame itself, or the other view by the view itself.
    compare_alone: bool = option(False, "measurement", compared="never")
    # Clip networks: frames to restore at once, which limits the memory; 0: whole clips.
    chunk: int = option(0, "measurement", least=0, compared="as_applied")
    # Frames that neighbouring chunks share; with 20 BasicVSR loses less than 0.01 dB.
    chunk_overlap: int = option(6, "measurement", least=0, compared="as_applied")
    # Restore frames in tiles of this side, in LQ pixels, which limits the memory; 0: whole frames.
    tile: int = option(0, "measurement", least=0, compared="as_applied")
    # LQ pixels that neighbouring tiles share.
    tile_overlap: int = option(16, "measurement", least=0, compared="as_applied")
    # When memory runs out, switch to tiles that fit; false: stop with an error.
    auto_tile: bool = option(True, "measurement", compared="never")
    # Average the results of the 8 flips and rotations (self-ensemble, '+').
    self_ensemble: bool = option(False, "measurement", compared="as_applied")
    # Clip networks: append the reversed clip to each clip, and average both results of each frame.
    flip_seq: bool = option(False, "measurement", basicsr=True, compared="as_applied")
    # Clip networks on data sets of windows: restore the whole window, and measure its middle frame.
    center_frame_only: bool = option(False, "measurement", basicsr=True, compared="as_applied")
