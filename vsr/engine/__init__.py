"""Run a training or a test.

Read ``train.py`` first, which has the loop, and then ``starting.py`` and ``test.py``. The package may import the
framework and its support, and nothing that lies on top: it knows of no sweep and no command.
"""
