"""Tells the data of a table from the titles, names, units and footers around it.

Read in this order: ``shapes`` (what a row looks like), ``header`` with ``header_rows`` and
``column_names`` (the rows above the data), ``body`` (the rows below), and ``parts`` (further
headings). ``titles`` reads what the titles state.
"""
