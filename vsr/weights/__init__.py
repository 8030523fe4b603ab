"""Read checkpoints of any origin (files, layouts, key_maps), detect their network, and load them."""
