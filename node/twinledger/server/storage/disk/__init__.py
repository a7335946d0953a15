"""Disk access for all stores: LevelDB, small durable files, free space, and their errors.

Nothing here knows what the bytes mean, or retries a failed write.

Read in this order:

    failure: the errors.
    database, write_ahead: LevelDB, and the syncs that LevelDB leaves out.
    durable_file: small files that are replaced whole.
    two_slots: a file that survives a torn write.
    journal, segment, segment_index: short-lived records in plain files.
    room: free space and the reserve.
"""
