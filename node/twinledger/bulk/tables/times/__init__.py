"""Gives each row of a table of samples its time.

Read in this order: ``time_choice`` with ``time_columns``, ``time_pairs`` and ``own_times`` (where
the times are), ``reader``, ``time_parts`` with ``time_numbers``, ``date_order`` and ``midnights``
(what the cells mean), ``local_clocks`` with ``stated_zones`` and ``zones`` (the zone), and the
steps that reshape a table: ``elapsed`` with ``titles`` (tables without dates), ``day_sections`` (a
date once a day) and ``intervals`` with ``interval_headers`` (a day in each row).
"""
