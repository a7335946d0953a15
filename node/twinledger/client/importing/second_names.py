"""Finds the new series whose samples the ledger has under a former name.

A folder with only north.csv gives Temp. With a second file it needs --combine apart, and would
record the same samples again as north Temp. Equal samples do not prove that the sensor is the same,
so the user decides.
"""

import asyncio
from collections import defaultdict
from contextlib import suppress
from dataclasses import replace
from enum import Enum, auto
from typing import Final, NamedTuple, TypeAlias

from twinledger.client.importing.comparison import Comparison, identity
from twinledger.client.importing.lookups import whole
from twinledger.client.importing.naming import Naming
from twinledger.client.importing.recorded_hours import RecordedHours, start_of, windows
from twinledger.client.importing.staging import StagedSeries, in_order_of_time
from twinledger.client.reading.series.corrected_hours import sample_identity
from twinledger.exchange.records import Affixes, advising
from twinledger.exchange.tables.table import quoted
from twinledger.files import shells
from twinledger.ledger.errors import LedgerError
from twinledger.ledger.escapes import path_name

_Key: TypeAlias = tuple[str, str]
"""A twin's id and a series' path."""
_RENAMED: Final = advising("the ledger has samples of this sensor under other names", "rename")
_UNCLEAR: Final = advising(
    "the ledger has samples of several sensors under names that only one can keep", "rename"
)


class _Likeness(Enum):
    UNKNOWN = auto()
    DIFFERENT = auto()
    CONSTANT = auto()
    """Both have one value throughout, as the alarms of any two sensors may."""
    SAME = auto()


class _Match(NamedTuple):
    """The series of one sensor, by their keys under former affixes. Some agree with the ledger."""

    former: Affixes
    series: dict[_Key, StagedSeries]
    agreeing: set[_Key]


async def find_second_names(
    comparison: Comparison, recorded: RecordedHours
) -> dict[int, tuple[str, str]]:
    """Returns by their numbers the cause and detail of their refusal, and offers the remedies."""
    sensors = defaultdict[Affixes, list[StagedSeries]](list)
    for series in comparison.staging.series.values():
        if series.former_affixes:
            sensors[series.affixes].append(series)
    if not sensors:
        return {}
    search = _Search(comparison, recorded)
    matches = {key: it for key, own in sensors.items() if (it := await search.best_match(own))}
    claims = defaultdict[_Key, list[_Match]](list)
    for match in sorted(matches.values(), key=lambda it: -len(it.agreeing)):
        for key in match.series:
            claims[key].append(match)
    refusals: dict[int, tuple[str, str]] = {}
    for affixes, match in matches.items():
        rivals = [it for key in match.series for it in claims[key][:2] if it is not match]
        if any(it.agreeing > match.agreeing for it in rivals):
            for cause in (_RENAMED, _UNCLEAR):  # it would be next, if its rival took new names
                comparison.remedies.offer(cause, "new_rename", [f"{affixes}={affixes}"])
            continue
        cause = _RENAMED if all(it.agreeing < match.agreeing for it in rivals) else _UNCLEAR
        comparison.remedies.offer(cause, "new_rename", [f"{affixes}={affixes}"])
        rule, key = f"{affixes}={match.former}", min(match.agreeing)
        if cause == _RENAMED:
            comparison.remedies.offer(cause, "former_rename", [rule])
        detail = (
            f"{match.series[key]} repeats {quoted(path_name(key[1]))}; if that is one sensor, add"
            f" --rename {shells.quoted(rule)}"
        )
        refusals |= {each.number: (cause, detail) for each in sensors[affixes]}
    return refusals


class _Search:
    """Compares new series with those of the ledger that the import does not continue."""

    def __init__(self, comparison: Comparison, recorded: RecordedHours) -> None:
        self._staging, self._recorded = comparison.staging, recorded
        self._naming = Naming(comparison.limits.max_path_depth)  # its names stay out of the plan
        twins = ((key, whole(each)) for key, each in comparison.existing.items())
        self._known = {(key, it.name) for key, twin in twins if twin for it in twin.series}
        self._left = self._known - self._staging.series.keys()

    async def best_match(self, own: list[StagedSeries]) -> _Match | None:
        """Returns the former affixes under which most series of a sensor agree, if any do."""
        forms = own[0].former_affixes if self._left else ()
        matches = [it for each in forms if (it := await self._match(own, each))]
        return max(matches, key=lambda it: len(it.agreeing), default=None)

    async def _match(self, own: list[StagedSeries], former: Affixes) -> _Match | None:
        await asyncio.sleep(0)  # Ctrl-C arrives through the event loop
        by_key, keys = dict[_Key, StagedSeries](), defaultdict[_Likeness, set[_Key]](set)
        for series in own:
            with suppress(LedgerError):  # no series has an invalid name
                by_key[series.twin_id, self._naming.path(former.around(series.bare_name))] = series
        for key, series in by_key.items():
            if key in self._left and (series.twin_id, series.path) not in self._known:
                keys[await self._likeness(replace(series, path=key[1]))].add(key)
        if keys[_Likeness.SAME] or (keys[_Likeness.CONSTANT] and not keys[_Likeness.DIFFERENT]):
            return _Match(former, by_key, keys[_Likeness.SAME] | keys[_Likeness.CONSTANT])
        return None

    async def _likeness(self, series: StagedSeries) -> _Likeness:
        """Compares the first window with common times. The file may have changed a few values."""
        for window in windows(self._staging.spool.staged(series.number, str(series))):
            hours = [*map(in_order_of_time, window)]
            totals = await self._recorded.totals(series, hours)
            recorded = await self._recorded.samples(series, hours, totals)
            former = (await self._recorded.former(series, totals)).every
            shared, differences = set[object](), 0
            for hour in hours:
                samples = {(at, identity(it)) for at, it in recorded.get(start_of(hour)) or ()}
                times_us = {at for at, _ in samples}
                for at, value in zip(hour.times_us, hour.values, strict=True):
                    if (at, identity(value)) in samples or (
                        former and sample_identity(at, value) in former
                    ):
                        shared.add(identity(value))
                    else:
                        differences += at in times_us
            if len(shared) > differences:
                return _Likeness.SAME if len(shared) > 1 else _Likeness.CONSTANT
            if differences:
                return _Likeness.DIFFERENT
        return _Likeness.UNKNOWN
