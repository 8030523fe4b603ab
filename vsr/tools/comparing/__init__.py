"""Decide whether the results of several runs compare, for tables, pages and sweeps. Read ``comparable.py`` first."""
