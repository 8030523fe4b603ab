from vsr.models import VideoModel
from vsr.registry import MODELS


@MODELS.register
class TruncatedModel(VideoModel):
    """Trains a recurrent network on long clips, with gradients through a few frames at a time."""

    option_sections = ("truncation",)

    def piece_frames(self, step):
        return self.options.extra["truncation"]["frames"]
