"""The connections to the other nodes: who they are, how they are dialled, and what may be sent.

This package decides nothing for consensus and never waits for a slow peer. The incoming side of the
streams is `services.peer_service`.

Read in this order: `node_records` (who may connect), `dialling` (addresses and certificates),
`former_addresses` (where a peer was before its record changed), `transport` (the outgoing streams
and calls), `outbox` (what waits to be sent), `coalescing` (messages that ride on later ones),
`consensus_wire` (the encoding), `bounds` (the limits of every field), `vote_signatures` (signing
and verifying votes).
"""
