"""The operations that commit a segment, seal a day and answer a seal. None updates a twin.

A node makes the same checks before it takes a file.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Final, TypeAlias

from google.protobuf.message import Message

from twinledger.core.consortium.governance.features import Feature
from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.consortium.operations.context import Context
from twinledger.core.consortium.operations.kind import HASH_SIZE, OperationKind
from twinledger.core.ledger.domains import ZERO_HASH
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US, HOUR_US, Limits
from twinledger.core.ledger.names import IdentityName, member_of
from twinledger.core.ledger.receipt import Event, EventKind, Receipt
from twinledger.core.ledger.state import StateDraft, StateView
from twinledger.core.ledger.transaction import TransactionId
from twinledger.core.twins.access import READ_ALL
from twinledger.core.twins.access_rules import Permission
from twinledger.core.twins.change import origin_of
from twinledger.core.twins.fleets import fleet_key, load_access
from twinledger.core.twins.operations.guard import Guard
from twinledger.core.twins.private import bindings, collections
from twinledger.core.twins.private.changing import charge_capped, record_work
from twinledger.core.twins.private.collections import Collection
from twinledger.core.twins.private.days import (
    Day,
    Seal,
    SegmentEntry,
    chain_links,
    day_key,
    find_day,
)
from twinledger.core.twins.private.keys import ALL_HOURS, KEY_END, ROOT_BYTES, key_range, split_key
from twinledger.core.twins.private.terms import fleet_changed, terms_before
from twinledger.core.twins.reading import load_twin
from twinledger.core.twins.records import SAMPLE_LEAD_US_MAX, Origin
from twinledger.core.twins.rules.protection import (
    Objection,
    has_contracts,
    protection_of,
    require_consent,
)
from twinledger.core.twins.state_keys import series_leaf_key
from twinledger.v1 import transaction_pb2
from twinledger.v1.private_series_pb2 import AnswerSeal, CommitSegment, SealDay

CHANGES_MAX: Final = 256
"""The changes of its collection that a segment may lag behind."""
_SEALERS_KEPT: Final = 4
_CHANGE_WORK: Final = 8
_CORRECTED_TWINS_MAX: Final = 64
_TWIN_WORK: Final = 50
_MAY_CORRECT: Final = "this could also correct a series that a rule protects"
_AUTHOR_WORK: Final = 400
"""The cost of finding an author's rules for two series of the greatest depth."""

_OfDay: TypeAlias = CommitSegment | SealDay | AnswerSeal


def _check_form(message: _OfDay, code: Code, *hashes: bytes) -> None:
    least, greatest = key_range(message.root)
    if not re.fullmatch("[0-9a-f]{32}", message.collection):
        raise LedgerError(code, "a collection's id has 32 hex digits in lower case")
    if len(message.root) != ROOT_BYTES or not least <= greatest < KEY_END:
        raise LedgerError(code, "a root has two ascending keys and a hash")
    if any(len(digest) != HASH_SIZE for digest in hashes):
        raise LedgerError(code, f"a hash has {HASH_SIZE} bytes")


def _read_commit(message: CommitSegment, _limits: Limits | None = None) -> CommitSegment:
    _check_form(message, Code.BAD_SEGMENT, message.file)
    if not 0 < message.hours <= ALL_HOURS:
        raise LedgerError(Code.BAD_SEGMENT, "it touches 1 to 24 hours of its day")
    return message


def _read_seal(message: SealDay, _limits: Limits | None = None) -> SealDay:
    _check_form(message, Code.BAD_SEAL, message.digest, message.file)
    return message


def _read_answer(message: AnswerSeal, _limits: Limits) -> AnswerSeal:
    _check_form(message, Code.BAD_SEAL)
    return message


def _load_collection(state: StateView, message: _OfDay) -> Collection:
    collection = collections.find_collection(state, message.collection)
    if collection is None:
        raise LedgerError(Code.SERIES_NOT_BOUND, f"there is no collection {message.collection}")
    return collection


def _require_kept(collection: Collection, day: int, time_us: int) -> None:
    if day < collections.first_kept_day(collection.keep_days, time_us):
        raise LedgerError(Code.SERIES_ERASED, "that day is older than its samples are kept")


def _event(kind: EventKind, message: _OfDay) -> Event:
    return Event(kind, f"{message.collection}/{message.day}", 0)


def check_commit(
    state: StateView,
    message: CommitSegment,
    authors: Sequence[IdentityRecord],
    height: int,
    time_us: int,
    *,
    sign_offs: bool = True,
) -> Collection:
    """Checks a segment for the block of a height and time, and returns its collection.

    Raises:
        LedgerError: BAD_SEGMENT, SERIES_NOT_BOUND, SERIES_ERASED, BAD_SAMPLE_TIME,
            COLLECTION_CHANGED, TWIN_RETIRED, ACCESS_DENIED or SIGN_OFF_MISSING.
    """
    collection = _load_collection(state, _read_commit(message))
    _require_kept(collection, message.day, time_us)
    last_hour_us = message.day * DAY_US + (message.hours.bit_length() - 1) * HOUR_US
    if last_hour_us > time_us + SAMPLE_LEAD_US_MAX:
        raise LedgerError(Code.BAD_SAMPLE_TIME, "the segment is ahead of the ledger's time")
    if message.as_of >= height or _has_changed(state, message, collection):
        raise LedgerError(Code.COLLECTION_CHANGED, f"it was written as of block {message.as_of}")
    permission = Permission.CORRECT if message.corrects else Permission.WRITE
    for key in key_range(message.root):
        guard, path = _guard_of(state, message, key, tuple(authors), (height, time_us))
        try:
            guard.require_at(permission, path)
        except LedgerError as error:
            if guard.shows(path):
                raise
            # Anybody can try keys, so the refusal must not say whose they are.
            detail = f"{authors[0].identity} may not change a series of the segment"
            raise LedgerError(error.code, detail) from None
        if guard.twin.retired:
            raise LedgerError(Code.TWIN_RETIRED, guard.twin.twin_id)
        for sign_off in guard.access.sign_offs(permission, path) if sign_offs else ():
            guard.require_signed(sign_off)
    return collection


def _has_changed(state: StateView, message: CommitSegment, collection: Collection) -> bool:
    first, last = (split_key(key).twin for key in key_range(message.root))
    revisions = range(collection.revision, 0, -1)
    for count, change in enumerate(collections.changes(state, message.collection, revisions)):
        if change.height <= message.as_of:
            break
        if count == CHANGES_MAX or first <= change.twin <= last:
            return True
    return fleet_changed(state, collection.owner) > message.as_of


def _guard_of(
    state: StateView,
    message: CommitSegment,
    key: int,
    authors: tuple[IdentityRecord, ...],
    block: tuple[int, int],
) -> tuple[Guard, str]:
    """Returns the guard of the binding that a key names, and the path of its series."""
    (height, time_us), named = block, bindings.find_binding(state, key)
    if named is not None:
        twin_id, series, binding = named
        if (
            binding.collection == message.collection
            and binding.begun <= message.as_of
            and not binding.closed
        ):
            terms = terms_before(state, twin_id, binding, height)
            access = load_access(terms, terms.twin, time_us)
            return Guard(terms.twin, access, authors, rebuilding=False), series_leaf_key(series)
    raise LedgerError(Code.SERIES_NOT_BOUND, "a key of the segment is not of its collection")


def _commit_work(state: StateView, message: CommitSegment) -> int:
    collection = _load_collection(state, message)
    keys = [day_key(message.collection, message.day), fleet_key(collection.owner)]
    for parts in map(split_key, key_range(message.root)):
        twin_id = bindings.find_numbered_twin(state, parts.twin)
        if twin_id is not None and (twin := bindings.find_private_twin(state, twin_id)):
            keys.append(bindings.private_twin_key(twin_id))
            if parts.series < len(twin.series):
                keys.append(bindings.private_series_key(twin_id, twin.series[parts.series]))
    work = _CHANGE_WORK * min(collection.revision, CHANGES_MAX)
    return work + sum(record_work(state, key) for key in keys)


def commit(state: StateDraft, message: CommitSegment, context: Context) -> Event:
    """Adds a segment to its day, or raises PARTY_MISSING, or as `check_commit` does."""
    charge_capped(context, _commit_work(state, message))
    collection = check_commit(state, message, context.authors, context.height, context.time_us)
    if message.corrects and has_contracts(state):
        _require_consent(state, message, context)
    day = find_day(state, message.collection, message.day)
    if day is None:
        day = Day(0, ZERO_HASH, context.height, 0)
        key = collections.collection_key(message.collection)
        state.put(key, collection.with_day(message.day).encode())
    entry = _entry(day.segments + 1, message, origin_of(context, None))
    digest = chain_links(day.digest, [entry.link])
    after = Day(entry.number, digest, day.first_height, context.height, day.seals)
    state.put(day_key(message.collection, message.day), after.encode())
    return _event(EventKind.SEGMENT_COMMITTED, message)


def _require_consent(state: StateDraft, message: CommitSegment, context: Context) -> None:
    """Requires the parties of each protected series that a segment's keys leave room for.

    Its readers cannot judge this, because the state forgets which rules bound a twin when.
    """
    first, last = map(split_key, key_range(message.root))
    if last.twin - first.twin >= _CORRECTED_TWINS_MAX:
        detail = f"corrections span at most {_CORRECTED_TWINS_MAX} twins; send one for each twin"
        raise LedgerError(Code.BAD_SEGMENT, detail)
    objections: list[Objection] = []
    for number in range(first.twin, last.twin + 1):
        twin_id = bindings.find_numbered_twin(state, number)
        if twin_id is None:
            continue
        context.budget.charge(_TWIN_WORK + record_work(state, bindings.private_twin_key(twin_id)))
        private = bindings.find_private_twin(state, twin_id)
        series = [
            (first[:2] == (number, position), series_leaf_key(name))
            for position, name in enumerate(private.series if private else ())
            if first[:2] <= (number, position) <= last[:2]
        ]
        protection = protection_of(state, load_twin(state, twin_id), context, len(series))
        objections += [  # the author may be a stranger to all but the first
            objection if is_first else objection._replace(change=_MAY_CORRECT)
            for is_first, path in series
            for objection in (protection.to_rewrite(path, "corrects it") if protection else ())
        ]
    require_consent(state, objections, context)


def _entry(number: int, message: CommitSegment, origin: Origin) -> SegmentEntry:
    return SegmentEntry(number, message.root, message.hours, origin, message.file, message.corrects)


def committed_segments(
    height: int, time_us: int, transactions: Iterable[bytes], receipts: Iterable[bytes]
) -> Iterator[tuple[str, int, SegmentEntry]]:
    """Yields the collection, day and entry of each segment of an executed block, in order.

    A block does not say how many came before it, so each entry has the number 0.
    """
    for index, (raw, stored) in enumerate(zip(transactions, receipts, strict=False)):
        if b"SEGMENT_COMMITTED" in stored and (receipt := Receipt.decode(stored)).committed:
            signed = transaction_pb2.SignedTransaction.FromString(raw)
            body = transaction_pb2.TransactionBody.FromString(signed.body)
            authors = tuple(IdentityName(author.identity) for author in body.authors)
            transaction_id = TransactionId(receipt.transaction_id)
            origin = Origin(transaction_id, authors, None, time_us, height, index)
            for operation in body.operations:
                if operation.HasField("commit_segment"):
                    message = operation.commit_segment
                    yield message.collection, message.day, _entry(0, message, origin)


def check_seal(state: StateView, message: SealDay, author: IdentityRecord, time_us: int) -> Day:
    """Checks a seal of a first author, and returns the record of its day.

    Raises:
        LedgerError: BAD_SEAL, SERIES_NOT_BOUND, ACCESS_DENIED or SERIES_ERASED.
    """
    collection = _load_collection(state, _read_seal(message))
    if author.role not in READ_ALL or author.member != collection.owner:
        detail = "only an admin or auditor of a collection's owner may seal it"
        raise LedgerError(Code.ACCESS_DENIED, detail)
    _require_kept(collection, message.day, time_us)
    day = find_day(state, message.collection, message.day)
    if day is None:
        raise LedgerError(Code.BAD_SEAL, "the day has no segment")
    number, least = (day.seals[-1].number, day.seals[-1].segments) if day.seals else (0, 1)
    if message.number != number + 1:
        raise LedgerError(Code.BAD_SEAL, f"the day's next seal has the number {number + 1}")
    if not least <= message.segments <= day.segments:
        raise LedgerError(Code.BAD_SEAL, f"it must cover {least} to {day.segments} segments")
    if message.segments == day.segments and message.digest != day.digest:
        raise LedgerError(Code.BAD_SEAL, "its digest is not the day's")
    return day


def seal(state: StateDraft, message: SealDay, context: Context) -> Event:
    """Adds a seal to its day, or raises as `check_seal` does."""
    key = day_key(message.collection, message.day)
    author = context.authors[0]
    charge_capped(context, record_work(state, key))
    day = check_seal(state, message, author, context.time_us)
    added = Seal(
        message.number,
        message.segments,
        message.digest,
        message.root,
        message.file,
        author.identity,
        context.height,
        context.time_us,
    )
    state.put(key, replace(day, seals=_kept([*day.seals, added])).encode())
    return _event(EventKind.DAY_SEALED, message)


def answer(state: StateDraft, message: AnswerSeal, context: Context) -> Event:
    """Confirms or disputes a seal for the first author's member.

    Raises:
        LedgerError: SERIES_NOT_BOUND, ACCESS_DENIED or BAD_SEAL.
    """
    key = day_key(message.collection, message.day)
    author = context.authors[0]
    charge_capped(context, record_work(state, key))
    readers = _load_collection(state, message).readers
    if author.role not in READ_ALL or not collections.is_holder(readers, author.member):
        detail = "only an admin or auditor of a collection's holder may answer its seal"
        raise LedgerError(Code.ACCESS_DENIED, detail)
    day = find_day(state, message.collection, message.day)
    seals = {seal.number: seal for seal in day.seals} if day else {}
    named = seals.get(message.number)
    if day is None or named is None or named.root != message.root:
        raise LedgerError(Code.BAD_SEAL, f"the day has no seal {message.number} with this root")
    confirmed, disputed = (
        [identity for identity in answers if member_of(identity) != author.member]
        for answers in (named.confirmed, named.disputed)
    )
    (confirmed if message.confirms else disputed).append(author.identity)
    seals[named.number] = replace(
        named, confirmed=tuple(sorted(confirmed)), disputed=tuple(sorted(disputed))
    )
    state.put(key, replace(day, seals=_kept([*seals.values()])).encode())
    kind = EventKind.SEAL_CONFIRMED if message.confirms else EventKind.SEAL_DISPUTED
    return _event(kind, message)


def _kept(seals: list[Seal]) -> tuple[Seal, ...]:
    """Returns the seals on which a member relies or which it disputes, and the last sealers'."""
    confirmed = {member_of(name): seal.number for seal in seals for name in seal.confirmed}
    disputed = {member_of(name): seal.number for seal in seals for name in seal.disputed}
    sealed = sorted({seal.sealer: seal.number for seal in seals}.values())[-_SEALERS_KEPT:]
    numbers = {*confirmed.values(), *disputed.values(), *sealed}
    return tuple(seal for seal in seals if seal.number in numbers)


def _kind[M: Message](
    message: type[M],
    read: Callable[[M, Limits], M],
    apply: Callable[[StateDraft, M, Context], Event],
    work: int,
    extra_work: Callable[[M, int], int] | None = None,
) -> OperationKind[M, M]:
    return OperationKind(
        message=message,
        read=read,
        apply=apply,
        work=work,
        extra_work=extra_work,
        may_end_keys=False,
        protocol=Feature.PRIVATE_SERIES.always,
    )


KINDS: Final = (
    _kind(CommitSegment, _read_commit, commit, 1_200, lambda _, authors: _AUTHOR_WORK * authors),
    _kind(SealDay, _read_seal, seal, 500),
    _kind(AnswerSeal, _read_answer, answer, 500),
)
