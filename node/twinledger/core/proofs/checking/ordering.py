"""Compares the dates of a timeline's entries with the order in which they were recorded.

A date is its author's word, and a block is the ledger's. Anything may record a failure, so entries
of all kinds are compared, and no gap is too small. An alarm is compared with the entries of every
twin, because the failure may be a part's; any other entry with those of its own twin.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Sequence
from itertools import groupby
from operator import itemgetter
from typing import Any

from twinledger.core.ledger.names import is_rule_version

Facts = dict[str, Any]

_date, _height = itemgetter("time_us"), itemgetter("height")


def compare_dates(timeline: Sequence[Facts]) -> None:
    """Adds `later_than`, `recorded_first` and `after_alarms` to entries that are sorted by date."""
    _mark_late(timeline)
    for entry in timeline:
        is_in_order = entry["kind"] == "alarm" and not entry["later_than"]
        entry["recorded_first"] = is_in_order and _date(entry) < _date(timeline[-1])
    _excuse_arrivals(timeline)
    _mark_consequences(timeline)


def _excuse_arrivals(timeline: Sequence[Facts]) -> None:
    """A logger may be read on arrival, so no rule is late for following a creation or a sale."""
    others = [each for each in timeline if each["kind"] not in ("creation", "transfer")]
    _mark_late(copies := [{**each} for each in others])
    for entry, copy in zip(others, copies, strict=True):
        if any(map(is_rule_version, entry["authors"])):
            entry["later_than"] = copy["later_than"]


def _mark_late(timeline: Sequence[Facts]) -> None:
    """Names the latest-dated entry of an earlier block; for an alarm, else of its own block."""
    earlier: list[Facts] = []
    of_twins: dict[str, list[Facts]] = {}
    for _, group in groupby(sorted(timeline, key=_height), key=_height):
        block = list(group)
        latest = max(block, key=_lateness)
        for entry in block:
            is_alarm = entry["kind"] == "alarm"
            rivals = [*earlier, latest] if is_alarm else of_twins.get(entry["twin"], [])
            later = (_reference(each) for each in rivals if _date(each) > _date(entry))
            entry["later_than"] = next(later, None)
        earlier = [max([*earlier, latest], key=_lateness)]
        for entry in block:
            rivals = [*of_twins.get(entry["twin"], []), entry]
            of_twins[entry["twin"]] = [max(rivals, key=_lateness)]


def _lateness(entry: Facts) -> tuple[int, bool]:
    """Of entries with one date, an alarm or a status is the one to name."""
    return _date(entry), entry["kind"] == "alarm" or entry.get("is_status", False)


def _mark_consequences(timeline: Sequence[Facts]) -> None:
    """Names the first and the last alarm since the previous entry of a series or a property."""
    alarms: dict[str, list[Facts]] = {}
    passed: dict[tuple[str, str, str], int] = {}
    for entry in timeline:
        own, entry["after_alarms"] = alarms.setdefault(entry["twin"], []), []
        if entry["kind"] == "alarm":
            own.append(entry)
        elif entry["kind"] in ("sample", "value"):
            key = entry["twin"], entry["kind"], entry["name"]
            start, end = passed.get(key, 0), bisect_left(own, _date(entry), key=_date)
            passed[key] = end
            # Of "degraded" and then "failed", either may be the failure.
            if start < end or (end and entry.get("is_status")):
                indexes = sorted({min(start, end - 1), end - 1})
                entry["after_alarms"] = [_reference(own[each]) for each in indexes]


def _reference(entry: Facts) -> Facts:
    return {key: entry[key] for key in ("kind", "twin", "name", "time_us", "height")}
