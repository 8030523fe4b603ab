"""Find the shots of videos that are fit for training: `vsr data scan`.

Read folder.py first. frames.py measures each frame, and cuts.py finds the cuts.
"""
