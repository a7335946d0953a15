"""The handlers of the RPCs of clients, operators and peers.

A handler checks its request, asks the responsible part of the node, and answers. It never
authenticates or bounds a call itself: `calls` does that, as the handler's `@rpc` line declares.
Errors are raised as LedgerError.

Read in this order: `ledger_service` with `outcomes` (submitting), `simulating`, `path_checks`
and `proving`; `twin_service` with `updates`;
`content_service`, `mirror_service`, `consortium_service`, `operator_service` and `health_service`;
`approvals`; `peer_service` with `peer_proofs`; `holder_service`. `rendering` turns records into
messages.
"""
