"""The functions that change a node's state, `core.Core`, on a message, a tick or a call.

Read in this order:

- elections: roles, stepping, election, latency, proof_checks
- replication: appending, replication, following, committing
- the rest: membership, reads, transfer, snapshots, heartbeats, validation
"""
