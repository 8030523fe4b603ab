"""Files in, files out: what ``vsr restore`` does with videos, folders of frames, photos and stereo pairs.

Read ``run.py`` first; ``chain.py`` passes the frames through the networks. The package may import the framework and its
support, and neither ``api`` nor ``tools``.
"""
