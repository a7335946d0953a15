"""Gathers all questions about a table, so that one further run settles them.

Read in this order: ``inquiries``, ``foresight`` (what would stop the next run) with ``remedies``,
``siblings`` (the other tables of a package), ``sensor_names`` (the other files), ``untimed``, and
``first_rows``.
"""
