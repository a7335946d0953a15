"""The connections to the other nodes: who they are, how they are dialled, and what may be sent.

This folder decides nothing for consensus and never waits for a slow peer. The incoming side of the
streams is `services.peer_service`.

Read in this order:

    transport: the outgoing streams and calls.
    node_records: who may connect.
    dialling, former_addresses: a peer's certificates, and its present and earlier addresses.
    outbox: the messages that wait to be sent.
    coalescing: lets messages that are not urgent travel with later ones.
    consensus_wire: encodes the messages of consensus.
    bounds: the allowed range of every field that a peer sends.
    vote_signatures: signs and verifies votes.
"""
