"""Prepare Vid4 as the test recipes read it, from a copy in any of the usual layouts or by a download.

    ROOT/GT/calendar/00000000.png      the frames
         BIx4/calendar/00000000.png    reduced by antialiased bicubic interpolation, like MATLAB's
         BDx4/calendar/00000000.png    blurred (sigma 1.6) and subsampled

Source: Liu and Sun, On Bayesian Adaptive Video Super Resolution (TPAMI 2014).
"""

import logging
import math
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

from vsr.data.files.folders import walk
from vsr.data.files.roots import absolute, in_order
from vsr.media.images import image_size, read_image
from vsr.tools.prepare.downloads import opened, refuse_file_as_root
from vsr.tools.prepare.jobs import announce_images, run_jobs, target_folder
from vsr.tools.prepare.outputs import write_image_once
from vsr.tools.prepare.vimeo90k import reduced
from vsr.utils.download import download
from vsr.utils.progress import Progress
from vsr.utils.provenance import FOLDER_RECORD

log = logging.getLogger(__name__)


class Clip(NamedTuple):
    frames: int
    size: tuple[int, int]  # height, width


class FrameJob(NamedTuple):
    """A frame to write; ``kind`` is that of ``reduced``, or None for a copy."""

    source: Path
    target: Path
    kind: str | None


CLIPS = {
    "calendar": Clip(41, (576, 720)),
    "city": Clip(34, (576, 704)),
    "foliage": Clip(49, (480, 720)),
    "walk": Clip(47, (480, 720)),
}
SCALE = 4
REDUCED = {"BIx4": "bicubic", "BDx4": "bd"}
# Downloads also hold upscaled and restored frames of the same size. These folder names mark the ground truth.
GT_NAMES = frozenset({"gt", "hr", "truth", "original", "inputs"})
Frames = Mapping[str, Sequence[Path]]  # by clip


def prepare_vid4(source: str | None, root: str, *, fetch: bool, workers: int, dry_run: bool = False) -> list[str]:
    """Write GT, BIx4 and BDx4 below ``root``, and return lines that describe them. Call it again to continue.

    If the user has already put one of these folders there, it is checked and kept.

    Args:
        source: A folder or an archive with Vid4; None: ``root`` is searched.
        fetch: Download the frames instead (114 MB).

    Raises:
        FileNotFoundError: A clip is missing.
        ValueError: A clip is incomplete or ambiguous, or a folder in ``root`` has other content.
        OSError: The download failed, or the disk is full or read-only.
    """
    home = absolute(root)
    refuse_file_as_root(home)
    if fetch and source is not None:
        raise ValueError(f"--download: expected no SOURCE beside it, got '{source}'. Give one of the two.")
    if fetch and dry_run:
        return [f"{home / 'download'}: to be downloaded from {ADDRESS}"]
    if not fetch and source is None and not home.exists():
        raise FileNotFoundError(
            f"root: expected Vid4 in '{root}', got no such folder. Name a SOURCE, or add --download."
        )

    if fetch:
        source = str(_downloaded(home / "download"))
    searched = opened([source or str(home)], home, dry_run=dry_run)
    if not searched:
        return ["the archive is complete; its content is only listed after unpacking"]
    found = {name: _frames_of(name, searched[0], home / "GT") for name in CLIPS}

    lines = [f"{name}: {len(files)} frames in {files[0].parent}" for name, files in found.items()]
    gt = _provide(home / "GT", found, None, workers=workers, dry_run=dry_run)
    for folder, kind in REDUCED.items():
        _provide(home / folder, found if dry_run else gt, kind, workers=workers, dry_run=dry_run)
    state = "would be written" if dry_run else "are complete"
    return [*lines, f"GT, {' and '.join(REDUCED)} in {home} {state}"]


def _downloaded(folder: Path) -> Path:
    """Download the frames that are missing or damaged, and return their folder."""
    progress = Progress(str(folder), sum(clip.frames for clip in CLIPS.values()), unit="frames")
    for name, digests in DIGESTS.items():
        for number, digest in enumerate(digests, 1):
            address = f"{ADDRESS}/{name}/Frame%20{number:0{DIGITS[name]}d}.png"
            download(address, folder / name / f"{number:03d}.png", digest=digest)
            progress.step()
    progress.end()
    return folder


def _frames_of(name: str, source: Path, output: Path) -> list[Path]:
    """Return the GT files of a clip: those in a folder of its name, or below one, that have its size.

    The files that an earlier run has written into ``output`` may be incomplete, so they are used only as a last resort.
    """
    clip = CLIPS[name]
    candidates: dict[Path, list[Path]] = {}
    for folder, images, _ in walk(source) if source.is_dir() else ():
        if images and name in _names(folder, source):
            files = [folder / image for image in in_order(images)]
            if image_size(files[0]) == clip.size:
                candidates[folder] = files
    if not candidates:
        raise FileNotFoundError(
            f"{source}: expected a folder {name} with frames of {clip.size[0]}x{clip.size[1]}, at any depth, got none. "
            "Name the folder or archive of Vid4, or add --download."
        )

    if len(candidates) > 1 and (output / FOLDER_RECORD).exists():
        candidates.pop(output / name, None)
    marked = [folder for folder in candidates if GT_NAMES & _names(folder, source)]
    folders = marked or list(candidates)
    if len(folders) > 1:
        raise ValueError(
            f"{source}: expected one folder with the ground truth of {name}, got {', '.join(map(str, folders))}. "
            "Name a folder that holds only one of them."
        )
    files = candidates[folders[0]]
    if len(files) != clip.frames:
        raise ValueError(
            f"{folders[0]}: expected the {clip.frames} frames of {name}, got {len(files)}. Results on a part of Vid4 "
            "do not compare with published ones: use another copy, or --download."
        )
    return files


def _names(folder: Path, source: Path) -> set[str]:
    """Return the names of the folders from ``source`` down to ``folder``, in lower case."""
    return {name.lower() for name in folder.relative_to(source).parts}


def _provide(folder: Path, frames: Frames, kind: str | None, *, workers: int, dry_run: bool) -> Frames:
    """Write the frames into a folder, downscaled by ``kind``, and return its files. A user's folder is only checked."""
    if any((folder / name).is_dir() for name in CLIPS) and not (folder / FOLDER_RECORD).exists():
        return _users_frames(folder, frames, kind)

    targets = {}
    jobs = []
    for name, files in frames.items():
        stems = [file.stem if kind else f"{number:08d}" for number, file in enumerate(files)]  # LQ is named as GT is
        targets[name] = [folder / name / f"{stem}.png" for stem in stems]
        jobs += [FrameJob(file, target, kind) for file, target in zip(files, targets[name], strict=True)]
    recipe = {"data": "Vid4", "kind": kind}
    sources = [job.source for job in jobs]
    with target_folder(folder, recipe, sources=sources, dry_run=dry_run):
        if kind is None:  # the reduced frames add little
            pixels = sum(len(files) * math.prod(image_size(files[0])) for files in frames.values())
            announce_images(folder, sources, images=len(jobs), pixels=pixels)
        if not dry_run:
            run_jobs(_write, jobs, workers=workers, what=str(folder), unit="frames")
    return targets


def _users_frames(folder: Path, frames: Frames, kind: str | None) -> Frames:
    """Return the files of a folder that vsr has not written. Raise ValueError if their number or size is wrong."""
    found = {}
    for name, clip in CLIPS.items():
        height, width = (side // SCALE if kind else side for side in clip.size)
        images = next(walk(folder / name))[1] if (folder / name).is_dir() else []
        found[name] = [folder / name / image for image in in_order(images)]
        if len(images) != len(frames[name]) or image_size(found[name][0]) != (height, width):
            raise ValueError(
                f"{folder / name}: expected {clip.frames} frames of {height}x{width}, got {len(images)} files that are "
                f"not these. Move {folder} away, or choose another --root."
            )
    log.info("%s: is complete, and is kept as it is", folder)
    return found


def _write(job: FrameJob) -> None:
    if job.target.exists():
        return
    frame = read_image(job.source)
    write_image_once(job.target, reduced(frame, job.kind, SCALE, str(job.source)) if job.kind else frame)


# --- the copy in the repository of DUF's authors (Jo et al., CVPR 2018), at a fixed commit ------------

ADDRESS = "https://raw.githubusercontent.com/yhjo09/VSR-DUF/f6b3c92b4fb746e9072953df4876168b1a83e449/inputs/G"
DIGITS = {"calendar": 3, "city": 3, "foliage": 2, "walk": 2}  # of the numbers in 'Frame 001.png'

# The first 16 digits of the SHA-256 of each frame of each clip.
_DIGESTS = {
    "calendar": """
        722a7da65e789b00 33c5ef5ba95c267b 54e216c4332a4913 95c88b019d0353d0 3131853a3133524e 18282dfc410356ca
        5f83abdbf8ceffff fef3220f5c4a6ea1 71167f4668e8e937 3f9715fa88ff9c19 87d8f64032d4ec24 0bd97c70c926a247
        4a7383e84276aa50 2d1af1dbd0fb2d3b 7dc74b117b6a85a2 5659220ab50fa5f4 dae014d95470e8fc a22f58c583496709
        84db245bcf34a1d7 7116aa2b42856cb9 38a10b4c852c7de3 91869b466eed0178 092dc19c037d27dd 4f9d9c2680e4143b
        0de1f163c138baac d5bfa9368527b07d 7b3d6f3e2bceeeab 8bbeb15794735bca 9ea1b5a3c895c3eb 151e3c6efa0d42a9
        fc3415fc4796291c 9c011f400a0c2996 1e42965657bed517 c697da778817b186 5c23463ac459152b 3c062e4c1e9e9b75
        8555f02550015c98 6c14631cb946e44c f3615fab91575ef9 d30a5c4bb75db806 9fe4e3a59cee1761
    """,
    "city": """
        f44e871710e93b15 6007d3dae25ea48d e1f2053fb2727f32 9729a2466ab1a6b5 378df62347d8fdf6 d504181f2e0e98ce
        63aa54c7e8473654 a645359815b68d0e 567c5a70eb708749 3a47931933b0a394 36e56a5af090162a fa69db0d20e9772a
        bc854fbfa8d7b76a 25c08dddb0acfa81 c1a170d586d5ff1c 3be14cca6ba8d06c e4ab17c4d3287a3a 585c557e1fa7a707
        29bf0a21911479b4 7c5fe2eaabea2b84 9cabe4e176bf6d84 03e2131cb6aeea8a 3f9e5f2202167e8f 51245015aa4109a1
        faa3f616630280cf 2179a8edde256d4c 1a2ef41b941656d6 858329ffb94ae186 89897f55bd6b39aa f6818347984c1251
        a3cb7b193a2ef85d d176a197f226c945 9dd1cde8a5ea27de 959deaa1312ae4ea
    """,
    "foliage": """
        adf6b7892146b360 e437159d6cbacffa 445b633a56ece953 8af519d9e3a2ac3d f9a578454862977d 4130ea79ac4f6b2d
        2fa808f55a58ca49 aa9c181ec4670ef0 0046bd4cc597269a db33a1c7ec14d3c2 e3b20920c313b585 050bdc3cfd55baa3
        2de193ac80a583a5 b4a95b98fc481db2 728afdc6eabfb59b 6367e7baee583602 aba3c5bc9a81e0d1 053c9b7238b4ae90
        5d85b0d60edcc5f0 834357eb31c30e37 c3cb894bc2ce8726 2393c3d3aa83a1e7 382739897f217da7 34d1cb2335bd35d4
        a1b13f9ceddbd329 71da607a9bdc1bc4 daea5947aa150a43 c12551d2bb7fda17 abc32cecf0ced60c c6f791849bb109f2
        4d697e6b3b33e3b3 2a4e5459550e4eff 388d1ed9e318b96c 2ac09b027c049a03 14d712edb9d5ebe0 e532f78ca6d2816e
        ca98e0d4ca9f2af1 687649ef781b97cd 1474b14432d7b0ba d67ffc45161322c3 d8074b140078969b 1c108831b9295050
        3da08445670b937a f90981d38c130445 88c6eb16f76167fb 5353a3bee4faae22 e843a0bfc35baf49 a273e30bf1358ccd
        729de85e3f650072
    """,
    "walk": """
        8c727e8851501dce cf56d66b7e3208b2 dbfdbc1bfb3d6dd7 200358fb98cf7a1d d458c8fec9a662ec b6c095a9dc588b64
        a660dfc0e685c3da 3970d918499f8f35 699fa7a2c313a0ae 4a921bcf2fc13f48 baa2ecfeb8cd4719 d95f9bf3dea1a2e1
        cceb8048ff8b8866 6374b7ba48abd2bf a5a5d57c622bee30 b21158b6b3d328d4 5ad65dcc67158ae5 9d632ae7cb5d5958
        2b5eb6b7a3eb558e a8613dcf607867a5 a2641f35f2e697b1 296f9ac17f6cf75f 05dbf842148222ee f09d92b2a128d37a
        3f0393c28cbd5f93 2066801bd7421f42 4e8048e3f6a56169 135565c17c2e2a92 5a4995423adc6112 b6f4f0ec65d04865
        e2f27b95b09fb916 c0a326a00fea12eb 8be5509da803dc9f f7e3ecd0bdc42cd2 9c7185fe274b6d81 f9aec1942c1b34a6
        51732c1d7e989f69 b890d071e6ab3c01 f6b3aa7cfeae2bee 284a77e599db55e7 01972ccf104fa09b 477c3e432aa4eba9
        d92748810645e6aa 930e24dadf7490f0 3fabb67e1ae49c99 8f2417605c22cdb7 d39104140efb56aa
    """,
}
DIGESTS = {clip: text.split() for clip, text in _DIGESTS.items()}
