"""Decide what a run will do before its first step: its length, its rates, its sizes and its batch. Read ``plan.py``."""
