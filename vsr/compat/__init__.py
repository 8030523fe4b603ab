"""Run code that was written for BasicSR: see docs/coming-from-basicsr.md.

Read ``forks.py`` first; ``basicsr.py`` has the names that such code imports. The package may import ``models`` and all
below it. The registry loads it by name, so that nothing has to import it.
"""
