"""Option files of other projects, translated into vsr's vocabulary."""
