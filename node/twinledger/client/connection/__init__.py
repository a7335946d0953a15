"""The client's connections to nodes, and how one request survives faulty ones.

Nothing here signs a transaction or verifies a proof, and no gRPC error leaves this folder's retry
loops.

Read in this order: ``nodes`` (endpoints and their order), ``read_tokens`` (authentication) with
``slow_keys``, ``failures`` (the errors), ``attempts`` (retries at node after node),
``all_members`` (asking all at once), ``shared_streams`` (concurrent submissions on one stream),
``shared_reads`` (concurrent reads in one call), ``read_stream`` (rapid lone reads on one stream),
``ledger_time``, and ``session`` (the state that one client's parts share).
"""
