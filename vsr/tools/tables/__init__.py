"""Tables of results, as Markdown, LaTeX or CSV: one row for each run or variant. Read ``table.py`` first."""
