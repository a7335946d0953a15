"""Snapshots and backups of a running node. Their formats and files belong to ``storage``.

Read in this order: ``taking`` (takes snapshots and prunes old blocks), ``fetching`` (a node that is
far behind downloads and installs one), ``certifying`` (checks that a fetched snapshot is
certified), ``backup`` (streams the chain to an operator).
"""
