"""The story of a recall: a car maker, two suppliers and a garage.

Read ``story`` first. ``fleet`` is its input, and ``joining`` admits the second supplier.
"""
