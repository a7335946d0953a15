"""Snapshots and backups of a running node. Their formats and files belong to ``storage``.

Read in this order:

    taking: takes snapshots and prunes old blocks.
    archive: the mirror for which pruning waits.
    fetching: downloads and installs a snapshot when this node is far behind.
    certifying: checks that a fetched snapshot is certified.
    backup: streams the chain to an operator.
"""
