"""Turns the payload of a message into readings, or into the answer to a command."""

import re
from collections.abc import Mapping
from typing import Any, Final

from twinledger.connectors import Answer, Kind, Reading
from twinledger.connectors.mapping.clocks import Clocks
from twinledger.connectors.mapping.payloads import (
    content_of,
    measurement_of,
    part_at,
    unreadable,
)
from twinledger.core.ledger import json_form
from twinledger.core.ledger.errors import LedgerError
from twinledger.plugins.mqtt.settings import ReadingMapping
from twinledger.plugins.mqtt.topics import fill

__all__ = [
    "answer_of",
    "content_of",
    "reading_of",
    "sparkplug_error",
]

_SPARKPLUG: Final = re.compile(r"spBv1\.0/(?!STATE/)")


def sparkplug_error(topic: str) -> LedgerError | None:
    """Returns the error for a topic that carries Sparkplug's protobuf; None for any other."""
    return unreadable("Sparkplug B is not supported") if _SPARKPLUG.match(topic) else None


def reading_of(
    mapping: ReadingMapping,
    parts: Mapping[str, str],
    entry: Any,
    arrival_us: int,
    clocks: Clocks | None = None,
) -> Reading:
    """Returns the reading in an entry. `clocks` knows earlier ones, and collects the warnings.

    Raises:
        LedgerError: PAYLOAD_UNREADABLE, or the error of a name or value that no ledger takes.
    """
    series = fill(mapping.twin, parts), fill(mapping.series or mapping.property or "", parts)
    time_us, value, unit = measurement_of(mapping, series, entry, arrival_us, clocks or Clocks())
    kind = Kind.SAMPLE if mapping.series else Kind.PROPERTY
    return Reading(*series, time_us, value, kind, unit, mapping.readers, mapping.keep)


def answer_of(twin_id: str, content: Any) -> Answer:
    """Returns the answer in a message, which repeats the name and the number of its request.

    Raises:
        LedgerError: PAYLOAD_UNREADABLE, or the error of a name or value that no ledger takes.
    """
    name = part_at(content, "name")
    number = part_at(content, "number")
    error = content.get("error")
    if not (isinstance(name, str) and type(number) is int and isinstance(error, str | None)):
        raise unreadable("in an answer, name and error are texts, and number is a whole number")
    return Answer(twin_id, name, number, json_form.value_from_json(content.get("result")), error)
