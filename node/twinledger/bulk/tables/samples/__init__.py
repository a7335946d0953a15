"""Turns a table with times into samples.

Read in this order: ``reader``, ``layout`` with ``sensors``, ``labels`` and ``qualities`` (what each
column is for), and ``series`` (types and units). Before them, ``reshaping`` with ``side_by_side``
gives each row one whole time, and ``other_times`` asks about the times that would be left out.
``totals`` asks about the rows that may sum up others.
"""
