"""What a model class needs to validate and to test. ``vsr/engine/evaluation`` runs it on the sets.

inference_parts.py  restores frames, and passes them to the metrics: read it first
measures.py         builds and checks the metrics of val.metrics
weight_pictures.py  draws what a network with a memory reads
"""
