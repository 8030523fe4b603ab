"""``vsr restore`` with a network that enlarges and is quick: which files come out, and what a stopped job leaves."""

import os
import time
from unittest import mock

import av
import numpy as np
import pytest
import torch
from differences import assert_identical
from doubling import Doubled, DoubledClip, frames_of
from file_jobs import restore_files
from films import write_film
from videos import counting, numbers, write_video

import vsr
from vsr.jobs import chain
from vsr.jobs.chain import Chain
from vsr.jobs.inputs import Inputs
from vsr.jobs.job import RestoreJob
from vsr.jobs.job_hash import JobHash
from vsr.jobs.output_folder import ResultFolder
from vsr.jobs.run import restore_segments
from vsr.jobs.videos import segments
from vsr.jobs.videos.video_files import Segments
from vsr.media.encoding.writer import plan_output
from vsr.media.photo_files import Photo, read_photo, write_photo
from vsr.media.source import VideoSource


@pytest.fixture(autouse=True)
def _short_parts(monkeypatch):
    monkeypatch.setattr(segments, "SEGMENT", 8)


def photos(folder, *names):
    folder.mkdir(exist_ok=True)
    for number, name in enumerate(names):
        write_photo(folder / name, Photo(np.full((12, 16, 3), 10 * number, np.uint8)))


def test_a_video_keeps_its_frames_and_its_sound(tmp_path):
    source = write_film(tmp_path / "in.mp4", counting(20))
    outcome = restore_files(Doubled(), [source], tmp_path / "out.mp4")
    assert outcome.finished == [(source, tmp_path / "out.mp4")]
    before, after = VideoSource(source), VideoSource(tmp_path / "out.mp4")
    assert (after.width, after.height, after.frames) == (2 * before.width, 2 * before.height, 20)
    assert [track.codec for track in after.tracks if track.kind == "audio"] == ["aac"]
    assert numbers(after.read()) == list(range(20))
    assert sorted(path.name for path in tmp_path.iterdir()) == [".vsr-results.jsonl", "in.mp4", "out.mp4"]


def test_a_stopped_job_leaves_playable_parts_and_continues_to_the_same_video(tmp_path):
    source, target = write_video(tmp_path / "in.mp4", counting(20)), tmp_path / "out.mp4"
    restore_files(Doubled(), [source], tmp_path / "whole.mp4")
    with pytest.raises(KeyboardInterrupt):
        restore_files(Doubled(breaks_at=15), [source], target)
    assert not target.exists()
    [part] = (tmp_path / "out.mp4.parts").rglob("*.mp4")
    assert numbers(frames_of(part)) == list(range(8))
    network = Doubled()
    restore_files(network, [source], target)
    assert network.calls == 12  # not those of the first part
    assert_identical(frames_of(target), frames_of(tmp_path / "whole.mp4"))
    assert not (tmp_path / "out.mp4.parts").exists()


class VideoJob:
    """A job that is set up first, and runs later."""

    def __init__(self, network, source, target, *, made_by, scale):
        self.network = network
        self.plan = plan_output(source, target, scale=scale)
        self.segments = Segments(self.plan, ResultFolder(target.parent, JobHash(made_by)))

    def run(self):
        job = RestoreJob.of(self.network)
        size = self.plan.height, self.plan.width
        restore_segments(Chain(job.networks, job.settings), self.plan.source, self.segments, size)


def test_a_slower_process_does_not_restart_the_work_of_another(tmp_path):
    source = VideoSource(write_video(tmp_path / "in.mp4", counting(9)))
    first, second = (VideoJob(Doubled(), source, tmp_path / "out.mp4", made_by="same", scale=2) for _ in range(2))
    first.run()
    second.run()
    assert (first.network.calls, second.network.calls) == (9, 0)
    assert not (tmp_path / "out.mp4.parts").exists()


def test_other_weights_restart_the_job(tmp_path, caplog):
    source, network = write_video(tmp_path / "in.mp4", counting(20)), Doubled()
    with pytest.raises(KeyboardInterrupt):
        restore_files(Doubled(breaks_at=15), [source], tmp_path / "out.mp4")
    with torch.no_grad():
        network.weight.mul_(0.5)
    caplog.set_level("INFO", logger="vsr")
    restore_files(network, [source], tmp_path / "out.mp4")
    assert network.calls == 20
    assert "have changed" in caplog.text


def test_restored_files_are_kept_and_foreign_files_are_not_replaced(tmp_path):
    source, network = write_video(tmp_path / "in.mp4", counting(9)), Doubled()
    for _ in range(2):
        restore_files(network, [source], tmp_path / "out.mp4")
    assert network.calls == 9
    mine = write_video(tmp_path / "mine.mp4", counting(3))
    with pytest.raises(ValueError, match=r"mine\.mp4.*--overwrite"):
        restore_files(network, [source], mine)
    restore_files(network, [source], mine, overwrite=True)
    assert VideoSource(mine).frames == 9


def test_a_folder_of_videos_is_restored_below_another_one_though_one_is_damaged(tmp_path, caplog):
    (tmp_path / "in" / "more").mkdir(parents=True)
    write_video(tmp_path / "in" / "a.mkv", counting(3))
    write_video(tmp_path / "in" / "more" / "b.avi", counting(4), codec="mpeg4")
    (tmp_path / "in" / "broken.mp4").write_bytes(b"no video")
    outcome = restore_files(Doubled(), [tmp_path / "in"], tmp_path / "out")
    assert VideoSource(tmp_path / "out" / "a.mkv").frames == 3
    assert VideoSource(tmp_path / "out" / "more" / "b.avi.mp4").frames == 4
    assert list(outcome.failed) == [tmp_path / "in" / "broken.mp4"]
    assert "broken.mp4" in caplog.text


def test_pictures_are_photos_for_a_network_of_images_and_a_clip_for_one_of_videos(tmp_path):
    photos(tmp_path / "in", "2.png", "10.png")
    network = DoubledClip()
    restore_files(Doubled(), [tmp_path / "in"], tmp_path / "photos")
    restore_files(network, [tmp_path / "in" / "*.png"], tmp_path / "clip")
    restore_files(DoubledClip(), [tmp_path / "in"], tmp_path / "clip.mkv", fps=10, codec="ffv1", lossless=True)
    assert network.calls == 1
    for folder in ("photos", "clip"):
        assert [int(read_photo(tmp_path / folder / name).pixels.max()) for name in ("2.png", "10.png")] == [0, 10]
    video = VideoSource(tmp_path / "clip.mkv")
    assert (video.rate, [int(frame.max()) for frame in video.read()]) == (10, [0, 10])


def test_without_an_output_results_lie_beside_the_input(tmp_path):
    photos(tmp_path / "in", "a.png")
    source = write_video(tmp_path / "clip.mp4", counting(3))
    restore_files(Doubled(), [source])
    restore_files(Doubled(), [tmp_path / "in" / "a.png"])
    restore_files(Doubled(), [tmp_path / "in"])
    assert (tmp_path / "clip_restored.mp4").is_file()
    assert (tmp_path / "in" / "a_restored.png").is_file()
    assert (tmp_path / "in_restored" / "a.png").is_file()


def test_frames_of_a_video_are_written_as_pictures(tmp_path):
    source = write_video(tmp_path / "in.mp4", counting(3))
    restore_files(Doubled(), [source], tmp_path / "out" / "%03d.png", outscale=1)
    written = [read_photo(tmp_path / "out" / f"00{number}.png").pixels for number in (1, 2, 3)]
    assert numbers(written) == [0, 1, 2]
    assert written[0].shape == (48, 64, 3)
    with pytest.raises(ValueError, match=r"one\.png.*pattern"):
        restore_files(Doubled(), [source], tmp_path / "one.png")


def test_a_comparison_shows_input_and_result(tmp_path):
    source = write_video(tmp_path / "in.mp4", counting(9))
    restore_files(Doubled(), [source], tmp_path / "out.mp4", compare=True)
    assert "in.mp4, frame 9" in (tmp_path / "out_compared.html").read_text(encoding="utf-8")
    with av.open(str(tmp_path / "out_compared.mp4")) as film:
        assert film.streams.video[0].frames == 9
        assert film.streams.video[0].width == 2 * 128 + 2


def test_an_image_network_makes_a_video_of_a_folder_if_the_output_is_one(tmp_path):
    photos(tmp_path / "in", "2.png", "10.png")
    restore_files(Doubled(), [tmp_path / "in"], tmp_path / "out.mkv", lossless=True)
    assert [int(frame.max()) for frame in frames_of(tmp_path / "out.mkv")] == [0, 10]


@pytest.mark.parametrize(
    ("source", "target", "options", "message"),
    [("clip.mp4", "out.avi", {}, "ends in .mp4"), ("a.png", "out.mp4", {}, "got the name of a video"),
     ("a.png", "out.heic", {}, "ends in .png"), ("clip.mp4", "out.mp4", {"outscale": 0}, "outscale: .* above 0"),
     ("a.png", "out.jpg", {"quality": 300}, "quality: expected 1 to 100")],
)  # fmt: skip
def test_outputs_and_options_that_cannot_be_met_are_refused(tmp_path, source, target, options, message):
    photos(tmp_path, "a.png")
    write_video(tmp_path / "clip.mp4", counting(1))
    with pytest.raises(ValueError, match=message):
        restore_files(Doubled(), [tmp_path / source], tmp_path / target, **options)
    assert not (tmp_path / target).exists()


def test_a_picture_in_a_foreign_format_is_no_video(tmp_path):
    photos(tmp_path, "a.png")
    (tmp_path / "a.png").rename(tmp_path / "a.dng")
    assert not Inputs([tmp_path / "a.dng"]).has_videos()
    assert "raw photo" in restore_files(Doubled(), [tmp_path / "a.dng"]).failed[tmp_path / "a.dng"]


def test_nothing_to_restore_is_reported(tmp_path):
    (tmp_path / "empty").mkdir()
    with pytest.raises(FileNotFoundError, match="found none there"):
        restore_files(Doubled(), [tmp_path / "empty"])
    with pytest.raises(FileNotFoundError, match=r"missing\.mp4"):
        restore_files(Doubled(), [tmp_path / "missing.mp4"])


def test_vsr_restore_takes_files_and_names_of_weights(tmp_path):
    source = write_video(tmp_path / "in.mp4", counting(3))
    torch.save({"params": small().state_dict()}, tmp_path / "weights.pth")
    outcome = vsr.restore(
        str(tmp_path / "weights.pth"), source, tmp_path / "out.mp4", crf=30, self_ensemble=False, tile=40
    )
    assert outcome.finished == [(source, tmp_path / "out.mp4")]
    frames = vsr.restore(tmp_path / "weights.pth", np.zeros((2, 8, 8, 3), np.uint8))
    assert frames.shape == (2, 16, 16, 3)
    with pytest.raises(ValueError, match="output"):
        vsr.restore(Doubled(), frames, tmp_path / "out.mp4")


def small():
    return vsr.build_network({"type": "MSRResNet", "num_feat": 8, "num_block": 1, "upscale": 2})


def test_a_video_is_made_again_if_one_of_its_frames_has_changed(tmp_path):
    photos(tmp_path / "in", "1.png", "2.png")
    restore_files(Doubled(), [tmp_path / "in"], tmp_path / "out.mp4")
    write_photo(tmp_path / "new.png", Photo(np.full((12, 16, 3), 200, np.uint8)))
    (tmp_path / "in" / "2.png").write_bytes((tmp_path / "new.png").read_bytes())  # the folder keeps its date
    restore_files(Doubled(), [tmp_path / "in"], tmp_path / "out.mp4")
    assert frames_of(tmp_path / "out.mp4")[1].mean() == pytest.approx(200, abs=3)


def test_a_job_that_is_killed_right_after_joining_knows_its_video(tmp_path, monkeypatch):
    source, target, rename = write_video(tmp_path / "in.mp4", counting(9)), tmp_path / "out.mp4", os.replace

    def killed_after(old, new):
        rename(old, new)
        if new == target:
            raise KeyboardInterrupt

    with monkeypatch.context() as patch:
        patch.setattr(os, "replace", killed_after)
        with pytest.raises(KeyboardInterrupt):
            restore_files(Doubled(), [source], target)
    network = Doubled()
    assert (tmp_path / "out.mp4.parts").is_dir()
    assert restore_files(network, [source], target).finished == [(source, target)]
    assert network.calls == 0
    assert not (tmp_path / "out.mp4.parts").exists()


def test_a_finished_job_keeps_the_parts_of_a_later_one(tmp_path):
    source, target = write_video(tmp_path / "in.mp4", counting(9)), tmp_path / "out.mp4"
    restore_files(Doubled(), [source], target)
    os.utime(target, (time.time() - 5,) * 2)
    with (
        mock.patch("vsr.jobs.videos.video_files.join", side_effect=KeyboardInterrupt),
        pytest.raises(KeyboardInterrupt),
    ):
        restore_files(Doubled(), [source], target, crf=30, overwrite=True)
    parts, network = sorted(tmp_path.glob("out.mp4.parts/*/*.mp4")), Doubled()
    restore_files(network, [source], target)
    assert network.calls == 0
    assert sorted(tmp_path.glob("out.mp4.parts/*/*.mp4")) == parts != []


def test_frames_are_resized_and_rounded_on_the_device_of_the_network(tmp_path, monkeypatch):
    seen = []

    def packed_levels(frame, bits):
        seen.append((frame.device.type, *frame.shape))
        return torch.zeros(*frame.shape[1:], 3, dtype=torch.uint8)

    monkeypatch.setattr(chain, "packed_levels", packed_levels)
    source = VideoSource(write_video(tmp_path / "in.mp4", counting(2, 16, 16)))
    VideoJob(Doubled().to("meta"), source, tmp_path / "out.mp4", made_by="any", scale=3).run()
    assert seen == [("meta", 3, 48, 48)] * 2


@pytest.mark.cuda
@pytest.mark.skipif(not torch.cuda.is_available(), reason="needs a GPU")
def test_a_gpu_restores_the_frames_that_the_cpu_restores(tmp_path):
    source = write_video(tmp_path / "in.mp4", counting(10))
    for device in ("cpu", "cuda"):
        target = tmp_path / f"{device}.mkv"
        restore_files(DoubledClip(), [source], target, device=device, outscale=1.5, lossless=True)
    np.testing.assert_allclose(*(np.int16(frames_of(tmp_path / f"{name}.mkv")) for name in ("cpu", "cuda")), atol=1)
