"""The timeline of a case: its checked operations and corrections, in the order of their dates.

An entry's date is its author's word, and its block is the ledger's. A warning can be dated back, so
an alarm or a sample says when it reached the ledger after one of its twin with a later date.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from math import isfinite
from operator import itemgetter
from typing import Any, Final, NamedTuple

from twinledger.ledger import values
from twinledger.ledger.canonical import MAX_DEPTH, CanonicalValue
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.header import BlockHeader
from twinledger.ledger.json_form import value_to_json
from twinledger.ledger.limits import Limits
from twinledger.ledger.receipt import EventKind
from twinledger.proofs.wording import case as wording
from twinledger.twins.effects import Applied
from twinledger.v1 import operation_pb2, telemetry_pb2

SAMPLES_LISTED_MAX: Final = 20
"""An operation with more samples is one entry."""

_ANY_DEPTH: Final = Limits(max_value_depth=MAX_DEPTH)
_KINDS: Final = {
    EventKind.EVENT_RAISED: "alarm",
    EventKind.ALARM_CLOSED: "closing",
    EventKind.TWIN_CREATED: "creation",
    EventKind.TWIN_TRANSFERRED: "transfer",
    EventKind.TWIN_RETIRED: "retirement",
    EventKind.RELATED: "relationship",
    EventKind.UNRELATED: "relationship",
    EventKind.SAMPLES_CORRECTED: "correction",
}
_COMPARED: Final = ("alarm", "sample")

Facts = dict[str, Any]


class Happening(NamedTuple):
    """A disclosed operation that took effect, and its block."""

    header: BlockHeader
    applied: Applied


def timeline(
    happenings: Sequence[Happening], states: Sequence[Facts], series: Sequence[Facts]
) -> list[Facts]:
    """Returns the entries about the twins that the states show, and those of the corrections."""
    shown = {twin["id"] for state in states for twin in state["twins"]}
    totals = {(each["twin"], each["series"]): each for each in series}
    entries = [
        entry
        for each in happenings
        if each.applied.event.version and each.applied.event.subject in shown
        for entry in _entries(each)
    ]
    for entry in entries:
        if entry["kind"] == "sample":
            of_series = totals.get((entry["twin"], entry["name"]))
            is_counted = entry["height"] <= states[-1]["height"]
            entry["corrected"] = _is_corrected(entry, of_series if is_counted else None)
    entries += [
        _correction(each, record) for each in series for record in each["correction_records"]
    ]
    entries.sort(key=lambda each: (each["time_us"], each["height"]))
    _compare(entries)
    return [{**each, "remarks": list(wording.remarks(each))} for each in entries]


def _entries(happening: Happening) -> Iterator[Facts]:
    header, (_, event, signed, authors, effect) = happening
    operation = operation_pb2.Operation()
    operation.CopyFrom(signed)
    field = operation.WhichOneof("kind")
    message: Any = getattr(operation, field) if field else None
    time_us = header.time_us
    if hasattr(message, "observed_at_us") and message.HasField("observed_at_us"):
        time_us = message.observed_at_us
        message.ClearField("observed_at_us")  # the entry's date says it
    who = wording.author_phrase(authors, effect)
    entry = {
        "kind": _KINDS.get(event.kind, "change"),
        "twin": event.subject,
        "name": operation.raise_event.name,
        "time_us": time_us,
        "height": header.height,
        "block_time_us": header.time_us,
        "authors": list(authors),
    }
    batches = operation.record.batches
    if not 0 < sum(len(each.times_us) for each in batches) <= SAMPLES_LISTED_MAX:
        yield {**entry, "text": wording.operation_text(who, operation)}
        return
    for batch in batches:
        for sample_us, content in _samples(batch):
            text = wording.sample_text(who, event.subject, batch.series, content)
            sample = {"name": batch.series, "time_us": sample_us, "value": value_to_json(content)}
            yield {**entry, **sample, "kind": "sample", "text": text}


def _samples(batch: telemetry_pb2.Batch) -> Iterator[tuple[int, CanonicalValue]]:
    others = [values.from_wire(each, _ANY_DEPTH) for each in batch.values]
    contents = [*batch.doubles, *batch.ints, *others]
    if len(contents) != len(batch.times_us) or not all(map(isfinite, batch.doubles)):
        raise LedgerError(Code.BAD_BATCH)
    return zip(batch.times_us, contents, strict=True)


def _is_corrected(sample: Facts, totals: Facts | None) -> bool | None:
    """Returns whether a sample's period has corrections, or None if the file does not show that."""
    periods = totals["periods"] if totals else []
    index = bisect_right(periods, sample["time_us"], key=itemgetter("to_us"))
    if index == len(periods) or sample["time_us"] < periods[index]["from_us"]:
        return None
    return bool(periods[index]["corrections"])


def _correction(totals: Facts, record: Facts) -> Facts:
    origin = record["origin"]
    return {
        "kind": "correction",
        "twin": totals["twin"],
        "name": totals["series"],
        "time_us": origin["block_time_us"],
        "height": origin["height"],
        "block_time_us": origin["block_time_us"],
        "authors": origin["authors"],
        "text": wording.correction_text(totals, record),
    }


def _compare(entries: Sequence[Facts]) -> None:
    """Adds `late` to alarms and samples, and `after_alarm` to the first sample after an alarm."""
    compared = [each for each in entries if each["kind"] in _COMPARED]
    least_heights: dict[str, int] = {}
    for entry in reversed(compared):
        least = min(least_heights.get(entry["twin"], entry["height"]), entry["height"])
        least_heights[entry["twin"]], entry["late"] = least, entry["height"] > least
    alarms: dict[str, Facts] = {}
    for entry in compared:
        if entry["kind"] == "alarm":
            alarms[entry["twin"]] = entry
        elif alarm := alarms.pop(entry["twin"], None):
            entry["after_alarm"] = {key: alarm[key] for key in ("name", "time_us", "height")}
