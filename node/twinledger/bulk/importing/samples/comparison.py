"""Decides which samples the ledger lacks, hour by hour."""

import asyncio
from collections import Counter, defaultdict
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import cached_property
from itertools import groupby
from operator import eq
from typing import TYPE_CHECKING, Any, Final

from twinledger.bulk.importing.comparison import Comparison, comparison_key
from twinledger.bulk.importing.corrections import CORRECTIONS_MAX
from twinledger.bulk.importing.findings import (
    TWIN_REFUSED,
    cause_and_detail,
    private_cause_of,
    value_text,
)
from twinledger.bulk.importing.lookups import as_complete_twin
from twinledger.bulk.importing.naming import rename_advice
from twinledger.bulk.importing.plan import TWO_READINGS, OnConflict
from twinledger.bulk.importing.routes import PRESENT
from twinledger.bulk.importing.samples.classifying import Clash, FileKind, classify
from twinledger.bulk.importing.samples.recorded_hours import (
    Recorded,
    RecordedHours,
    start_of,
    windows,
)
from twinledger.bulk.importing.spool import Hour
from twinledger.bulk.importing.staging import (
    StagedSeries,
    in_order_of_time,
    sample_cells,
    samples_at,
)
from twinledger.bulk.records import Fate, Item, Position, advising
from twinledger.client.content.private_paths import has_private_name
from twinledger.client.reading.series.corrected_hours import (
    FormerSamples,
)
from twinledger.client.reading.series.filled_hours import hour_of
from twinledger.client.records.twins import Twin
from twinledger.core.inputs.fitting import ResolvedModel, Slot
from twinledger.core.inputs.headers import may_be_label
from twinledger.core.inputs.unit_names import bare_symbol, read_unit
from twinledger.core.inputs.units import SAME, is_unstated, quoted_unit, to_model
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import path_name, twin_name
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.system.files import shells

if TYPE_CHECKING:
    from twinledger.bulk.importing.samples.private import PrivatePlan
    from twinledger.client.delivery.loads import Run

_UNSEEN: Final = "the series may have private samples of this time that you cannot read now"
_OF_PUBLIC: Final = "the time has another value in public, and its correction would be public too"
_PRUNED: Final = "the ledger has other samples in this hour, and no node keeps their blocks"
_REPLACED: Final = advising(
    "a correction has replaced this value; --on-conflict skip keeps the correction; --correct with"
    " --on-conflict write undoes it, but also brings back withdrawn samples and replaces"
    " properties",
    "on_conflict correct",
)
_BESIDE_PRIVATE: Final = advising(
    "the twin has private data, and this would be a new, public series; name its readers to keep it"
    " private; --public shows it to every member for ever, and --ignore leaves it out",
    "public ignore",
)
_PRIVATE: Final = advising(
    "the series has the name of a private property; --public shows it to every member for ever, and"
    " --ignore leaves it out",
    "public ignore",
    Code.PROPERTY_IS_PRIVATE,
)
_TOO_MANY: Final = f"an import corrects at most {CORRECTIONS_MAX:,} samples; check zone and unit"
_CAUSES: Final = {
    Clash.CORRECTS: _TOO_MANY,
    Clash.DIFFERS: advising("the time already has another value in the ledger", "correct"),
    Clash.UNCLEAR: "the time has several values, so it is not clear which to correct",
    Clash.UNDOES: _REPLACED,
    Clash.IN_FILE: TWO_READINGS,
    Clash.WITHDRAWN: "the sample was withdrawn by a correction",
}


class SampleComparison:
    """Plans the samples of an import, after its twins. The new ones go to the spool."""

    def __init__(
        self,
        comparison: Comparison,
        recorded: RecordedHours,
        note: Callable[[int], None],
        second_names: Mapping[int, tuple[str, str]],
        private: "PrivatePlan | None" = None,
    ) -> None:
        """`second_names` is the result of `find_second_names`."""
        self._comparison = comparison
        self._recorded = recorded
        self._private = private
        self._second_names = second_names
        self._note = note
        self._corrects = bool(comparison.corrections.reason)
        self._may_undo = self._corrects and comparison.on_conflict is OnConflict.WRITE
        self._new_series = Counter[str]()

    async def add(self, series: StagedSeries) -> None:
        """Plans one series."""
        comparison, spool = self._comparison, self._comparison.staging.spool
        cause, detail = self._second_names.get(series.number) or (self._fault(series), "")
        if cause:
            count = sum(len(hour.lines) for hour in spool.staged(series.number, str(series)))
            detail = detail or f"{series}, all {count:,} samples"
            self._refuse(series.position, cause, detail, count=count)
            self._note(count)
            return
        before = comparison.new["samples"]
        model = comparison.model_of(series.twin_id)
        model_unit = model.unit_of(Slot.SERIES, series.path) if model else ""
        for unit in series.units:
            comparison.note_unit(series.path, unit, model_unit)
        if model_unit and (
            series.lacks_unit or any(is_unstated(unit, model_unit) for unit in series.units)
        ):
            comparison.assume_unit(series.path, model_unit)
        as_written = model is not None and model.word_kind(Slot.SERIES, series.path) is str
        as_written &= series.twin_id not in comparison.staging.routes
        for window in windows(spool.staged(series.number, str(series), as_written=as_written)):
            wanted = [self._wanted(series, hour) for hour in window]
            new = await self._new(series, [hour for hour in wanted if hour.lines])
            if new and comparison.is_retired(series.twin_id):
                count = sum(len(hour.lines) for hour in new)
                cause = "the twin is retired, and takes no samples"
                self._refuse(self._position(new[0], 0), cause, str(series), count=count)
            else:
                new = [routed for hour in new if (routed := self._on_route(series, hour)).lines]
                new = self._takeable(series, new)
                spool.add_outgoing(series.number, new)
                comparison.new["samples"] += sum(len(hour.lines) for hour in new)
            self._note(sum(len(hour.lines) for hour in window))
            await asyncio.sleep(0)  # Ctrl-C arrives through the event loop
        comparison.series_count += comparison.new["samples"] > before

    def _private_of(self, series: StagedSeries) -> "PrivatePlan | None":
        is_private = (series.twin_id, series.path) in self._comparison.staging.private
        return self._private if is_private else None

    def _takeable(self, series: StagedSeries, hours: list[Hour]) -> list[Hour]:
        """Refuses the new samples that a private series would not take, and returns the others."""
        private = self._private_of(series)
        return self._without_refused(hours, private.refusals(series, hours)) if private else hours

    def _without_refused(
        self, hours: list[Hour], refusals: "list[tuple[Run, LedgerError]]"
    ) -> list[Hour]:
        if not refusals:
            return hours
        by_start = {start_of(hour): hour for hour in hours}
        refused = defaultdict[int, set[int]](set)
        for run, error in refusals:
            refused[start := hour_of(run.samples.times_us[0])].update(run.sources)
            position = self._position(by_start[start], run.sources[0])
            self._refuse(position, private_cause_of(error), error.detail, count=len(run.sources))
        kept = (_without(hour, refused[start]) for start, hour in by_start.items())
        return [hour for hour in kept if hour.lines]

    async def _new_private(
        self, private: "PrivatePlan", series: StagedSeries, hours: list[Hour]
    ) -> list[Hour]:
        if not (hours := self._without_refused(hours, private.under_other_terms(series, hours))):
            return []
        held = await private.held(series, hours)
        new = []
        for hour in hours:
            rest = self._missing(series, hour, held.by_hour.get(start_of(hour), ()), held.former)
            unseen = {
                at for span in held.unseen for at, us in enumerate(rest.times_us) if us in span
            }
            if unseen:
                self._refuse(
                    self._position(rest, min(unseen)), _UNSEEN, str(series), count=len(unseen)
                )
            new.append(_without(rest, unseen))
        return [hour for hour in new if hour.lines]

    def _fault(self, series: StagedSeries) -> str:
        """Returns why no sample of a series can be recorded, if so."""
        comparison, twin_id = self._comparison, series.twin_id
        route = comparison.staging.routes.get(twin_id)
        if twin_id not in comparison.models and not (route and route.awaited):
            return TWIN_REFUSED
        if cause := self._mixed_units(series):
            return cause
        if (model := comparison.model_of(twin_id)) and not (route and route.has(series.path)):
            try:
                model.compiled.series_type(series.path)
            except LedgerError as error:
                return self._undefined(series, model, error)
        return "" if self._private_of(series) else self._public_fault(series)

    def _public_fault(self, series: StagedSeries) -> str:
        comparison, twin_id = self._comparison, series.twin_id
        twin = as_complete_twin(comparison.existing.get(twin_id))
        known = [stored.name for stored in twin.series] if twin else []
        if twin and not comparison.is_public and (doubt := self._doubt_of_public(series, twin)):
            return doubt
        if series.path not in known:
            self._new_series[twin_id] += 1
            if len(known) + self._new_series[twin_id] > (limit := comparison.limits.max_properties):
                return f"a twin may have {limit:,} series; a vote can raise max_properties"
        return ""

    def _doubt_of_public(self, series: StagedSeries, twin: Twin) -> str:
        """Returns why a public series may be meant to be private, if so."""
        if has_private_name(twin, series.path):
            return _PRIVATE
        if self._private and self._private.may_be_oversight(series):
            return _BESIDE_PRIVATE
        is_new = all(stored.name != series.path for stored in twin.series)
        return _BESIDE_PRIVATE if is_new and twin.contents else ""

    def _mixed_units(self, series: StagedSeries) -> str:
        """Returns a cause if files or parts state different units, and no model converts them."""
        units = {
            read_unit(unit) or bare_symbol(unit): unit
            for unit in series.units
            if not may_be_label(unit)
        }
        model = self._comparison.model_of(series.twin_id)
        if (
            not [*units][1:]
            or series.is_from_ledger
            or (model and model.unit_of(Slot.SERIES, series.path))
        ):
            return ""
        stated = " and ".join(map(quoted_unit, [*units.values()][:2]))
        text = f"one series is in {stated}; --convert COL=UNIT converts all to one unit"
        header = self._comparison.staging.naming.header(series.path)
        self._comparison.remedies.offer(text, "convert", [f"{header}={next(iter(units))}"])
        return advising(text, "convert", Code.UNIT_MISMATCH)

    def _undefined(self, series: StagedSeries, model: ResolvedModel, error: LedgerError) -> str:
        """Returns the cause for a series that its model lacks."""
        header = self._comparison.staging.naming.header(series.path)
        options = self._comparison.renames(model, Slot.SERIES, self._headers[series.twin_id])
        advice = "--rename COL=NAME renames a column, and --ignore leaves it out"
        own = [options[header]] if header in options else []
        if len(series.affixes.before) > series.affixes.groups:
            rule = shells.quoted(f"{series.affixes}=NAME*")
            advice = f"--rename {rule} changes the start of its name, {advice}"
            own = []
        advice = rename_advice(own) if own else advice
        detail = error.detail.replace(f" {series.path} ", f" {path_name(series.path)} ", 1)
        cause = advising(f"{detail}; {advice}", "rename ignore", error.code)
        self._comparison.remedies.offer(cause, "rename", own)
        return self._comparison.with_label_advice(cause, series.twin_id)

    @cached_property
    def _headers(self) -> dict[str, frozenset[str]]:
        """The files' names for the series of each twin."""
        staging = self._comparison.staging
        headers = defaultdict[str, list[str]](list)
        for twin_id, path in staging.series:
            headers[twin_id].append(staging.naming.header(path))
        return {twin_id: frozenset(names) for twin_id, names in headers.items()}

    def _refuse(
        self, position: Position, cause: str, detail: str, cells: Sequence[str] = (), count: int = 1
    ) -> None:
        self._comparison.refuse(position, cause, detail, cells, count)
        self._comparison.accounts.add(Item.READINGS, Fate.REFUSED, count)

    def _on_route(self, series: StagedSeries, hour: Hour) -> Hour:
        """Notes the stages of new samples, and refuses those whose model the twin cannot get."""
        if (route := self._comparison.staging.routes.get(series.twin_id)) is None:
            return hour
        stages = route.stages(series.path, hour)
        for stage in sorted(route.closed.keys() & stages):
            position = self._position(hour, stages.index(stage))
            count = stages.count(stage)
            self._refuse(position, route.closed[stage], str(series), count=count)
        route.used |= {*stages} - {PRESENT, *route.closed}
        kept = []
        for index in (index for index, stage in enumerate(stages) if stage not in route.closed):
            if (series.path, hour.files[index], hour.lines[index]) in route.swapped:
                cause = (
                    "it would pass a later sample of the same time, which needs an earlier model"
                )
                self._refuse(self._position(hour, index), cause, str(series))
            else:
                kept.append(index)
        return samples_at(hour, kept)

    def _wanted(self, series: StagedSeries, hour: Hour) -> Hour:
        """Returns an hour's samples as they would be recorded: fitted, sorted and each once."""
        if model := self._comparison.model_of(series.twin_id):
            hour = self._fitted(series, hour, model)
        hour = in_order_of_time(hour)
        if series.is_from_ledger or not _has_equal_times(hour):
            return hour
        firsts: dict[object, int] = {}
        for index, (time_us, value) in enumerate(zip(hour.times_us, hour.values, strict=True)):
            if firsts.setdefault((time_us, comparison_key(value)), index) != index:
                position = self._position(hour, index)
                self._comparison.accounts.add(
                    Item.READINGS, Fate.MERGED, 1, "repeated readings", position
                )
        self._comparison.repeats += len(hour.lines) - len(firsts)
        return samples_at(hour, [*firsts.values()])

    def _fitted(self, series: StagedSeries, hour: Hour, model: ResolvedModel) -> Hour:
        route = self._comparison.staging.routes.get(series.twin_id)
        stages = route.stages(series.path, hour) if route else []
        if route and PRESENT not in stages and not series.units:
            return hour
        model_unit = model.unit_of(Slot.SERIES, series.path)
        with suppress(LedgerError):  # the loop below finds the samples
            if all(not route and to_model(unit, model_unit) is SAME for unit in series.units):
                value_type = model.compiled.series_type(series.path)
                is_plain = value_type.text == "double" and {*map(type, hour.values)} == {float}
                if not is_plain:
                    for value in hour.values:
                        value_type.conform(value)
                return hour
        fitting = []
        units = self._comparison.staging.units
        for index, value in enumerate(hour.values):
            unit = units[hour.files[index]]
            try:
                if not route or stages[index] == PRESENT:
                    text = model.lost_text(Slot.SERIES, series.path, value)
                    fitted = model.fit(Slot.SERIES, series.path, value, unit=unit, text=text)
                    hour.values[index] = fitted
                elif unit and (old := self._comparison.library.get(route.models[stages[index]])):
                    old_unit = old.unit_of(Slot.SERIES, series.path)
                    self._comparison.note_unit(series.path, unit, old_unit)
                    hour.values[index] = old.fit(Slot.SERIES, series.path, value, unit=unit)
                fitting.append(index)
            except LedgerError as error:
                names = twin_name(series.twin_id), path_name(series.path)
                cells = sample_cells(*names, hour.times_us[index], value)
                position, (cause, _) = self._position(hour, index), cause_and_detail(error)
                self._comparison.offer_units(cause, series.column or names[1], unit, model_unit)
                self._refuse(position, cause, value_text(value), cells)
        return samples_at(hour, fitting)

    async def _new(self, series: StagedSeries, hours: list[Hour]) -> list[Hour]:
        """Returns the samples of `hours` that are to be recorded."""
        if hours and (private := self._private_of(series)) and private.is_bound(series):
            return await self._new_private(private, series, hours)
        totals = await self._recorded.totals(series, hours)
        former = await self._recorded.former(series, totals)
        recorded = await self._recorded.samples(series, hours, totals)
        new = []
        for hour in hours:
            if (of_hour := recorded.get(start_of(hour), ())) is None:
                position = self._position(hour, 0)
                self._refuse(position, _PRUNED, str(series), count=len(hour.lines))
            else:
                new.append(self._missing(series, hour, of_hour, former))
        return [hour for hour in new if hour.lines]

    def _missing(
        self, series: StagedSeries, hour: Hour, recorded: Recorded, former: FormerSamples
    ) -> Hour:
        """Returns the samples of an hour that are not among the recorded ones, and no conflict."""
        count = len(recorded)
        begins_alike = count <= len(hour.lines) and all(
            time_us == other_us
            and (value is other or comparison_key(value) == comparison_key(other))
            for (time_us, value), other_us, other in zip(
                recorded, hour.times_us, hour.values, strict=False
            )
        )
        may_clash = former.withdrawn or (not series.is_from_ledger and _has_equal_times(hour))
        if begins_alike and not may_clash:
            self._comparison.present["samples"] += count
            return Hour._make([column[count:] for column in hour]) if count else hour
        kind = FileKind.EXPORT if series.is_from_ledger else FileKind.TABLE
        terms = {"corrects": self._corrects, "may_undo": self._may_undo}
        lacking, clashes = classify(
            hour.times_us,
            hour.values,
            recorded,
            former,
            kind,
            comparison_key=comparison_key,
            **terms,
        )
        self._comparison.present["samples"] += len(hour.lines) - len(lacking)
        left_out = set[int]()
        for _, group in groupby(clashes, hour.times_us.__getitem__):
            indexes = [*group]
            if not self._settle(series, hour, indexes, *clashes[indexes[-1]]):
                left_out.update(indexes)
        return samples_at(hour, [index for index in lacking if index not in left_out])

    def _settle(
        self, series: StagedSeries, hour: Hour, indexes: list[int], clash: Clash, others: list[Any]
    ) -> bool:
        """Notes the correction or conflict of one time. Returns whether its samples are added."""
        time_us = hour.times_us[indexes[-1]]
        value = hour.values[indexes[-1]]
        position = self._position(hour, indexes[-1])
        planned = self._comparison.corrections
        private = self._private_of(series)
        if clash is Clash.CORRECTS and private and not private.is_bound(series):
            self._refuse(position, _OF_PUBLIC, str(series), count=len(indexes))
            return False
        if clash is Clash.CORRECTS and planned.count < CORRECTIONS_MAX:
            planned.add(series, position, SampleChange(time_us, others[0], value))
            return False
        both = (
            "is {} and {}" if clash is Clash.IN_FILE else "is {} in the ledger and {} in the import"
        )
        values = (both if others else "was {}").format(*map(value_text, (*others[:1], value)))
        detail = f"{series} at {Timestamp(time_us).isoformat()} {values}"
        own = self._comparison.staging.two_readings if clash is Clash.IN_FILE else ""
        cause = own or _CAUSES[clash]
        if self._may_undo and others:  # whoever corrects does not want both values to count
            self._refuse(position, cause, detail, count=len(indexes))
            return False
        if self._comparison.conflict(position, cause, detail):
            return True
        self._comparison.accounts.add(Item.READINGS, Fate.CONFLICTS, len(indexes))
        return False

    def _position(self, hour: Hour, index: int) -> Position:
        return Position(self._comparison.staging.files[hour.files[index]], hour.lines[index])


def _without(hour: Hour, indexes: set[int]) -> Hour:
    return (
        samples_at(hour, [index for index in range(len(hour.lines)) if index not in indexes])
        if indexes
        else hour
    )


def _has_equal_times(hour: Hour) -> bool:
    return any(map(eq, hour.times_us, hour.times_us[1:], strict=False))
