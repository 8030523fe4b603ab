"""Run code that was written for BasicSR: see docs/coming-from-basicsr.md.

Read ``forks.py`` first. ``basicsr.py`` has the names that such code imports. The package may import ``models`` and
lower layers. The registry loads it by name, so no other package has to import it.
"""
