"""``SharedError``, apart from the code that needs PyTorch: the options raise it, too."""


class SharedError(ValueError):
    """An error that all processes raise alike, so that one report of it is enough."""
