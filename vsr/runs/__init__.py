"""What a run is: the names of its files, its status, and its record. Engine and reports build on it."""
