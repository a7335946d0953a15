"""The messages that are being recorded, and which of their rows are settled. It does no I/O."""

import hashlib
from collections import Counter, defaultdict
from collections.abc import Iterable
from dataclasses import dataclass, field, replace
from typing import Final, NamedTuple

from twinledger.client.internal.writing import Privacy
from twinledger.connectors.readings import Row
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.plugins.kafka.letters import REASONS_MAX, Letter, Note, Reason, Span
from twinledger.plugins.kafka.messages import (
    Fault,
    Item,
    Mapper,
    Message,
    Route,
    label_of,
    source_of,
)
from twinledger.plugins.kafka.positions import ALL, UNKNOWN, Partition, Position, Positions

_WEIGHT_PER_MOVE: Final = 1000
"""A full batch has 64,000 readings, or fewer if transactions are small. However they are divided,
their masks then take less than a quarter of one."""
_BYTES_MAX: Final = 32 << 20
_SERIES_NOTED_MAX: Final = 500
_UNCERTAIN: Final = LedgerError(
    Code.READING_UNCERTAIN,
    message="The mappings were changed while this message was recorded in part.",
)


@dataclass(eq=False, slots=True)
class _Stretch:
    """The messages of one partition: all before `end` that were not settled."""

    partition: Partition
    start: Position
    end: int
    masks: dict[int, int] = field(default_factory=dict)
    last: Message | None = None


class _Entry(NamedTuple):
    stretch: _Stretch
    offset: int
    first_id: int
    items: list[Item]
    message: Message
    earlier: Note | None


def anchor_of(message: Message) -> tuple[int, int, int]:
    """Returns enough to tell a message from another at its offset, and nothing of its content."""
    digest = hashlib.blake2b(f"{message.salt} {message.time_ms}".encode(), digest_size=3).digest()
    return message.offset, int.from_bytes(digest), message.leader_epoch


class Batch:
    """Messages of several partitions.

    Attributes:
        rows: The rows to send, by the readers that their mappings name.
        faults: For each topic, the reasons of readings that cannot be sent.
        faulty: The series of those readings, where their mappings name no readers.
        counts: The number of messages by outcome; final once `letters` has been called.
    """

    def __init__(self, positions: Positions, mapper: Mapper) -> None:
        self.positions = positions
        self._mapper = mapper
        self._moves_max = positions.moves_max
        self.rows = defaultdict[Privacy | None, list[Row]](list)
        self.faults = list[tuple[str, LedgerError]]()
        self.faulty = set[tuple[str, str]]()
        self.counts = Counter[str]()
        self._stretches: dict[tuple[str, int], _Stretch] = {}
        self._entries: list[_Entry] = []
        """The message of each row, by the row's id."""
        self._errors: dict[int, LedgerError] = {}
        self._unchanged: list[tuple[Partition, Letter]] = []
        self._weight = self._bytes = 0

    @property
    def partitions(self) -> list[Partition]:
        """The partitions that the batch advances."""
        return [stretch.partition for stretch in self._stretches.values()]

    @property
    def is_full(self) -> bool:
        """Whether it must be sent before it takes more."""
        return (
            self._weight >= self._moves_max * _WEIGHT_PER_MOVE
            or self._bytes >= _BYTES_MAX
            or len(self._stretches) >= self._moves_max
        )

    def reach(self, partition: tuple[str, int], end: int) -> _Stretch:
        """Notes that a partition has no further message to record before an offset."""
        if (stretch := self._stretches.get(partition)) is None:
            named = Partition(*partition)
            start = self.positions.of[named].under(self._mapper.digests[named.topic])
            stretch = self._stretches[partition] = _Stretch(named, start, start.offset)
        if end > stretch.end:
            self._weight += (end - stretch.end).bit_length() - 1
            stretch.end = end
        return stretch

    def add(self, record: Message, letter: Letter | None = None) -> None:
        """Takes a partition's next record. That of a letter stands for the message within."""
        offset = record.offset
        first_id = len(self._entries)
        stretch = self._stretches.get(record[:2])
        if stretch and stretch.end == offset:
            stretch.end += 1
        else:
            stretch = self.reach(record[:2], offset + 1)
        if record.time_ms or not letter:  # a replacement is not in the log at this offset
            stretch.last = record
        mask = stretch.start.mask_at(offset)
        earlier, message = letter or (None, record)
        items = [] if mask == ALL else self._mapper.items(message, first_id)
        self._weigh(message, len(items))
        if not items:
            stretch.masks[offset] = ALL
            self.counts["empty"] += mask != ALL
            return
        self.counts["recorded"] += 1
        self._entries += [_Entry(stretch, offset, first_id, items, message, earlier)] * len(items)
        stretch.masks[offset] = mask
        doubtful = _remapped_targets(earlier, items) if earlier else ()
        for index, (route, row, number) in enumerate(items):
            if mask > 0 and mask >> index & 1:
                continue
            if mask == UNKNOWN or isinstance(row, Fault):
                error = row.error if isinstance(row, Fault) and mask != UNKNOWN else _UNCERTAIN
                self._note_fault(first_id + index, route, row, error)
            elif not earlier:
                self.rows[route.privacy].append(row)
            elif {label := label_of(route, row, number), source_of(label)} & earlier.settled:
                continue
            elif label.partition(".")[0] in doubtful:
                self._note_fault(first_id + index, route, row, _UNCERTAIN)
            else:
                self.rows[route.privacy].append(row)

    def _note_fault(self, row_id: int, route: Route, row: Row | Fault, error: LedgerError) -> None:
        self._errors[row_id] = error
        self.faults.append((route.mapping.topic, error))
        if route.mapping.series and not route.privacy and (series := _series_of(row)):
            self.faulty.add(series)

    def keep(self, record: Message, letter: Letter) -> None:
        """Takes the record of a letter that is set aside again without an attempt."""
        stretch = self.reach(record[:2], record.offset + 1)
        stretch.masks[record.offset] = mask = stretch.start.mask_at(record.offset)
        if mask:
            reasons = [_reason(_UNCERTAIN, None)]
            letter = letter._replace(note=letter.note.model_copy(update={"reasons": reasons}))
        self._unchanged.append((stretch.partition, letter))
        self._weigh(record, 1)

    def _weigh(self, message: Message, readings: int) -> None:
        self._weight += readings or 1
        self._bytes += len(message.value or b"") + len(message.key or b"")
        for name, value in message.headers:
            self._bytes += len(name) + len(value or b"")

    def is_untyped(self, row: Row) -> bool:
        """Returns whether a row was a whole payload, with nothing to state its type."""
        entry = self._entries[row.id]
        return entry.items[row.id - entry.first_id][0].is_bare

    def toggle(self, rows: Iterable[Row]) -> dict[Partition, Position]:
        """Marks rows as settled, or takes that back. Returns their partitions' positions."""
        changed = set()
        entries = self._entries
        for row in rows:
            stretch, offset, first_id, items, _, _ = entries[row.id]
            whole = (1 << len(items)) - 1
            mask = (stretch.masks[offset] & whole) ^ (1 << (row.id - first_id))
            stretch.masks[offset] = ALL if mask == whole else mask
            changed.add(stretch)
        return {stretch.partition: _position(stretch, stretch.masks) for stretch in changed}

    def set_aside(self, rows: Iterable[Row], error: LedgerError) -> None:
        """Notes why rows are not recorded. They stay unsettled until their letters are stored."""
        self._errors.update((row.id, error) for row in rows)

    def letters(self) -> dict[Partition, list[Letter]]:
        """Returns the messages to set aside, once all rows have been tried."""
        letters = defaultdict[Partition, list[Letter]](list)
        for first_id in sorted({self._entries[error].first_id for error in self._errors}):
            entry = self._entries[first_id]
            letters[entry.stretch.partition].append(Letter(self._note(entry), entry.message))
            self.counts["recorded"] -= 1
        for partition, letter in self._unchanged:
            letters[partition].append(letter)
        self.counts["rejected"] = sum(map(len, letters.values()))
        return letters

    def final_positions(self) -> dict[Partition, Position]:
        """Returns the positions after all its messages."""
        return {stretch.partition: _position(stretch, {}) for stretch in self._stretches.values()}

    def _note(self, entry: _Entry) -> Note:
        message = entry.message
        reasons = dict[Reason, None]()
        settled = {*entry.earlier.settled} if entry.earlier else set()
        times = defaultdict[tuple[str, str] | None, list[int]](list)
        keep_days = defaultdict[tuple[str, str] | None, int](int)
        for row_id, (route, row, number) in enumerate(entry.items, entry.first_id):
            series = _series_of(row)
            if route.privacy and route.privacy.keep_days:
                keep_days[series] = route.privacy.keep_days
            times[series].append(row.time_us or message.time_ms * 1000)
            if error := self._errors.get(row_id):
                reasons[_reason(error, series)] = None
            elif isinstance(row, Row):
                settled.add(label_of(route, row, number))
        private_names, public_paths = _private_and_public(
            self._mapper.routes[message.topic], entry.earlier
        )
        if earlier := entry.earlier:  # wrong mappings must not cost its copy
            for span in earlier.spans:
                times[span.twin, span.name] += span.first_us, span.last_us
                keep_days.setdefault((span.twin, span.name), span.keep_days)
            if earlier.has_all_spans:
                times.pop(None, None)
        spans = [
            Span(*series_key, keep_days[series_key], min(own), max(own))
            for series_key, own in times.items()
            if series_key
        ]
        return Note(
            topic=message.topic,
            topic_id=(entry.earlier or entry.stretch.start).topic_id,
            partition=message.partition,
            offset=message.offset,
            time_ms=message.time_ms,
            reasons=sorted(reasons, key=lambda reason: reason.code != _UNCERTAIN.code)[
                :REASONS_MAX
            ],
            settled=settled,
            spans=spans[:_SERIES_NOTED_MAX],
            has_all_spans=None not in times and len(spans) <= _SERIES_NOTED_MAX,
            has_copy=not earlier or earlier.has_copy,
            private=private_names,
            public=public_paths,
        )


def _private_and_public(routes: list[Route], earlier: Note | None) -> tuple[set[str], set[str]]:
    """Returns those two fields of a note. Later mappings take no protection away."""
    private_names = set[str]()
    public_paths = set[str]()
    for route in routes:
        if route.privacy:
            private_names.add(route.name)
        else:
            public_paths.add(route.path)
    if earlier and earlier.private:
        return private_names | earlier.private, earlier.public
    return private_names, public_paths


def _remapped_targets(note: Note, items: list[Item]) -> set[str]:
    """Returns the targets that got a value from a part of the message which is read no longer."""
    if any(
        reason.code == _UNCERTAIN.code for reason in note.reasons
    ):  # the operator takes the risk
        return set()
    labels = {label_of(route, row, number) for route, row, number in items if isinstance(row, Row)}
    return {label.partition(".")[0] for label in note.settled - labels}


def _series_of(row: Row | Fault) -> tuple[str, str] | None:
    return row.series if isinstance(row, Fault) else (row.twin, row.name)


def _reason(error: LedgerError, series: tuple[str, str] | None) -> Reason:
    return Reason(*(series or ("", "")), str(error.code), error.message[:500])


def _position(stretch: _Stretch, masks: dict[int, int]) -> Position:
    position = stretch.start.advanced(masks, stretch.end)
    if stretch.last and anchor_of(stretch.last) > position.anchor:
        return replace(position, anchor=anchor_of(stretch.last))
    return position
