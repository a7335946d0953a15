"""The readings of one series, typed or from a table: `ledger.readings`.

Read in this order:

* ``readings``: the calls, with their ``results``.
* ``sources`` reads a file into ``file_samples``, also for `twinledger verify`. A file that is more
  than plain CSV goes through ``from_tables``, and ``questions`` words what it leaves open.
* ``sample_types`` chooses how to read it, by the model or by what the series holds.
* ``comparison`` finds what is new, and ``recording`` checks and sends that.
"""
