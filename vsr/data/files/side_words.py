"""The words by which folders, files and columns are named after GT or LQ."""

GT_WORDS = ("gt", "gts", "hr", "hq", "sharp", "clean", "target", "targets", "groundtruth", "truth")
LQ_WORDS = (
    "lq",
    "lr",
    "blur",
    "blurred",
    "blurry",
    "noisy",
    "input",
    "inputs",
    "degraded",
    "lowres",
    "bicubic",
    "lrbic",
)
# These are too common to mean anything beside other words of a name: low_tide.
GT_WORDS_ALONE = ("high", "highres", "original", "reference", "label", "labels", "clear", "norain")
LQ_WORDS_ALONE = ("low", "noise", "compressed", "rainy", "hazy", "bi", "bd")
