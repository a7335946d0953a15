"""Private series, as the segments that their holders store. See ``docs/formats/segments.md``.

``replication`` does the background work. This folder has what is particular to segments.

Read in this order:

    keeping: builds the parts; the services call it.
    staging: takes a segment from its author, or from the holder that offers it.
    policy: tells the replicator what to fetch, erase and confirm.
    repairing, reviewing: compare a day with the state, fetch what it lacks, and drop the rest.
    exchange: moves files and entries between holders.
    copies: stores, erases and sends files, without the bindings that a member has lost (`losses`).
    held, entries: the stored files, and the list of each day's segments.
    serving, mirrors: the calls of the member's mirrors, and how far each mirror has erased.
    lone_clock: the time by which days expire on a ledger with one node.
    reading: answers readers, with proofs.
"""
