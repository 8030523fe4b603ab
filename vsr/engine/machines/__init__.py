"""One run on several machines.

``agreement.py`` checks that all processes have the same options, code, data and weights. ``folders.py`` lets them work
without a shared run folder.
"""
