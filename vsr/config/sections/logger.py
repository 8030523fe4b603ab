"""The section ``logger`` of an option file."""

# ruff: noqa: RUF009 (option() makes a dataclass field, as field() does)

from dataclasses import dataclass
from typing import Literal

from vsr.config.fields import option


@dataclass(frozen=True, kw_only=True)
class VisdomOptions:
    """Live plots on a Visdom server (`pip install visdom`). vsr warns if it cannot reach the server."""

    # Port of the server. Start the server with: python -m visdom.server -port 7097.
    port: int = option(7097, "logs", least=1, most=65535)
    # Host name of the server.
    server: str = option("localhost", "logs")
    # Visdom environment for this run; empty: the name of the run.
    env: str = option("", "logs")
    # Seconds to wait for an answer from the server. After a timeout the run no longer uses the server.
    timeout: float = option(3.0, "logs", above=0)


@dataclass(frozen=True, kw_only=True)
class WandbOptions:
    """Log to Weights & Biases (`pip install wandb`)."""

    # Name of the W&B project; null: do not log to wandb.
    project: str | None = option(None, "logs")
    # W&B user or team. null: your default entity.
    entity: str | None = option(None, "logs")
    # offline: write files that `wandb sync` uploads later. null: use the environment variable WANDB_MODE, or online if
    # the variable is not set.
    mode: Literal["online", "offline"] | None = option(None, "logs")
    # ID of the W&B run to continue. null: a resumed training run continues its own W&B run.
    resume_id: str | None = option(None, "logs")


@dataclass(frozen=True, kw_only=True)
class MlflowOptions:
    """Log to MLflow (`pip install mlflow`)."""

    # Name of the MLflow experiment.
    experiment: str = option("vsr", "logs")
    # Address of the server, or a database file such as sqlite:///mlflow.db. null: MLflow's own default.
    tracking_uri: str | None = option(None, "logs")


@dataclass(frozen=True, kw_only=True)
class TrackioOptions:
    """Log to trackio (`pip install trackio`)."""

    # Name of the trackio project.
    project: str = option("vsr", "logs")
    # Hugging Face Space to log to. null: log to files on this machine.
    space_id: str | None = option(None, "logs")


@dataclass(frozen=True, kw_only=True)
class LoggerOptions:
    """Logs and checkpoints. Frequencies are numbers of steps (iterations)."""

    # Number of steps (iterations) between log lines in train.log and log.jsonl.
    print_freq: int = option(100, "logs", least=1, steps="interval", in_step=True)
    # Number of steps (iterations) between checkpoints. Each time, vsr saves the weights and the training state.
    save_checkpoint_freq: int = option(5000, "logs", least=1, steps="interval", in_step=True)
    # Write scalars and images for TensorBoard.
    use_tb_logger: bool = option(True, "logs")
    # Number of the newest training states that are kept; older ones are deleted. Their checkpoints (weights) stay.
    keep_last: int = option(5, "logs", least=2)
    # Number of the newest checkpoints (weights) that are kept; older ones are deleted. The best checkpoint is kept in
    # addition. null: all are kept.
    keep_weights: int | None = option(None, "logs", least=1)
    # What happens if a checkpoint cannot be saved, for example because the disk is full. stop: the run stops after the
    # second failure in a row. warn: the run logs a warning and continues.
    on_save_error: Literal["stop", "warn"] = option("stop", "logs", in_step=True)
    # Add the keys (names) of the samples of the logged step to each line of log.jsonl.
    log_keys: bool = option(False, "logs")
    # Live plots and images on a Visdom server; null: off.
    visdom: VisdomOptions | None = option(None, "logs")
    # Also log values, images and options to Weights & Biases: {project: NAME}.
    wandb: WandbOptions | None = option(None, "logs")
    # Also log to MLflow: {} or {tracking_uri: ...}.
    mlflow: MlflowOptions | None = option(None, "logs")
    # Also log to trackio: {} or {project: NAME}.
    trackio: TrackioOptions | None = option(None, "logs")
