"""Reads the values that users and devices give, and fits them to a model. It is pure.

``docs/values.md`` tells users what each way of writing accepts. Start with ``fitting``, which turns
a value into what its model stores. The other modules each read one kind of thing:

* Values: ``values`` (untyped text), ``numerals`` (numbers as people write them), ``digits`` (texts
  that may be a number or a code), ``cells`` (of a table) and ``positions`` (on the globe).
* Units: ``units`` (conversions), ``unit_names`` with ``dtdl_units`` (their spellings and their
  sizes), ``headers`` (the unit in a column's title) and ``temperatures`` (a temperature or a
  difference of two).
* Time: ``times`` (ISO 8601), ``dates`` (local spellings), ``durations``, ``zones`` and ``steps``
  (the buckets of a calendar).
* ``findings`` has the warnings that a writer gets.
"""
