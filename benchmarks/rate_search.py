"""Search a learning rate among the powers of a factor. ``scores`` holds the PSNR so far, by the exponent."""


def best_exponent(scores: dict[int, float]) -> int:
    return max(scores, key=lambda exponent: (scores[exponent], -exponent))  # if all have diverged, the lowest


def next_exponent(scores: dict[int, float]) -> int:
    """Return the next rate to try: beside those so far, on the side that is nearer to the best one."""
    if not scores:
        return 0
    best = best_exponent(scores)
    if max(scores) - best < best - min(scores):
        return max(scores) + 1
    return min(scores) - 1
