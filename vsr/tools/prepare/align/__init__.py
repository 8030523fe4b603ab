"""Make aligned pairs of LQ and GT from two editions of a film, or from two sets of photos: `vsr data align`.

Read job.py first. For each shot, clip.py finds the GT frames (matching.py) and fits them to LQ (registration.py).
"""
