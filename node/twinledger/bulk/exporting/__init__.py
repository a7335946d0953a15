"""Exports: reads the ledger at one certified height while others keep writing, and writes a file.

Twins are read first, because nodes keep the state of a height only for a short while. Samples and
histories follow, each cut off at its twin's version of that height. ``bulk/writers`` has the
formats.

Read in this order: ``exports`` (the call) and ``result``, ``snapshot`` (twins, models and rules at
the height), ``spool`` (where the twins wait), ``migrations``, ``sample_windows`` and ``histories``.
"""
