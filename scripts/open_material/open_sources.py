"""The photos and clips whose licences allow weights that ship. docs/builtin-weights.md has their credits."""

import io
import json
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import av
from PIL import Image

COCO_CC_BY = 4  # the number of that licence in COCO's annotations
NO_PHOTOS = ("abstract-spiral", "saturnian-profile")  # among Budgie's backgrounds


@dataclass(frozen=True)
class Source:
    """A folder in one commit of a repository on GitHub."""

    repository: str
    commit: str
    folder: str

    def files(self, copies: Path, suffix: str) -> Iterator[tuple[str, io.BytesIO]]:
        """Yield the stem and the content of each file with a suffix. A commit that ``copies`` lacks is downloaded."""
        copy = copies / self.repository
        git = ["git", "--git-dir", str(copy)]
        if subprocess.run([*git, "cat-file", "-e", self.commit], capture_output=True, check=False).returncode:
            subprocess.run(["git", "init", "--quiet", "--bare", str(copy)], check=True)
            subprocess.run(
                [*git, "fetch", "--depth=1", f"https://github.com/{self.repository}", self.commit], check=True
            )
        listing = subprocess.check_output([*git, "ls-tree", "-r", "--name-only", self.commit, self.folder], text=True)
        for name in listing.splitlines():
            if name.endswith(suffix):
                yield Path(name).stem, io.BytesIO(subprocess.check_output([*git, "show", f"{self.commit}:{name}"]))


_TAMING = "CompVis/taming-transformers", "3ba01b241669f5ade541ce990f7650a3b8f65318"
OPEN_IMAGES = Source(*_TAMING, "data/open_images_annotations_100")
COCO = Source(*_TAMING, "data/coco_annotations_100")
GB82 = Source("gianni-rosato/gb82-image-set", "502f9f94cb73d1ad5c89ce06fe6b100d0a27df8f", "png")
BUDGIE = Source("BuddiesOfBudgie/budgie-backgrounds", "82067426f1dde366e9c9038fdbe457c2527525dd", "backgrounds")
PEOPLE = Source("facebookresearch/sam2", "2b90b9f5ceec907a1c18123530e92e794ad901a4", "demo/data/gallery")
SINTEL = (
    Source("NVIDIA/DALI_extra", "6a735087dbf1ae0a44c0775bff97440154141815", "db/optical_flow/temple_1_frames"),
    Source("princeton-vl/RAFT", "2888e15a51fa41140771d3f498ed8023cff098d1", "demo-frames"),
    Source("XiaoyuShi97/VideoFlow", "51489304db6e75fbdd9ff64d4656c1d120b5a673", "demo_input_images"),
)


def coco_under_cc_by(copies: Path) -> set[str]:
    """Return the stems of the photos that may be used. Most others forbid commercial use or derived works."""
    entries = [entry for _, file in COCO.files(copies, ".json") for entry in json.load(file)["images"]]
    return {Path(entry["file_name"]).stem for entry in entries if entry["license"] == COCO_CC_BY}


def reduced(file: io.BytesIO, factor: float) -> Image.Image:
    photo = Image.open(file).convert("RGB")
    return photo.resize((round(photo.width / factor), round(photo.height / factor)), Image.Resampling.LANCZOS)


def photos(copies: Path) -> Iterator[tuple[str, Image.Image]]:
    """Yield each photo with its name. Large ones are reduced until they are sharp, and show no blocks of JPEG."""
    for stem, file in OPEN_IMAGES.files(copies, ".jpg"):
        yield f"open_images_{stem}", reduced(file, 1.7)
    allowed = coco_under_cc_by(copies)
    for stem, file in COCO.files(copies, ".jpg"):
        if stem in allowed:
            yield f"coco_{stem}", reduced(file, 1)
    for stem, file in GB82.files(copies, ".png"):
        yield f"gb82_{stem}", reduced(file, 1)
    for stem, file in BUDGIE.files(copies, ".jpg"):
        if stem not in NO_PHOTOS:
            yield f"budgie_{stem}", reduced(file, 3)


def clips(copies: Path) -> Iterator[tuple[str, list[Image.Image]]]:
    """Yield the frames of each clip with its name."""
    for stem, file in PEOPLE.files(copies, ".mp4"):
        with av.open(file) as video:
            yield f"sam2_{stem}", [frame.to_image() for frame in video.decode(video=0)]
    for number, source in enumerate(SINTEL):
        yield f"sintel_{number}", [Image.open(file).convert("RGB") for _, file in source.files(copies, ".png")]
