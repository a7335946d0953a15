"""Writes what a caller means, and warns of what it probably does not mean.

The ledger accepts a late value and a second sample for one time, and never forgets either. It
rejects a field of an object that is stored whole, and the name of an enum's value. This folder
reads only for such writes, so a stream of fresh values pays no round trip, and a writer needs no
right to read. It stands above ``sending``, which calls it through a protocol.

Read in this order: ``writer`` (the steps of one write), ``doubts``, ``times``, ``time_checks`` and
``labels`` (warnings before it), ``objects`` and ``enums`` (amendments after a rejection).
``alarms`` stands alone: it counts what a closing closes.
"""
