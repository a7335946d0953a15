"""Decides what an identity may see of twins in one state, in a node and in a mirror alike."""

from collections.abc import Iterable
from dataclasses import dataclass, field

from twinledger.core.consortium.identities import IdentityRecord, find_identity
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.state import StateView
from twinledger.core.twins.access import KEEPERS, READ_ALL, Access
from twinledger.core.twins.access_rules import (
    RELATIONSHIPS,
    WHOLE_TWIN,
    Permission,
    Rule,
    SignOff,
    subjects_of,
)
from twinledger.core.twins.approvals import ApprovalRecord
from twinledger.core.twins.fleets import load_access
from twinledger.core.twins.operations.kind import TwinOperationKind
from twinledger.core.twins.operations.registry import KINDS, disclose
from twinledger.core.twins.reading import find_twin
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.state_keys import series_leaf_key
from twinledger.core.twins.state_kinds import (
    RELATIONSHIP,
    SERIES,
    Readers,
    StateKind,
    twin_leaf_kind,
)
from twinledger.v1 import twin_service_pb2 as pb
from twinledger.v1.operation_pb2 import Operation


@dataclass(frozen=True, slots=True)
class Visibility[State_co: StateView]:
    """The twins of one state, as one identity (the caller) may see them.

    Attributes:
        state: The state whose policies decide.
        reader: The caller's record.
        time_us: The time at which rules are evaluated. It should be the later of block time and
            the clock, so that a grant expires on time even while no block is made.
    """

    state: State_co
    reader: IdentityRecord
    time_us: int
    _access: dict[TwinId, Access | None] = field(default_factory=dict)

    @property
    def sees_all(self) -> bool:
        """Whether nothing is hidden from the caller."""
        return self.reader.role in READ_ALL

    def load(self, twin_id: TwinId) -> TwinRecord:
        """Returns a twin. Raises TWIN_NOT_FOUND for a hidden twin and a missing one alike."""
        twin = find_twin(self.state, twin_id)
        if twin is None or not self.shows(twin):
            raise LedgerError(Code.TWIN_NOT_FOUND, twin_id)
        return twin

    def shows(self, twin: TwinRecord) -> bool:
        """Returns whether the caller may read anything of a twin."""
        return self.sees_all or self.access(twin).shows(self.reader)

    def knows(self, twin_id: TwinId) -> bool:
        """Returns whether a twin exists and is visible to the caller."""
        access = self._find(twin_id)
        return access is not None and (self.sees_all or access.shows(self.reader))

    def access(self, twin: TwinRecord) -> Access:
        """Returns the rules of a twin."""
        return load_access(self.state, twin, self.time_us)

    def reads(self, twin_id: TwinId, path: str) -> bool:
        """Returns whether the caller may read a path of a twin."""
        return self.sees_all or self._may(twin_id, Permission.READ, path)

    def reads_all_of(self, twin_id: TwinId) -> bool:
        """Returns whether the caller may read every path that a twin has or could have."""
        access = self._find(twin_id)
        return access is not None and access.reads_all(self.reader)

    def reads_kind(self, kind: StateKind, twin_id: TwinId, leaf_key: str = WHOLE_TWIN) -> bool:
        """Returns whether the caller may read a record of a state kind.

        `twin_id` and `leaf_key` matter only if the kind's readers depend on a twin.
        """
        if self.sees_all:
            return True
        match kind.readers:
            case Readers.NOBODY_ELSE | Readers.APPROVAL_READERS:
                return False
            case Readers.EVERYONE:
                return True
            case Readers.TWIN_READERS:
                return self.knows(twin_id)
            case Readers.TWIN_ADMINISTRATORS:
                return self.knows(twin_id) and self.sees_rule(twin_id, WHOLE_TWIN, ())
            case Readers.PATH_READERS:
                return self.reads(twin_id, leaf_key.removeprefix(kind.outside_policy))

    def reads_leaf(self, twin_id: TwinId, leaf_key: bytes) -> bool:
        """Returns whether the caller may read a key of a twin's tree; BAD_REQUEST if of no kind."""
        kind = twin_leaf_kind(leaf_key, Code.BAD_REQUEST)
        return self.reads_kind(kind, twin_id, leaf_key.decode("ascii", "replace"))

    def relates(self, twin_id: TwinId, name: str, target_id: str) -> bool:
        """Returns whether the caller may read one relationship of a twin."""
        return self.reads_kind(RELATIONSHIP, twin_id, f"{RELATIONSHIPS}/{name}/{target_id}")

    def follows(self, source_id: str, name: str, target_id: str) -> bool:
        """Returns whether the caller may read a relationship and see both of its twins."""
        source = TwinId(source_id)
        return self.sees_all or (
            self.relates(source, name, target_id)
            and self.knows(source)
            and self.knows(TwinId(target_id))
        )

    def reads_series(self, twin_id: TwinId, series: str) -> bool:
        """Returns whether the caller may read one series of a twin."""
        return self.reads_kind(SERIES, twin_id, series_leaf_key(series))

    def update(self, update: pb.TwinUpdate) -> pb.TwinUpdate:
        """Returns an update as the caller may read it."""
        if self.sees_all:
            return update
        disclosed = disclose(update.operation, self)
        if disclosed == update.operation:
            return update
        redacted = pb.TwinUpdate(twin_id=update.twin_id, version=update.version, withheld=True)
        if disclosed is None:
            redacted.origin.block_time_us = update.origin.block_time_us
            redacted.origin.cursor.CopyFrom(update.origin.cursor)
            return redacted
        redacted.operation.CopyFrom(disclosed)
        redacted.operation_index = update.operation_index
        redacted.origin.CopyFrom(update.origin)
        return redacted

    def reads_approval(self, approval: ApprovalRecord) -> bool:
        """Returns whether the caller asked for or answered an approval, or may read all of it."""
        answers = [approval.asked, *(seat.answer for seat in approval.seats if seat.answer)]
        if self.sees_all or any(answer.identity == self.reader.identity for answer in answers):
            return True
        messages = approval.messages()
        # A twin that does not exist yet will belong to the asker's member.
        new = {
            message.create_twin.twin_id for message in messages if message.HasField("create_twin")
        }
        own = {twin_id for twin_id in new if find_twin(self.state, TwinId(twin_id)) is None}
        if approval.member != self.reader.member or self.reader.role not in KEEPERS:
            own.clear()
        return all(self._reads_operation(message, own) for message in messages)

    def shows_rules_of(self, twin: TwinRecord, approval: ApprovalRecord) -> bool:
        """Returns whether the caller sees a twin, or is asked about it by somebody who does.

        Being asked is not enough: anybody can ask a colleague about any twin.
        """
        if self.shows(twin):
            return True
        given = [seat.answer for seat in approval.seats if seat.answer and seat.answer.approves]
        signers = (
            find_identity(self.state, answer.identity) for answer in (approval.asked, *given)
        )
        is_asked = approval.seat_of(self.reader) is not None
        return is_asked and any(map(self.access(twin).shows, filter(None, signers)))

    def _reads_operation(self, message: Operation, own: set[str]) -> bool:
        field = message.WhichOneof("kind") or ""
        if not isinstance(KINDS.get(field), TwinOperationKind):
            return field in KINDS
        operation = getattr(message, field)
        twin_id = getattr(operation, "source_id", None) or operation.twin_id
        taker = message.transfer_twin.new_owner or message.hand_over.receiver
        is_party = self.reader.member in (taker, message.hand_over.giver)
        if twin_id in own or (is_party and self.reader.role in KEEPERS):
            return True
        return self.knows(twin_id) and disclose(message, self) == message

    def policy(self, twin: TwinRecord) -> tuple[tuple[Rule, ...], tuple[SignOff, ...], bool]:
        """Returns the rules and sign-offs that the caller may see, and whether there are others."""
        policy = self.access(twin).policy
        twin_id = twin.twin_id
        rules = tuple(
            rule for rule in policy.rules if self.sees_rule(twin_id, rule.path, [rule.subject.text])
        )
        sign_offs = tuple(
            sign_off
            for sign_off in policy.sign_offs
            if self.sees_rule(twin_id, sign_off.path, [party.text for party in sign_off.parties])
        )
        return rules, sign_offs, (rules, sign_offs) != (policy.rules, policy.sign_offs)

    def sees_rule(self, twin_id: TwinId, path: str, subjects: Iterable[str]) -> bool:
        """Returns whether the caller administers a rule's path or is one of its subjects."""
        if self.sees_all:
            return True
        access = self._find(twin_id)
        reader = self.reader
        own = access.subjects(reader) if access else subjects_of(reader.identity, reader.role)
        return any(subject in own for subject in subjects) or self._may(
            twin_id, Permission.ADMINISTER, path
        )

    def _may(self, twin_id: TwinId, permission: Permission, path: str) -> bool:
        access = self._find(twin_id)
        return access is not None and access.decide(self.reader, permission, path).allowed

    def _find(self, twin_id: TwinId) -> Access | None:
        if twin_id not in self._access:
            twin = find_twin(self.state, twin_id)
            self._access[twin_id] = None if twin is None else self.access(twin)
        return self._access[twin_id]


def sees_detail(reader: IdentityRecord, author: str) -> bool:
    """Returns whether an identity may read why a transaction of a first author was rejected.

    Having sent the transaction is not enough: anybody who has its bytes can send them again.
    """
    return reader.identity == author or reader.role in READ_ALL
