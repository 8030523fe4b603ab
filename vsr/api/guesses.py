"""Answer a wrong guess at a name of the library with its counterpart in vsr. These are hints, not aliases."""

import dataclasses
import functools
import inspect
from collections.abc import Callable, Mapping
from typing import Any, ParamSpec, TypeVar

from vsr.registry import suggest

Arguments = ParamSpec("Arguments")
Result = TypeVar("Result")
Hints = Mapping[str, str]  # what to write, by the guesses that it answers; spaces separate these

OF_VSR: Hints = {
    "export sweep table compare publish watch info doctor": "It is a command: `vsr {name} --help`",
    "fit Trainer": "vsr.train trains a network",
    "evaluate eval validate": "vsr.test measures a network",
    "predict infer inference upscale": "vsr.restore applies a network to frames or files",
    "load load_model load_weights load_checkpoint from_pretrained": "vsr.load_network builds a checkpoint's network",
    "create_model create_network": "vsr.build_network builds a network",
    "list_models": "vsr.list_networks names the networks",
    "open_run get_run read_run load_result load_experiment": "vsr.load_run opens the folder of an earlier run",
    "load_config": "vsr.load_options reads an option file",
    "register NETWORKS DATASETS LOSSES METRICS MODELS": "The registries are in vsr.registry",
    "psnr ssim calculate_psnr calculate_ssim": "vsr.metrics has calculate_psnr and calculate_ssim",
    "networks": "The networks are in vsr.archs",
    "datasets": "The data sets are in vsr.data",
}
_OF_RESULTS: Hints = {
    "dir directory path root run_dir log_dir output_dir save_dir": "`.folder` is its folder",
    "checkpoint ckpt checkpoint_path best_checkpoint best_weights weights_path": "`.weights` is the checkpoint",
    "model network net net_g network_g": "vsr.load_network(result.weights) returns the network",
    "psnr ssim score scores results summary": "`.metrics[SET][METRIC]` has the values",
}
OF_TRAIN_RESULT: Hints = {
    **_OF_RESULTS,
    "best best_metric best_metrics best_step": "`.weights`, `.step` and `.metrics` are those of the best validation",
    "loss losses log logs curves": "`.history` has the logged losses and validations",
    "config opt cfg name": "`.options` has the options",
    "report test evaluate": "vsr.test(run) measures the run, and writes a report",
    "restore predict": "vsr.restore(run, ...) applies its weights",
}
OF_TEST_RESULT: Hints = {**_OF_RESULTS, "frames per_frame": "`.records[SET]` has the values of each frame"}
_OF_CALLS: Hints = {
    "set override force_yml": "Changes of the options are the second argument: overrides={{KEY: VALUE}}",
    "opt config cfg": "The options are the first argument",
    "device gpu gpus devices": "vsr takes the best device; the environment variable VSR_DEVICE names another one",
    "verbose quiet progress log_level": 'logging.getLogger("vsr").setLevel("WARNING") hides the progress',
}
OF_TRAIN: Hints = {
    **_OF_CALLS,
    "resume auto_resume": "The same call always resumes; fresh=True starts over",
    "overwrite restart": "fresh=True starts over, and archives the earlier run",
    "callbacks on_validation hooks": "callback=f calls one function after each validation",
    "manual_seed": "Write seed=N",
    "run_name": "Write name=NAME",
    "lr learning_rate": 'Write overrides={{"train.optim_g.lr": VALUE}}',
    "steps epochs max_steps iterations total_iter": 'A run counts steps: overrides={{"train.total_iter": N}}',
    "batch_size": 'Write overrides={{"datasets.train.batch_size_per_gpu": N}}',
    "fast": 'Write overrides={{"train.fast": True}}',
    "fit_batch": 'Write overrides={{"train.fit_batch": True}}',
    "model network": 'Write overrides={{"network_g": {{"type": CLASS}}}}',
    "weights pretrained checkpoint": 'Write overrides={{"path.pretrain_network_g": WEIGHTS}}',
}
OF_TEST: Hints = {
    **_OF_CALLS,
    "checkpoint ckpt run model network": "weights=... takes a checkpoint, a run folder or the result of vsr.train",
    "name": 'Write overrides={{"name": NAME}}',
    "save_img save_images": 'Write overrides={{"val.save_img": False}}',
}


def hint_for(name: str, hints: Hints) -> str:
    """Return the sentence that names the counterpart of a guess, after a space; '' if there is none."""
    found = next((text for guesses, text in hints.items() if name in guesses.split()), None)
    return f" {found.format(name=name)}." if found else ""


def no_attribute(result: Any, name: str, hints: Hints) -> AttributeError:
    """Return the error for an attribute that a dataclass lacks."""
    fields = [each.name for each in dataclasses.fields(result)]
    advice = hint_for(name, hints) or suggest(name, fields)
    return AttributeError(f"{type(result).__name__} has no attribute '{name}'.{advice}")


def with_hints(hints: Hints) -> Callable[[Callable[Arguments, Result]], Callable[Arguments, Result]]:
    """Let a function answer an unknown keyword with its counterpart, or else with its own keywords."""

    def decorate(function: Callable[Arguments, Result]) -> Callable[Arguments, Result]:
        known = inspect.signature(function).parameters

        @functools.wraps(function)
        def checked(*arguments: Arguments.args, **keywords: Arguments.kwargs) -> Result:
            for name in keywords:
                if name not in known:
                    advice = hint_for(name, hints) or suggest(name, known)
                    raise TypeError(f"vsr.{function.__name__}() got an unexpected keyword argument '{name}'.{advice}")
            return function(*arguments, **keywords)

        return checked

    return decorate
