"""Reads the values that users and devices give, and fits them to a model. It is pure.

Each kind of value has one reader. Where released ways of writing differ, the caller passes a named
dialect. ``docs/values.md`` lists them for users.

Read in this order: ``values`` with ``numbers`` (from a text to a value), ``fitting`` (from a value
to what its model stores) with ``units`` and ``positions``, ``times`` with ``dates``, ``durations``
and ``zones``, ``steps`` (the buckets of a calendar), and ``findings`` (what a writer should know).
"""
