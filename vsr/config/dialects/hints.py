"""Equivalents of other programs' option keys, for error messages; vsr does not translate these keys itself."""

from collections.abc import Callable, Mapping
from typing import Any

from vsr.config.doubtful import SIGMA, SIGMA_OF_A_STAGE, advice_on_noise, gaussian_noise

_FLOAT16 = ("use_fp16", "fp16", "use_half")
_AMP = ("use_amp", "amp", "mixed_precision", *_FLOAT16)
_BFLOAT16 = ("amp_bf16", "bfloat16", "bf16", "use_bf16")
OF_SPANDREL_EXTRA = ("AdaCode", "FeMaSR", "M3SNet", "MIRNet2", "MPRNet", "Restormer", "SRFormer")


def advice_on_network(name: str) -> str:
    """Return how to name a network of spandrel's extra package; '' for other names."""
    if name not in OF_SPANDREL_EXTRA:
        return ""
    return (
        f" The package spandrel_extra_arches has it: write {{type: Spandrel, arch: {name}}}, and "
        "imports: [vsr.archs.from_spandrel]."
    )


def _of_lq(value: Any, scale: int) -> str:
    """Convert the side of a crop from LQ to GT pixels."""
    size = f"gt_size: {value * scale}" if type(value) is int and value > 0 else "gt_size"
    return f"{size}, in pixels of GT (scale {scale} times those of LQ)"


def _precision(section: Mapping[str, Any]) -> str:
    """Return what the keys for mixed precision mean together: one switches it on, and another chooses the type."""
    is_on, is_bfloat16 = (next((section[key] for key in keys if key in section), None) for keys in (_AMP, _BFLOAT16))
    if not is_on and not (is_bfloat16 and (is_on is None or any(key in section for key in _FLOAT16))):
        return "train.precision: float32"
    if is_bfloat16 is None and not any(key in section for key in _FLOAT16):
        return "train.precision: bfloat16 (older GPUs: float16)"
    return f"train.precision: {'bfloat16' if is_bfloat16 else 'float16'}"


def _clip(value: Any, _: int) -> str:
    if value is False or value is None or value == 0:
        return "train.clip_grad: without it gradients are not clipped"
    norm = value if type(value) in (int, float) else 1.0  # true: the norm of traiNNer-redux and neosr
    return f"train.clip_grad: {{norm: {norm:g}}}"


def _as(key: str) -> Callable[[Any, int], str]:
    """Return advice to use ``key`` with the same value."""

    def advice(value: Any, _: int) -> str:
        plain = isinstance(value, int | float | str) and not isinstance(value, bool)
        return f"{key}: {value}" if plain else key

    return advice


def _text(advice: str) -> Callable[[Any, int], str]:
    return lambda value, scale: advice


_OF_DEGRADATIONS = _text("datasets.train.degradations (docs/degradations.md)")
_ACCUMULATE = _as("train.accumulate")
_AUGMENT = _text("train.batch_augment: [{type: CutMix}, {type: Mixup} ...]")

# {key of a data set: function of its value and the scale, which returns what to write}
_OF_SETS: dict[str, Callable[[Any, int], str]] = {
    **dict.fromkeys(("lq_size", "lr_size", "L_size", "lq_patch_size", "lr_patch_size", "patch_size"), _of_lq),
    **dict.fromkeys(("H_size", "gt_patch_size", "hr_size", "hr_patch_size", "crop_size"), _as("gt_size")),
    **dict.fromkeys(("samples_per_gpu", "dataloader_batch_size"), _as("batch_size_per_gpu")),
    **dict.fromkeys(("num_workers", "workers_per_gpu", "dataloader_num_workers"), _as("num_worker_per_gpu")),
    **dict.fromkeys(("clip_size", "num_input_frames", "num_frames", "n_frames"), _as("num_frame")),
    "dataset_type": _text("type"),
    "dataroot": _as("dataroot_gt"),
    "subset_file": _as("meta_info_file"),
    **dict.fromkeys(("times", "repeat"), _as("dataset_enlarge_ratio")),
    **dict.fromkeys(("rotate", "rot"), _as("use_rot")),
    **dict.fromkeys(("shuffle", "dataloader_shuffle"), _text("no option: training sets are always shuffled")),
    "n_channels": _text("color: gray, at the top of the file, for one channel"),
    **dict.fromkeys(SIGMA, lambda value, _: f"degradations: [{gaussian_noise(value)}], on a scale of 0 to 255"),
    **dict.fromkeys(
        ("gt_sizes", "mini_batch_sizes", "iters"), _text("one gt_size and batch_size_per_gpu for all steps")
    ),
    "dataroot_H": _as("dataroot_gt"),
    "dataroot_L": _as("dataroot_lq"),
}
# The same for all other keys, except the arguments of networks.
_OF_RUNS: dict[str, Callable[[Any, int], str]] = {
    **dict.fromkeys(("accum_iter", "accum_iters", "accum_steps", "accumulate", "accumulative_counts"), _ACCUMULATE),
    **dict.fromkeys(("accumulation_steps", "gradient_accumulation_steps", "grad_accum_steps"), _ACCUMULATE),
    **dict.fromkeys(("grad_clip", "clip_grad_norm", "grad_clip_norm", "max_grad_norm", "gradient_clip_val"), _clip),
    "G_optimizer_clipgrad": _clip,
    "use_channels_last": _text("train.channels_last"),
    **dict.fromkeys(("fast_matmul", "allow_tf32", "use_tf32"), _text("train.tf32")),
    **dict.fromkeys(("use_ema", "ema", "E_decay", "ema_rate"), _text("train.ema_decay: 0.999 (0: no average)")),
    **dict.fromkeys(("max_iters", "num_iters", "total_iters", "max_iter", "iterations"), _as("train.total_iter")),
    **dict.fromkeys(("epochs", "num_epochs", "total_epochs", "max_epochs"), _text("train.total_iter, in steps")),
    **dict.fromkeys(("lr", "learning_rate", "G_optimizer_lr"), _as("train.optim_g.lr")),
    **dict.fromkeys(("optimizer", "optim", "optimizer_g"), _text("train.optim_g: {type: Adam, lr: 1e-4}")),
    **dict.fromkeys(("lr_scheduler", "scheduler_g", "lr_config", "param_scheduler"), _text("train.scheduler")),
    **dict.fromkeys(("seed", "random_seed"), _as("manual_seed")),
    "deterministic": _text("train.deterministic: true"),
    **dict.fromkeys(("cudnn_benchmark", "benchmark"), _text("train.cudnn_benchmark")),
    **dict.fromkeys(("use_moa", "moa_augs", "moa_probs", "augmentation", "aug_prob"), _AUGMENT),
    **dict.fromkeys(("high_order_degradation", "degradation", "blur_prob", "jpeg_prob"), _OF_DEGRADATIONS),
    **dict.fromkeys(("resize_mode_list", "lq_usm", "kernel_range"), _OF_DEGRADATIONS),
    "weight_decay": _as("train.optim_g.weight_decay"),
    "betas": _text("train.optim_g.betas"),
    "train.batch_size": _as("datasets.train.batch_size_per_gpu"),
    **dict.fromkeys(("use_checkpoint", "gradient_checkpointing"), _text("train.checkpoint_activations")),
    **dict.fromkeys(("checkpoint_save", "save_freq", "save_latest_freq"), _as("logger.save_checkpoint_freq")),
    **dict.fromkeys(("checkpoint_print", "log_freq"), _as("logger.print_freq")),
    "checkpoint_test": _as("val.val_freq"),
    **dict.fromkeys(("max_keep_ckpts", "keep_checkpoints"), _as("logger.keep_weights")),
    "save_checkpoint_format": _text("no option: a run writes .pth files"),
    **dict.fromkeys(("tensorboard", "use_tensorboard"), _text("logger.use_tb_logger")),
    **dict.fromkeys(("crop_border", "test_y_channel"), _text("an argument of each metric, in val.metrics")),
    **dict.fromkeys(("num_frame_testing", "num_frame_overlapping"), _text("val.chunk, with val.chunk_overlap")),
    **dict.fromkeys(("size_patch_testing", "patch_size_testing", "use_chop", "chop"), _text("val.tile")),
    **dict.fromkeys(("tta", "x8"), _text("val.self_ensemble")),
    **dict.fromkeys(("is_train", "rank", "world_size", "launcher"), _text("no option: it follows from the command")),
    "path.root": _as("path.experiments_root"),
    "path.results": _as("path.results_root"),
    **dict.fromkeys(("path.log", "path.models", "path.training_states"), _text("a folder below path.experiments_root")),
    "val_enabled": _text("datasets.val: without it there is no validation"),
    "metrics_enabled": _text("val.metrics: without them nothing is computed"),
    **dict.fromkeys(("work_dir", "save_dir"), _as("path.experiments_root")),
    **dict.fromkeys(("load_from", "pretrained_netG", "pretrained", "pretrain"), _as("path.pretrain_network_g")),
    **dict.fromkeys(("resume", "resume_from"), _text("path.resume_state; without it a run resumes automatically")),
    **dict.fromkeys(("netG", "net_g", "generator"), _text("network_g")),
    **dict.fromkeys(("netD", "net_d", "discriminator"), _text("network_d")),
}


def advice(path: str, value: Any, scale: Any, beside: Mapping[str, Any] | None = None) -> str:
    """Return vsr's equivalent of a key such as 'datasets.train.lq_size': ' In vsr it is gt_size: 256 ...', or ''.

    ``beside`` is the section that holds the key.
    """
    section, key = path.partition(".")[0], path.rpartition(".")[2]
    if ".degradations" in path.rpartition(".")[0] and key in SIGMA_OF_A_STAGE:  # a blur has a sigma, too
        return advice_on_noise(beside or {})
    if key in (*_AMP, *_BFLOAT16) and not section.startswith("network"):
        return f" In vsr it is {_precision(beside or {key: value})}."
    found = None if section.startswith("network") else _OF_RUNS.get(path, _OF_RUNS.get(key))
    if section == "datasets" or section == key:
        found = _OF_SETS.get(key, found)
    if found is None:
        return ""
    return f" In vsr it is {found(value, scale if type(scale) is int and scale > 0 else 1)}."
