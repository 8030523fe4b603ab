"""The names are those that the preparation scripts of BasicSR, EDVR, OpenMMLab and Real-ESRGAN write."""

from vsr.data.files.part_names import source_name


def test_all_parts_and_sizes_of_a_photo_have_its_name():
    parts = ["0001", "0001_s001", "0001_s1024", "0001T0", "0001T3_s012", "0001x4", "0001x2_s001", "0001_s001_s002"]
    assert {source_name(f"hr/{name}") for name in parts} == {"hr/0001"}
    assert source_name("train/000_s003/00000007") == source_name("train/000/00000007_s003") == "train/000/00000007"


def test_other_names_stay_as_they_are():
    names = ["take_s1", "show_s01e02", "T1", "x4/0001", "0001T4", "1920x1080", "0001_s001_b", "000001/hr0"]
    assert [source_name(name) for name in names] == names
