"""Denoising from the video alone, beside conventional filters. ``__main__.py`` has the commands."""
