"""What a run is: its folder, its status, its record, and the weights that it stands for.

Read ``record.py`` first, and then ``differences.py``. The package may import ``weights`` and all below it.
"""
