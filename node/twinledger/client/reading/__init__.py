"""Reads from the ledger: proven under a certified head, or plain, trusting the node.

Nothing here signs or submits a transaction.

Read in this order: ``single_node`` (one question to one node), ``streams`` (streams that resume at
another node) and ``plain_reads``; ``light_client`` (the newest certified head) with ``head_file``
and ``truncated_head``; ``verified_reads`` (the default) with ``verified_streams``,
``verified_access`` and ``verified_models``; ``proven_records`` and ``proven_trace`` (from claims to
records); ``agreement`` (reads while certification lags); ``twin_lists`` (with subtypes or
properties); ``past`` (twins as they were); ``series/`` (samples and corrections, checked against
totals); ``twin_requests`` (the messages that both kinds of reads take); ``holders`` (the nodes that
have private data); ``identities``; and ``best_effort`` (reads for warnings).
"""
