"""Arrays with any bands and values: a whole clip in one file (``stacks.py``), and NumPy arrays (``in_memory.py``).

An array with one picture is restored as a photo, and a folder of such arrays as a folder of frames.
"""
