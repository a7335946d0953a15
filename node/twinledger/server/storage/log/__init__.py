"""The replicated log on disk, with the term and vote.

It is the only source of the chain, so it is synced before anything is acknowledged and never
repaired. It does not interpret the entries' payloads.

Read in this order: ``records`` (the layout), ``store`` (reading and writing), ``marker`` (detects a
lost end of the log) and ``check`` (the checks at start).
"""
