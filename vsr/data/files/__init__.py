"""Find and read the files of data sets. Read index.py first: it lists each image's key, GT, LQ and storage.

- Building the index: clips.py, image_pairs.py and stereo_pairs.py. They report bad data through problems.py.
- Finding files: roots.py and folders.py. names.py matches GT with LQ, and name_lists.py reads meta_info_file.
- Reading: pairs.py reads GT and LQ from storage.py, which hides folders, LMDBs (lmdb_*.py) and videos (video_*.py).
  tile_copies.py makes crops of PNG files fast.
- Further entries of a sample: flow.py, disparity.py and extra_entries.py.
"""
