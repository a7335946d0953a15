"""Simulate: executes one unsigned transaction on an overlay, which is then dropped.

A simulation is free and leaves no trace, so even a bare "it would be refused" can disclose a
value: whether an increment overflows, for example. Filtering the answer is therefore not enough.
The input is filtered instead: execution sees only what the caller may read (`_ReadableState`), and
everything that follows from that may be returned. docs/design/twins.md has the alternatives.

There is one exception. During a rolling upgrade, the mirrors and connectors of release 1.2.0 ask
which paths are private by simulating null for them, and take any other answer for "public". So null
for a private path is PROPERTY_IS_PRIVATE before any other fault, also for a caller who may only
write there: submitting would tell it too.
"""

import logging
import os
from bisect import bisect_left
from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field
from itertools import islice
from typing import Final

from twinledger.core.consortium.governance.features import Feature
from twinledger.core.consortium.identities import IdentityRecord, find_identity
from twinledger.core.consortium.members import load_consortium
from twinledger.core.execution.checks import check_protocol, check_signers
from twinledger.core.execution.faults import OwnState
from twinledger.core.execution.judge import BlockJudge
from twinledger.core.execution.prepare import Prepared, read_transaction
from twinledger.core.execution.transaction import Transaction, check_key_proofs
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.keys import SIGNATURE_SIZE
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.receipt import Refusal
from twinledger.core.ledger.state import Overlay, SortedState
from twinledger.core.ledger.transaction import (
    SALT_SIZE,
    Author,
    TransactionId,
    assemble,
    build_body,
)
from twinledger.core.ledger.wire import read_message
from twinledger.core.twins import tallies
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.approvals import ApprovalRecord
from twinledger.core.twins.custody import CUSTODY_TALLY
from twinledger.core.twins.operations.exposure import (
    PlainValue,
    is_private,
    plain_values,
    undeclared_refusal,
    undeclared_value,
)
from twinledger.core.twins.operations.series_exposure import exposed_value, has_private_name
from twinledger.core.twins.private.bindings import TWIN_COUNT_KEY
from twinledger.core.twins.private.collections import COLLECTIONS
from twinledger.core.twins.reading import find_twin, load_twin
from twinledger.core.twins.rules import protection
from twinledger.core.twins.state_kinds import TABLE, Readers, kind_of, leaf_records
from twinledger.core.twins.visibility import Visibility
from twinledger.server.ordering.statuses import Settled
from twinledger.server.services.rendering import render_receipt, twin_message
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.server.storage.chain.records import after_prefix
from twinledger.v1 import block_pb2, operation_pb2, twin_service_pb2
from twinledger.v1 import ledger_service_pb2 as pb

logger = logging.getLogger(__name__)
_BOOKKEEPING: Final = (TWIN_COUNT_KEY, COLLECTIONS)
"""Records that a change of a private twin only counts in. No outcome shows their content."""


def simulate(
    request: pb.SimulateRequest, visibility: Visibility[ChainReader], chain_id: bytes
) -> pb.SimulateResponse:
    """Executes the operations as the only transaction of the next block, and stores nothing.

    Raises:
        LedgerError: ACCESS_DENIED if the outcome would depend on something that the caller may not
            read; any refusal that a node gives such a transaction before it is in a block.
    """
    authors = [visibility.reader, *_co_authors(request.co_authors, visibility)]
    operations, is_public = request.operations, request.is_public
    return simulate_signed(operations, authors, visibility, chain_id, is_public=is_public)[0]


def simulate_signed(
    operations: Sequence[bytes],
    authors: Sequence[IdentityRecord],
    visibility: Visibility[ChainReader],
    chain_id: bytes,
    *,
    is_public: bool = True,
) -> tuple[pb.SimulateResponse, bool]:
    """Simulates for any authors. Also returns whether no twin that it met can have been hidden."""
    state = _ReadableState(visibility)
    agreed = load_consortium(visibility.state)
    height = (visibility.state.applied_height or 0) + 1
    time_us = visibility.time_us
    judge = BlockJudge(OwnState(state), height, time_us, chain_id, agreed)
    transaction = _transaction(operations, authors, visibility, chain_id, agreed.limits)
    judge.execute(Prepared(transaction.raw, transaction, None, agreed.limits))
    for fault in judge.faults:
        logger.error("unexpected error in a simulation, please report it", exc_info=fault.error)
    settled = Settled.of(height, 0, time_us, judge.receipts[0], judge.refusals)
    code, author = Code.PROPERTY_IS_PRIVATE.value, visibility.reader.identity
    if settled.refusal:
        answers = [] if is_public else [*islice(_series_nulls(transaction, visibility), 1)]
        if value := _private_null(transaction, visibility, is_public=is_public):
            path = f"{value.change.rule_path} of {value.twin_id}"
            answers.append((value.operation, f"a private property lies at, above or below {path}"))
        if answers:
            operation, detail = min(answers)
            settled.refusal = Refusal(0, code, operation, author, detail)
    elif (
        Feature.PRIVATE_SERIES.is_in(transaction.protocol) or tallies.has_private(visibility.state)
    ) and (
        exposed := exposed_value(
            state, transaction.operations, authors[0].member, is_public=is_public
        )
    ):
        raise exposed.refusal()
    elif not is_public and (value := undeclared_value(visibility.state, transaction.operations)):
        raise undeclared_refusal(visibility.state, value)
    receipt = block_pb2.Receipt()
    render_receipt(receipt, settled, visibility.reader)
    twin_ids = sorted({update.twin_id for update in judge.updates})
    response = pb.SimulateResponse(
        receipt=receipt,
        before=_twins(state, twin_ids),
        after=_twins(_StateAfter(state, judge.draft), twin_ids),
    )
    return response, state.saw_all


def _private_null(
    transaction: Transaction, visibility: Visibility[ChainReader], *, is_public: bool
) -> PlainValue | None:
    """Returns the first null for a path that is private to the caller, if it may know that.

    It may if it can read or write the path, or record samples under its name.
    """
    state, caller = visibility.state, visibility.reader
    for value in plain_values(transaction.operations):
        twin_id, path = value.twin_id, value.change.rule_path
        if value.change.value is None and is_private(state, value):
            access = visibility.access(load_twin(state, twin_id))
            may = {
                permission
                for permission in Permission
                if access.decide(caller, permission, path).allowed
            }
            is_erased = not tallies.meets_content(state, twin_id, path, erased=False)
            releases = is_public and is_erased and Permission.ADMINISTER in may
            records = access.decide(caller, Permission.WRITE, f"telemetry/{value.change.path}")
            if (may & {Permission.READ, Permission.WRITE} or records.allowed) and not releases:
                return value
    return None


def _series_nulls(
    transaction: Transaction, visibility: Visibility[ChainReader]
) -> Iterator[tuple[int, str]]:
    """Yields the nulls with the name of a private series. A pair of them asks about a sample."""
    state, caller = visibility.state, visibility.reader
    values = plain_values(transaction.operations) if tallies.has_private(state) else ()
    nulls = [plain_value for plain_value in values if plain_value.change.value is None]
    sections = Counter((plain_value.operation, plain_value.change.path) for plain_value in nulls)
    for value in nulls:
        twin_id, name = value.twin_id, value.change.path
        if sections[value.operation, name] == 1 and has_private_name(state, value):
            access = visibility.access(load_twin(state, twin_id))
            path = f"telemetry/{name}"
            rights = [(permission, path) for permission in Permission]
            rights.append((Permission.WRITE, value.change.rule_path))
            if any(access.decide(caller, *right).allowed for right in rights):
                yield value.operation, f"a private series has the name {name} of {twin_id}"


def _transaction(
    serialized: Sequence[bytes],
    signers: Sequence[IdentityRecord],
    visibility: Visibility[ChainReader],
    chain_id: bytes,
    limits: Limits,
) -> Transaction:
    """Returns the transaction that the authors would sign, or raises the refusal of it."""
    size = sum(map(len, serialized))
    if size > limits.max_transaction_bytes:  # before anything is parsed
        raise LedgerError(Code.TOO_LARGE, f"{size} of {limits.max_transaction_bytes} bytes")
    authors = [Author(record.identity, record.public_key, record.suite) for record in signers]
    operations = [read_message(operation_pb2.Operation, raw) for raw in serialized]
    body = build_body(chain_id, authors, operations, visibility.time_us, os.urandom(SALT_SIZE))
    raw = assemble(body, [bytes(SIGNATURE_SIZE)] * len(authors))
    transaction = read_transaction(raw, limits)
    check_protocol(transaction, visibility.state, (visibility.state.applied_height or 0) + 1)
    check_signers(transaction, visibility.state, visibility.time_us)
    check_key_proofs(transaction)
    return transaction


def _co_authors(
    identities: Sequence[str], visibility: Visibility[ChainReader]
) -> Iterator[IdentityRecord]:
    """Yields their records. What others may do is in policies, which not every caller may read."""
    for identity in identities:
        if not visibility.sees_all:
            detail = "only admins and auditors may simulate the signatures of others"
            raise LedgerError(Code.ACCESS_DENIED, detail)
        record = find_identity(visibility.state, names.identity(identity))
        if record is None:
            raise LedgerError(Code.UNKNOWN_SIGNER, identity)
        yield record


@dataclass(slots=True)
class _ReadableState:
    """The state, as far as a caller may read it. The rules are those before the simulation.

    A hidden twin is absent, as in every read. Of a twin that the caller may read only in part,
    nothing but the twin's own record can be read: that is enough for a relationship to it.
    """

    visibility: Visibility[ChainReader]
    _readable: dict[tuple[Readers, TwinId], bool] = field(default_factory=dict)

    @property
    def saw_all(self) -> bool:
        return all(self._readable.values())

    def get(self, key: bytes) -> bytes | None:
        return self.visibility.state.get(key) if self._shows(key) else None

    def scan(self, prefix: bytes) -> Iterator[tuple[bytes, bytes]]:
        return self.visibility.state.scan(prefix) if self._shows(prefix) else iter(())

    def keys_after(self, prefix: bytes, after: bytes, count: int) -> list[bytes]:
        return self.visibility.state.keys_after(prefix, after, count) if self._shows(prefix) else []

    def tally(self, key: bytes) -> int:
        if key in (b"private", TWIN_COUNT_KEY, CUSTODY_TALLY, protection.TALLY):
            return self.visibility.state.tally(key)
        # A tally under another prefix, such as `incoming/`, counts the records of many twins.
        of_one_kind = key[: key.find(b"/") + 1] in TABLE.by_prefix
        readable = self.visibility.sees_all or (of_one_kind and self._shows(key))
        return self.visibility.state.tally(key) if readable else 0

    def seen(self, transaction_id: TransactionId, expires_at_us: int) -> bool:
        return self.visibility.state.seen(transaction_id, expires_at_us)

    def _shows(self, key: bytes) -> bool:
        """Returns False for a key of a hidden twin; raises ACCESS_DENIED for other unread keys."""
        if self.visibility.sees_all:
            return True
        kind = kind_of(key, Code.INTERNAL)
        if kind.readers is Readers.EVERYONE or kind.prefix in _BOOKKEEPING:
            return True
        if kind.readers is Readers.APPROVAL_READERS:
            raw = self.visibility.state.get(key)
            return raw is not None and self.visibility.reads_approval(ApprovalRecord.decode(0, raw))
        if kind.readers is Readers.NOBODY_ELSE:
            raise LedgerError(Code.ACCESS_DENIED, "only admins and auditors may simulate this")
        twin_id = TwinId(key[len(kind.prefix) :].partition(b"/")[0].decode())
        if (kind.readers, twin_id) not in self._readable:
            self._readable[kind.readers, twin_id] = self._shows_twin(kind.readers, twin_id)
        return self._readable[kind.readers, twin_id]

    def _shows_twin(self, readers: Readers, twin_id: TwinId) -> bool:
        if not self.visibility.knows(twin_id):
            return False
        if readers is not Readers.TWIN_READERS and not self.visibility.reads_all_of(twin_id):
            detail = f"to simulate a change of {twin_id}, one must be allowed to read all of it"
            raise LedgerError(Code.ACCESS_DENIED, detail)
        return True


class _StateAfter:
    """A state with the changes of an overlay, for reading twins."""

    def __init__(self, before: SortedState, draft: Overlay) -> None:
        self._before, self._draft = before, draft
        self._changed = sorted(draft.changes)

    def get(self, key: bytes) -> bytes | None:
        return self._draft.get(key)

    def scan(self, prefix: bytes) -> Iterator[tuple[bytes, bytes]]:
        records: dict[bytes, bytes | None] = dict(self._before.scan(prefix))
        first, end = (bisect_left(self._changed, key) for key in (prefix, after_prefix(prefix)))
        records |= {key: self._draft.get(key) for key in self._changed[first:end]}
        return ((key, raw) for key, raw in sorted(records.items()) if raw is not None)


def _twins(state: SortedState, twin_ids: Sequence[TwinId]) -> list[twin_service_pb2.Twin]:
    return [
        twin_message(twin, leaf_records(state.scan, twin_id))
        for twin_id in twin_ids
        if (twin := find_twin(state, twin_id))
    ]
