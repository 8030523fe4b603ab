"""Compare LQ with GT. Read report.py first: it chooses pairs, and reports what faults.py finds in each.

fitting.py fits the geometry and the colours of a pair, and bad_truth.py detects GT that is noisy or is the LQ itself.
"""
