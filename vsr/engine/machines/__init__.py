"""One run on several machines: compare their copies of it, and do without a shared folder. Start at ``checks``."""
