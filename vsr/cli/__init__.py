"""The command ``vsr``: one module for each subcommand.

Read ``main.py`` first, which finds them. The package may import all of vsr, and only ``__main__.py`` imports it.
"""
