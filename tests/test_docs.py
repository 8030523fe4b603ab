"""Commands, option files, Python code and messages in the pages, as the programs themselves read them; nothing trains.

README.md, docs/python.md and docs/extending.md have tests that run them as a whole.
"""

import argparse
import ast
import functools
import importlib.util
import re
import runpy
import shlex
from pathlib import Path

import pytest
from kit import ROOT
from offenders import assert_no_offenders, dead_links, numbered_lines
from torch.distributed.run import get_args_parser
from videos import counting, write_video

from vsr.cli.main import COMMANDS, make_parser
from vsr.config import OptionError, load_options
from vsr.tools.sweep.sweep import read_sweep
from vsr.tools.tables.table import read_quoted

PAGES = [ROOT / "README.md", ROOT / "CONTRIBUTING.md", *sorted((ROOT / "docs").glob("*.md"))]
SYSTEM = [
    ".",
    ".ci/newest",
    ".ci/oldest",
    ".ci/run",
    ".ci/windows",
    "apptainer",
    "cd",
    "docker",
    "export",
    "ffmpeg",
    "mlflow",
    "mpv",
    "mypy",
    "lint-imports",
    "pip",
    "pre-commit",
    "python3",
    "ruff",
    "sed",
    "sphinx-build",
    "vapoursynth",
    "vspipe",
]
DEMO = "demo/edvr_bunny_x4"
BASES = [  # a snippet is a part of an option file: one of these has the rest
    DEMO, "train/EDSR/edsr_m_x4_div2k", "train/BasicVSR/basicvsr_reds", "demo/nafssr_motorcycle_x4",
    "demo/fmanet_bunny_stage1", "demo/prediction_bunny", "demo/memory_edvr_bunny_x4",
]  # fmt: skip


def blocks(language: str) -> list[tuple[str, str]]:
    """Return (page:line, text) of each block of code in a language."""
    found = []
    for page in PAGES:
        text = page.read_text(encoding="utf-8")
        for match in re.finditer(rf"^```{language}\b.*\n((?:(?!```).*\n)*)", text, re.MULTILINE):
            found.append((f"{page.name}:{text.count(chr(10), 0, match.start(1)) + 1}", match[1]))
    return found


def commands() -> list[tuple[str, str]]:
    """Return (place, command) of each command in a block, and of those of vsr within a sentence or table."""
    lines = [(place, line) for place, text in blocks("sh") for line in text.replace("\\\n", " ").splitlines()]
    found = [(place, command) for place, line in lines for command in re.split(r" (?:&&|\|) ", line)]
    for page in PAGES:
        code = re.findall(
            r"`((?:vsr [a-z]|(?:torchrun|srun|sbatch|python) [^`\n]*-opt)[^`\n]*)`", page.read_text("utf-8")
        )
        found += [(page.name, line) for line in code]
    return [(place, line) for place, line in found if "basicsr/" not in line]


def read(words: list[str]) -> argparse.Namespace | None:
    """Return what a program of vsr makes of its arguments; None for another program.

    Raises:
        ValueError: the program would refuse them.
    """
    program, *rest = words
    program = program.removeprefix(".venv/bin/")
    if re.match(r"[A-Z_]+=", program):  # a variable of the environment
        return read(rest)
    if program == "srun":
        return read(rest[rest.index("python") :])
    if program == "torchrun":
        if "--shutdown-timeout" not in get_args_parser().format_help():  # torch 2.10
            rest = [word for word in rest if not word.startswith("--shutdown-timeout=")]
        given = get_args_parser().parse_args(rest)
        return read(["python", *["-m"][: given.module], given.training_script, *given.training_script_args])
    if program == "python" and rest[0] != "-m":
        program, *rest = rest
    elif program == "python":
        _, program, *rest = rest
    if program in ("train.py", "test.py", "vsr"):
        name = program.removesuffix(".py") if program != "vsr" else ""
        while rest and f"{name} {rest[0]}".strip() in COMMANDS:
            name = f"{name} {rest.pop(0)}".strip()
        is_group = any(command.startswith(f"{name} ") for command in COMMANDS)
        if is_group and rest and rest[0] not in ("...", "NAME"):
            raise ValueError(f"{name}: expected one of its commands, got {rest[0]}")
        return None if is_group else make_parser(name).parse_args(rest)
    if program == "sbatch":
        return make_parser("train").parse_args(rest[rest.index("scripts/slurm_train.sh") + 1 :])
    if program.startswith("scripts/"):
        source = (ROOT / program).read_text(encoding="utf-8")
        assert all(f'"{word}"' in source for word in rest if word.startswith("-")), f"flags of {program}"
    elif program.startswith(("vsr.", "visdom.", "pytest")):
        assert not program.startswith("vsr.") or importlib.util.find_spec(program), program
    elif program not in SYSTEM:
        raise ValueError(f"{program}: expected a program of vsr, or one in SYSTEM of this test")
    return None


@functools.cache
def load(file: str, *overrides: str) -> None:
    """Load an option file of vsr with overrides; any other name is a file of the reader: the demo's is taken."""
    load_options(file if re.match(r"(options|train|test|demo)/", file) else DEMO, overrides)


def test_the_programs_accept_every_command(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(parser: argparse.ArgumentParser, message: str) -> None:
        raise ValueError(message)

    monkeypatch.setattr(argparse.ArgumentParser, "error", refuse)
    monkeypatch.chdir(ROOT)
    wrong, found = [], commands()
    assert len(found) > 150
    for place, line in found:
        words = shlex.split(line.partition(" > ")[0], comments=True)
        try:
            given = read(words) if words and "--help" not in words else None
            foreign = place.startswith("coming-from-basicsr.md")  # other projects' files
            if given is not None and getattr(given, "opt", None) and not foreign:
                load(given.opt, *given.overrides)
        except (ValueError, AssertionError, OSError) as error:
            in_words = "are required" in str(error) or "HEIGHT" in line  # `vsr data check` in a sentence
            named_only = ":" not in place and in_words
            wrong += [] if named_only else [f"{place}: {line}\n    {error}"]
    assert not wrong, "\n".join(wrong)


def test_every_yaml_snippet_is_a_part_of_an_option_file(tmp_path: Path) -> None:
    file, bases, wrong = tmp_path / "mine.yml", list(BASES), []
    for place, text in blocks("yaml"):
        if "my_lab" in text or place.startswith("README.md"):  # these pages have tests of their own
            continue
        if re.search(r"^grid:", text, re.MULTILINE):
            file.write_text(text, encoding="utf-8")
            assert len(read_sweep(file)) > 1
            continue
        if text.startswith("# papers.yml"):
            file.write_text(text, encoding="utf-8")
            assert read_quoted(file, [(place, name) for place in ("REDS4", "REDS4/000") for name in ("psnr", "ssim")])
            continue
        if re.search(r"^base:", text, re.MULTILINE):
            file.write_text(text, encoding="utf-8")
            load_options(file)
            continue
        errors = []
        for base in list(bases):
            file.write_text(f"base: {base}\n{text}", encoding="utf-8")
            try:
                load_options(file)
            except OptionError as error:
                errors.append(f"{place}, with {base}: {error}")
            else:
                bases.insert(0, bases.pop(bases.index(base)))  # the next snippet of a page is mostly of the same kind
                break
        else:
            wrong.append(min(errors, key=len))
    assert not wrong, "\n".join(wrong)


def test_links_outside_of_the_site_name_files_that_exist() -> None:
    pages = ["README.md", "CONTRIBUTING.md", "SECURITY.md"]  # Sphinx checks the links in docs/
    offenders = [link for page in pages for link in dead_links(ROOT / page, r"\]\((?!http)([^)#]+)")]
    assert_no_offenders("A link names a file that exists", offenders)


def test_the_pages_that_the_code_names_exist() -> None:
    named = r"(?<![\w/])(docs/[a-z-]+\.md)"
    files = [*(ROOT / "vsr").rglob("*.py"), *(ROOT / "options").rglob("*.yml")]
    offenders = [
        f"{where}: {page}"
        for where, line in numbered_lines(files)
        for page in re.findall(named, line)
        if not (ROOT / page).is_file()
    ]
    assert_no_offenders("Messages and comments name pages that exist", offenders)


def test_the_manual_has_at_most_55000_words_by_hand() -> None:
    counts = runpy.run_path(str(ROOT / "scripts" / "count_words.py"))["words_by_page"]()
    assert 0 < counts["docs/networks.md"] < 2_000  # its tables are generated
    assert sum(counts.values()) <= 55_000, "cut what CONTRIBUTING.md calls needless"


def test_python_snippets_compile_and_import_what_there_is() -> None:
    for place, code in blocks("python"):
        for node in ast.walk(ast.parse(code, place)):
            if isinstance(node, ast.ImportFrom) and str(node.module).startswith("vsr."):
                module = importlib.import_module(str(node.module))
                assert all(hasattr(module, name.name) for name in node.names), f"{place}: {ast.unparse(node)}"


def test_the_video_snippet_writes_a_video(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    write_video(tmp_path / "old.mp4", counting(6))
    code = next(code for _, code in blocks("python") if 'VideoSource("old.mp4")' in code)
    Path("snippet.py").write_text(code, encoding="utf-8")
    runpy.run_path("snippet.py")
    assert (tmp_path / "new.mp4").stat().st_size > 0


@functools.cache
def messages() -> str:
    """Return the source with each message on one line, and '...' for what is filled in when the program runs."""
    source = "".join(path.read_text(encoding="utf-8") for path in (ROOT / "vsr").rglob("*.py"))
    source = re.sub(r'"\s*\n\s*f?"', "", source)
    return re.sub(r"\{[^{}]*\}|%s", "...", source)


def is_a_message(text: str) -> bool:
    """Return whether the source has these words in this order; fewer than half of them may be filled in."""
    words = text.split()
    pattern = " ".join(rf"(?:({re.escape(word)})|\.\.\.)" for word in words)
    written = (sum(group is not None for group in found.groups()) for found in re.finditer(pattern, messages()))
    return text in messages() or any(2 * count > len(words) for count in written)


def test_troubleshooting_quotes_messages_that_exist() -> None:
    page = (ROOT / "docs" / "troubleshooting.md").read_text(encoding="utf-8")
    quoted = re.findall(r'^###.*?"(.*?)"', page, re.MULTILINE)
    assert len(quoted) > 8
    assert [text for text in quoted if not all(is_a_message(part.strip()) for part in text.split("..."))] == []


@pytest.mark.parametrize("text", ["purple", "purple elephants dance", "expected purple elephants"])
def test_an_invented_message_is_not_found(text: str) -> None:
    assert not is_a_message(text)
