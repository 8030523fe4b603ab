"""A job replaces only what it wrote itself from the same source, and reports only results that are there."""

import os
import shutil
from unittest import mock

import pytest
import torch
from doubling import Doubled, DoubledClip, frames_of, level_of, photo
from file_jobs import preview, restore_files
from videos import counting, numbers, write_video

import vsr
from vsr.cli.main import main
from vsr.jobs.videos import segments

KINDS = {  # input, output
    "photo": ("a.bmp", "out.bmp"),
    "video": ("a.mp4", "out.mp4"),
    "video to frames": ("a.mp4", "out/%d.bmp"),
    "frames": ("a", "out"),
    "frames to video": ("a", "out.mp4"),
}


@pytest.fixture(autouse=True)
def _short_segments(monkeypatch, tmp_path, caplog):
    monkeypatch.setattr(segments, "SEGMENT", 4)
    monkeypatch.chdir(tmp_path)
    caplog.set_level("INFO", logger="vsr")


def source(path, level):
    """Write a photo, a video or frames; all have one date, and pictures one size."""
    path.parent.mkdir(exist_ok=True)
    if path.suffix == ".mp4":
        files = [write_video(path, [frame // 2 + level for frame in counting(2)])]
    else:
        files = [photo(file, level) for file in ([path] if path.suffix else [path / "1.bmp", path / "2.bmp"])]
    for file in files:
        os.utime(file, (1000, 1000))
    return path


def result(output):
    """Return a file of an output."""
    return output.with_name("1.bmp") if "%" in output.name else output if output.suffix else output / "1.bmp"


def stop(network, *arguments, **options):
    with pytest.raises(KeyboardInterrupt):
        restore_files(network, *arguments, **options)


@pytest.fixture(params=KINDS)
def finished(request, tmp_path):
    """Return the input and the output of a finished job, and the content of one of its files."""
    given, output = KINDS[request.param]
    given, output = source(tmp_path / "rome" / given, 10), tmp_path / output
    restore_files(DoubledClip(), [given], output)
    return given, output, result(output).read_bytes()


def test_the_result_of_another_source_is_neither_replaced_nor_taken_for_this_one(finished, tmp_path):
    given, output, content = finished
    other = source(tmp_path / "oslo" / given.name, 90)
    with pytest.raises(ValueError, match=r"the result of .*rome.*--overwrite"):
        restore_files(DoubledClip(), [other], output)
    assert result(output).read_bytes() == content
    restore_files(DoubledClip(), [other], output, overwrite=True)
    assert result(output).read_bytes() != content


@pytest.mark.parametrize(("weight", "options"), [(0.5, {}), (1.0, {"outscale": 1})])
@pytest.mark.long_except("photo-*", "video-0.5-*", "frames-1.0-*")
def test_a_result_of_other_weights_or_options_is_replaced_only_with_overwrite(finished, weight, options):
    given, output, content = finished
    network = DoubledClip(weight=weight)
    with pytest.raises(ValueError, match=r"other weights or options.*--overwrite"):
        restore_files(network, [given], output, **options)
    assert result(output).read_bytes() == content
    restore_files(network, [given], output, overwrite=True, **options)
    assert result(output).read_bytes() != content


@pytest.mark.parametrize("output", ["out.mp4", "out.npy"])
@pytest.mark.long_except("out.npy")
def test_the_segments_of_other_weights_are_removed_only_with_overwrite(tmp_path, output):
    video = write_video(tmp_path / "in.mp4", counting(9))
    stop(Doubled(breaks_at=8), [video], output)
    [segment] = tmp_path.glob(f"{output}.parts/*/00000000{output[3:]}")
    for _ in range(2):
        restore_files(Doubled(weight=0.5), [video], output)
    assert segment.exists()
    restore_files(Doubled(weight=0.25), [video], output, overwrite=True)
    assert not (tmp_path / f"{output}.parts").exists()


def test_the_frames_of_a_stopped_job_are_kept_from_other_weights_and_continued(tmp_path):
    video = write_video(tmp_path / "in.mp4", counting(9))
    stop(Doubled(breaks_at=8), [video], "out/%d.png")
    with pytest.raises(ValueError, match="other weights"):
        restore_files(Doubled(weight=0.5), [video], "out/%d.png")
    restore_files(network := Doubled(), [video], "out/%d.png")
    assert network.calls == 5


def test_a_preview_of_other_weights_gets_a_number(tmp_path):
    video = write_video(tmp_path / "in.mp4", counting(2))
    pages = [preview({"mine": Doubled(weight=weight)}, [video]).name for weight in (1.0, 0.5, 1.0, 0.5)]
    assert pages == ["in_preview.html", "in_preview_2.html"] * 2
    assert preview({"mine": Doubled(weight=0.25)}, [video], overwrite=True).name == "in_preview.html"


def test_an_edit_that_keeps_size_and_date_is_noticed_in_sources_and_results(finished, caplog):
    given, output, content = finished
    restore_files(DoubledClip(), [source(given, 90)], output)
    assert "earlier content" in caplog.text
    file = result(output)
    status, retouched = file.stat(), file.read_bytes()[:-3] + b"new"
    assert retouched[:-3] != content[:-3]
    file.write_bytes(retouched)
    os.utime(file, ns=(status.st_atime_ns, status.st_mtime_ns))
    with pytest.raises(ValueError, match="it was changed"):
        restore_files(DoubledClip(weight=0.5), [given], output)
    assert file.read_bytes() == retouched


def test_copies_of_sources_and_results_are_recognised(finished, tmp_path):
    given, output, _ = finished
    shutil.copytree(given.parent, tmp_path / "copy", copy_function=shutil.copyfile)
    os.utime(result(output), (5, 5))
    network = DoubledClip()
    assert restore_files(network, [tmp_path / "copy" / given.name], output).finished
    assert network.calls == 0


def test_an_old_result_may_be_moved_during_the_job(tmp_path):
    video = write_video(tmp_path / "in.mp4", counting(9))
    restore_files(Doubled(weight=0.5), [video], "out.mp4")
    restore_files(Doubled(events={3: lambda: os.rename("out.mp4", "kept.mp4")}), [video], "out.mp4", overwrite=True)
    assert numbers(frames_of("out.mp4")) == list(range(9))


def test_a_file_that_appears_during_the_job_is_kept_and_so_are_the_restored_frames(tmp_path):
    video, mine = write_video(tmp_path / "in.mp4", counting(9)), tmp_path / "out.mp4"
    network = Doubled(events={3: lambda: mine.write_bytes(b"mine")})
    with pytest.raises(ValueError, match=r"did not write.*frames are kept"):
        restore_files(network, [video], mine)
    assert mine.rename("mine.mp4").read_bytes() == b"mine"
    restore_files(network, [video], mine)
    assert (network.calls, numbers(frames_of(mine))) == (9, list(range(9)))


def test_photos_that_appear_or_vanish_during_the_job_fail(tmp_path):
    files = [photo(tmp_path / "in" / f"{number}.png") for number in range(6)]
    events = {1: lambda: photo(tmp_path / "out" / "1.png", 7), 6: (tmp_path / "out" / "0.png").unlink}
    outcome = restore_files(Doubled(events=events), files, "out")
    assert (list(outcome.failed), len(outcome.finished)) == (files[:2], 4)
    assert level_of(tmp_path / "out" / "1.png") == 7


def test_frames_that_vanish_during_the_job_fail_it(tmp_path):
    video = write_video(tmp_path / "in.mp4", counting(9))
    with pytest.raises(ValueError, match="during the job"):
        restore_files(Doubled(events={9: (tmp_path / "out" / "1.png").unlink}), [video], "out/%d.png")


def test_a_damaged_segment_is_restored_again_and_a_failed_join_keeps_the_others(tmp_path):
    video, network = write_video(tmp_path / "in.mp4", counting(9)), Doubled()
    failing = mock.patch("vsr.jobs.videos.video_files.join", side_effect=ValueError("no"))
    with failing, pytest.raises(ValueError, match=r"frames are kept in out\.mp4\.parts"):
        restore_files(network, [video], "out.mp4")
    next(tmp_path.glob("out.mp4.parts/*/00000004.mp4")).write_bytes(b"damaged")
    restore_files(network, [video], "out.mp4")
    assert (network.calls, numbers(frames_of("out.mp4"))) == (9 + 4, list(range(9)))


@pytest.mark.slow
@pytest.mark.parametrize("output", ["out.mp4", "out/%d.png"])
def test_a_second_job_with_other_options_is_refused_while_the_first_runs(tmp_path, output):
    video = write_video(tmp_path / "in.mp4", counting(9))

    def second():
        with pytest.raises(ValueError, match="a running one"):
            restore_files(Doubled(), [video], output, outscale=1, overwrite=True)

    restore_files(network := Doubled(events={6: second}), [video], output)
    assert network.calls == 9


def test_a_job_keeps_the_segments_of_another_video_and_files_of_the_user(tmp_path):
    first, second = (write_video(tmp_path / f"{count}.mp4", counting(count)) for count in (9, 2))
    stop(Doubled(breaks_at=6), [first], "out.mp4")
    stop(Doubled(breaks_at=1), [first], "out.mp4", crf=30)  # by mistake
    mine = photo(tmp_path / "out.mp4.parts" / "mine" / "a.png")
    restore_files(Doubled(), [second], "out.mp4")
    os.rename("out.mp4", "second.mp4")
    restore_files(network := Doubled(), [first], "out.mp4")
    assert network.calls == 5
    assert list(mine.parent.parent.iterdir()) == [mine.parent]


def test_a_comparison_replaces_only_comparisons(tmp_path):
    video, mine = write_video(tmp_path / "in.mp4", counting(2)), tmp_path / "out_compared.mp4"
    mine.write_bytes(b"mine")
    for _ in range(2):
        restore_files(Doubled(), [video], "out.mp4", compare=True)
    assert mine.read_bytes() == b"mine"
    assert {path.name for path in tmp_path.glob("out_*")} == {mine.name, "out_compared_2.mp4", "out_compared_2.html"}


@pytest.mark.parametrize("given", ["in", "in/*", "in/**/*.*"])
@pytest.mark.long_except("in", "in/[*]")
def test_results_among_the_inputs_are_not_restored_again(tmp_path, given):
    photo(tmp_path / "in" / "a.png")
    write_video(tmp_path / "in" / "b.mp4", counting(6))
    stop(Doubled(breaks_at=6), ["in/b.mp4"])  # leaves segments in the folder
    for _ in range(2):
        outcome = restore_files(Doubled(), [given], "in/restored")
        assert [result.as_posix() for _, result in outcome.finished] == ["in/restored/a.png", "in/restored/b.mp4"]


def test_inputs_in_the_output_folder_are_restored_but_never_replaced_by_another(tmp_path):
    files = [photo(tmp_path / name, level) for name, level in (("a.png", 1), ("out/b.png", 2), ("out/a.png", 3))]
    assert len(restore_files(Doubled(), files[:2], "out", overwrite=True).finished) == 2
    photo(tmp_path / "x" / "x" / "a.png")
    with pytest.raises(ValueError, match="got an input file") as raised:
        restore_files(Doubled(), [photo(tmp_path / "x" / "a.png").parent], tmp_path, overwrite=True)
    assert "--overwrite" not in str(raised.value)


@pytest.mark.posix
def test_a_link_is_followed_as_the_output_and_kept_within_it(tmp_path):
    given, link = photo(tmp_path / "a.png", 5), tmp_path / "out" / "a.png"
    link.parent.mkdir()
    link.symlink_to(tmp_path / "disk.png")
    with pytest.raises(ValueError, match="got a link"):
        restore_files(Doubled(), [given], "out")
    restore_files(Doubled(), [given], link)
    assert (link.is_symlink(), level_of(tmp_path / "disk.png")) == (True, 5)


def test_two_matches_of_a_pattern_get_no_advice_that_destroys_one(tmp_path, capsys):
    network = vsr.build_network({"type": "MSRResNet", "num_feat": 8, "num_block": 1, "upscale": 2})
    torch.save({"params": network.state_dict()}, "w.pth")
    command = ["restore", *(photo(tmp_path / name).name for name in ("a.jpg", "b.jpg")), "-w", "w.pth"]
    assert main([*command, "--crf", "2"]) == 1
    text = capsys.readouterr().err
    assert ("--output" in text, "--overwrite" in text) == (True, False)
    assert "--crf is ignored: it is for results that are videos" in text
    assert main([*command, "--output", "out"]) == main([*command, "--overwrite"]) == 0
    assert main([*command, "--outscale", "1"]) == 1  # now the second file is a result of the first
    assert "--overwrite" in capsys.readouterr().err
