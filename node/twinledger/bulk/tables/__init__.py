"""Reads tables: CSV, spreadsheets and Parquet, as people and programs save them.

A table is read in blocks, a column at a time. Plain numbers and ISO times need one pass. Whatever
only the whole file can decide, such as day or month first, makes a reader scan it once more. What
the file does not decide becomes a question.

Read in this order: ``mapping`` (the options), ``reading`` (the entry points), ``table`` (what all
formats become), ``text``, ``workbooks`` and ``parquet`` (the formats), ``members`` with
``relevance`` (packages), ``combining`` (several tables or sheets at once), ``source_checks``
with ``sensor_renames`` (all sources of an import),
``headings`` (where the data begins and ends), ``columns``, then
``samples``, ``registers`` with ``quantities``, and ``exported`` (the records), ``row_counts``,
``times`` with ``time_headers``, ``values`` with ``surveys``, and ``asking``.
"""
