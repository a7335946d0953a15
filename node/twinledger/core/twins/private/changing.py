"""Writes the records of private series, and keeps the terms that other operations replace."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from twinledger.core.consortium.operations.context import Context
from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.state import StateDraft, StateView
from twinledger.core.twins import tallies
from twinledger.core.twins.change import chained_salt, origin_of
from twinledger.core.twins.custody import custody_key
from twinledger.core.twins.fleets import fleet_key
from twinledger.core.twins.policy import policy_key
from twinledger.core.twins.private import bindings, terms
from twinledger.core.twins.private.bindings import PrivateSeries, PrivateTwin, SeriesBinding
from twinledger.core.twins.private.collections import Change, Collection, change_key, collection_key
from twinledger.core.twins.records import TwinRecord

COLLECTION_WORK: Final = 250
"""The cost of a collection's record and of its change, with their paths in the state tree."""
SERIES_WORK: Final = 120
"""The cost of a series' record, without its bindings."""
BYTES_PER_WORK: Final = 8
_TERMS_WORK: Final = 400
SOLD_SERIES_MAX: Final = 1_536
SOLD_BINDINGS_MAX: Final = 240
SOLD_BYTES_MAX: Final = 2 << 20
"""The most that a transfer hands on. It leaves the buyer room, and bounds the transfer's time."""


def charge_capped(context: Context, work: int) -> None:
    """Counts work, but at most 3/4 of the budget, so that the operation fits under any limits."""
    context.budget.charge(min(work, context.limits.max_block_work * 3 // 8))


def record_work(state: StateView, key: bytes) -> int:
    """Returns the cost of decoding and encoding the record at a key, if there is one."""
    return len(state.get(key) or b"") // BYTES_PER_WORK


def ended(binding: SeriesBinding, context: Context) -> SeriesBinding:
    """Returns a binding whose period ends with this block, unless it has ended before."""
    if binding.ended:
        return binding
    return replace(binding, ended=context.height, to_us=context.time_us)


def store_series(state: StateDraft, twin_id: str, series: PrivateSeries, context: Context) -> None:
    """Stores the record of a series."""
    key = bindings.private_series_key(twin_id, series.name)
    previous = state.get(key)
    raw = series.encode(chained_salt(context, key, previous))
    tallies.count_private_series(state, key, len(raw) - len(previous or b""), previous is None)
    tallies.count_erased_bindings(state, key, bindings.erased_count(series))
    state.put(key, raw)


def store_twin(state: StateDraft, twin_id: str, private: PrivateTwin, context: Context) -> None:
    """Stores the record of a twin."""
    key = bindings.private_twin_key(twin_id)
    state.put(key, private.encode(chained_salt(context, key, state.get(key))))


def number_twin(state: StateDraft, twin_id: str, context: Context) -> int:
    """Gives a twin the next number. A reader who rebuilds it knows of no other twin."""
    if not state.tally(bindings.TWIN_COUNT_KEY):
        tallies.count_private_record(state, bindings.TWIN_COUNT_KEY, 1)
    if context.rebuilding:
        return 1
    number = bindings.twin_count(state.get(bindings.TWIN_COUNT_KEY)) + 1
    state.put(bindings.TWIN_COUNT_KEY, encode(number))
    state.put(bindings.twin_number_key(number), encode(twin_id))
    return number


def add_collection(state: StateDraft, collection: Collection) -> None:
    """Stores the record of a collection, unless it has one."""
    if state.get(key := collection_key(collection.id)) is None:
        state.put(key, collection.encode())


def note_in_collections(state: StateDraft, collections: Iterable[str], change: Change) -> None:
    """Adds a change to each of these collections."""
    for name in collections:
        before = Collection.decode(state.get(collection_key(name)) or b"")
        state.put(collection_key(name), replace(before, revision=before.revision + 1).encode())
        state.put(change_key(name, before.revision + 1), change.encode())


def keep_terms(state: StateDraft, twin: TwinRecord, context: Context) -> None:
    """Keeps the terms of a twin with private series. Call it before they are changed."""
    if not context.rebuilding and tallies.private_bytes(state, twin.twin_id):
        store_twin(state, twin.twin_id, with_kept_terms(state, twin, context), context)


def with_kept_terms(
    state: StateDraft, twin: TwinRecord, context: Context, *, rewrites_series: bool = False
) -> PrivateTwin:
    """Does as `keep_terms`, but returns the twin's record for the caller to store."""
    own_key = bindings.private_twin_key(twin.twin_id)
    raw = state.get(own_key) or b""
    private = PrivateTwin.decode(raw)
    if context.rebuilding:
        return private
    work = _TERMS_WORK + len(raw) // BYTES_PER_WORK + COLLECTION_WORK * len(private.collections)
    if rewrites_series:
        work += SERIES_WORK * tallies.private_count(state, twin.twin_id)
        work += tallies.private_bytes(state, twin.twin_id) // BYTES_PER_WORK
    charge_capped(context, work)
    note_in_collections(state, private.collections, Change(context.height, private.number, False))
    if private.changed != context.height:
        key = terms.former_terms_key(twin.twin_id, context.height)
        policy = state.get(policy_key(twin.twin_id)) or b""
        salt = chained_salt(context, key, raw)
        custody = state.get(custody_key(twin.twin_id)) or b""
        former = terms.FormerTerms(twin.model, policy, private.changed, twin.retired, salt, custody)
        state.put(key, former.encode())
    return replace(private, changed=context.height)


def sell_series(
    state: StateDraft, twin: TwinRecord, context: Context, observed_at_us: int | None
) -> None:
    """Does as `keep_terms` for a transfer, and ends the periods of the twin's seller.

    Raises:
        LedgerError: TOO_MANY_SERIES if the buyer would lack room to record the twin's series.
    """
    twin_id = twin.twin_id
    if not (size := tallies.private_bytes(state, twin_id)):
        return
    private = with_kept_terms(state, twin, context, rewrites_series=True)
    origin = origin_of(context, observed_at_us)
    height = context.height
    _require_room(twin_id, len(private.series), SOLD_SERIES_MAX, "private series")
    _require_room(twin_id, size, SOLD_BYTES_MAX, "bytes that name readers")
    for series in bindings.private_series_of(state, twin_id):
        _require_room(twin_id, len(series.bindings), SOLD_BINDINGS_MAX, "periods in one series")
        if not all(binding.sold for binding in series.bindings):
            sold = [
                binding if binding.sold else replace(ended(binding, context), sold=height)
                for binding in series.bindings
            ]
            after = PrivateSeries(series.name, series.number, tuple(sold), origin)
            store_series(state, twin_id, after, context)
    count = len(private.series)
    size = tallies.private_bytes(state, twin_id)
    private = replace(private, collections=(), restricted=False, sold_series=count, sold_size=size)
    store_twin(state, twin_id, private, context)


def _require_room(twin_id: str, used: int, most: int, unit: str) -> None:
    if used > most:
        detail = (
            f"{twin_id} has over {most:,} {unit}, which leaves a buyer too little room to record"
            " it; retire it with a successor, and transfer that"
        )
        raise LedgerError(Code.TOO_MANY_SERIES, detail)


def keep_fleet(state: StateDraft, member: str, context: Context) -> None:
    """Keeps a member's fleet rules, once any series is private. Call it before they change."""
    if not state.tally(bindings.TWIN_COUNT_KEY):
        return
    context.budget.charge(_TERMS_WORK)
    if (previous := terms.fleet_changed(state, member)) != context.height:
        former = encode([previous, state.get(fleet_key(member)) or b""])
        state.put(terms.former_fleet_key(member, context.height), former)
        state.put(terms.former_fleet_key(member), encode(context.height))
