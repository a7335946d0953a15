"""Reads the values that users and devices give, and fits them to a model. It is pure.

Each kind of value has one reader. Where released ways of writing differ, the caller passes a named
dialect. ``docs/values.md`` lists them for users.

Read in this order: ``values`` with ``numbers``, ``numerals`` and ``digits`` (texts), ``fitting``
with ``units`` and ``positions`` (from a value to what its model stores), ``unit_names``,
``headers`` and ``temperatures`` (which unit a text states), ``times`` with ``dates``,
``durations`` and ``zones``, ``steps`` (a calendar's buckets), and ``findings`` (for the writer).
"""
