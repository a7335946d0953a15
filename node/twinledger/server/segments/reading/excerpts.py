"""Finds what one segment has for a watch, and opens only the pages of the watched twins."""

from collections.abc import Iterable, Iterator
from itertools import dropwhile, takewhile
from typing import Final, NamedTuple

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.state import StateView
from twinledger.core.segments.files import SegmentFile
from twinledger.core.segments.judge import Judge
from twinledger.core.segments.leaves import Leaf, Omission
from twinledger.core.segments.tree import CUT, Excerpt
from twinledger.core.twins.private import bindings
from twinledger.core.twins.private.collections import find_collection, is_holder
from twinledger.core.twins.private.days import SegmentEntry, find_day
from twinledger.core.twins.private.keys import HOURS, TWIN_SHIFT, key_range, slot_of
from twinledger.core.twins.visibility import Visibility
from twinledger.server.ordering.watchers import WATCHED_MAX, Watcher
from twinledger.server.segments.reading.source import ReadableFiles
from twinledger.v1 import segment_service_pb2 as pb
from twinledger.v1.private_series_pb2 import CommitSegment

SLOTS_A_CALL: Final = 2_000
"""An answer ends after the twin with which it has examined this many twins and bindings."""
_FEW_TWINS: Final = 16


class JudgedExcerpt(NamedTuple):
    """An excerpt of a segment, those of its leaves that count, and all that it lacks."""

    items: list[bytes]
    leaves: list[Leaf]
    omissions: list[Omission]


def read_and_judge(
    files: ReadableFiles,
    judge: Judge,
    address: tuple[str, int],
    entry: SegmentEntry,
    slots: Iterable[int],
) -> JudgedExcerpt:
    """Reads the readable `slots` from a segment of a collection and day."""
    hours = [hour for hour in range(HOURS) if entry.hours >> hour & 1]
    keys = [slot | hour for slot in sorted(slots) for hour in hours]
    file = files.open(*address, entry)
    items = file.excerpt(keys, lambda _: True) if file else [CUT + entry.root]
    excerpt = Excerpt(entry.root, items)
    state = files.visibility.state
    leaves, omissions = judge.leaves(state, address[1], entry, excerpt.leaves.values())
    code = Code.BAD_SEGMENT if files.is_original(*address, entry) else Code.CONTENT_UNAVAILABLE
    omissions += [Omission.of_node(entry, code, cut) for cut in excerpt.hiding(keys)]
    return JudgedExcerpt(items, leaves, omissions)


def omissions_of(slot: int, day: int, omissions: Iterable[Omission]) -> list[pb.Omitted]:
    """Renders the omissions that could hold a leaf of a slot."""
    own = (omission for omission in omissions if omission.concerns(slot, omission.hours))
    return [
        pb.Omitted(author=omission.author, code=omission.code, day=day, hours=omission.hours)
        for omission in own
    ]


def _twins_in(node: bytes) -> range:
    first, last = key_range(node)
    return range(first >> TWIN_SHIFT, (last >> TWIN_SHIFT) + 1)


def _named(state: StateView, watcher: Watcher) -> list[int] | None:
    """Returns the numbers of the watched twins; None unless it names them all."""
    if watcher.prefix or not watcher.twin_ids:
        return None
    twins = (bindings.find_private_twin(state, twin_id) for twin_id in watcher.twin_ids)
    return sorted(twin.number for twin in twins if twin)


def may_concern(
    visibility: Visibility[StateView], watcher: Watcher, segment: CommitSegment
) -> bool:
    """Returns whether a segment could hold samples for a watch. Any node can tell."""
    state = visibility.state
    if not bindings.reads_collection(visibility.reader, find_collection(state, segment.collection)):
        return False
    if watcher.prefix or not watcher.twin_ids:
        return True
    twins = {
        TwinId(twin_id): bindings.find_private_twin(state, twin_id) for twin_id in watcher.twin_ids
    }
    numbers = _twins_in(segment.root)
    return any(
        twin and twin.number in numbers and visibility.knows(key) for key, twin in twins.items()
    )


def read_excerpt(request: pb.ReadExcerptRequest, files: ReadableFiles) -> pb.ReadExcerptResponse:
    """Returns the next twins' part of a segment. Raises BAD_REQUEST or SERIES_IS_PRIVATE."""
    state, segment = files.visibility.state, request.segment
    address = (segment.collection, segment.day)
    response = pb.ReadExcerptResponse()
    watcher = Watcher(frozenset(request.twin_ids), request.prefix)
    collection = find_collection(state, segment.collection)
    record = find_day(state, *address)
    if len(request.twin_ids) > WATCHED_MAX:
        raise LedgerError(Code.BAD_REQUEST, f"at most {WATCHED_MAX} twins; use a prefix")
    if not (collection and record and may_concern(files.visibility, watcher, segment)):
        return response
    if not is_holder(collection.readers, files.held.holdings.member):
        raise LedgerError(Code.SERIES_IS_PRIVATE, "this node does not hold it")
    is_expired = segment.day < files.first_kept_day(collection.keep_days)
    entry = (
        None if is_expired else _entry(files.newest_first(*address, 0, record.segments), request)
    )
    file = files.open(*address, entry) if entry else None
    slots = _slots(files, watcher, file, request, response)
    seal = files.seal(*address, record) if entry and not file else None
    present = set[int]()
    if entry and seal and entry.number <= seal.segments:
        files.lacking.clear()
        response.sealed_number, present, omissions = entry.number, set(slots), list[Omission]()
    elif entry:
        items, leaves, omissions = read_and_judge(
            files, Judge(segment.collection), address, entry, slots
        )
        response.excerpt.extend(items if leaves else ())
        response.counted.extend(leaf.key for leaf in leaves)
        present = {slot_of(leaf.key) for leaf in leaves}
    else:
        code = Code.SERIES_ERASED if is_expired else Code.CONTENT_UNAVAILABLE
        omissions = [Omission(0, "", code.value, *key_range(segment.root), segment.hours)]
    for slot, (twin_id, name) in slots.items():
        if (own := omissions_of(slot, segment.day, omissions)) or slot in present:
            response.series.add(twin_id=twin_id, series=name, slot=slot, omitted=own)
    return response


def _entry(entries: Iterable[SegmentEntry], request: pb.ReadExcerptRequest) -> SegmentEntry | None:
    def position(entry: SegmentEntry) -> tuple[int, int]:
        return entry.origin.height, entry.origin.index

    wanted = (request.height, request.index)
    segment = request.segment
    alike = takewhile(
        lambda candidate: position(candidate) == wanted,
        dropwhile(lambda candidate: position(candidate) > wanted, entries),
    )
    form = segment.root, segment.hours, segment.corrects
    return next(
        (entry for entry in alike if (entry.root, entry.hours, entry.corrects) == form), None
    )


def _slots(
    files: ReadableFiles,
    watcher: Watcher,
    file: SegmentFile | None,
    request: pb.ReadExcerptRequest,
    response: pb.ReadExcerptResponse,
) -> dict[int, tuple[str, str]]:
    """Returns the next readable slots with their names, and sets where the next answer begins."""
    state = files.visibility.state
    slots = {}
    spent = 0
    (first, last), numbers = key_range(request.segment.root), _twins_in(request.segment.root)
    numbers = range(max(numbers.start, request.first_twin), numbers.stop)
    named = _named(state, watcher)
    reader, reads = files.visibility.reader, files.visibility.reads_series
    for number in _present(file, numbers) if named is None else filter(numbers.count, named):
        if spent >= SLOTS_A_CALL:
            response.next_twin = number
            break
        twin_id = bindings.find_numbered_twin(state, number)
        spent = spent + 1
        if twin_id is None or not watcher.wants(twin_id):
            continue
        for series in bindings.private_series_of(state, twin_id):
            spent += len(series.bindings)
            for slot, binding in series.slots(number).items():
                is_here = slot_of(first) <= slot <= last and binding.begun < request.height
                is_here = is_here and binding.collection == request.segment.collection
                if is_here and files.gives(twin_id, series.name, binding):
                    slots[slot] = str(twin_id), series.name
                elif is_here and binding.is_read_by(reader) and reads(twin_id, series.name):
                    raise LedgerError(Code.SERIES_IS_PRIVATE, "this node no longer holds it")
    return slots


def _present(file: SegmentFile | None, numbers: range) -> Iterator[int]:
    """Yields those twins' numbers that a segment could hold. Its twins may be far apart."""
    if file is None:
        yield from numbers
        return
    for position, row in enumerate(file.rows):
        own = _twins_in(row.node)
        if own := range(max(own.start, numbers.start), own.stop):
            page = file.page(position) if len(own) > _FEW_TWINS else None
            held = sorted({leaf.key >> TWIN_SHIFT for leaf in page.leaves}) if page else own
            yield from filter(own.count, held)
            numbers = range(own.stop, numbers.stop)
