"""Chooses the entries of a case's timeline that its summary has."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final

_ENTRIES_MAX: Final = 5
_ALARM_NAMES_MAX: Final = 3

Facts = dict[str, Any]


def weighty(timeline: Sequence[Facts]) -> dict[str, list[Facts]]:
    """Returns the `ranked` entries, and by date the `chosen`: no repeating alarm hides another."""
    newest = {it["name"]: index for index, it in enumerate(timeline) if it["kind"] == "alarm"}
    first = sorted(newest.values())[-_ALARM_NAMES_MAX:]
    outcomes = [index for index, it in enumerate(timeline) if _is_outcome(it)]
    # A failure comes first, and its repair afterwards.
    first += [index for index in outcomes if index > first[-1]][:1]
    tiers: tuple[Callable[[int, Facts], Any], ...] = (
        lambda index, _: index in first,
        lambda _, it: it["kind"] in ("closing", "transfer", "retirement") or _is_outcome(it),
        lambda _, it: it["kind"] == "alarm",
        lambda _, it: it["kind"] == "sample" or (it["after_alarms"] and not outcomes),
    )
    newest_first = [*enumerate(timeline)][::-1]
    ranked = [*dict.fromkeys(it[0] for is_in in tiers for it in newest_first if is_in(*it))]
    return {
        "ranked": [timeline[index] for index in ranked],
        "chosen": [timeline[index] for index in sorted(ranked[:_ENTRIES_MAX])],
    }


def _is_outcome(entry: Facts) -> bool:
    """Returns whether an entry may well be what an alarm warned of."""
    return bool(entry["after_alarms"]) and (entry["kind"] == "sample" or entry["is_status"])
