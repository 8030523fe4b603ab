"""Option files of other projects, translated into vsr's vocabulary.

Read ``translation.py`` first. It has the only function that ``load.py`` calls. A file with only vsr's own keys skips
this package. ``vsr.config.own_language`` decides which files need translation, so list the keys of a new rule there.
"""
