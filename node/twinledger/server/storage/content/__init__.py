"""The bytes of private properties and files that this node holds, encrypted, in plain files.

Each item has a random key of its own, in a folder apart. Destroying the key makes every copy of the
item's bytes worthless, also those in snapshots of the disk. Neither folder is in the data folder,
and a backup has the keys only encrypted (``copying``). No database is used, since LevelDB keeps
what was deleted.

Unlike the rest of ``storage``, this folder never stops the node: content can be fetched again, so
every fault is a LedgerError about one item. It does not know the ledger's state, and leaves to its
caller who may read an item and when it is destroyed.

Read in this order: ``files`` (names and labels), ``item`` (one item's header and chunks), ``room``
(quotas and free space), ``store`` (all items, and the holders' statements).
The segments of private series are beside them: ``segment_files``, ``segment_store`` and
``entry_lists``.
"""
