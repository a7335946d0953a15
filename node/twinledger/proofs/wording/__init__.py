"""Says in plain sentences what a verified proof means, for a reader who knows no cryptography.

A sentence says only what the bundle proves. Names and values are chosen by whoever signs a
transaction, so they enter a sentence only through ``phrases``.

Read in this order: ``phrases`` (names, values and dates), ``operations`` (the words for each kind
of operation), ``leaves`` (those for each kind of a twin's leaves), ``summaries`` (the sentences for
each kind of claim), ``overviews`` (those in half a page), ``proposals`` (what a proposed change
means). A case has ``case``, ``entries`` (its timeline), ``links`` and ``disclosure``. ``units`` has
the symbols of units, and ``series`` the sentences on private series.
"""
