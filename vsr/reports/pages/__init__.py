"""The page of a test, and what all HTML pages share. Read ``report.py`` first."""
