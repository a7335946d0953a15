"""Turns a table with times into samples.

Read in this order: ``reader``, ``layout`` with ``sensors`` and ``qualities`` (what each column is
for), and ``series`` (types and units).
"""
