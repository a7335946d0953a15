"""Turns a table with times into samples.

Read in this order: ``reader``, ``layout`` with ``sensors``, ``labels`` and ``qualities`` (what each
column is for), and ``series`` (types and units).
"""
