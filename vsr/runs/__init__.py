"""What a run is: the names of its files, its records, its status and its identity. Engine and reports build on it."""
