"""Files in, files out: what ``vsr restore`` does with videos, folders of frames, photos and stereo pairs."""
