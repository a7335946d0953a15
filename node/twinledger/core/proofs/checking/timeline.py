"""The timeline of a case: its operations, values, links and corrections, in the order of dates.

An entry's date is only its author's claim, but the ledger vouches for its block. `_compare_dates`
marks the entries for which the two disagree.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Iterator, Sequence
from itertools import groupby
from math import isfinite
from operator import itemgetter
from typing import Any, Final, NamedTuple

from twinledger.core.ledger import values
from twinledger.core.ledger.canonical import MAX_DEPTH, CanonicalValue
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.ledger.json_form import value_from_json, value_to_json
from twinledger.core.ledger.limits import Limits
from twinledger.core.ledger.names import is_rule_version
from twinledger.core.ledger.receipt import EventKind
from twinledger.core.proofs.wording.catalogue import describe, say, sentences
from twinledger.core.proofs.wording.shapes import of_entry
from twinledger.core.twins.effects import Applied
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
_STATUSES: Final = ("string_value", "bool_value")
"""The values that no chart can show, such as "failed"."""

_date_of, _height_of = itemgetter("time_us"), itemgetter("height")
Facts = dict[str, Any]
_Write = tuple[str, str, str, tuple[str, ...]]
"""A twin, the top of a property's path or a link, a transaction's id, and the authors."""


class Happening(NamedTuple):
    """A disclosed operation that took effect, with its block and its transaction."""

    header: BlockHeader
    transaction_id: bytes
    applied: Applied


def timeline_and_links(
    subject: str, happenings: Sequence[Happening], states: Sequence[Facts], series: Sequence[Facts]
) -> Facts:
    """Returns the `timeline` of the twins that the states show, and the `links` of the subject."""
    twin_ids = {twin["id"] for state in states for twin in state["twins"]}
    totals = {(summary["twin"], summary["series"]): summary for summary in series}
    relevant = [happening for happening in happenings if _concerns(happening.applied, twin_ids)]
    entries = [entry for happening in relevant for entry in _entries(happening)]
    for entry in entries:
        if entry["kind"] == "sample":
            of_series = totals.get((entry["twin"], entry["name"]))
            is_counted = entry["height"] <= states[-1]["height"]
            entry["corrected"] = _is_corrected(entry, of_series if is_counted else None)
    # A state shows how its block ended, so its leaves come after that block's operations.
    entries += _leaf_entries(
        states, {write for happening in relevant for write in _writes(happening)}
    )
    entries += [
        _correction(summary, record)
        for summary in series
        for record in summary["correction_records"]
    ]
    entries.sort(key=itemgetter("height"))
    links = _links(subject, entries, states)
    entries.sort(key=itemgetter("time_us"))
    _compare_dates(entries)
    timeline = [{**entry, "remarks": sentences("remarks", of_entry(entry))} for entry in entries]
    return {"timeline": timeline, "links": links}


def _concerns(applied: Applied, twin_ids: set[str]) -> bool:
    operation, event = applied.operation, applied.event
    ends = (event.subject, operation.relate.target_id, operation.unrelate.target_id)
    return bool(event.version) and not twin_ids.isdisjoint(ends)


def _writes(happening: Happening) -> Iterator[_Write]:
    operation = happening.applied.operation
    writers = (operation.create_twin, operation.update_twin, operation.migrate_twin)
    keys = [change.path.partition("/")[0] for writer in writers for change in writer.changes]
    if operation.HasField("relate"):
        keys.append(f"{operation.relate.name}/{operation.relate.target_id}")
    twin_id = happening.applied.event.subject
    authors = tuple(happening.applied.authors)
    return ((twin_id, key, happening.transaction_id.hex(), authors) for key in keys)


def _leaf_entries(states: Sequence[Facts], writes: set[_Write]) -> Iterator[Facts]:
    """Yields each value and link once, unless the operation that wrote it is an entry."""
    leaves = {
        (twin["id"], naming, leaf["origin"]["transaction_id"]): leaf
        for state in states
        for twin in state["twins"]
        for leaf in (*twin["properties"], *twin["relationships"])
        for naming in [tuple(map(leaf.get, ("section", "path", "name", "target")))]
    }
    for (twin_id, _, transaction_id), leaf in leaves.items():
        origin = leaf["origin"]
        if "target" in leaf:
            key = f"{leaf['name']}/{leaf['target']}"
            own = {"kind": "relationship", **_link(leaf["name"], leaf["target"], is_removal=False)}
        else:
            key = leaf["path"].partition("/")[0]
            is_status = isinstance(value_from_json(leaf["value"]), str | bool)
            own = {"kind": "value", "name": leaf["path"], "is_status": is_status}
        if (twin_id, key, transaction_id, tuple(origin["authors"])) not in writes:
            text = say("leaf_entry", twin_id, leaf)
            yield {**own, "twin": twin_id, **_of_origin(origin), "text": text}


def _of_origin(origin: Facts) -> Facts:
    observed_us = origin["observed_at_us"]
    return {
        "time_us": origin["block_time_us"] if observed_us is None else observed_us,
        **{key: origin[key] for key in ("height", "block_time_us", "authors")},
    }


def _link(name: str, target: str, *, is_removal: bool) -> Facts:
    return {"name": name, "target": target, "is_removal": is_removal}


def _particulars(field: str | None, message: Any) -> Facts:
    """Returns what an entry says beyond who and when. An update is named after its first status."""
    if field in ("relate", "unrelate"):
        return _link(message.name, message.target_id, is_removal=field == "unrelate")
    if field == "update_twin" and message.changes:
        statuses = [
            change for change in message.changes if change.set.WhichOneof("kind") in _STATUSES
        ]
        path = (statuses or message.changes)[0].path
        return {"kind": "value", "name": path, "is_status": bool(statuses)}
    return {"name": message.name if field == "raise_event" else ""}


def _entries(happening: Happening) -> Iterator[Facts]:
    header, _, (_, event, signed, authors, effect) = happening
    operation = operation_pb2.Operation()
    operation.CopyFrom(signed)
    field = operation.WhichOneof("kind")
    message: Any = getattr(operation, field) if field else None
    time_us = header.time_us
    if hasattr(message, "observed_at_us") and message.HasField("observed_at_us"):
        time_us = message.observed_at_us
        message.ClearField("observed_at_us")  # the entry's date says it
    who = say("author", authors, effect)
    entry = {
        "kind": _KINDS.get(event.kind, "change"),
        "twin": event.subject,
        **_particulars(field, message),
        "time_us": time_us,
        "height": header.height,
        "block_time_us": header.time_us,
        "authors": list(authors),
    }
    batches = operation.record.batches
    if not 0 < sum(len(batch.times_us) for batch in batches) <= SAMPLES_LISTED_MAX:
        yield {**entry, "text": f"{who} {describe(operation, done=True)}"}
        return
    for batch in batches:
        for sample_us, content in _samples(batch):
            text = say("sample_entry", who, event.subject, batch.series, content)
            sample = {"name": batch.series, "time_us": sample_us, "value": value_to_json(content)}
            yield {**entry, **sample, "kind": "sample", "text": text}


def _samples(batch: telemetry_pb2.Batch) -> Iterator[tuple[int, CanonicalValue]]:
    others = [values.from_wire(wire_value, _ANY_DEPTH) for wire_value in batch.values]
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
        "text": say("correction_entry", totals["twin"], totals["series"], record),
    }


def _links(subject: str, entries: Sequence[Facts], states: Sequence[Facts]) -> list[Facts]:
    """Returns the links of the case's twin by date, given entries in the order of recording."""
    changes: dict[tuple[str, str, str], list[Facts]] = {}
    for entry in entries:
        if "target" in entry and subject in (entry["twin"], entry["target"]):
            changes.setdefault((entry["twin"], entry["name"], entry["target"]), []).append(entry)
    last_states = {
        (twin["id"], link["name"], link["target"]): state
        for state in states
        for twin in state["twins"]
        for link in twin["relationships"]
    }
    last_height = max(
        state["height"] for state in states for twin in state["twins"] if twin["id"] == subject
    )
    links = []
    for (source, name, target), own in sorted(changes.items()):
        removed = own.pop() if own[-1]["is_removal"] else None
        added = own.pop() if own and not own[-1]["is_removal"] else None
        state = last_states.get((source, name, target))
        if state and added and state["height"] < added["height"]:
            state = None
        end = "standing" if state and state["height"] >= last_height else "unknown"
        links.append(
            {
                "source": source,
                "name": name,
                "target": target,
                "added": added and _authorship(added),
                "removed": removed and _authorship(removed),
                "shown_us": state and state["time_us"],
                "end": "removed" if removed else end,
                "earlier_entries": len(own),
            }
        )
    return sorted(links, key=lambda link: (link["added"] or link["removed"])["time_us"])


def _authorship(entry: Facts) -> Facts:
    return {key: entry[key] for key in ("authors", "time_us", "height")}


# Dates against the order of recording.


def _compare_dates(timeline: Sequence[Facts]) -> None:
    """Adds `later_than`, `recorded_first` and `after_alarms` to entries that are sorted by date.

    Any entry may record a failure, so all kinds are compared, however small the gap. An alarm is
    compared with the entries of every twin, because the failure may be that of a part. Any other
    entry is compared with those of its own twin.
    """
    _mark_late(timeline)
    for entry in timeline:
        is_in_order = entry["kind"] == "alarm" and not entry["later_than"]
        entry["recorded_first"] = is_in_order and _date_of(entry) < _date_of(timeline[-1])
    _excuse_arrivals(timeline)
    _mark_consequences(timeline)


def _excuse_arrivals(timeline: Sequence[Facts]) -> None:
    """Does not call a rule's entry late merely because a creation or a sale was recorded before it.

    A data logger is often read only when its shipment arrives.
    """
    others = [entry for entry in timeline if entry["kind"] not in ("creation", "transfer")]
    copies = [dict(entry) for entry in others]
    _mark_late(copies)
    for entry, copy in zip(others, copies, strict=True):
        if any(map(is_rule_version, entry["authors"])):
            entry["later_than"] = copy["later_than"]


def _mark_late(timeline: Sequence[Facts]) -> None:
    """Sets `later_than` to the latest-dated entry of an earlier block, if that has a later date.

    If there is none, an alarm is also compared with the entries of its own block.
    """
    earlier: list[Facts] = []
    of_twins: dict[str, list[Facts]] = {}
    for _, group in groupby(sorted(timeline, key=_height_of), key=_height_of):
        block = list(group)
        latest = max(block, key=_lateness)
        for entry in block:
            is_alarm = entry["kind"] == "alarm"
            candidates = [*earlier, latest] if is_alarm else of_twins.get(entry["twin"], [])
            later = (_reference(other) for other in candidates if _date_of(other) > _date_of(entry))
            entry["later_than"] = next(later, None)
        earlier = [max([*earlier, latest], key=_lateness)]
        for entry in block:
            candidates = [*of_twins.get(entry["twin"], []), entry]
            of_twins[entry["twin"]] = [max(candidates, key=_lateness)]


def _lateness(entry: Facts) -> tuple[int, bool]:
    """Of entries with one date, an alarm or a status is the one to name."""
    return _date_of(entry), entry["kind"] == "alarm" or entry.get("is_status", False)


def _mark_consequences(timeline: Sequence[Facts]) -> None:
    """Sets `after_alarms` to the first and last alarm since a series' or property's last entry."""
    alarms: dict[str, list[Facts]] = {}
    passed: dict[tuple[str, str, str], int] = {}
    for entry in timeline:
        own, entry["after_alarms"] = alarms.setdefault(entry["twin"], []), []
        if entry["kind"] == "alarm":
            own.append(entry)
        elif entry["kind"] in ("sample", "value"):
            key = entry["twin"], entry["kind"], entry["name"]
            start = passed.get(key, 0)
            end = bisect_left(own, _date_of(entry), key=_date_of)
            passed[key] = end
            # Of "degraded" and then "failed", either may be the failure.
            if start < end or (end and entry.get("is_status")):
                indexes = sorted({min(start, end - 1), end - 1})
                entry["after_alarms"] = [_reference(own[index]) for index in indexes]


def _reference(entry: Facts) -> Facts:
    return {key: entry[key] for key in ("kind", "twin", "name", "time_us", "height")}
