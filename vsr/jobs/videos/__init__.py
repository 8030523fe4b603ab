"""Read and write clips: video files, pipes, folders of frames, and arrays that hold all frames.

Read ``segments.py`` first: it has ``Sink``, the interface of all outputs. ``video_files.py``, ``frame_files.py`` and
``stacks.py`` implement it. An array with only one picture is restored as a photo.

``predicted_clip.py`` holds predicted frames as a clip, and ``mixing.py`` adapts published weights to real videos.
"""
