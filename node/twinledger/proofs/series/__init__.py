"""Checks proofs of private series; specified in ``docs/formats/segments.md``, "Proofs".

Read in this order: ``gaps`` (what an answer lacks), ``result`` (what a proof shows), ``scope`` (the
keys of a period), ``excerpts`` (one day's seal and segments), ``checking`` (the whole claim),
``false_seals``, ``wording``. The builder is ``proofs.building.series``.
"""
