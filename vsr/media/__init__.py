"""Read and write images and videos. Videos use PyAV (ffmpeg): reader.py for training data, source.py for inputs to
restore, encoding/ for results. images.py reads training images, photo_files.py photos with their metadata."""
