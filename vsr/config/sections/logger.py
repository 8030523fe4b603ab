"""The section ``logger`` of an option file."""

# ruff: noqa: RUF009 (option() makes a dataclass field, as field() does)

from dataclasses import dataclass
from typing import Literal

from vsr.config.fields import option


@dataclass(frozen=True, kw_only=True)
class VisdomOptions:
    """Live plots on a Visdom server (`pip install visdom`). If it cannot be reached, a warning is logged."""

    # Port of the server: python -m visdom.server -port 7097.
    port: int = option(7097, "logs", least=1, most=65535)
    # Host name of the server.
    server: str = option("localhost", "logs")
    # Visdom environment for this run; empty: the name of the run.
    env: str = option("", "logs")
    # Seconds to wait for an answer; after a timeout the run no longer uses the server.
    timeout: float = option(3.0, "logs", above=0)


@dataclass(frozen=True, kw_only=True)
class WandbOptions:
    """Log to Weights & Biases (`pip install wandb`)."""

    # Name of the W&B project; null: do not log to wandb.
    project: str | None = option(None, "logs")
    # User or team; null: your default entity.
    entity: str | None = option(None, "logs")
    # offline: write files for `wandb sync`. null: the environment variable WANDB_MODE, else online.
    mode: Literal["online", "offline"] | None = option(None, "logs")
    # Id of the W&B run to continue; null: a resumed run continues its own.
    resume_id: str | None = option(None, "logs")


@dataclass(frozen=True, kw_only=True)
class MlflowOptions:
    """Log to MLflow (`pip install mlflow`)."""

    # Name of the MLflow experiment.
    experiment: str = option("vsr", "logs")
    # Server, or file: sqlite:///mlflow.db; null: MLflow's own default.
    tracking_uri: str | None = option(None, "logs")


@dataclass(frozen=True, kw_only=True)
class TrackioOptions:
    """Log to trackio (`pip install trackio`)."""

    # Name of the trackio project.
    project: str = option("vsr", "logs")
    # Hugging Face Space to log to; null: files on this machine.
    space_id: str | None = option(None, "logs")


@dataclass(frozen=True, kw_only=True)
class LoggerOptions:
    """Logs and checkpoints. Frequencies are in steps."""

    # Steps between log lines, in train.log and log.jsonl.
    print_freq: int = option(100, "logs", least=1, steps="interval")
    # Steps between checkpoints: training state and weights.
    save_checkpoint_freq: int = option(5000, "logs", least=1, steps="interval")
    # Write scalars and images for TensorBoard.
    use_tb_logger: bool = option(True, "logs")
    # Number of newest checkpoints to keep, in addition to the best one; at least 2.
    keep_last: int = option(5, "logs", least=2)
    # When a checkpoint cannot be saved, because the disk is full for example: stop after the second failure in a row,
    # or log a warning and continue.
    on_save_error: Literal["stop", "warn"] = option("stop", "logs")
    # Add the keys of the step's samples to each line of log.jsonl.
    log_keys: bool = option(False, "logs")
    # Live plots and images on a Visdom server; null: off.
    visdom: VisdomOptions | None = option(None, "logs")
    # Also log values, images and options to Weights & Biases: {project: NAME}.
    wandb: WandbOptions | None = option(None, "logs")
    # Also log to MLflow: {} or {tracking_uri: ...}.
    mlflow: MlflowOptions | None = option(None, "logs")
    # Also log to trackio: {} or {project: NAME}.
    trackio: TrackioOptions | None = option(None, "logs")
