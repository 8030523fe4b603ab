"""Bridges for the names of earlier versions.

``modules`` and ``names`` list what has moved, and ``finder`` makes ``import`` follow these lists. ``functions`` and
``jobs`` hold functions that vsr itself no longer calls; they are imported only when a program asks for one.
``chunk_methods`` runs networks that users wrote for earlier versions. ``code_digests`` and ``first_frame`` judge
edits of the code in runs from before 0.2.0. ``stored_definitions`` keeps the digests of stored results, and
``released_networks`` those of restored videos.

One bridge lies elsewhere: ``vsr.archs.recurrent_compat`` is a base class of networks.
"""
