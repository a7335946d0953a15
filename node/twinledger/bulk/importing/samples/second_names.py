"""Finds the series of an import that the ledger has under another name.

A folder with only north.csv gives Temp. With a second file it needs --combine apart, and would
record the same samples again as north Temp. Equal samples do not prove that the sensor is the same,
so the user decides.
"""

import asyncio
from collections import Counter, defaultdict
from collections.abc import Hashable, Iterator
from contextlib import suppress
from dataclasses import replace
from enum import IntEnum, auto
from functools import cache
from typing import TYPE_CHECKING, Final, NamedTuple, TypeAlias

from twinledger.bulk.importing.comparison import Comparison, comparison_key
from twinledger.bulk.importing.lookups import as_complete_twin
from twinledger.bulk.importing.naming import Naming
from twinledger.bulk.importing.samples.recorded_hours import RecordedHours, start_of, windows
from twinledger.bulk.importing.spool import Hour
from twinledger.bulk.importing.staging import StagedSeries, in_order_of_time
from twinledger.bulk.records import Affixes, advising
from twinledger.bulk.tables.table import quoted
from twinledger.client.plans.consequences.cache import first_few
from twinledger.client.reading.series.corrected_hours import sample_identity
from twinledger.core.inputs.findings import Finding
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.escapes import path_name
from twinledger.system.files import shells

if TYPE_CHECKING:
    from twinledger.bulk.importing.samples.private import PrivatePlan

_Key: TypeAlias = tuple[str, str]
"""A twin's id and a series' path."""
_Refusals: TypeAlias = dict[int, tuple[str, str]]
_RENAMED: Final = advising("the ledger has samples of this sensor under other names", "rename")
_UNCLEAR: Final = advising(
    "the ledger has equal samples under other names, perhaps of another sensor", "rename"
)
_UNKNOWN_SENSOR: Final = advising(
    "the file names its sensor, and the ledger's series may be of another", "rename"
)
_HELD_SAMPLES_MAX: Final = 300_000


class _Likeness(IntEnum):
    UNKNOWN = auto()
    DIFFERENT = auto()
    CONSTANT = auto()
    """Both have one value throughout, as the alarms of any two sensors may."""
    CLOSE = auto()
    SAME = auto()


class _Match(NamedTuple):
    """The series of one sensor, by their keys under former affixes. Some agree with the ledger."""

    former: Affixes
    series: dict[_Key, StagedSeries]
    agreeing: dict[_Key, _Likeness]
    span: tuple[int, int]

    def beats(self, other: "_Match") -> bool:
        """Returns whether this sensor explains all that another does, and more."""
        own, others = self.agreeing, other.agreeing
        return own != others and all(
            own.get(key, 0) >= likeness for key, likeness in others.items()
        )


class _RecordedHour(NamedTuple):
    """An hour of the ledger, and the samples that corrections have taken from it."""

    samples: set[tuple[int, Hashable]]
    times_us: set[int]
    former: frozenset[bytes]


async def find_second_names(
    comparison: Comparison, recorded: RecordedHours, private: "PrivatePlan | None"
) -> _Refusals:
    """Returns by their numbers the cause and detail of their refusal, and offers the remedies."""
    search = _Search(comparison, recorded, private)
    refusals = _Refusals()
    sensors = defaultdict[str, list[StagedSeries]](list)
    for series in comparison.staging.series.values() if search.known else ():
        for name, form in search.fuller_names(series):
            rule = f"{form}={form}"
            comparison.remedies.offer(_RENAMED, "former_rename", [rule])
            comparison.remedies.offer(_RENAMED, "new_rename", [f"{form}={series.affixes}"])
            refusals[series.number] = _RENAMED, _detail(series, name, rule)
        if series.former_affixes and series.number not in refusals:
            sensors[str(series.affixes)].append(series)
    matches = [best for own in sensors.values() if (best := await search.best_match(own))]
    for group in _by_period(matches):
        refusals |= _refusals(group, comparison)
    return refusals | await _of_unknown_sensors(comparison, search, refusals)


async def _of_unknown_sensors(
    comparison: Comparison, search: "_Search", others: _Refusals
) -> _Refusals:
    """Refuses a named sensor that would continue series with which it has no time in common.

    A table that release 1.1.0 imported unasked gets a warning instead, once for all its twins. So
    does one for private series.
    """
    warnings: dict[str, Finding] = {}
    sensors = defaultdict[tuple[str, str], list[StagedSeries]](list)
    refusals = _Refusals()
    for series in comparison.staging.series.values():
        if series.sensor_affixes and series.number not in others and await search.exists(series):
            sensors[series.twin_id, str(series.sensor_affixes)].append(series)
    for (_, form), own in sensors.items():
        is_public = any(
            (staged_series.twin_id, staged_series.path) in search.known for staged_series in own
        )
        needs_choice = own[0].needs_sensor_choice and is_public
        if (form in warnings and not needs_choice) or await search.has_common_times(own):
            continue
        rule = f"{form}={own[0].affixes}"
        apart = f"{form}={form}"
        if needs_choice:
            comparison.remedies.offer(_UNKNOWN_SENSOR, "own_rename", [apart])
            comparison.remedies.offer(_UNKNOWN_SENSOR, "former_rename", [rule])
            detail = f"if {own[0]} is of this sensor, add --rename {shells.quoted(rule)}"
            refusals |= {staged_series.number: (_UNKNOWN_SENSOR, detail) for staged_series in own}
        else:
            warnings[form] = _warning(own[0], rule, apart)
    comparison.warnings += first_few(warnings.values())
    return refusals


def _warning(series: StagedSeries, rule: str, apart: str) -> Finding:
    text = (
        f"The file names the sensor {quoted(series.sensor)}, but {series} may be of another. To"
        f" continue that series, add --rename {shells.quoted(rule)}; to keep the sensor apart, add"
        f" --rename {shells.quoted(apart)}."
    )
    fields = {"twin": series.twin_id, "path": series.path, "sensor": series.sensor}
    return Finding("SENSOR_UNCERTAIN", text, options="rename", **fields)


def _by_period(matches: list[_Match]) -> list[list[_Match]]:
    """Groups the sensors whose times overlap. Others, such as yearly files, may be one."""
    groups = list[list[_Match]]()
    end_us = -1
    for match in sorted(matches, key=lambda match: match.span):
        if match.span[0] >= end_us:
            groups.append([])
        groups[-1].append(match)
        end_us = max(end_us, match.span[1])
    return groups


def _refusals(matches: list[_Match], comparison: Comparison) -> _Refusals:
    """Offers a former name only to a sensor that fits it better than all others."""
    claims = defaultdict[_Key, list[_Match]](list)
    refusals = _Refusals()
    for match in sorted(matches, key=lambda match: -sum(match.agreeing.values())):
        for key in match.series:
            claims[key].append(match)
    for match in matches:
        rivals = [rival for key in match.series for rival in claims[key][:2] if rival is not match]
        key = max(match.agreeing, key=match.agreeing.__getitem__)
        affixes = match.series[key].affixes
        rule = f"{affixes}={match.former}"
        again = f"{affixes}={affixes}"
        if any(rival.beats(match) for rival in rivals):
            for cause in (_RENAMED, _UNCLEAR):  # it would be next, if its rival took new names
                comparison.remedies.offer(cause, "new_rename", [again])
            continue
        is_clear = match.agreeing[key] > _Likeness.CONSTANT and all(map(match.beats, rivals))
        cause = _RENAMED if is_clear else _UNCLEAR
        comparison.remedies.offer(cause, "former_rename", [rule] if is_clear else [])
        comparison.remedies.offer(cause, "new_rename", [again])
        detail = _detail(match.series[key], path_name(key[1]), rule)
        refusals |= {series.number: (cause, detail) for series in match.series.values()}
    return refusals


def _detail(series: StagedSeries, name: str, rule: str) -> str:
    return (
        f"{quoted(series.name)} may be the series {quoted(name)}; if so, add"
        f" --rename {shells.quoted(rule)}"
    )


class _Search:
    """Compares the series of an import with those of other names in the ledger.

    Attributes:
        known: The series that the import's twins have in the ledger.
    """

    def __init__(
        self, comparison: Comparison, recorded: RecordedHours, private: "PrivatePlan | None"
    ) -> None:
        self._staging = comparison.staging
        self._recorded = recorded
        self._private = private
        self._naming = Naming(comparison.limits.max_path_depth)  # its names stay out of the plan
        twins = ((key, as_complete_twin(summary)) for key, summary in comparison.existing.items())
        self.known = {(key, series.name) for key, twin in twins if twin for series in twin.series}
        self._span = cache(self._staging.spool.span)
        self._held: dict[tuple[str, str, int], _RecordedHour] = {}
        self._held_count = 0

    def fuller_names(self, series: StagedSeries) -> Iterator[tuple[str, Affixes]]:
        """Yields the ledger's series that are named after the sensor or the table of this one."""
        for name, form in series.fuller_names.items():
            key = self._key(series, name)
            if key in self.known and key not in self._staging.series:
                yield name, form

    async def best_match(self, own: list[StagedSeries]) -> _Match | None:
        """Returns the former affixes under which most series of a sensor agree, if any do."""
        matches = [
            former
            for affixes in own[0].former_affixes
            if (former := await self._match(own, affixes))
        ]
        return max(matches, key=lambda match: sum(match.agreeing.values()), default=None)

    async def exists(self, series: StagedSeries) -> bool:
        """Returns whether the ledger has samples of a series, public or private."""
        is_public = (series.twin_id, series.path) in self.known
        return is_public or bool(self._private and await self._private.has_samples(series))

    async def has_common_times(self, own: list[StagedSeries]) -> bool:
        """Returns whether a sample is in the ledger already, or conflicts with one there."""
        for series in own:
            if await self._likeness(series) is not _Likeness.UNKNOWN:
                return True
            if self._private and self._private.is_bound(series):
                for window in windows(self._staging.spool.staged(series.number, str(series))):
                    held = await self._private.held(series, [*map(in_order_of_time, window)])
                    times_us = {at for samples in held.by_hour.values() for at, _ in samples}
                    if any(not times_us.isdisjoint(hour.times_us) for hour in window):
                        return True
        return False

    def _key(self, series: StagedSeries, name: str) -> _Key:
        with suppress(LedgerError):  # no series has an invalid name
            name = self._naming.path(name)
        return series.twin_id, name

    async def _match(self, own: list[StagedSeries], former: Affixes) -> _Match | None:
        await asyncio.sleep(0)  # Ctrl-C arrives through the event loop
        by_key = {
            self._key(series, series.affixes.exchanged(series.name, former)): series
            for series in own
        }
        results = {
            key: await self._likeness(replace(series, path=key[1]))
            for key, series in by_key.items()
            if self._may_be(series, key)
        }
        agreeing = {key: result for key, result in results.items() if result >= _Likeness.CONSTANT}
        least = _Likeness.CLOSE if _Likeness.DIFFERENT in results.values() else _Likeness.CONSTANT
        if max(agreeing.values(), default=0) < least:
            return None
        times_us = [sample for series in own for sample in self._span(series.number)]
        return _Match(former, by_key, agreeing, (min(times_us), max(times_us)))

    def _may_be(self, series: StagedSeries, key: _Key) -> bool:
        """Returns whether a series is new, and no other continues a known one in its period."""
        if key not in self.known or (series.twin_id, series.path) in self.known:
            return False
        if (other := self._staging.series.get(key)) is None:
            return True
        earlier, later = sorted(
            self._span(staged_series.number) for staged_series in (series, other)
        )
        return earlier[1] <= later[0] and earlier[0] < later[0]

    async def _likeness(self, series: StagedSeries) -> _Likeness:
        """Compares the first window with common times. The file may have changed a few values."""
        for window in windows(self._staging.spool.staged(series.number, str(series))):
            shared = Counter[Hashable]()
            differences = 0
            for hour, (samples, times_us, former) in await self._beside(series, window):
                for at, value in zip(hour.times_us, hour.values, strict=True):
                    was_corrected = former and sample_identity(at, value) in former
                    if was_corrected or (at, comparison_key(value)) in samples:
                        shared[comparison_key(value)] += 1
                    else:
                        differences += at in times_us
            if differences:  # the commonest value may be a 0 that all sensors have
                is_close = shared.total() - max(shared.values(), default=0) > differences
                return _Likeness.CLOSE if is_close else _Likeness.DIFFERENT
            if shared:
                return _Likeness.SAME if len(shared) > 1 else _Likeness.CONSTANT
        return _Likeness.UNKNOWN

    async def _beside(
        self, series: StagedSeries, window: list[Hour]
    ) -> list[tuple[Hour, _RecordedHour]]:
        """Returns each hour with the ledger's, which is kept for the next sensor."""
        if self._held_count > _HELD_SAMPLES_MAX:
            self._held = {}
            self._held_count = 0
        hours = {(series.twin_id, series.path, start_of(hour)): hour for hour in window}
        missing = {
            key: in_order_of_time(hour) for key, hour in hours.items() if key not in self._held
        }
        totals = await self._recorded.totals(series, [*missing.values()])
        recorded = await self._recorded.samples(series, [*missing.values()], totals)
        former = await self._recorded.former(series, totals)
        for key in missing:
            if (of_hour := recorded.get(key[2], ())) is not None:  # else its blocks are pruned
                samples = {(at, comparison_key(value)) for at, value in of_hour}
                self._held[key] = _RecordedHour(samples, {at for at, _ in samples}, former.every)
                self._held_count += len(samples) + 1
        return [(hour, self._held[key]) for key, hour in hours.items() if key in self._held]
