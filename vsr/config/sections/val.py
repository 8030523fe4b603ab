"""The section ``val`` of an option file."""

# ruff: noqa: RUF009 (option() makes a dataclass field, as field() does)

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Literal

from vsr.config.fields import REQUIRED, Component, component, named, option


@dataclass(frozen=True, kw_only=True)
class MetricOptions:
    """One metric. Each metric is a column in the table of results."""

    metric: Component = component("METRICS", "measurement", rest=True)
    # Whether 'higher' or 'lower' values of the metric are better. null: as the metric defines it. If your own metric
    # does not, higher values count as better, and the run warns.
    better: str | None = option(None, "measurement")


@dataclass(frozen=True, kw_only=True)
class BestOptions:
    """How the best weights, net_g_best.pth, are chosen."""

    # Key in datasets of the validation set that selects the best weights. With a list of keys, the mean of the
    # results of these sets selects them; each set counts equally. null: the first validation set.
    set: str | list[str] | None = option(None, "measurement")
    # Name of the metric that selects the best weights: one of val.metrics, or one that the model class computes itself.
    # null: the first metric, in this order. With null, other commands use the last weights of a run that has a GAN, a
    # perceptual loss or SharpenGT, unless the first metric is perceptual.
    # A prediction that trains with L1Loss alone selects by its own metric, loss.
    metric: str | None = option(None, "measurement")

    @property
    def sets(self) -> list[str]:
        """The keys of ``set``; empty if it names none."""
        return [self.set] if isinstance(self.set, str) else list(self.set or ())


@dataclass(frozen=True, kw_only=True)
class EarlyStopOptions:
    """Finish a run before total_iter when the metric of val.best no longer improves."""

    # The run finishes after this many validations in a row without an improvement.
    patience: int = option(REQUIRED, "length", least=1)
    # A gain counts as an improvement only if it is larger than this value, in the unit of the metric.
    min_delta: float = option(0.0, "length", least=0)


@dataclass(frozen=True, kw_only=True)
class ValOptions:
    """Validation during training, and tests."""

    # Number of steps (iterations) between validations. null: validate only after the last step.
    val_freq: int | None = option(None, "measurement", least=1, steps="interval", basicsr=True, compared="never")
    # Also validate after each of these steps. 0 validates before the first step.
    val_at: list[int] = option(list, "measurement", least=0, steps="count", compared="never")
    # Which weights to validate. ema: the EMA weights, if the run has them. raw: the trained weights.
    weights: Literal["ema", "raw"] = option("ema", "measurement")
    # Precision of validation and tests. Published results use float32.
    precision: Literal["float32", "tf32", "bfloat16", "float16"] = option("float32", "measurement")
    # Number of neighbouring samples of equal size that are restored together. Small samples keep a GPU busy only in
    # batches. The values may differ in their last digits, and by more if the network mixes the samples of a batch, as
    # by their mean. Whole clips are always restored one at a time.
    batch_size: int = option(1, "speed", least=1)
    # Save all restored frames. null: tests save them, and validations during training do not.
    save_img: bool | None = option(None, "logs", basicsr=True, in_step=True)
    # Names of further outputs of the network to save as images, such as [mask].
    save_outputs: list[str] = option(list, "logs", in_step=True)
    # With color: bands, the three bands that saved images show as red, green and blue. Bands are counted from 0. Empty:
    # the first three bands.
    show_bands: list[int] = option(list, "logs")
    # For MemoryEDVR: save images of the memory weights for this many samples of each set.
    draw_memory: int = option(0, "logs", least=0)
    # Suffix that is added to the file names of saved images.
    suffix: str | None = option(None, "logs", basicsr=True, in_step=True)
    # The metrics, each under a name: {psnr: {type: ...}}.
    metrics: Mapping[str, MetricOptions] = option(dict, "measurement", basicsr=True, compared="never")
    # Evaluation protocol: use the metrics and the totals of a publication. The metrics and totals in this file are
    # added to them, and take precedence.
    protocol: str | None = named("PROTOCOLS", "measurement", default=None, compared="never")
    # How the result of a whole data set is computed. clips: average the frames of each clip, then average the clips.
    # frames: average all frames.
    totals: Literal["clips", "frames"] = option("clips", "measurement", compared="never")
    # Number of frames at the start and at the end of each clip that are restored but not measured, as in older papers.
    crop_frames: int = option(0, "measurement", least=0, compared="never")
    # The validation set and the metric that select the best checkpoint.
    best: BestOptions = option(BestOptions, "measurement", compared="never")
    # Early stopping: finish the run when validation no longer improves. null: the run finishes at total_iter.
    early_stop: EarlyStopOptions | None = option(None, "length")
    # Also measure a baseline: the LQ enlarged by bicubic interpolation. At scale 1 the baseline is the LQ itself.
    compare_bicubic: bool = option(False, "measurement", compared="never")
    # Measure the network a second time without its neighbouring frames: each neighbour is replaced by the frame itself.
    # In a stereo pair, the other view is replaced by the view itself.
    compare_alone: bool = option(False, "measurement", compared="never")
    # For clip networks: the number of frames that are restored at once, which limits the memory (VRAM). 0: restore
    # whole clips.
    chunk: int = option(0, "measurement", least=0, compared="as_applied")
    # Number of frames by which neighbouring chunks overlap. With an overlap of 20, BasicVSR loses less than 0.01 dB.
    chunk_overlap: int = option(6, "measurement", least=0, compared="as_applied")
    # Restore frames in square tiles of this size, in LQ pixels, which limits the memory (VRAM). 0: restore whole
    # frames.
    tile: int = option(0, "measurement", least=0, compared="as_applied")
    # Number of LQ pixels by which neighbouring tiles overlap.
    tile_overlap: int = option(16, "measurement", least=0, compared="as_applied")
    # When the device runs out of memory (VRAM), switch to tiles that fit. false: stop with an error.
    auto_tile: bool = option(True, "measurement", compared="never")
    # Self-ensemble (test-time augmentation, the '+' in papers): average the results of the 8 flips and rotations.
    self_ensemble: bool = option(False, "measurement", compared="as_applied")
    # For clip networks: append the reversed clip to each clip, and average the two results of each frame.
    flip_seq: bool = option(False, "measurement", basicsr=True, compared="as_applied")
    # For clip networks on data sets of windows: restore the whole window, and measure only its middle frame.
    center_frame_only: bool = option(False, "measurement", basicsr=True, compared="as_applied")
