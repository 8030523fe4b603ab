"""``python -m vsr``, also under torchrun: the command ``vsr``."""

from vsr.utils import working_folder

if __name__ == "__main__":
    working_folder.set_aside()

    from vsr.cli.main import start

    start()
