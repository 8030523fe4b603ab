# Former name of pixpatch_pcd.yml, an untested combination of PCD and the memory pixpatch.
# Renamed: pixpatch_pcd.yml
# The two were never measured together, so no result supports the word in this file's name.
base: pixpatch_pcd.yml
name: EDVR_PixPatch_x4_REDS
