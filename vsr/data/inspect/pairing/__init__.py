"""Compare LQ with GT: fit the geometry and colour between them, and report pairs that do not match."""
