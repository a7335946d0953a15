"""Finds the events in EPCIS documents, in answers to queries, and in plain lists of events."""

import re
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Final, NamedTuple

from twinledger.bulk.records import (
    Fate,
    FormatEntry,
    Item,
    Loss,
    Position,
    Record,
    Refusal,
    Tally,
)
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.plugins.epcis.documents.event_log import PRIVATE_KEY, SOURCE_KEY, mark_of
from twinledger.plugins.epcis.documents.events import (
    BadEventError,
    Event,
    items,
    json_text,
    read_event,
    typed,
)
from twinledger.plugins.epcis.documents.sensors import SensorReadings, sensed

CONTEXT: Final = "https://ref.gs1.org/standards/epcis/2.0.0/epcis-context.jsonld"
_GS1_CONTEXT: Final = re.compile(r"https?://(?:ref\.gs1\.org|gs1\.github\.io)/.*epcis-context.*")
_TERM: Final = re.compile(r'"([\w.-]+)(?=[":])')
_ADDRESSES_MAX: Final = 8
_OF_DOCUMENTS: Final = frozenset(
    {"@context", "id", "type", "schemaVersion", "creationDate", "epcisBody"}
    | {PRIVATE_KEY, SOURCE_KEY}
)


class Provenance(NamedTuple):
    """An export's word on its events. Any other file has the defaults.

    Attributes:
        is_private: Whether it has events of a private series.
        chain_id: The ledger that it comes from, in hex.
        marks: The marks of the events in each member's log.
    """

    is_private: bool = False
    chain_id: str = ""
    marks: Mapping[str, frozenset[str]] | None = None

    @classmethod
    def of(cls, position: Position, document: Mapping[str, Any]) -> "Provenance":
        """Reads it, or raises FILE_UNREADABLE."""
        is_private = bool(document.get(PRIVATE_KEY))
        if SOURCE_KEY not in document:
            return cls(is_private)
        try:
            source = typed(document, SOURCE_KEY, dict)
            logs = typed(source, "logs", dict, is_required=True)
            marks = {member: frozenset(items(logs, member, str)) for member in logs}
            return cls(is_private, typed(source, "chain", str), marks)
        except BadEventError:
            detail = f"{position}: {SOURCE_KEY} is not as an export writes it"
            raise LedgerError(Code.FILE_UNREADABLE, detail) from None

    def is_of(self, member: str, event: Event) -> bool:
        """Returns whether a member that imports an event thereby states it."""
        return self.marks is None or mark_of(event) in self.marks.get(member, ())


class FileEvent(NamedTuple):
    """The content of a `FormatEntry`."""

    event: Event
    sensed: SensorReadings
    provenance: Provenance


class _Context(NamedTuple):
    """A document's own additions to GS1's context. They are only copied."""

    addresses: list[str]
    terms: dict[str, Any]

    @classmethod
    def of(cls, value: Any) -> "_Context":
        entries = value if isinstance(value, list) else [value]
        addresses = (
            entry
            for entry in entries
            if isinstance(entry, str) and not _GS1_CONTEXT.fullmatch(entry)
        )
        terms = {
            key: value
            for entry in entries
            if isinstance(entry, dict)
            for key, value in entry.items()
        }
        return cls([*dict.fromkeys(addresses)], terms)

    def added_to(self, body: Any) -> Any:
        """Returns an event with the terms that it uses, so that it stands without its document."""
        if not isinstance(body, dict):
            return body
        own = self.of(body.get("@context"))
        rest = {key: value for key, value in body.items() if key != "@context"}
        if len(self.addresses) > _ADDRESSES_MAX:
            raise BadEventError(f"@context has over {_ADDRESSES_MAX} addresses")
        used = sorted({"@vocab", *_TERM.findall(json_text(rest))}) if self.terms else ()
        terms = {key: self.terms[key] for key in used if key in self.terms} | own.terms
        context = [*dict.fromkeys(self.addresses + own.addresses), *filter(None, [terms])]
        return {"@context": context, **rest} if context else rest


def read_epcis(values: Iterable[tuple[Position, Any]]) -> Iterator[Record]:
    """Yields the records of a file's outermost JSON values.

    Raises:
        LedgerError: FILE_UNREADABLE if a document has no list of events.
    """
    for position, value in values:
        for number, item in enumerate(value if isinstance(value, list) else [value], start=1):
            if isinstance(item, dict) and _is_document(item):
                yield from _read_document(position, item)
            else:
                where = f"event {number}" if isinstance(value, list) else ""
                yield from _read_event(position, where, item, _Context([], {}), Provenance())


def _is_document(value: Mapping[str, Any]) -> bool:
    return "epcisBody" in value or value.get("type") in ("EPCISDocument", "EPCISQueryDocument")


def _read_document(position: Position, document: Mapping[str, Any]) -> Iterator[Record]:
    body: Any = document.get("epcisBody")
    for key in ("queryResults", "resultsBody"):
        body = body.get(key, body) if isinstance(body, dict) else body
    if isinstance(body, dict) and body.keys() == {"event"}:
        body = {"eventList": [body["event"]]}
    if not (isinstance(body, dict) and isinstance(body.get("eventList"), list)):
        raise LedgerError(Code.FILE_UNREADABLE, f"{position}: epcisBody has no list eventList")
    if others := len(document.keys() - _OF_DOCUMENTS) + len(body) - 1:
        yield Loss("parts of documents other than events, such as headers and master data", others)
    context = _Context.of(document.get("@context"))
    provenance = Provenance.of(position, document)
    for number, event_body in enumerate(body["eventList"], start=1):
        yield from _read_event(position, f"event {number}", event_body, context, provenance)


def _read_event(
    position: Position, where: str, body: Any, context: _Context, provenance: Provenance
) -> Iterator[Record]:
    yield Tally(Item.ENTRIES, Fate.READ)
    try:
        event = read_event(context.added_to(body))
        yield FormatEntry("epcis", position, FileEvent(event, sensed(event), provenance))
    except BadEventError as error:
        cause, *detail = error.args
        yield Refusal(position, cause, ": ".join(filter(None, (where, *detail))))
        yield Tally(Item.ENTRIES, Fate.REFUSED)
