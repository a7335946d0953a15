"""The readings of one series, typed or from a table: `ledger.readings`.

Read in this order: ``readings`` (the calls), ``recording`` (their steps), ``sample_files`` (reads a
table, also for `twinledger verify`), ``sample_types`` (by the model or the series) and
``comparison`` (with what is recorded). ``questions`` words what a table leaves open.
"""
