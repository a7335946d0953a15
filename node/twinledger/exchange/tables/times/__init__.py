"""Gives each row of a table of samples its time.

Read in this order: ``time_columns`` (where the times are), ``reader``, ``time_parts`` with
``time_numbers``, ``date_order`` and ``midnights`` (what the cells mean), ``local_clocks`` with
``stated_zones`` and ``zones`` (the zone), ``elapsed`` (tables without dates), and ``intervals``
with ``interval_headers`` (a day in each row).
"""
