"""Run a training or a test.

Read ``train.py`` first, which has the loop. ``starting.py`` has the set-up, ``ending.py`` the end, ``test.py`` a test.
``debugging.py`` has --debug, --overfit and --profile.
The package may import the framework and its support, and nothing that lies on top: it knows of no tool and no command.
"""
