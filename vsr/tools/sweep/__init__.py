"""Train the variants and seeds of a sweep file."""
