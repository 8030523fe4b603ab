"""The pages, figures and text of `vsr compare`, `vsr watch` and `vsr data align`. Read ``page.py`` first."""
