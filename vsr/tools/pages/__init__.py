"""The pages and figures of `vsr compare`, `vsr watch` and `vsr data align`. Read ``page.py`` first."""
