"""Option files of other projects, translated into vsr's vocabulary.

Read ``translation.py`` first: it has the one call that ``load.py`` makes. A file in vsr's own language needs nothing of
this package. ``vsr.config.own_language`` decides which files need it: add the keys of a new rule there.
"""
