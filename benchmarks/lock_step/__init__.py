"""Train vsr's recipes and the authors' programs in lock-step. ``__main__.py`` has the commands."""
