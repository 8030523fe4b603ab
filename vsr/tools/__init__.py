"""The tools around the framework: prepare data, write a recipe, sweep, compare, publish, examine the installation.

Each file or folder serves one command, whose module in ``cli/`` is the place to start. The tools may import all of vsr
but ``cli``, and only ``cli`` imports them.
"""
