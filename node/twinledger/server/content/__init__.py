"""Private values and files, whose bytes only their holders have. The ledger has a commitment.

``replication`` does the background work. This folder has what is particular to values and files.

Read in this order:

    transfers: builds the parts; the services call it.
    authorization: who may stage, read and fetch a version.
    staging: takes a version from its author.
    held: reads the stored versions.
    policy: tells the replicator what to fetch, erase and confirm.
    fetching: copies a version from another holder, chunk by chunk.
    store_diff, erasing: compare the store with the state, and destroy what must go.
"""
