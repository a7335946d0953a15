"""A node's status, as clients read it and as metrics show it."""

from collections.abc import Iterable, Mapping
from dataclasses import field
from enum import StrEnum
from typing import Final

from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.untrusted import from_node
from twinledger.core.ledger.wire import optional
from twinledger.v1 import operator_service_pb2

_WARNING_LENGTH_MAX: Final = 2_000


class NodeRole(StrEnum):
    """A node's role in Raft."""

    UNKNOWN = "unknown"
    FOLLOWER = "follower"
    PRE_CANDIDATE = "pre-candidate"
    CANDIDATE = "candidate"
    LEADER = "leader"
    LEARNER = "learner"


_ROLES: Final = {
    operator_service_pb2.NODE_ROLE_FOLLOWER: NodeRole.FOLLOWER,
    operator_service_pb2.NODE_ROLE_PRE_CANDIDATE: NodeRole.PRE_CANDIDATE,
    operator_service_pb2.NODE_ROLE_CANDIDATE: NodeRole.CANDIDATE,
    operator_service_pb2.NODE_ROLE_LEADER: NodeRole.LEADER,
    operator_service_pb2.NODE_ROLE_LEARNER: NodeRole.LEARNER,
}


@frozen
class PeerStatus:
    """A node's view of one peer; the fields are those of operator_service.proto.

    Attributes:
        clock_ahead_us: How far the peer's clock is ahead; None while unknown.
        round_trip_us: The round-trip time to the peer; None while unknown.
        reaches_node: Whether the peer's messages reach the node; None if it does not say.
    """

    node_id: str
    address: str
    connected: bool
    match_height: int
    clock_ahead_us: int | None = None
    round_trip_us: int | None = None
    reaches_node: bool | None = None

    @classmethod
    def from_message(cls, message: operator_service_pb2.PeerStatus) -> "PeerStatus":
        """Converts the protobuf message."""
        return cls(
            message.node_id,
            message.address,
            message.connected,
            message.match_height,
            optional(message, "clock_ahead_us"),
            optional(message, "round_trip_us"),
            optional(message, "reaches_node"),
        )


@frozen
class HeldSeries:
    """The private series that a node holds.

    Attributes:
        collections: The number of their collections.
        stored_bytes: The size of their segments and seals.
        missing_files: The files that it should have, and could not fetch.
        overdue_days: The days whose segments a seal should have replaced by now.
        unconfirmed_erasures: The collections in which it or a mirror has an erasure left to do.
    """

    collections: int = 0
    stored_bytes: int = 0
    missing_files: int = 0
    overdue_days: int = 0
    unconfirmed_erasures: int = 0

    @classmethod
    def from_message(cls, message: operator_service_pb2.HeldSeries) -> "HeldSeries | None":
        """Converts the protobuf message; None if it is empty."""
        counts = {descriptor.name: value for descriptor, value in message.ListFields()}
        return cls(**counts) if counts else None


@frozen
class Growth:
    """How fast the data of a node or a mirror grows. What is not known yet is None.

    Attributes:
        stored_bytes: Its size at the newest reading.
        bytes_per_day: Its growth over the last day, apart from a single drop.
        measured_s: The seconds over which that was measured.
        days_until_full: The days until its disk is full; also None if nothing grows.
        writers: The identities that wrote most, each with its estimated share from 0 to 1. Only
            admins and auditors get them.
    """

    stored_bytes: int | None = None
    bytes_per_day: int | None = None
    measured_s: int = 0
    days_until_full: float | None = None
    writers: Mapping[str, float] = field(default_factory=dict)

    @classmethod
    def from_message(cls, message: operator_service_pb2.Growth) -> "Growth":
        """Converts the protobuf message."""
        return cls(
            optional(message, "stored_bytes"),
            optional(message, "bytes_per_day"),
            message.measured_s,
            optional(message, "days_until_full"),
            {
                from_node(writer.identity, _WARNING_LENGTH_MAX): writer.share
                for writer in message.writers
            },
        )


@frozen
class DefaultAllowance:
    """The allowance that a node applies to a member for which the members have voted none.

    Attributes:
        daily_bytes: The bytes that each member may add in a day of UTC.
        used_bytes: What each member has used today, as far as the node has counted since it
            started. Only admins and auditors get it.
    """

    daily_bytes: int
    used_bytes: Mapping[str, int] = field(default_factory=dict)

    @classmethod
    def from_message(
        cls, message: operator_service_pb2.DefaultAllowance
    ) -> "DefaultAllowance | None":
        """Converts the protobuf message; None if it is empty."""
        used = {from_node(use.member, _WARNING_LENGTH_MAX): use.used_bytes for use in message.uses}
        return cls(message.daily_bytes, used) if message.daily_bytes else None


@frozen
class NodeStatus:
    """A node's status; the fields are those of operator_service.proto, times in microseconds.

    Attributes:
        certified_height: The height of its newest certificate; None if it has none.
        certified_at_s: The time of the oldest cosignature on it, in seconds since 1970.
        signed_height: The height of the newest head that it signed; None if it signed none.
        evidence_count: The number of witnesses against which it has evidence.
        certificate_days_left: For each node, the days until its newest transport certificate
            expires; 0 or less if it has expired.
        shut_out: The members that its operator shut out.
        clock_ahead_us: How far its machine's clock is ahead of those of most nodes.
        ready: Whether clients should be sent to it; None if it does not say.
        backed_up_at_us: When it last sent its chain to a backup; 0 if never, None if it does not
            say.
        proposal_expires_at_us: When the next open proposal expires; None if none is open.
        protocol_versions: The protocol versions that it executes.
        protocol: The protocol version of the next block; None if it does not say.
        pending_protocol: A newer version that is agreed on, but has not begun.
        pending_protocol_height: The first block of that version.
        growth: How fast its data grows; None if it does not say.
        private_series: The private series that it holds; None if there are none.
        default_allowance: Its own daily allowance for each member; None if it has none.
        content_backed_up_at_us: When its private values, files and series were last backed up; 0 if
            never, None if it holds none or does not say.
    """

    node_id: str
    member: str
    chain_id: bytes
    role: NodeRole
    term: int
    leader_id: str | None
    height: int
    committed_height: int
    applied_height: int
    head: bytes
    block_time_us: int
    pool_transactions: int
    pool_bytes: int
    pool_capacity: int
    peers: tuple[PeerStatus, ...]
    disk_free_bytes: int
    uptime_us: int
    version: str
    warnings: tuple[str, ...]
    certified_height: int | None = None
    certified_at_s: int = 0
    signed_height: int | None = None
    evidence_count: int = 0
    certificate_days_left: Mapping[str, int] = field(default_factory=dict)
    shut_out: tuple[str, ...] = ()
    clock_ahead_us: int = 0
    ready: bool | None = None
    backed_up_at_us: int | None = None
    proposal_expires_at_us: int | None = None
    protocol_versions: tuple[int, ...] = ()
    protocol: int | None = None
    pending_protocol: int | None = None
    pending_protocol_height: int | None = None
    growth: Growth | None = None
    private_series: HeldSeries | None = None
    default_allowance: DefaultAllowance | None = None
    content_backed_up_at_us: int | None = None

    @classmethod
    def from_message(cls, message: operator_service_pb2.GetStatusResponse) -> "NodeStatus":
        """Converts the protobuf message."""
        return cls(
            node_id=message.node_id,
            member=message.member,
            chain_id=message.chain_id,
            role=_ROLES.get(message.role, NodeRole.UNKNOWN),
            term=message.term,
            leader_id=message.leader_id or None,
            height=message.height,
            committed_height=message.committed_height,
            applied_height=message.applied_height,
            head=message.head,
            block_time_us=message.block_time_us,
            pool_transactions=message.pool_transactions,
            pool_bytes=message.pool_bytes,
            pool_capacity=message.pool_capacity,
            peers=tuple(PeerStatus.from_message(peer) for peer in message.peers),
            disk_free_bytes=message.disk_free_bytes,
            uptime_us=message.uptime_us,
            version=message.version,
            warnings=warnings_of(message.warnings),
            certified_height=optional(message, "certified_height"),
            certified_at_s=message.certified_at_s,
            signed_height=optional(message, "signed_height"),
            evidence_count=message.evidence_count,
            certificate_days_left={
                certificate.node_id: certificate.days_left for certificate in message.certificates
            },
            shut_out=tuple(message.shut_out),
            clock_ahead_us=message.clock_ahead_us,
            ready=optional(message, "ready"),
            backed_up_at_us=optional(message, "backed_up_at_us"),
            proposal_expires_at_us=optional(message, "proposal_expires_at_us"),
            protocol_versions=tuple(message.protocol_versions),
            protocol=optional(message, "protocol"),
            pending_protocol=optional(message, "pending_protocol"),
            pending_protocol_height=optional(message, "pending_protocol_height"),
            private_series=HeldSeries.from_message(message.private_series),
            growth=Growth.from_message(message.growth) if message.HasField("growth") else None,
            default_allowance=DefaultAllowance.from_message(message.default_allowance),
            content_backed_up_at_us=optional(message, "content_backed_up_at_us"),
        )


def warnings_of(texts: Iterable[str]) -> tuple[str, ...]:
    """Returns a node's warnings, each safe to print."""
    return tuple(from_node(text, _WARNING_LENGTH_MAX) for text in texts)
