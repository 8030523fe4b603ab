"""Import the user's modules from the copy in a run folder, but only if this user's vsr wrote that copy.

``source_code/files.json`` lists the hash and the original path of each copied file. vsr stores the hash of that list in
the user's cache, so a folder from someone else is never trusted. A run folder may move, but these files may not change.
"""

import contextlib
import hashlib
import json
import logging
import os
import shlex
import sys
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path

from vsr import registry
from vsr.config import OptionError, Options, load_options
from vsr.config.base import read_chain
from vsr.config.dump import to_data
from vsr.config.from_python import read_dict
from vsr.config.load import Source as OptionSource
from vsr.config.packaged import option_file
from vsr.config.reader import plain, read_override
from vsr.config.received import received_modules
from vsr.processes import logs
from vsr.runs.differences import Difference
from vsr.runs.folder import read_options
from vsr.runs.record import read_record
from vsr.runs.source import read_copy, source_of_classes, write_copy
from vsr.utils import names, snapshot, working_folder
from vsr.utils.files import cache_root, format_of
from vsr.utils.run_snapshot import RunSnapshot
from vsr.utils.snapshot import Classes
from vsr.utils.source_files import (
    NO_FILE,
    NOT_LOADED,
    OTHER_STATEMENTS,
    Files,
    Source,
    file_of,
    imports_in,
    is_users,
    loaded_with,
    module_of,
    name_of_file,
    source_of,
    text_of,
)
from vsr.utils.text import and_more

log = logging.getLogger(__name__)

FORMAT = 1
LIST = "files.json"  # in the copy
LARGEST_LIST = 2**24  # bytes

_asked_for: list[str] = []  # the modules of --import that exist only in a run's copy
_noted: list[Path] = []  # the runs for which a ``_noting_unused_copy`` block is open


@dataclass(frozen=True, kw_only=True)
class Listing:
    """The content of ``files.json``, which describes a run's copy of the code.

    Args:
        digests: The SHA-256 of each file, by its name in the copy.
        paths: The original path of each file that is the user's own, as opposed to installed.
        left_out: The files of ``paths`` that the copy lacks, or from which passwords were removed.
        imports, basicsr: The run's options of these names, which selected the code.
        classes: The classes that this code registered.
    """

    digests: Mapping[str, str] = field(default_factory=dict)
    paths: Mapping[str, str]
    left_out: Sequence[str] = ()
    imports: Sequence[str]
    basicsr: str | None = None
    classes: Classes = field(default_factory=list)


# ---------------------------------------------------------------- writing


def store_code(root: Path, options: Options, files: Files) -> None:
    """Copy these files and the modules that they import into the run folder, and mark the copy as trusted.

    Raises:
        OSError: The run folder cannot be written.
    """
    folder = root / names.SOURCE
    scripts = _scripts_of_fork() if options.basicsr else {}
    files = {name: snapshot.read(path) for name, path in scripts.items()} | loaded_with(files) | files
    write_copy(folder, files)
    found = {name: file_of(name_of_file(name)) for name in files if name not in scripts} | scripts
    paths = {name: path for name, path in found.items() if path and snapshot.is_users_file(name_of_file(name), path)}
    # Classes from a script or notebook cannot be imported again, and they keep references to the current modules.
    if not paths or "__main__.py" in files or any(NO_FILE in text or NOT_LOADED in text for text in files.values()):
        return

    copied = read_copy(folder)
    modules = set(map(name_of_file, paths))
    listing = Listing(
        digests={name: _digest(text.encode()) for name, text in copied.items()},
        paths={name: str(path.absolute()) for name, path in paths.items()},
        left_out=[name for name in paths if copied.get(name) != files[name]],
        imports=list(options.imports),
        basicsr=options.basicsr,
        classes=[each for each in snapshot.own_classes() if each[2] in modules],
    )
    data = json.dumps({"format": FORMAT, **asdict(listing)}, indent=1).encode()
    snapshot.write_private(folder / LIST, data)
    try:
        snapshot.write_private(_note_of(data), _digest(data).encode())
    except OSError as error:
        log.info("%s: will run only with --import, as the cache cannot be written: %s", folder, error)


def _scripts_of_fork() -> dict[str, Path]:
    """Return the training programs of the loaded fork, which vsr reads, by their names in the copy."""
    folders = [finder.folder for finder in sys.meta_path if isinstance(finder, snapshot.FolderFinder)]
    scripts = {}
    for folder in folders:
        for path in (*snapshot.glob(folder, "train*.py"), *snapshot.glob(folder, "*/train*.py")):
            name = path.relative_to(folder).as_posix()
            if snapshot.has(path) and name_of_file(name) not in sys.modules:
                scripts[name] = path
    return scripts


def _digest(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


def _note_of(listing: bytes) -> Path:
    return cache_root() / "own_code" / _digest(listing)


# ---------------------------------------------------------------- what may run


def run_of(named: object) -> Path | None:
    """Return the run folder for a path to it, its options.yml or a checkpoint. None if it has no copy of the code."""
    if not isinstance(named, str | os.PathLike):
        return None
    path = Path(os.path.expanduser(named))
    if path.name == names.OPTIONS:
        path = path.resolve().parent if os.path.islink(path) else path.parent
    elif path.absolute().parent.name == names.MODELS and os.path.isfile(path):
        path = path.parents[1] if len(path.parents) > 1 else path.absolute().parents[1]
    return path if os.path.isfile(path / names.OPTIONS) and os.path.isdir(path / names.SOURCE) else None


def _own_copy(root: Path) -> tuple[Listing, Files] | None:
    """Return a run's copy if this user's vsr wrote it, it is unchanged, and the run's options name the same code."""
    file = root / names.SOURCE / LIST
    try:
        data = file.read_bytes() if file.is_file() and file.stat().st_size <= LARGEST_LIST else b""
        note = _note_of(data)
        if not snapshot.is_private(note) or note.read_text(encoding="utf-8", errors="replace") != _digest(data):
            return None
    except OSError:
        return None
    content = json.loads(data)
    format_of(content, FORMAT, file)
    listing = Listing(**{key: value for key, value in content.items() if key != "format"})
    files = read_copy(file.parent)
    options = read_options(root)
    added = [module for module in _imports(options) if module not in listing.imports]
    has_same_options = options.get("basicsr") == listing.basicsr and not set(added) & set(map(name_of_file, files))
    if has_same_options and {name: _digest(text.encode()) for name, text in files.items()} == listing.digests:
        return listing, files
    log.debug("%s: was changed, and so is not run", file.parent)
    return None


def _imports(options: Mapping[str, object]) -> list[str]:
    imports = options.get("imports")
    return [module for module in imports if isinstance(module, str)] if isinstance(imports, list) else []


@contextlib.contextmanager
def importing(modules: Sequence[str], arguments: Sequence[str]) -> Iterator[None]:
    """Import the modules of --import. If Python cannot find one, take it from the copy of a run in ``arguments``."""
    roots = list(filter(None, map(run_of, arguments))) if modules else []
    count = len(_asked_for)
    try:
        for module in modules:
            if any(_is_copied(root, module) for root in roots) and working_folder.find_module(module) is None:
                _asked_for.append(module)
            else:
                working_folder.import_module(module)
        yield
    finally:
        del _asked_for[count:]


def _asked_copy(root: Path) -> tuple[Listing, Files] | None:
    """Return the modules of a copy that --import has named, with those that they import."""
    files = read_copy(root / names.SOURCE) if _asked_for else {}
    by_module = {name_of_file(name): name for name in files}
    waiting = [module for module in by_module if module.partition(".")[0] in _tops(_asked_for)]
    for module in waiting:  # the list grows during the loop
        imported = imports_in(files[by_module[module]], module_of(by_module[module]).rpartition(".")[0])
        tops = {top for top in _tops(imported) if is_users(top) and working_folder.find_module(top) is None}
        waiting += [other for other in by_module if other.partition(".")[0] in tops and other not in waiting]
    paths = {by_module[module]: str((root / names.SOURCE / by_module[module]).absolute()) for module in waiting}
    return (Listing(paths=paths, imports=list(_asked_for)), files) if paths else None


def _tops(modules: Collection[str]) -> set[str]:
    return {module.partition(".")[0] for module in modules}


def can_run(root: Path) -> bool:
    """Return whether a run's copy of the code is trusted, so that vsr runs it without --import."""
    return _own_copy(root) is not None


def is_in_use(root: Path) -> bool:
    """Return whether the imports come from the copy of this run now."""
    active = snapshot.current()
    copy = (root / names.SOURCE).absolute()
    return active is not None and any(Path(file).is_relative_to(copy) for file in active.copies.values())


def way_to_own_code(root: Path, changes: Sequence[Difference]) -> str:
    """Return the hint on how to resume a run with its stored code, for an error message; '' if it would not help."""
    if not any(change.part in ("source", "output") for change in changes) or not can_run(root) or is_in_use(root):
        return ""
    return f"\nTo go on with the run's own code: vsr train -opt {shlex.quote(str(root / names.OPTIONS))}"


# ---------------------------------------------------------------- running


@contextlib.contextmanager
def code_of_run(
    named: object, *, keep: bool | None = None, restores: bool = False, measuring: Source | None = None
) -> Iterator[None]:
    """In this block, import the user's modules from a run's copy if the current files differ or are missing.

    Args:
        named: A run folder, its options.yml or a checkpoint. Any other value leaves the imports unchanged.
        keep: Use the current code instead of the copy. None: the calling command has no --keep.
        restores: The block only runs inference, so it needs neither the data sets nor the metrics of the run.
        measuring: Definitions that the block needs in their current version. Their files are not taken from the copy.
    """
    root = None if keep else run_of(named)
    copy = (_own_copy(root) or _asked_copy(root)) if root else None
    if root is None or copy is None:
        with _noting_unused_copy(root) if root else contextlib.nullcontext():
            yield
        return
    listing, files = copy
    options = read_options(root)
    # The run may have been measured again, with a metric that is newer than its copy.
    reads_sets = not restores or options.get("basicsr") or options.get("model_type") not in registry.MODELS.table
    needed = {**(read_record(root).measuring or {} if reads_sets else {}), **(measuring or {})}
    newer = _newer_files(needed, files)
    listing = replace(listing, paths=_after_a_move(listing), left_out=[*listing.left_out, *newer])
    held = {name: files[name] for name in listing.paths if name not in listing.left_out}

    todays = {name: _text_of_today(name, listing) for name in held}
    changed = [name for name, text in todays.items() if text not in (None, held[name])]
    gone = [name for name, text in todays.items() if text is None]
    if not (changed or gone or (held and received_modules(list(listing.imports), root))):
        yield
        return
    causes = [f"{words}: {and_more(each, 3)}" for words, each in (("edited", changed), ("not found", gone)) if each]
    with logs.shown():
        log.info(
            "%s: using the run's own code in %s/%s%s", root, names.SOURCE, f" ({'; '.join(causes)})" * bool(causes),
            ". --keep takes today's" if keep is not None and changed else "",
        )  # fmt: skip
    with _snapshot_of(root, listing, held):
        yield


def code_for_test(
    source: OptionSource, overrides: Sequence[str], weights: object, *, keep: bool
) -> contextlib.AbstractContextManager[None]:
    """Like ``code_of_run``, for a test of a run's weights. The test's data sets and metrics use the current code."""
    root = None if keep else run_of(weights)
    if root is None or not (can_run(root) or _asked_for):
        return contextlib.nullcontext()
    own: list[object] = []
    if run_of(source) is None:  # otherwise the options belong to a run
        with logs.muted(logging.ERROR), contextlib.suppress(ValueError, OSError):  # the test logs these errors later
            with contextlib.suppress(OptionError):  # this imports the classes, even if network_g is now invalid
                load_options(source, overrides)
            stated = to_data(source) if isinstance(source, Options) else source
            chain = read_chain(read_dict(stated) if isinstance(stated, Mapping) else option_file(stated))
            for layer in (*chain, *map(read_override, overrides)):
                own += [section for key, section in plain(layer.section("datasets")).items() if key != "train"]
                own.append(plain(layer.get("val")))
                # the test may be meant to measure it
                if layer.get("model_type") != read_options(root).get("model_type"):
                    own.append(layer.get("model_type"))
    return code_of_run(root, keep=keep, measuring=source_of_classes(own))


@contextlib.contextmanager
def _noting_unused_copy(root: Path) -> Iterator[None]:
    """Log how to run the modules of a run that only its copy has, unless an outer block has done so."""
    copied = [module for module in _imports(read_options(root)) if _is_copied(root, module)]
    lost = [module for module in copied if module not in sys.modules and not working_folder.find_module(module)]
    if lost and root not in _noted:
        with logs.shown():
            log.info(
                "%s: is not run, as it was sent, changed or made before vsr 0.6. If you trust it, add %s",
                root / names.SOURCE, shlex.join(word for module in lost for word in ("--import", module)),
            )  # fmt: skip
    _noted.append(root)
    try:
        yield
    finally:
        _noted.pop()


def _is_copied(root: Path, module: str) -> bool:
    stem = root.joinpath(names.SOURCE, *module.split("."))
    return is_users(module) and (os.path.isdir(stem) or os.path.isfile(f"{stem}.py"))


def _newer_files(definitions: Source, files: Files) -> list[str]:
    """Return the files in which these definitions are missing from the copy, or differ from it."""
    named = {label: digest for label, digest in definitions.items() if not label.endswith(OTHER_STATEMENTS)}
    stored = source_of([], files, [label.rpartition(".")[2] for label in named])
    modules = {label.rpartition(".")[0] for label, digest in named.items() if stored.get(label) != digest}
    return [f"{module.replace('.', '/')}.py" for module in sorted(modules) if is_users(module)]


def _after_a_move(listing: Listing) -> dict[str, str]:
    """Return the original paths of the copied files, updated if the project folder has moved."""
    paths = dict(listing.paths)
    for name, path in listing.paths.items():
        module = name_of_file(name)
        old = Path(snapshot.top_of(module, Path(path)))
        found = None if listing.basicsr or old.parent.exists() else working_folder.find_module(module.split(".")[0])
        if found is not None:
            new = Path(found).parent if Path(found).name == "__init__.py" else Path(found)
            paths[name] = str(new.absolute() / Path(path).relative_to(old))
    return paths


def _text_of_today(name: str, listing: Listing) -> str | None:
    """Return the current source text of a copied module, as an import would load it; None if it is not found."""
    module = name_of_file(name)
    path = Path(listing.paths[name])
    is_of_fork = listing.basicsr is not None and path.is_relative_to(listing.basicsr)
    loaded = file_of(module) if module in sys.modules else None
    if loaded and (loaded == path or not is_of_fork):
        return text_of(module, loaded)
    found = path if is_of_fork else working_folder.find_module(module)
    with contextlib.suppress(OSError, SyntaxError, ValueError):
        return snapshot.read(Path(found)) if found else None
    return None


def _snapshot_of(root: Path, listing: Listing, held: Files) -> RunSnapshot:
    paths = listing.paths
    modules = {name: name_of_file(name) for name in paths}
    todays = (paths.get(name) or working_folder.find_module(name_of_file(name)) for name in listing.left_out)
    return RunSnapshot(
        texts={paths[name]: text for name, text in held.items()},
        tops={module.partition(".")[0]: snapshot.top_of(module, Path(paths[name])) for name, module in modules.items()},
        copies={paths[name]: str((root / names.SOURCE / name).absolute()) for name in held},
        left_out=list(filter(None, todays)),
        trusted=[module for module in listing.imports if any(f"{modules[n]}.".startswith(f"{module}.") for n in held)],
        classes=listing.classes,
        is_stored=True,
        has_fork=listing.basicsr is not None,
        outer=snapshot.current(),
    )
