"""Keeps private bytes at the members that may hold them, and nowhere else.

The ledger says who may hold what. The replicator makes this node's disk agree: it fetches what is
missing, finds damage, destroys what was erased, and exchanges signed statements about erasures. It
serves two kinds of private data, each through a policy: values and files (``content/policy.py``)
and segments of private series (``segments/policy.py``). Blocks only say where to look; the state
says what is right. No fault here stops the node or delays consensus.

Read in this order:

    replicator: the background work, and what a policy must provide.
    statements: signs, requests and keeps the statements that confirm erasures.
    fetching: the order in which holders are asked, and in which missing items are tried.
    uploads, offering: receive an author's bytes, and copy them to other holders.
    holdings: the threads and limits that all work on private data shares.
    channels, retry_queue, alarms: calls to other holders, retries, and the operator's warnings.
"""
