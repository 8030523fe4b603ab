"""The file handling of ``vsr restore``, for videos, folders of frames, arrays, photos and stereo pairs.

Read ``run.py`` first: it leads from the command to the written files, and calls these modules in turn:

- ``job.py``, ``options.py``: the networks and the options of a job. ``job_hash.py`` recognises an earlier job.
- ``inputs.py``, ``names.py``: find the sources, and name their results. ``extra_inputs.py`` finds the files of --extra.
- ``clip_inputs.py``: open a clip. ``picture_files.py`` reads and encodes single pictures and arrays.
- ``chain.py``: pass the frames through the networks. ``feed.py`` holds a source's size, bands and extra inputs.
- ``clip_outputs.py``: open the output of a clip. **Add an output format here.**
- ``output_folder.py``: record each result, and protect all other files.
- ``videos/``, ``photos/``: the code for clips, and for single pictures.

The other modules:

- ``from_python.py``: ``vsr.restore``. ``command_weights.py``: the command's default weights, and --pooling.
- ``preview.py``, ``comparison.py``: --preview and --compare. ``forecast.py``: the time and disk that a job will take.
- ``predicting.py``: networks that predict the next frames.

The package may import the framework and its support packages, but not ``api`` or ``tools``.
"""
