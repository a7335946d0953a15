"""Raft as a pure state machine: values in, values out.

This package decides who leads and which entries are committed. It follows Ongaro's dissertation
(2014) and has the shape of etcd-io/raft: the core receives messages and ticks, and returns work for
its caller, the *driver*. It never does I/O, reads a clock, draws a random number or starts a
thread, and it never raises because of a peer's message.

Read in this order:

- values: types, errors, configuration, changes, quorum_proof, messages, ready
- interface: settings, raft
- state: quorum, log, progress, core
- transitions/, which change that state

docs/consensus.md describes the protocol as a whole.
"""

from typing import TYPE_CHECKING

from twinledger.consensus.changes import recovery_configuration
from twinledger.consensus.configuration import Configuration
from twinledger.consensus.errors import (
    BadConfiguration,
    ChangeInProgress,
    ConfigurationError,
    ConsensusError,
    InvariantViolation,
    LeaderNotReady,
    NodeRemoved,
    NotCaughtUp,
    NotLeader,
    ProposalsFull,
    ReadsFull,
    TransferInProgress,
    TransferRefused,
    VerdictPending,
    VerdictRefused,
    WarrantNotCommitted,
    invariant,
)
from twinledger.consensus.types import (
    Entry,
    EntryKind,
    HardState,
    Index,
    NodeId,
    ReadState,
    Role,
    Term,
    Verdict,
    entry_hash,
    make_entry,
)

if TYPE_CHECKING:
    from twinledger.consensus.log import LogReader
    from twinledger.consensus.messages import (
        Append,
        AppendAccepted,
        AppendRejected,
        Heartbeat,
        HeartbeatResponse,
        Message,
        PreVoteRequest,
        PreVoteResponse,
        ReadRequest,
        ReadResponse,
        Snapshot,
        SnapshotOffer,
        SnapshotStatus,
        StaleTerm,
        TimeoutNow,
        VoteRequest,
        VoteResponse,
    )
    from twinledger.consensus.progress import Progress, ProgressState
    from twinledger.consensus.quorum_proof import QuorumProof, Signatures, Statement, statement
    from twinledger.consensus.raft import Raft
    from twinledger.consensus.ready import Persist, Ready, SnapshotToInstall
    from twinledger.consensus.settings import Settings
else:

    def __getattr__(name: str) -> object:
        """Imports the protocol on first use: a client needs only the values above."""
        if name not in __all__:
            raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
        from twinledger.consensus import (  # noqa: PLC0415
            log,
            messages,
            progress,
            quorum_proof,
            raft,
            ready,
            settings,
        )

        for part in (log, messages, progress, quorum_proof, raft, ready, settings):
            globals().update({name: vars(part)[name] for name in __all__ if name in vars(part)})
        return globals()[name]


__all__ = [
    "Append",
    "AppendAccepted",
    "AppendRejected",
    "BadConfiguration",
    "ChangeInProgress",
    "Configuration",
    "ConfigurationError",
    "ConsensusError",
    "Entry",
    "EntryKind",
    "HardState",
    "Heartbeat",
    "HeartbeatResponse",
    "Index",
    "InvariantViolation",
    "LeaderNotReady",
    "LogReader",
    "Message",
    "NodeId",
    "NodeRemoved",
    "NotCaughtUp",
    "NotLeader",
    "Persist",
    "PreVoteRequest",
    "PreVoteResponse",
    "Progress",
    "ProgressState",
    "ProposalsFull",
    "QuorumProof",
    "Raft",
    "ReadRequest",
    "ReadResponse",
    "ReadState",
    "ReadsFull",
    "Ready",
    "Role",
    "Settings",
    "Signatures",
    "Snapshot",
    "SnapshotOffer",
    "SnapshotStatus",
    "SnapshotToInstall",
    "StaleTerm",
    "Statement",
    "Term",
    "TimeoutNow",
    "TransferInProgress",
    "TransferRefused",
    "Verdict",
    "VerdictPending",
    "VerdictRefused",
    "VoteRequest",
    "VoteResponse",
    "WarrantNotCommitted",
    "entry_hash",
    "invariant",
    "make_entry",
    "recovery_configuration",
    "statement",
]
