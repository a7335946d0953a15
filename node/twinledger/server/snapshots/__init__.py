"""Snapshots and backups of a running node. Their formats and files belong to ``storage``.

Read in this order: ``taking`` (takes snapshots and prunes old blocks), ``archive`` (the mirror that
pruning waits for), ``fetching`` (a node that is far behind downloads and installs a snapshot),
``certifying`` (checks that a fetched snapshot is certified), ``backup`` (streams the chain to an
operator).
"""
