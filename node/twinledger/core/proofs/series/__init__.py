"""Shared by building and checking a proof of a private series: ``docs/formats/segments.md``.

Read in this order: ``gaps`` (what an answer lacks), ``result`` (what a proof shows), ``scope`` (the
keys of a period), ``excerpts`` (one day's seal and segments). Then read ``series`` and
``false_seals`` in ``proofs.checking`` and ``proofs.building``.
"""
