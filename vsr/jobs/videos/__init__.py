"""Read and write clips: video files, pipes and folders of frames.

Read ``segments.py`` first: it has the interface of all outputs. ``video_files.py`` and ``frame_files.py`` implement it.
``predicted_clip.py`` holds predicted frames as a clip, and ``mixing.py`` adapts published weights to real videos.
"""
