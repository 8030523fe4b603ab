"""Restore photos and stereo pairs: ``files.py`` reads and writes many, and ``channels.py`` restores one in memory."""

from vsr.jobs.photos.channels import restore_photo
from vsr.jobs.photos.files import restore_photos

__all__ = ["restore_photo", "restore_photos"]
