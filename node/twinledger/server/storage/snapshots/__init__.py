"""Snapshots: whole states of the chain, from which a node catches up without the old blocks.

Nothing here uses the network, or trusts a snapshot's content before checking it against its head.

Read in this order: ``format`` (manifest and chunks), ``content`` (taking a snapshot), ``files``
(snapshots on disk), ``install`` (verifying one and building a chain from it), ``switch`` (replacing
the node's log and chain) and ``set_certificates`` (the certificates that travel with it).
``manifest_parts`` carries a manifest that is too large for one message.
"""
