"""Find the shots of videos that are fit for training: `vsr data scan`."""
