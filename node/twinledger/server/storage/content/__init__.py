"""The private values, files and segments that this node holds, encrypted, in plain files.

Each item has a random key of its own, in a separate folder. Destroying the key makes every copy of
the item's bytes worthless, also those in snapshots of the disk. Neither folder is in the data
folder, and a backup has the keys only encrypted. No database is used, because LevelDB keeps what
was deleted.

Unlike the rest of ``storage``, this folder never stops the node. Content can be fetched again, so
every fault is a LedgerError about one item. It does not know the ledger's state: its caller decides
who may read an item, and when it is destroyed.

Read in this order:

    store: all values and files, and the statements of other holders.
    files, item: the names and labels on disk, and one item's header and chunks.
    segment_store, segment_files, entry_lists: all segments, one segment's copy, and a day's
        entries.
    room: quotas and free space.
    copying: copies both folders, for backups.
"""
