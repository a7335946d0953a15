"""Reads tables: CSV, spreadsheets and Parquet, as people and programs save them.

A table is read in blocks, a column at a time. Plain numbers and ISO times need one pass. Whatever
only the whole file can decide, such as day or month first, makes a reader scan it once more.

Read in this order: ``mapping`` (the options), ``reading`` (the entry points), ``table`` (what all
formats become), ``delimited`` with ``encodings``, ``sheets`` with ``number_formats``, and
``parquet`` (the formats), ``header`` (where the data begins), ``layout`` (what each column is for),
``samples``, ``registers`` and ``exported`` (the records), ``times`` with ``zones`` and
``midnights``, and ``values`` with ``cells``.
"""
