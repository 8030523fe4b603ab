"""One run on several machines.

``agreement.py`` checks that they all run the same. ``folders.py`` lets them work without a shared run folder.
"""
