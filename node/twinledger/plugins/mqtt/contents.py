"""Applies the mappings to a message, when it arrives and when it is read again for a retry.

A message may be usable only in part. Its note then lists the readings that were taken, so that a
retry records none of them twice.
"""

import json
from collections import Counter
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any, NamedTuple

from twinledger.connectors import Reading, Unusable
from twinledger.connectors.mapping.clocks import Clocks
from twinledger.connectors.mapping.payloads import content_of, entries_of
from twinledger.core.inputs.times import stated_microseconds
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.plugins.mqtt.payloads import reading_of, sparkplug_error
from twinledger.plugins.mqtt.settings import ReadingMapping, Settings
from twinledger.plugins.mqtt.topics import fill, names_in


class Match(NamedTuple):
    """A mapping, and the named parts of a topic that it matches."""

    mapping: ReadingMapping
    parts: Mapping[str, str]

    @property
    def destination(self) -> tuple[str, str]:
        """The twin, and the series or property."""
        name = self.mapping.series or self.mapping.property or ""
        return fill(self.mapping.twin, self.parts), fill(name, self.parts)


class Share(NamedTuple):
    """What one mapping has taken from a message.

    Attributes:
        readings: By their index in the message's list; None if the mapping cannot read it at all.
        errors: Why others are missing.
    """

    match: Match
    readings: dict[int, Reading] | None
    errors: list[LedgerError]

    def oldest_first(self) -> list[Reading]:
        """Returns its readings in the order of their times."""
        readings = (self.readings or {}).values()
        return sorted(readings, key=lambda reading: stated_microseconds(reading.time))


def matches_of(settings: Settings, topic: str) -> list[Match]:
    """Returns the mappings that match a topic."""
    return [
        Match(reading, parts)
        for reading in settings.readings
        if (parts := reading.topic.match(topic)) is not None
    ]


def shares_of(
    matches: Sequence[Match], topic: str, payload: bytes, arrival_us: int, clocks: Clocks
) -> list[Share]:
    """Returns what each mapping takes. One bad value does not cost the message's others."""
    shares = []
    contents = dict[bool, Any]()
    for match in _without_overridden(matches):
        mapping = match.mapping
        try:
            if mapping.text not in contents:
                contents[mapping.text] = content_of(payload, as_text=mapping.text)
            entries = entries_of(mapping, payload, contents[mapping.text])
        except LedgerError as error:
            shares.append(Share(match, None, [sparkplug_error(topic) or error]))
            continue
        readings = {}
        errors = []
        for index, entry in entries:
            try:
                time_us = arrival_us + index
                readings[index] = reading_of(mapping, match.parts, entry, time_us, clocks)
            except LedgerError as error:
                errors.append(_with_advice(error))
        shares.append(Share(match, readings, errors))
    return shares


def unusable_of(
    topic: str, payload: bytes, arrival_us: int, error: LedgerError, shares: Sequence[Share]
) -> Unusable:
    """Returns a message as it is kept, after these shares of it were taken."""
    samples = list[tuple[str, str, int]]()
    for share in (share for share in shares if share.match.mapping.series):
        times_us = [stated_microseconds(reading.time) for reading in share.oldest_first()]
        if share.errors or not times_us:
            times_us.append(arrival_us)
        samples += ((*share.match.destination, time_us) for time_us in times_us)
    public = [
        share.match.destination[1] for share in shares if not share.match.mapping.is_private()
    ]
    return Unusable(
        topic,
        arrival_us,
        payload,
        error,
        samples=samples if shares else None,
        public=public if len(public) < len(shares) else None,
        note=_note_of(_labelled(shares)),
    )


def reread(settings: Settings, message: Unusable) -> list[Reading | Unusable]:
    """Returns the readings that a kept message has yet to give, and itself if some still fail.

    It takes no answer to a command: one that came before its request must not answer it later.
    """
    topic = message.source
    payload = message.payload
    arrival_us = message.time_us
    if not (matches := matches_of(settings, topic)):
        return [] if settings.broker.ignores(topic) else [message]
    shares = shares_of(matches, topic, payload, arrival_us, Clocks())
    taken = set(json.loads(message.note))
    readings = _labelled(shares)
    new = [reading for label, reading in readings.items() if label not in taken]
    new.sort(key=lambda reading: stated_microseconds(reading.time))
    if not (errors := [error for share in shares for error in share.errors]):
        return [*new]
    rest = unusable_of(topic, payload, arrival_us, without_value(errors[0]), shares)
    return [*new, replace(rest, note=_note_of(taken | readings.keys()))]


def _labelled(shares: Iterable[Share]) -> dict[str, Reading]:
    """Names each reading by its destination and its index, which a mended mapping keeps."""
    readings = {}
    ranks = Counter[str]()
    for share in shares:
        twin, name = share.match.destination
        destination = f"{'series' if share.match.mapping.series else 'property'} {name} of {twin}"
        ranks[destination] += 1
        for index, reading in (share.readings or {}).items():
            readings[f"{destination} {ranks[destination]} {index}"] = reading
    return readings


def _note_of(labels: Iterable[str]) -> str:
    return json.dumps(sorted(labels))


def _without_overridden(matches: Sequence[Match]) -> list[Match]:
    """Leaves out a mapping that gives no plain id, if one with a fixed twin stands in for it."""
    fixed = {
        (mapping.series, mapping.property) for mapping, _ in matches if not names_in(mapping.twin)
    }
    return [
        match
        for match in matches
        if (match.mapping.series, match.mapping.property) not in fixed
        or _is_twin_id(fill(match.mapping.twin, match.parts))
    ]


def _is_twin_id(text: str) -> bool:
    try:
        names.twin_id(text)
    except LedgerError:
        return False
    return True


def without_value(error: LedgerError) -> LedgerError:
    """Returns an error that quotes no value of its message."""
    if error.detail.endswith(" is not a number"):
        return LedgerError(error.code, "the value is not a number")
    is_quoted = error.code in (Code.BAD_VALUE, Code.SAMPLE_TOO_LARGE)
    return LedgerError(error.code) if is_quoted else error


def _with_advice(error: LedgerError) -> LedgerError:
    if error.code is not Code.BAD_TWIN_ID:
        return error
    return LedgerError(error.code, f"{error.detail}; give this topic a mapping with a fixed twin")
