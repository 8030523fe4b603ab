"""The checks of a run at its start and at its end. Read ``in_order.py`` first, which lists them."""
