"""Tables of results: one row for each run or variant, as text, Markdown, LaTeX or CSV."""
