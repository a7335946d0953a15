"""Disk access for all stores: LevelDB, small durable files, free space, and their errors.

Nothing here knows what the bytes mean, or retries a failed write.

Read in this order: ``failure`` (the errors), ``database`` (LevelDB), ``write_ahead`` (the syncs
that LevelDB leaves out), ``durable_file``, ``two_slots`` (a file that survives a torn write),
``journal``, ``segment`` and ``segment_index`` (short-lived records in plain files) and ``room``
(free space and the reserve).
"""
