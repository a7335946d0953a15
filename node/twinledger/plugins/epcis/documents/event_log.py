"""How the ledger keeps whole events: as samples of one twin for each member, at their times.

A member can always write its own log, also about things that belong to others. An event is its JSON
as a text. A long one is several samples, since each is small.
"""

import json
import re
from collections import defaultdict
from collections.abc import Iterable, Iterator
from typing import Any, Final

from twinledger.plugins.epcis.documents.events import BadEventError, Event, digest_of, read_event
from twinledger.plugins.epcis.documents.identifiers import has_key
from twinledger.plugins.epcis.documents.sensors import sensed

LOG_PREFIX: Final = "epcis:"
LOG_LABEL: Final = "EpcisLog"
PUBLIC_SERIES: Final = "events"
PRIVATE_PREFIX: Final = "private-"
UNKEYED_SUFFIX: Final = "-any"
"""It ends the name of a private series with readings of twins that have no GS1 key."""
UNMEASURED_SUFFIX: Final = "-plain"
"""It ends the name of one without readings of twins, which an erasure of readings can spare."""
PRIVATE_KEY: Final = "twinledger:private"
"""It is true in an exported document that has events of a private series."""
SOURCE_KEY: Final = "twinledger:source"
"""An exported document has there its `chain`, and in `logs` the marks of each member's events."""
_PART: Final = re.compile(r"([0-9a-f]{32}) ([0-9]{1,9})/[0-9]+ (.*)", re.DOTALL)
_PART_BYTES: Final = 900
"""With its id and number, a part then fits a sample's 1,024 bytes."""


def is_log_of(twin_id: str, member: str) -> bool:
    """Returns whether a twin is named as a log of a member. No member's name has a colon."""
    return f"{twin_id}:".startswith(f"{LOG_PREFIX}{member}:")


def mark_of(event: Event) -> str:
    """Returns the text by which an export says whose log has an event."""
    return f"{event.digest}-declared" if event.is_declaration else event.digest


def is_log_series(name: str) -> bool:
    """Returns whether a series of a log holds events."""
    return name == PUBLIC_SERIES or name.startswith(PRIVATE_PREFIX)


def may_have_readings(log_id: str, series: str, twin_id: str) -> bool:
    """Returns whether, by its name, a private series of a log may have readings of a twin."""
    names = (*log_id.split(":")[2:], series)
    if any(name.endswith(UNMEASURED_SUFFIX) for name in names):
        return False
    return has_key(twin_id) or any(name.endswith(UNKEYED_SUFFIX) for name in names)


def samples_of(event: Event) -> list[str]:
    """Returns the values that keep an event."""
    raw = event.text.encode()
    texts = list[str]()
    start = 0
    while start < len(raw):
        texts.append(raw[start : start + _PART_BYTES].decode(errors="ignore"))  # whole characters
        start += len(texts[-1].encode())
    if len(texts) == 1:
        return texts
    digest = digest_of(event.text)
    return [f"{digest} {number}/{len(texts)} {text}" for number, text in enumerate(texts, start=1)]


def events_in(values: Iterable[Any]) -> Iterator[Event | None]:
    """Yields the events in a log's `values`; None for each that is incomplete or no event."""
    parts = defaultdict[str, dict[int, str]](dict)
    for value in values:
        if isinstance(value, str) and (part := _PART.fullmatch(value)):
            digest, index, piece = part.groups()
            parts[digest][int(index)] = piece
        else:
            yield _event(value)
    for digest, own in parts.items():
        text = "".join(own[number] for number in sorted(own))
        yield _event(text) if digest_of(text) == digest else None


def _event(text: Any) -> Event | None:
    try:
        sensed(event := read_event(json.loads(text)))
    except BadEventError, ValueError, TypeError, RecursionError:
        return None
    return event
