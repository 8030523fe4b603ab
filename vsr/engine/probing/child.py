"""The process in which a sweep runs the user's code for its probes: ``Child`` starts it, and ``serve`` runs in it.

They exchange one line of JSON for each question and each answer. What the code allocates, changes or breaks ends with
that process. It is no sandbox: the code has another run name and a temporary run folder, but can write any file.
"""

import contextlib
import json
import os
import sys
import tempfile
import weakref
from collections.abc import Mapping
from dataclasses import replace
from functools import partial
from subprocess import DEVNULL, PIPE, Popen
from typing import Any

from vsr.config import Options, dump_options, load_options
from vsr.config.reader import parse, plain
from vsr.engine.probing.prober import Prober, attempt
from vsr.processes.orphans import stop_with_parent
from vsr.runs import names
from vsr.runs.code import all_sources
from vsr.runs.folder import run_root
from vsr.runs.identity import read_identity
from vsr.runs.probe import Basis, Probe
from vsr.weights.load import build_network
from vsr.weights.network_probe import network_agrees


class Child:
    """Starts the process, with these further environment variables. Close it."""

    def __init__(self, variables: Mapping[str, str]) -> None:
        self._folder = tempfile.TemporaryDirectory(prefix="vsr_probe_", ignore_cleanup_errors=True)
        # With a fixed seed of the hashes, list(set(files)) has the same order in every probe.
        environment = {**os.environ, **variables, "PYTHONHASHSEED": "0", "PYTHONPATH": os.pathsep.join(sys.path)}
        command = [sys.executable, "-m", __name__, self._folder.name]
        self._process = Popen(
            command, env=environment, stdin=PIPE, stdout=PIPE, stderr=DEVNULL, preexec_fn=stop_with_parent()
        )
        self.close = weakref.finalize(self, _end, self._process, self._folder)  # a program may never call it

    def ask(self, question: str, options: Options, sources: Mapping[str, str], **details: Any) -> Any:
        """Return what ``_answer`` returns for the code in ``sources``; None if that fails.

        Raises:
            ChildProcessError: The process has ended.
        """
        assert self._process.stdin is not None
        assert self._process.stdout is not None
        request = {"question": question, "options": dump_options(options, logins=True), "sources": sources, **details}
        with contextlib.suppress(OSError):
            self._process.stdin.write(f"{json.dumps(request)}\n".encode())
            self._process.stdin.flush()
            if line := self._process.stdout.readline():
                return json.loads(line)
        raise ChildProcessError(f"its process has ended with status {self._process.wait()}")


def _end(process: "Popen[bytes]", folder: "tempfile.TemporaryDirectory[str]") -> None:
    process.kill()  # it keeps nothing, and the user's code may have left threads
    process.wait()
    for pipe in filter(None, (process.stdin, process.stdout)):
        with contextlib.suppress(OSError):
            pipe.close()
    folder.cleanup()


def serve(folder: str) -> None:
    """Answer the questions on the standard input; the run folders lie in ``folder``."""
    prober = Prober()
    with open(os.dup(0), "rb") as questions, open(os.dup(1), "wb") as answers:
        for number in (0, 1):  # the user's code may ask for input, or print
            os.dup2(os.open(os.devnull, os.O_RDWR), number)
        for line in questions:
            answer = attempt(partial(_answer, prober, json.loads(line), folder))
            answers.write(f"{json.dumps(answer)}\n".encode())
            answers.flush()


def _answer(prober: Prober, request: Mapping[str, Any], folder: str) -> Any:
    options = load_options(plain(parse(request["options"], "the options of the probe")))
    if any(request["sources"].get(name, text) != text for name, text in all_sources(options).items()):
        raise ValueError("the files were edited after the sweep had read them")
    root = run_root(options)
    path = replace(options.path, experiments_root=folder, results_root=folder)
    options = replace(options, name=f"{root.name}_probe", path=path)
    (run_root(options) / names.MODELS).mkdir(parents=True, exist_ok=True)

    if request["question"] == "network":
        return network_agrees(root, read_identity(root), options, build_network)
    wanted = Basis(**request["wanted"])
    known = list(filter(None, map(Probe.from_json, request["known"])))
    if "train" in request["keys"]:
        return prober.training(options, wanted, known).to_json()
    return prober.measuring(options, request["keys"], wanted, known).to_json()


if __name__ == "__main__":
    serve(sys.argv[1])
