"""Every method of both ports, a line each: who may call it, and how large a request it takes.

A method without a line keeps the node from starting: none can be open to all, or without a bound,
by being forgotten. The sizes hold whatever limits a consortium agrees on.
"""

from dataclasses import dataclass
from enum import Enum
from typing import Final

from google.protobuf.descriptor import MethodDescriptor

from twinledger.consortium.identities import IdentityRecord
from twinledger.ledger.errors import Code, LedgerError, invariant
from twinledger.ledger.limits import RANGES
from twinledger.ledger.roles import Role
from twinledger.node.ordering.proposer import FORWARD_BYTES
from twinledger.node.peers.consensus_wire import ENTRY_BYTES_MAX


class Audience(Enum):
    """Who may make a call. On the port of clients that is a registered identity, not revoked."""

    IDENTITIES = "every identity"
    JUDGED = "every identity, and the method itself decides what it is told"
    STAFF = "admins, operators and auditors"
    LEDGER_READERS = "admins and auditors"
    KEEPERS = "admins and operators of the member whose node it is"
    NODES = "nodes of the consortium, by their certificates"
    ANYBODY = "whoever connects"


@dataclass(frozen=True, slots=True)
class Method:
    """Who may call a method, and how large its requests may be."""

    audience: Audience
    request_bytes: int
    """The largest message that it takes."""
    submits: bool = False
    """Whether it answers once what became of transactions. They may be what takes rights from their
    sender, who is to learn of it."""


_FRAMES: Final = 64 << 10
"""Room for the fields of a request beside its transactions or blocks."""

FIELDS: Final = 16 << 10
"""Some names and numbers."""
LISTS: Final = 256 << 10
"""Up to 1,000 ids or keys."""
TRANSACTIONS: Final = RANGES["max_transaction_bytes"][1] + _FRAMES
"""One of the largest that a consortium may permit, or many. The SDK fills 1 MiB."""
FORWARDED: Final = FORWARD_BYTES + _FRAMES
ENTRIES: Final = ENTRY_BYTES_MAX + _FRAMES
"""One of the largest entries that there may be in a log, or many."""

METHODS: Final[dict[str, Method]] = {
    "LedgerService.Submit": Method(Audience.JUDGED, TRANSACTIONS, submits=True),
    "LedgerService.SubmitBatch": Method(Audience.JUDGED, TRANSACTIONS, submits=True),
    "LedgerService.SubmitStream": Method(Audience.JUDGED, TRANSACTIONS),
    "LedgerService.GetTransaction": Method(Audience.JUDGED, FIELDS),
    "LedgerService.GetBlock": Method(Audience.LEDGER_READERS, FIELDS),
    "LedgerService.StreamBlocks": Method(Audience.LEDGER_READERS, FIELDS),
    "LedgerService.Prove": Method(Audience.JUDGED, LISTS),
    "LedgerService.GetHead": Method(Audience.IDENTITIES, FIELDS),
    "LedgerService.GetReadHeight": Method(Audience.IDENTITIES, FIELDS),
    "LedgerService.ListEvidence": Method(Audience.IDENTITIES, FIELDS),
    "TwinService.GetTwin": Method(Audience.JUDGED, FIELDS),
    "TwinService.ListTwins": Method(Audience.JUDGED, FIELDS),
    "TwinService.GetHistory": Method(Audience.JUDGED, FIELDS),
    "TwinService.Trace": Method(Audience.JUDGED, LISTS),
    "TwinService.Watch": Method(Audience.JUDGED, LISTS),
    "TwinService.GetAccess": Method(Audience.JUDGED, FIELDS),
    "TwinService.ExplainAccess": Method(Audience.JUDGED, FIELDS),
    "ConsortiumService.GetConsortium": Method(Audience.IDENTITIES, FIELDS),
    "ConsortiumService.ListProposals": Method(Audience.IDENTITIES, FIELDS),
    "ConsortiumService.ListIdentities": Method(Audience.IDENTITIES, FIELDS),
    "OperatorService.GetStatus": Method(Audience.STAFF, FIELDS),
    "OperatorService.TransferLeadership": Method(Audience.KEEPERS, FIELDS),
    "OperatorService.Drain": Method(Audience.KEEPERS, FIELDS),
    "OperatorService.ShutOut": Method(Audience.KEEPERS, FIELDS),
    "OperatorService.Backup": Method(Audience.KEEPERS, FIELDS),
    "ServerReflection.ServerReflectionInfo": Method(Audience.IDENTITIES, FIELDS),
    "Health.Check": Method(Audience.ANYBODY, FIELDS),
    "Health.List": Method(Audience.ANYBODY, FIELDS),
    "Health.Watch": Method(Audience.ANYBODY, FIELDS),
    "PeerService.Exchange": Method(Audience.NODES, ENTRIES),
    "PeerService.ForwardTransactions": Method(Audience.NODES, FORWARDED),
    "PeerService.FetchSnapshot": Method(Audience.NODES, FIELDS),
    "PeerService.GetCertificates": Method(Audience.NODES, FIELDS),
    "PeerService.GetConsistency": Method(Audience.NODES, FIELDS),
    "PeerService.GetExecuted": Method(Audience.NODES, FIELDS),
    "PeerService.GetState": Method(Audience.NODES, LISTS),
}
"""By service and method."""

_ROLES: Final = {
    Audience.STAFF: frozenset({Role.ADMIN, Role.OPERATOR, Role.AUDITOR}),
    Audience.LEDGER_READERS: frozenset({Role.ADMIN, Role.AUDITOR}),
    Audience.KEEPERS: frozenset({Role.ADMIN, Role.OPERATOR}),
}


def method_of(method: MethodDescriptor) -> Method:
    """Return what holds for a method."""
    name = f"{method.containing_service.name}.{method.name}"
    invariant(name in METHODS, f"{name} is not in methods.py: say who may call it")
    return METHODS[name]


def require_audience(audience: Audience, caller: IdentityRecord, member: str) -> None:
    """Refuses, with ACCESS_DENIED, a caller that is not meant; `member` runs the node."""
    roles = _ROLES.get(audience)
    if roles is not None and caller.role not in roles:
        raise LedgerError(Code.ACCESS_DENIED, f"it is for {audience.value}")
    if audience is Audience.KEEPERS and caller.member != member:
        raise LedgerError(Code.ACCESS_DENIED, f"it is for {audience.value}")
