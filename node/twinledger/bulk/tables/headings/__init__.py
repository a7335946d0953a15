"""Tells the data of a table from the titles, names, units and footers around it.

Read in this order: ``shapes`` (what a row looks like), ``heading`` (the rows above the data),
``header`` with ``header_rows`` and ``column_names`` (how they are found), ``titles`` (what they
state), ``body`` (the rows below), and ``parts`` (further headings).
"""
