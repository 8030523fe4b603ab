"""The names of the files in run folders and test folders. No other module hard-codes them."""

from pathlib import Path

# In both kinds of folder.
OPTIONS = "options.yml"  # all options, as the run was last started
PICTURES = "visualization"  # restored frames, by set
LOCK = ".lock"
FOLDER_ID = ".id"  # lets a result object in Python find its folder again
ARCHIVED = "_archived_"  # appended, with a time, to the name of a folder that a new folder has replaced

# In a run folder.
RECORD = "identity.json"  # in a test folder, too
CHECKS = "checks.json"  # up to vsr 0.4.0: the decisions of sweeps
SOURCE = "source_code"  # a copy of the user's Python files that trained the most recent steps
EARLIER_SOURCE = "source_code_until_"  # followed by a step; the copy from before the run was resumed with edited code
BUDGET = "budget.json"
MEMBERSHIP = "variant.json"
VALIDATION_STATE = "validation.json"
VALIDATION = "validation"  # the values of each frame in the newest validation
MODELS = "models"
STATES = "training_states"
STARTING_WEIGHTS = "starting_weights.pth"
TRAIN_LOG = "train.log"
LOG = "log.jsonl"
TENSORBOARD = "tb"
TRACKERS = "trackers.json"  # the ID of the run in each tracker
BAD_SAMPLES = "bad_samples.txt"  # one error per line, from all processes
BAD_STEPS = "bad_steps"
FINISH_REQUEST = "FINISH"
PREEMPTED = "PREEMPTED"  # marker; written at a job scheduler's signal, removed when the run resumes
DIVERGED = "DIVERGED"  # marker; written when NaN or infinite values stop the run, removed when it resumes
ELSEWHERE = "RUN_IS_ELSEWHERE"  # says where the run folder is, on a machine that does not share it
TRIAL = "TRIAL"  # holds the flag, such as --debug, that created the folder; the next run with that flag empties it
BATCH_PICTURE = "batch.png"  # of --debug and --overfit
OVERFIT_CURVES = "curves.png"
TRACE = "trace.json"  # of --profile
STATES_OF_2019 = "training_state"  # in place of STATES, in a run of EDVR's code of 2019

# In MODELS.
BEST_WEIGHTS = "net_g_best.pth"  # by the metric in val.best
LATEST = "latest"  # replaces the step number in the name of a finished run's last checkpoint

# In STATES.
STATE_SUFFIX = ".state"
DESCRIPTION_SUFFIX = ".json"
ABANDONED = "abandoned_"  # followed by a time; a folder for the later states when a run resumes from an earlier step

# In a test folder, and in VALIDATION.
MEASURED = "measured.json"
PROBE = "probe.json"  # up to vsr 0.4.0: the code of the sets and the metrics

# In a test folder.
TEST_LOG = "test.log"
REPORT = "report.html"
TOTALS = "report.csv"  # of all sets, if there are several


def weights_name(step: int | str, network: str = "g") -> str:
    """Return the name of a checkpoint in MODELS.

    Args:
        step: A number, LATEST, or a pattern for ``glob``.
        network: 'g', or 'd' for the discriminator.
    """
    return f"net_{network}_{step}.pth"


def weights_name_of_2019(step: int | str, network: str = "g") -> str:
    """Return the name that EDVR's code of 2019 gives a checkpoint in MODELS; see ``weights_name``."""
    return f"{step}_{network.upper()}.pth"


def state_name(step: int | str) -> str:
    """Return the name of a training state in STATES; ``step`` may be a pattern for ``glob``."""
    return f"{step}{STATE_SUFFIX}"


def description_of(state: Path) -> Path:
    """Return the JSON file beside a training state. It is written last, and so marks the state as complete."""
    return state.with_suffix(DESCRIPTION_SUFFIX)


def bad_step_name(step: int | str) -> str:
    """Return the name of the report on a step in BAD_STEPS; ``step`` may be a pattern for ``glob``."""
    return f"step_{step}.json"


def values_name(set_name: str) -> str:
    """Return the name of the table with the values of each frame of a set."""
    return f"{set_name}.csv"
