"""Turns a message into rows. The same mappings always give the same rows in the same order."""

import hashlib
import json
from collections import Counter
from collections.abc import Sequence
from contextlib import suppress
from functools import lru_cache
from typing import Any, Final, NamedTuple, TypeAlias

from twinledger.client.internal.writing import Privacy, sample_of
from twinledger.connectors.mapping.clocks import JUMP_US, Clocks, Series
from twinledger.connectors.mapping.payloads import (
    content_of,
    entries_of,
    is_absent,
    measurement_of,
    part_at,
    time_of,
    unreadable,
)
from twinledger.connectors.problems import Problems
from twinledger.connectors.readings import Kind, Reading, Row, privacy_of
from twinledger.core.inputs.times import UNITS_NS
from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.json_form import unique_keys
from twinledger.plugins.kafka.settings import PART, Settings, TopicMapping

_READINGS_MAX: Final = 10_000
_PART_LENGTH_MAX: Final = 1000
_ABSENCES_MAX: Final = 1000
"""How many messages may lack an optional value before its first one."""
_FLAT_BYTES_MAX: Final = 640
"""So short a payload has no number that is too long for the general path."""
_KNOWN_MAX: Final = 200_000
_decode_json: Final = json.JSONDecoder(object_pairs_hook=unique_keys).raw_decode
_QUOTING: Final = (
    Code.BAD_VALUE,
    Code.NOT_FINITE,
    Code.SAMPLE_TOO_LARGE,
    Code.MODEL_VIOLATION,
    Code.VALUE_TOO_DEEP,
)


class Message(NamedTuple):
    """A record of Kafka. A tombstone has no value. Only readers of its topic know the `salt`."""

    topic: str
    partition: int
    offset: int
    time_ms: int
    key: bytes | None
    value: bytes | None
    headers: Sequence[tuple[str, bytes | None]]
    leader_epoch: int = 0
    salt: str = ""


class Route:
    """A mapping, prepared for many messages.

    Attributes:
        rank: How many earlier mappings of its topic have the same templates and paths.
        path: Says which part of a message it records under which name.
        absences: The messages without its value; -1 once there has been one.
        is_flat: Whether it makes one sample from the key and the outermost fields of an object.
    """

    def __init__(self, mapping: TopicMapping, usual: Privacy | None, rank: int) -> None:
        self.mapping = mapping
        self.rank = rank
        self.absences = 0
        self.name = mapping.series or mapping.property or ""
        self.kind = Kind.SAMPLE if mapping.series else Kind.PROPERTY
        self.path = f"{self.name} from {mapping.each_at or ''}:{mapping.value_at or ''}"
        self.is_bare = mapping.is_bare()
        example = Reading("any", "any", 0, 0, readers=mapping.readers, keep=mapping.keep)
        self.privacy = privacy_of(example, usual)
        self._twin = PART.split(mapping.twin)
        self._name = PART.split(self.name)
        parts = [
            placeholder.partition(".") for placeholder in (*self._twin[1::2], *self._name[1::2])
        ]
        self.fields = [path for kind, _, path in parts if kind == "field"]
        self.value_at = mapping.value_at
        self.time_at = mapping.time_at
        self.unit = mapping.unit or ""
        self.unit_ns = UNITS_NS[mapping.time_unit] if mapping.time_unit else 0
        self.is_flat = bool(mapping.series and mapping.value_at) and not (
            any(
                (
                    mapping.each_at,
                    mapping.text,
                    mapping.unit_at,
                    mapping.time_zone,
                    mapping.optional,
                )
            )
            or any(kind == "header" for kind, _, _ in parts)
            or "." in f"{self.value_at}{self.time_at}{self.fields}"
        )

    def series_of(self, message: Message, content: Any, entry: Any) -> Series:
        """Fills in its templates."""
        twin = _filled(self._twin, message, content, entry)
        return twin, _filled(self._name, message, content, entry)


class Fault(NamedTuple):
    """A reading that cannot be read, with its series and its own time if those are known."""

    error: LedgerError
    series: Series | None = None
    time_us: int = 0


Item: TypeAlias = tuple[Route, Row | Fault, int]
"""A reading, and which entry of its message's list it is."""


class Mapper:
    """The mappings of all topics.

    Attributes:
        routes: The mappings by topic.
        digests: For each topic, and that of rejected messages, a digest of its mappings.
    """

    def __init__(self, settings: Settings, problems: Problems) -> None:
        self._problems = problems
        self._clocks = Clocks()
        self._positions = settings.ledger.positions
        usual = Privacy.of(settings.recording.readers, settings.recording.keep)
        self.routes: dict[str, list[Route]] = {}
        ranks = Counter[object]()
        for reading in settings.readings:
            templates = reading.topic, reading.twin, reading.series, reading.property
            alike = *templates, reading.each_at, reading.value_at
            route = Route(reading, usual if usual.is_asked else None, ranks[alike])
            self.routes.setdefault(reading.topic, []).append(route)
            ranks[alike] += 1
        self.digests = {
            topic: _digest([r.mapping for r in own]) for topic, own in self.routes.items()
        }
        self.digests[settings.rejected_topic] = _digest(settings.readings)
        self._flat = {
            topic: own for topic, own in self.routes.items() if all(r.is_flat for r in own)
        }
        self._known: dict[tuple[object, ...], list[Any]] = {}
        """The stored names and the latest time of a series, by a flat route and its parts."""

    def forget_times(self) -> None:
        """Prepares for messages that it has seen, which would look like a clock that went back."""
        self._clocks = Clocks()
        self._known.clear()

    def items(self, message: Message, first_id: int) -> list[Item]:
        """Returns a message's readings. Each row's id is its index, counted from `first_id`."""
        return self._flat_items(message, first_id) or self._any_items(message, first_id)

    def _flat_items(self, message: Message, first_id: int) -> list[Item] | None:
        """Does what `_any_items` does, faster, for a sound object of numbers; else returns None."""
        topic, _, _, time_ms, key, payload = message[:6]
        if not ((routes := self._flat.get(topic)) and payload and len(payload) <= _FLAT_BYTES_MAX):
            return None
        items: list[Item] = []
        try:
            content, end = _decode_json(text := payload.decode().strip())
            for route in routes if end == len(text) else ():
                parts: tuple[object, ...] = route, key
                for name in route.fields:
                    parts += content[name], type(content[name])  # 1, 1.0 and true are equal
                known = self._known.get(parts) or self._learn(route, parts, message, content)
                if not route.time_at:
                    time_us = time_ms * 1000
                elif type(time := content[route.time_at]) is int:
                    time_us = time * route.unit_ns // 1000
                else:
                    time_us = time_of(time, route.mapping, ("", ""), 0, self._clocks)
                if time_us <= 0 or type(value := content[route.value_at]) not in (float, int):
                    return None
                time_us, value = sample_of(time_us, value)
                if known[2] - time_us > JUMP_US and route.time_at:
                    self._clocks.warnings.append(LedgerError(Code.CLOCK_WENT_BACK))
                known[2], row_id = time_us, first_id + len(items)
                row = Row("sample", known[0], known[1], time_us, encode(value), row_id, route.unit)
                items.append((route, row, 0))
        except ValueError, KeyError, TypeError, RecursionError, LedgerError:
            return None  # the general path names the reason
        self._report_doubts(topic)
        return items

    def _learn(
        self, route: Route, parts: tuple[object, ...], message: Message, content: Any
    ) -> list[Any]:
        known = [*self._names(route.series_of(message, content, content), route.unit), 0]
        if len(self._known) >= _KNOWN_MAX:
            self._known.clear()
        if len(message.key or b"") <= _FLAT_BYTES_MAX:
            self._known[parts] = known
        return known

    def _names(self, series: Series, unit: str) -> Series:
        if (stored := _stored_names(series, unit))[0] == self._positions:
            raise unreadable("it names the twin that holds the positions")
        return stored

    def _any_items(self, message: Message, first_id: int) -> list[Item]:
        items = list[Item]()
        contents = dict[bool, Any]()
        if (payload := message.value) is None:
            return items
        for route in self.routes[message.topic]:
            mapping = route.mapping
            try:  # one bad value does not cost the message's others
                if mapping.text not in contents:
                    contents[mapping.text] = _content(payload, mapping.text)
                entries = entries_of(mapping, payload, content := contents[mapping.text])
            except LedgerError as error:
                items.append((route, _fault(error, route, message, None, None), 0))
                continue
            if len(items) + len(entries) > _READINGS_MAX:
                return [(route, Fault(unreadable(f"it has over {_READINGS_MAX:,} readings")), 0)]
            if mapping.optional and route.absences >= 0:
                self._note_absence(route, has_value=bool(entries))
            for number, entry in entries:
                try:
                    series = route.series_of(message, content, entry)
                    row = self._row(route, series, entry, message, number, first_id + len(items))
                    items.append((route, row, number))
                except LedgerError as error:
                    items.append((route, _fault(error, route, message, content, entry), number))
        self._report_doubts(message.topic)
        return items

    def _report_doubts(self, topic: str) -> None:
        if warnings := self._clocks.warnings:
            for code in {warning.code for warning in warnings}:
                self._problems.report(f"topic {topic}", LedgerError(code))
            warnings.clear()

    def _row(
        self, route: Route, series: Series, entry: Any, message: Message, number: int, row_id: int
    ) -> Row:
        mapping = route.mapping
        default_us = message.time_ms * 1000 + number
        if message.time_ms <= 0 and not mapping.time_at:
            raise unreadable("it has no timestamp, and the mapping has no time_at")
        time_us, value, unit = measurement_of(mapping, series, entry, default_us, self._clocks)
        if mapping.time_at:
            self._clocks.note(series, time_us)
        twin, name = self._names(series, unit)
        if route.kind is Kind.PROPERTY:
            return Reading(*series, time_us, value, route.kind, unit).row()._replace(id=row_id)
        time_us, value = sample_of(time_us, value)
        return Row("sample", twin, name, time_us, encode(value), row_id, unit)

    def _note_absence(self, route: Route, *, has_value: bool) -> None:
        mapping = route.mapping
        path = ".".join(filter(None, (mapping.each_at, mapping.value_at))) or "the payload"
        route.absences = -1 if has_value else route.absences + 1
        if has_value:
            self._problems.resolve(f"{path} in {mapping.topic}")
        elif route.absences % _ABSENCES_MAX == 0:
            error = LedgerError(Code.VALUE_NEVER_SEEN)
            self._problems.report(f"{path} in {mapping.topic}", error, _ABSENCES_MAX)


def label_of(route: Route, row: Row, number: int) -> str:
    """Names a reading within its message as TARGET.SOURCE, whatever other mappings there are."""
    source = f"{route.mapping.each_at} {route.value_at} {route.rank} {number}"
    return f"{_hashed(row.subject)}.{_hashed(source)}"


def target_of(series: Series) -> str:
    """Returns how the labels of a series' samples begin."""
    return _hashed(Row("sample", *series, 0, b"", 0).subject)


def source_of(label: str) -> str:
    """Returns a label without its target."""
    return label.rpartition(".")[2]


def _hashed(text: str) -> str:
    return hashlib.blake2b(text.encode(), digest_size=6).hexdigest()


def without_value(error: LedgerError) -> LedgerError:
    """Returns a reason that quotes no value. Any series may be private, or become so."""
    if error.code in _QUOTING:
        return LedgerError(error.code)
    if error.code is not Code.PAYLOAD_UNREADABLE:
        return error
    detail = error.detail
    if detail.startswith("not JSON"):
        detail = "it is not valid JSON"
    elif detail.endswith(" is not a number"):
        detail = "its value is not a number"
    elif detail.endswith(" is not a time"):
        detail = "it has no valid time"
    return LedgerError(error.code, detail)


def _content(payload: bytes, as_text: bool) -> Any:
    if payload.startswith(b"\0"):
        raise unreadable("it is binary, like a schema registry's; only JSON and text are supported")
    return content_of(payload, as_text=as_text)


@lru_cache(_KNOWN_MAX)
def _stored_names(series: Series, unit: str) -> Series:
    return Reading(*series, 0, 0, unit=unit).row()[1:3]


def _fault(error: LedgerError, route: Route, message: Message, content: Any, entry: Any) -> Fault:
    reason = without_value(LedgerError(error.code, error.detail))  # and without its frames
    series, time_us = None, 0
    with suppress(LedgerError):  # these can be the unreadable parts
        series = _stored_names(route.series_of(message, content, entry), "")
        if route.time_at:
            time_us = time_of(part_at(entry, route.time_at), route.mapping, series, 0, Clocks())
    is_plausible = 0 < time_us <= message.time_ms * 1000
    return Fault(reason, series, time_us if is_plausible else 0)


def _filled(pieces: list[str], message: Message, content: Any, entry: Any) -> str:
    """Every second piece names a part."""
    text = pieces[0]
    for index in range(1, len(pieces), 2):
        text += _part(pieces[index], message, content, entry) + pieces[index + 1]
    return text


def _part(name: str, message: Message, content: Any, entry: Any) -> str:
    kind, _, path = name.partition(".")
    if kind == "field":
        is_own = entry is content or (isinstance(entry, dict | list) and not is_absent(entry, path))
        value = part_at(entry if is_own else content, path)
        text = str(value) if type(value) in (str, int) else ""
    else:
        raw = message.key if kind == "key" else dict(message.headers).get(path)
        text = (raw or b"").decode(errors="surrogateescape")
    if not (0 < len(text) <= _PART_LENGTH_MAX and text.isprintable()):
        raise unreadable(f"it has no name in {{{name}}}")
    return text


def _digest(mappings: Sequence[TopicMapping]) -> str:
    """Covers all that decides how many readings a message has, and in which order."""
    keys = [
        (
            mapping.topic,
            mapping.twin,
            mapping.series,
            mapping.property,
            mapping.each_at,
            mapping.value_at,
            mapping.optional,
            mapping.text,
        )
        for mapping in mappings
    ]
    return hashlib.blake2b(encode([*map(list, keys)]), digest_size=6).hexdigest()
