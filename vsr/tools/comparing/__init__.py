"""Decide whether several runs are comparable, for tables, pages and sweeps. Read ``comparable.py`` first."""
