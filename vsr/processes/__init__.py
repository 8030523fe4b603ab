"""Work in several processes: ranks, their rendezvous, their logs, and sharing a job among them."""
