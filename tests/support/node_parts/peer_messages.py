"""An example of every message of consensus."""

from typing import Any

from twinledger import consensus

# Numbers and names stand here without their NewTypes, which the wire does not know either.
c: Any = consensus
GENESIS = bytes(range(32))
FIRST = c.make_entry(GENESIS, 8, 3, c.EntryKind.BLOCK, b"")
SECOND = c.make_entry(
    FIRST.hash, 9, 3, c.EntryKind.CONFIGURATION, c.Configuration(("a", "b")).encode()
)
ENDS = ("a", "b", 7)
CONSENTS = c.QuorumProof(7, "a", False, (("a", b"one"), ("b", b"another")))
VOTES = c.QuorumProof(7, "a", True, ())
ONE_APPEND = c.Append(*ENDS, 7, 2, GENESIS, (FIRST, SECOND), 6)


MESSAGES: list[Any] = [
    c.PreVoteRequest(*ENDS, 5, 4),
    c.PreVoteRequest(*ENDS, 5, 4, VOTES, b"order"),
    c.PreVoteResponse(*ENDS, True, b"signature"),
    c.PreVoteResponse(*ENDS, False),
    c.VoteRequest(*ENDS, 0, 0),
    c.VoteRequest(*ENDS, 5, 4, CONSENTS),
    c.VoteResponse(*ENDS, False),
    c.VoteResponse(*ENDS, True, b"signature"),
    ONE_APPEND,
    c.Append(*ENDS, 0, 0, GENESIS, (), 0),
    c.AppendAccepted(*ENDS, 0),
    c.AppendRejected(*ENDS, 4, 3, 2),
    c.Heartbeat(*ENDS, 0, 0),
    c.Heartbeat(*ENDS, 0, 0, VOTES),
    c.HeartbeatResponse(*ENDS, 12),
    c.StaleTerm(*ENDS, CONSENTS),
    c.TimeoutNow(*ENDS, b"order"),
    c.SnapshotOffer(*ENDS, c.Snapshot(9, 3, GENESIS, c.Configuration(("a",)), GENESIS)),
    c.SnapshotStatus(*ENDS, 9),
    c.ReadRequest(*ENDS, bytes(16)),
    c.ReadResponse(*ENDS, bytes(16), 0),
]
