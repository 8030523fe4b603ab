"""Find and read the files of data sets. Read index.py first: the rows of key, GT, LQ and storage that each set has.

clips.py, image_pairs.py and stereo_pairs.py build it, and pass their problems to problems.py. images.py has the storage
(folders and LMDBs), and pairs.py reads GT and LQ from it. Also copies for fast crops (tile_copies.py), videos
(video_*.py), flow and disparity maps, lists of names (name_lists.py) and rules for names.
"""
