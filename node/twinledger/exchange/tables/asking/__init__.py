"""Gathers all questions about a table, so that one further run settles them.

Read in this order: ``inquiries``, ``foresight`` (what would stop the next run), ``siblings`` (the
other tables of a package), and ``first_rows``.
"""
