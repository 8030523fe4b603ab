"""What people read of runs and tests: logs, tables, charts, pages and model cards."""
