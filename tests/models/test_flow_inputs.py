"""Flows as inputs of networks: from dataroot_flow, and extra inputs that ``flow_inputs`` declares. See flow_lab."""

import flow_lab
import numpy as np
import pytest
import torch
from flow_lab import PLACES, warped
from kit import history, validations

import vsr
from vsr.config import load_options
from vsr.data import build_dataset, to_device
from vsr.data.batch_augment import BatchAugment, RGBShuffle, augment_batch
from vsr.data.files.flow import chained
from vsr.data.sample import collated
from vsr.engine.evaluation.methods import network_of
from vsr.engine.evaluation.sets import LoadedSet
from vsr.engine.train import train
from vsr.media.images import read_image, write_image
from vsr.ops.warp import flow_warp
from vsr.registry import MODELS

WINDOWS = {"train": "VideoTrainDataset", "val": "VideoTestDataset, num_frame: 3"}
CLIPS = {"train": "VideoRecurrentTrainDataset", "val": "VideoRecurrentTestDataset"}
PARTS = ["val.tile=12", "val.tile_overlap=4", "val.self_ensemble=true"]
CHUNKS = ["val.chunk=3", "val.chunk_overlap=1"]


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    root = tmp_path_factory.mktemp("ramps")
    flow_lab.write_clip(root)
    flow_lab.write_clip(root / "near", distance=1)
    flow_lab.write_clip(root / "vimeo", "00001/0001", distance=3)
    return root


def roots_of(root, source="flow"):
    roots = {"dataroot_gt": str(root / "frames"), "dataroot_lq": str(root / "frames")}
    if source == "flow":
        return roots | {"dataroot_flow": str(root / "flow")}
    return roots | {"extra": {name: str(root / name) for name in ("still", "motion")}}


def file_of(root, folder, network, sets, source="flow"):
    roots = str(roots_of(root, source))[1:-1]
    (folder / "run.yml").write_text(flow_lab.OPTIONS.format(root=folder, roots=roots, network=network, **sets))
    return folder / "run.yml"


def errors_of(file, *overrides):
    """Return the error of each frame in validation."""
    options = load_options(file, overrides)
    model = MODELS.build({"type": options.model_type}, options=options, device=torch.device("cpu"))
    val = LoadedSet("val", options)
    model.check_sample(val.first_sample(model), "datasets.val", train=False)
    return [record.metrics["l1"] for record in network_of(model).validate_on(val)]


def samples_of(section, count=12, **arguments):
    dataset = build_dataset(section, **{"scale": 1, "seed": 0, "key": "train"} | arguments)
    return to_device(collated([dataset[draw % len(dataset), draw] for draw in range(count)]))


@pytest.mark.parametrize("padding", ["replicate", "reflection", "reflection_circle", "circle"])
def test_windows_validate_with_the_flows_of_neighbours_under_every_padding(root, tmp_path, padding):
    file = file_of(root / "near", tmp_path, "WindowOfFlows", WINDOWS)
    assert errors_of(file, f"datasets.val.padding={padding}", *PARTS) == [0] * 7


def test_a_file_for_a_padding_frame_is_preferred_to_chained_flows(tmp_path):
    flow_lab.write_clip(tmp_path)
    np.save(tmp_path / "flow/a/im1_im3.npy", np.full((*flow_lab.SIZE, 2), 9, np.float32))
    dataset = build_dataset(
        {"type": "VideoTestDataset", "num_frame": 3, **roots_of(tmp_path)}, scale=1, seed=0, key="val"
    )
    assert dataset[0]["flow"][:, :, 0, 0].tolist() == [[9, 9], [0, 0], PLACES[1].tolist()]  # frames 3, 1, 2


def test_a_chained_flow_reads_the_second_where_the_first_points():
    columns = np.indices((4, 8), np.float32)[1]
    first, second = np.stack([0 * columns + 2, 0 * columns]), np.stack([0 * columns, columns])
    assert chained(first, second)[:, 0].tolist() == [[2] * 8, [2, 3, 4, 5, 6, 7, 7, 7]]


@pytest.mark.parametrize("network", ["ClipOfFlows", "LoopOfFlows"])
@pytest.mark.parametrize(
    "overrides",
    [
        [],
        [*CHUNKS, *PARTS],
        ["val.chunk=1", "val.chunk_overlap=0"],
        ["val.flip_seq=true"],
        ["val.flip_seq=true", *CHUNKS],
    ],
    ids=["whole", "chunks in parts", "single frames", "flip_seq", "flip_seq in chunks"],
)
def test_clips_validate_with_their_flows(root, tmp_path, network, overrides):
    assert errors_of(file_of(root, tmp_path, network, CLIPS), *overrides) == [0] * 7


def test_the_networks_of_these_tests_notice_a_wrong_flow(tmp_path):
    flow_lab.write_clip(tmp_path)
    np.save(tmp_path / "flow/a/im3_im2.npy", np.zeros((*flow_lab.SIZE, 2), np.float32))
    errors = errors_of(file_of(tmp_path, tmp_path, "LoopOfFlows", CLIPS), *CHUNKS)
    assert [error > 0 for error in errors] == [False] * 2 + [True] * 5


def test_restore_takes_the_flow_of_a_clip_and_the_plan_measures_with_it(root, monkeypatch):
    section = {"type": "VideoRecurrentTestDataset", **roots_of(root)}
    sample = to_device(build_dataset(section, scale=1, seed=0, key="val")[0])
    monkeypatch.setattr("vsr.inference.plan.MOST_PER_PIXEL", 10**12)  # so that the planner runs its trials
    for network in (flow_lab.ClipOfFlows(), flow_lab.LoopOfFlows()):
        restored = vsr.restore(network, sample["lq"], flow=sample["flow"], chunk=4, chunk_overlap=2)
        torch.testing.assert_close(restored, sample["lq"])
    with pytest.raises(ValueError, match=r"flow: expected \(2, 6, 2, 16, 20\), .* got \(2, 5, 2, 16, 20\)"):
        vsr.restore(network, sample["lq"], flow=sample["flow"][:, 1:])


@pytest.mark.parametrize(
    ("network", "sets", "advice"),
    [("WindowOfFlows", CLIPS, "Use VideoTestDataset"), ("ClipOfFlows", WINDOWS, "Use VideoRecurrentTestDataset")],
)
def test_flows_in_the_layout_of_the_other_kind_of_network_are_refused(root, tmp_path, network, sets, advice):
    with pytest.raises(ValueError, match=f"datasets.val.type: expected .*flows.*{advice}"):
        errors_of(file_of(root, tmp_path, network, sets), f"val.center_frame_only={sets is WINDOWS}")


@pytest.mark.parametrize("kind", [{"type": "VideoTestDataset", "num_frame": 3}, {"type": "VideoRecurrentTestDataset"}])
def test_missing_flows_of_the_first_frame_are_named_with_their_command(tmp_path, kind):
    flow_lab.write_clip(tmp_path)
    (tmp_path / "flow/a/im1_im2.npy").unlink()
    with pytest.raises(FileNotFoundError, match=r"1 are missing, such as .*im1_im2.npy.*vsr data flow --ends"):
        build_dataset(kind | roots_of(tmp_path), scale=1, seed=0, key="val")


def test_septuplets_have_their_flows_there_and_back_and_in_tests(root):
    section = {"type": "Vimeo90KRecurrentDataset", "gt_size": 8, "flip_sequence": True, "random_reverse": True}
    batch = samples_of(section | roots_of(root / "vimeo"))
    torch.testing.assert_close(flow_lab.ClipOfFlows()(batch["lq"], batch["flow"]), batch["gt"])
    test_set = build_dataset(
        {"type": "VideoTestVimeo90KDataset", **roots_of(root / "vimeo")}, scale=1, seed=0, key="val"
    )
    assert test_set[0]["flow"][:, :, 0, 0].tolist() == (PLACES - PLACES[3]).tolist()


@pytest.mark.parametrize("kind", ["PhotoClipDataset", "PhotoClipRecurrentDataset"])
def test_the_flow_of_clips_of_photos_warps_the_neighbours_onto_a_frame(tmp_path, kind):
    rows, columns = np.indices((200, 200))
    waves = [127 + 120 * np.sin(rows / a + columns / b) for a, b in ((5, 19), (-17, 4), (7, 7))]
    write_image(tmp_path / "photo.png", np.dstack(waves).astype(np.uint8))
    section = {"type": kind, "dataroot_gt": str(tmp_path), "num_frame": 3, "gt_size": [48, 64], "with_flow": True}
    section |= {"speed_range": [3, 6], "still_prob": 0, "layer_range": [1, 1], "downscale_range": [1, 1]}
    batch = samples_of(section, 6, scale=2)
    lq, flow = batch["lq"], batch["flow"]
    to_previous, to_next = (flow[:, 0], flow[:, 2]) if kind == "PhotoClipDataset" else (flow[:, 1, 0], flow[:, 0, 1])
    for neighbour, to_it in ((lq[:, 0], to_previous), (lq[:, 2], to_next)):
        errors = (flow_warp(neighbour, to_it) - lq[:, 1]).abs()[..., 4:-4, 4:-4].flatten(1)
        assert errors.quantile(0.7, 1).max() < 0.02  # the others are hidden by the layer, or at its border
        assert (neighbour - lq[:, 1]).abs().median() > 0.05


# ---------------------------------------------------------------- declared flows

TRAINING_SETS = [
    {"type": "PairedImageDataset"},
    {"type": "VideoRecurrentTrainDataset", "num_frame": 3},
    {"type": "VideoTrainDataset", "num_frame": 3},
]


@pytest.mark.parametrize("kind", TRAINING_SETS, ids=lambda kind: kind["type"])
def test_the_loader_turns_a_declared_flow_and_no_other_entry(root, kind):
    section = kind | {"gt_size": 8} | roots_of(root, "extra")
    batch = samples_of(section, flows=["motion"])
    torch.testing.assert_close(warped(batch["still"], batch["motion"]), batch["lq"])
    as_stored = samples_of(section)["motion"].movedim(-3, -1).reshape(-1, 2).unique(dim=0)
    assert set(map(tuple, as_stored.tolist())) <= set(map(tuple, ((4, 6) - PLACES).tolist()))


def test_the_flows_of_stereo_views_change_places_and_signs(tmp_path):
    flow_lab.write_clip(tmp_path, "left")
    for folder in ("frames", "still", "motion"):
        (tmp_path / folder / "right").mkdir()
        for number, file in enumerate(sorted((tmp_path / folder / "left").iterdir())):
            (tmp_path / folder / "right" / f"im{7 - number}{file.suffix}").write_bytes(file.read_bytes())
    section = {"type": "PairedStereoImageDataset", "gt_size": 8} | roots_of(tmp_path, "extra")
    batch = samples_of(section, flows=["motion"])
    still, motion, lq = (batch[name].unflatten(1, (2, -1)) for name in ("still", "motion", "lq"))
    torch.testing.assert_close(warped(still, motion), lq)


def test_gt_downscale_shortens_the_vectors_of_a_declared_flow(root):
    section = {"type": "PairedImageDataset", "dataroot_gt": str(root / "frames"), "gt_downscale": 2}
    section["extra"] = {"motion": str(root / "motion")}
    motion = build_dataset(section, scale=2, seed=0, key="val", flows=["motion"])[0]["motion"]
    torch.testing.assert_close(motion, torch.tensor([2.0, 3.0])[:, None, None].expand(2, 8, 10))


@pytest.mark.parametrize(
    ("section", "option"),
    [
        ({"type": "VideoTrainDataset", "num_frame": 3, "random_reverse": True}, "random_reverse"),
        ({"type": "VideoTrainDataset", "num_frame": 3, "interval_list": [1, 2]}, "interval_list"),
        ({"type": "Vimeo90KRecurrentDataset", "flip_sequence": True}, "flip_sequence"),
        ({"type": "PairedImageDataset", "enlarge_small": True}, "enlarge_small"),
    ],
)
def test_options_that_would_make_a_declared_flow_wrong_are_refused(root, section, option):
    with pytest.raises(ValueError, match=f"{option}: expected .* with the flow extra.motion"):
        samples_of(section | {"gt_size": 8} | roots_of(root / "vimeo", "extra"), flows=["motion"])


def test_a_picture_is_no_flow(root):
    with pytest.raises(ValueError, match=r"extra.still: .*im1.png: expected a flow, .* got a picture"):
        samples_of({"type": "PairedImageDataset", "gt_size": 8} | roots_of(root, "extra"), flows=["still"])


@pytest.mark.parametrize("network", ["FromStill", "ClipFromStill"])
def test_self_ensemble_turns_a_declared_flow(root, tmp_path, network):
    assert errors_of(file_of(root, tmp_path, network, CLIPS, "extra"), *PARTS, *CHUNKS) == [0] * 7


def test_flip_seq_is_refused_with_a_declared_flow(root, tmp_path):
    with pytest.raises(ValueError, match=r"val.flip_seq: expected false with the flow 'motion'"):
        errors_of(file_of(root, tmp_path, "ClipFromStill", CLIPS, "extra"), "val.flip_seq=true")


def test_flows_that_only_an_instance_declares_are_refused(root, tmp_path, monkeypatch):
    def declare(self):
        flow_lab._Exact.__init__(self)
        self.flow_inputs = ("motion", "other")

    monkeypatch.setattr(flow_lab.FromStill, "__init__", declare, raising=False)
    with pytest.raises(ValueError, match="expected flow_inputs as an attribute of the class FromStill"):
        errors_of(file_of(root, tmp_path, "FromStill", CLIPS, "extra"))


class Turn(BatchAugment):
    prob, moves_pixels = 1.0, True

    def apply(self, lq, gt, rng):
        turns, axis = int(rng.integers(4)), int(rng.choice([-1, -2]))
        return lq.rot90(turns, (-2, -1)).flip(axis), gt.rot90(turns, (-2, -1)).flip(axis)


def test_a_users_batch_augmentation_that_moves_pixels_turns_all_flows(root):
    section = {"type": "VideoRecurrentTrainDataset", "num_frame": 3, "gt_size": [8, 12]}
    batch = samples_of(section | roots_of(root) | roots_of(root, "extra"), 2, flows=["motion"])
    for step in range(8):
        turned = augment_batch([Turn()], batch, (0, step), flows=["motion"])
        torch.testing.assert_close(warped(turned["still"], turned["motion"]), turned["gt"])
        torch.testing.assert_close(flow_lab.ClipOfFlows()(turned["lq"], turned["flow"]), turned["gt"])


def test_three_flows_are_not_shuffled_as_the_colours_of_two_views():
    batch = {"lq": torch.rand(1, 3, 4, 4), "gt": torch.rand(1, 3, 4, 4), "motion": torch.rand(1, 6, 4, 4)}
    shuffled = augment_batch([RGBShuffle()], batch, (0, 1), flows=["motion"])
    assert not torch.equal(shuffled["lq"], batch["lq"])
    assert torch.equal(shuffled["motion"], batch["motion"])


@pytest.mark.slow
@pytest.mark.parametrize(("network", "source"), [("LoopOfFlows", "flow"), ("ClipFromStill", "extra")])
def test_a_run_trains_and_validates_with_its_flows(root, tmp_path, network, source):
    flow_lab.write_clip(tmp_path / "val")
    for file in (tmp_path / "val").glob("[fs][rt]*/a/*.png"):  # other pictures than in training
        write_image(file, 255 - read_image(file))
    val = [f"datasets.val.{key}={value}" for key, value in roots_of(tmp_path / "val", source).items()]
    train(load_options(file_of(root, tmp_path, network, CLIPS, source), [*val, *PARTS]))
    assert max(step["total"] for step in history(tmp_path / "run").values()) < 1e-9
    assert [found["l1"] for found in validations(tmp_path / "run").values()] == [0]
