"""Tells a reader's webhook that private samples were recorded, without their values.

A notice has only what every identity can see of a segment, and a twin if the reader may read it.
So it needs no lake, and leaves nothing in a receiver's queue that an erasure should reach.
"""

from collections.abc import Iterable
from functools import partial
from typing import Final

from sqlalchemy import select

from twinledger.client import Cursor
from twinledger.core.proofs.series.gaps import Gap, GapKind
from twinledger.core.twins.access import READ_ALL
from twinledger.core.twins.content.rights import is_reader
from twinledger.core.twins.private.bindings import find_numbered_twin
from twinledger.core.twins.private.collections import EVERY_MEMBER, find_collection, is_holder
from twinledger.core.twins.private.keys import TWIN_SHIFT, key_range, slot_of
from twinledger.mirror.database import schema
from twinledger.mirror.reading.sql import bindings
from twinledger.mirror.reading.view import View
from twinledger.portal.webhooks.settings import Hook
from twinledger.v1.private_series_pb2 import CommitSegment
from twinledger.v1.transaction_pb2 import SignedTransaction, TransactionBody

TYPE: Final = "twins.private_samples"
_NOTE: Final = "A webhook carries no private values. Read this period by REST."


def segments_in(view: View, at: Cursor) -> dict[int, CommitSegment]:
    """Returns the segments of a transaction, by the index of their operation."""
    query = select(schema.transactions.c.signed)
    raw = view.scalar(query.filter_by(height=at.height, transaction_index=at.index))
    body = TransactionBody.FromString(SignedTransaction.FromString(raw).body)
    numbered = enumerate(body.operations)
    return {
        index: operation.commit_segment
        for index, operation in numbered
        if operation.HasField("commit_segment")
    }


def notice(hook: Hook, at: Cursor, segment: CommitSegment, view: View) -> dict[str, object] | None:
    """Returns the data of a segment's event; None if it has nothing for this webhook."""
    if not view.once((notice, segment.collection), partial(_is_named, view, segment.collection)):
        return None
    first, last = (key >> TWIN_SHIFT for key in key_range(segment.root))
    twin_id = find_numbered_twin(view.state, first) if first == last else None
    if twin_id and not (hook.is_for([twin_id]) and _may_hold(view, segment, [twin_id])):
        return None
    if hook.twin_ids and not hook.prefix and not _may_hold(view, segment, hook.twin_ids):
        return None
    hours = Gap.of_hours(GapKind.PRIVATE, segment.day, segment.hours)
    return {
        "twin": twin_id,
        "from_us": hours.from_us,
        "to_us": hours.to_us,
        "corrects": segment.corrects,
        "cursor": at,
        "note": _NOTE,
    }


def _is_named(view: View, collection: str) -> bool:
    record = find_collection(view.state, collection)
    readers = record.readers if record else ()
    if view.reader.role in READ_ALL:
        return is_holder(readers, view.reader.member)
    return EVERY_MEMBER in readers or is_reader(readers, view.reader)


def _may_hold(view: View, segment: CommitSegment, twin_ids: Iterable[str]) -> bool:
    """Returns whether a segment's range has a binding of `twin_ids` that the reader may read."""
    first, last = key_range(segment.root)
    return any(
        collection == segment.collection and slot_of(first) <= slot <= last
        for twin_id in twin_ids
        for slot, collection in view.once((_may_hold, twin_id), partial(_slots, view, twin_id))
    )


def _slots(view: View, twin_id: str) -> list[tuple[int, str]]:
    return [
        (series.slot(position), binding.collection)
        for series in bindings.of_twin(view, twin_id)
        for position, binding in enumerate(series.bindings)
        if binding.is_read_by(view.reader)
    ]
