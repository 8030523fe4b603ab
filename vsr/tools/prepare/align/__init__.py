"""Make true pairs from two editions of a film, or two sets of photos."""
