"""HTML pages and figures that show results."""
