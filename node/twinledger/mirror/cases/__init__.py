"""Evidence for a case: chooses what one file shows of a twin, and builds it from the archive.

Read in this order: ``request`` (the question and its answer), ``assembling`` (what comes first when
room is short), ``draft`` (the growing claim and its size), ``readable`` (the tables, as far as
the asker may read them), ``scope`` (values and heights), and then the kinds of content:
``states``, ``totals``, ``private_series``, ``events`` and ``related``.

Evidence for an alarm is never cut. ``dispute`` chooses its clause and its period, and
``excursions`` builds its claim.
"""
