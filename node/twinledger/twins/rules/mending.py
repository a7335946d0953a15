"""Judges corrections by their true neighbours, for a `require` that reads a previous value.

Protocol 2 compares a corrected value with itself or with the mistaken one, so a counter that is too
high stays so. Protocol 3 takes the neighbours from the outlines of recounts. Every step that a
correction makes must meet the requirement, and if all are known, they decide alone.
"""

from __future__ import annotations

from bisect import bisect, bisect_left
from collections.abc import Callable
from itertools import pairwise
from math import nextafter
from typing import Any, Final, TypeAlias, final

from twinledger.ledger.canonical import encode
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.state import StateView, decode_leaf
from twinledger.twins.change import Detail
from twinledger.twins.models import model_of
from twinledger.twins.records import SeriesSpan, TwinRecord
from twinledger.twins.rules.deciding import CAUSES, Budget, holds
from twinledger.twins.rules.evaluating import MISSING
from twinledger.twins.rules.expressions import BEFORE, Node
from twinledger.twins.rules.moments import NO_TIME, Moments
from twinledger.twins.series.recounts import Recount, Sample, recount_key, stored_value
from twinledger.twins.series.rollup import find_totals, nearest_filled_hour
from twinledger.twins.series.totals import PeriodRecord, TotalsKey, periods_at
from twinledger.twins.state_keys import series_key

_NEIGHBOURS_UNKNOWN: Final = " (it needs recounts of the hours next to the correction)"
_TURNED_BACK: Final = " (the correction goes back past an earlier reading)"
_LOOKUP_WORK: Final = 100
_MONTH_WORK: Final = 30
_OUTLINE_BYTES_PER_WORK: Final = 4
_NO_SAMPLE: Final[Sample] = (NO_TIME, b"")
_LAST_STEP: Final = 2
"""The samples of one step."""

Allows: TypeAlias = Callable[[str, object, object], bool]
"""Returns whether the requirement is true if a series steps from one value to another."""


@final
class Judge:
    """Judges one transaction's corrections of a twin for one requirement.

    Attributes:
        has_excused: Whether it has let pass what protocol 2 refuses.
        of_latest: The corrections that reach the latest sample of their series.
    """

    def __init__(
        self, rule: str, condition: Node, moments: Moments, now_us: int, budget: Budget
    ) -> None:
        self._rule: Final = rule
        self._condition: Final = condition
        self._moments: Final = moments
        self._now_us: Final = now_us
        self._budget: Final = budget
        self.has_excused = False
        self.of_latest: Final = list[Detail]()

    def revise(
        self, time_us: int | None, state: StateView, twin: TwinRecord, details: list[Detail]
    ) -> tuple[int | None, str]:
        """Returns the result of `violation_us` anew, and words to add to a refusal.

        Raises:
            LedgerError: HOUR_CHANGED, if another recount could excuse the violation.
        """
        mends, are_all, paths = list[_Mend](), True, self._condition.paths
        for key in self._moments.active_keys:
            own = [each for each in details if each.name == key and each.kind in CAUSES]
            looks_back = any(f"{each}/".startswith(f"{BEFORE}{key}/") for each in paths)
            corrections = [each for each in own if each.is_correction and looks_back]
            are_all = are_all and corrections == own
            if corrections:
                mends.append(_Mend(state, twin, corrections, self._budget))
                self.of_latest.extend(mends[-1].of_latest)
                if (step_us := mends[-1].violation_us(self._allows)) is not None:
                    return step_us, ""
        if time_us is None or not are_all:
            return time_us, ""
        if any(each.is_outdated for each in mends):
            detail = f"{self._rule} needs an hour next to the correction, which has changed"
            raise LedgerError(Code.HOUR_CHANGED, detail)
        if not all(each.is_known for each in mends):
            return time_us, _NEIGHBOURS_UNKNOWN
        if any(each.turns_back(self._allows) for each in mends):
            return NO_TIME, _TURNED_BACK
        self.has_excused = True
        return None, ""

    def _allows(self, key: str, previous: object, value: object) -> bool:
        self._moments.suppose(key, previous, value)
        return holds(self._condition, self._moments.read, self._now_us, self._budget)


@final
class _Mend:
    """One transaction's corrections of one series.

    Attributes:
        of_latest: Those that reach the series' latest sample.
        is_known: Whether `violation_us` had all the neighbours that it looked for.
        is_outdated: Whether it lacked one only because an hour has changed since its recount.
    """

    def __init__(
        self, state: StateView, twin: TwinRecord, details: list[Detail], budget: Budget
    ) -> None:
        self._state: Final = state
        self._twin: Final = twin
        self._details: Final = details
        self._budget: Final = budget
        self._path: Final[str] = details[0].name
        self._series: Final[str] = self._path.partition("/")[2]
        raw = state.get(series_key(twin.twin_id, self._series))
        self._span: Final = None if raw is None else SeriesSpan.decode(raw)
        latest_us = NO_TIME if self._span is None else self._span.latest_us
        self.of_latest: Final = [it for it in details if it.changed_us[-1] >= latest_us]
        self.is_known, self.is_outdated = True, False

    def violation_us(self, allows: Allows) -> int | None:
        """Returns the time of the first change that makes a forbidden step, if one is known."""
        if self._span is None:
            return None if allows(self._path, MISSING, MISSING) else NO_TIME
        model = model_of(self._state, self._twin)
        for detail in self._details:
            for step in self._steps(detail, self._span):
                typing = detail.span or self._span, self._series, model
                previous, value = [
                    decode_leaf(stored_value(raw, *typing)) if raw else MISSING for _, raw in step
                ]
                if not allows(self._path, previous, value):
                    return detail.changed_us[max(0, bisect(detail.changed_us, step[1][0]) - 1)]
        return None

    def _steps(self, detail: Detail, span: SeriesSpan) -> list[tuple[Sample, Sample]]:
        """Returns the pairs of neighbours at or around a changed time, and a new last pair."""
        times_us, is_last = detail.changed_us, detail in self.of_latest
        hour = earlier = self._key(times_us[0], -1)
        samples = self._outline(find_totals(self._state, hour), [detail.recounts[0]])
        if samples is None:
            self.is_known = False
            return []
        while len(samples) < (_LAST_STEP if is_last else 1) or samples[0][0] >= times_us[0]:
            if span.earliest_us >= earlier.period.from_us:
                samples.insert(0, _NO_SAMPLE)
                break
            earlier, outline = self._beside(earlier, span.earliest_us, detail)
            if not outline:
                break
            samples[:0] = outline[-_LAST_STEP:]
        if not is_last and (not samples or samples[-1][0] <= times_us[-1]):
            samples += self._beside(hour, span.latest_us, detail)[1][:1]
        return [
            (one, other)
            for at, (one, other) in enumerate(pairwise(samples), _LAST_STEP)
            if bisect_left(times_us, one[0]) < bisect(times_us, other[0])
            or (is_last and at == len(samples))
        ]

    def _beside(
        self, hour: TotalsKey, towards_us: int, detail: Detail
    ) -> tuple[TotalsKey, list[Sample]]:
        """Returns the nearest other hour with samples, and its outline if that is known."""
        state, charge = self._state, self._budget.charge
        hour = nearest_filled_hour(state, hour, towards_us, lambda: charge(_MONTH_WORK))
        totals = find_totals(state, hour)
        if totals is not None and totals.numbers == totals.samples and totals.min == totals.max:
            return hour, [(hour.period.from_us, encode(totals.min))] * min(totals.samples, 2)
        charge(_LOOKUP_WORK * (len(detail.authors) + len(self._details)))
        stored = [state.get(recount_key(hour, each.identity)) for each in detail.authors]
        recounts = [Recount.decode(raw) for raw in stored if raw]
        taken = [recount for each in self._details for recount in each.recounts]
        outline = self._outline(totals, taken + recounts)
        if outline is None:
            self.is_known = False
            self.is_outdated = self.is_outdated or len(recounts) > 0
        return hour, outline or []

    def _outline(self, hour: PeriodRecord | None, recounts: list[Recount]) -> list[Sample] | None:
        self._budget.charge(_LOOKUP_WORK)
        for each in recounts:
            if each.outline and hour is not None and each.totals.digest == hour.digest:
                self._budget.charge(len(each.outline) // _OUTLINE_BYTES_PER_WORK)
                return each.outlined_samples()
        return None

    def turns_back(self, allows: Allows) -> bool:
        """Returns whether the latest value went back past an extreme that the rule cannot leave.

        A series can only get there by late samples, which nothing compares with their neighbours.
        """
        earlier, span = self._details[0].span, self._span
        if earlier is None or span is None:
            return False
        old: Any = decode_leaf(earlier.value)
        new: Any = decode_leaf(span.value)
        if {type(old), type(new)} - {int, float} or old == new:
            return False
        months, time_us = list[Any](), span.earliest_us
        while time_us <= span.latest_us:
            self._budget.charge(_MONTH_WORK)
            month = self._key(time_us, 0)
            totals, time_us = find_totals(self._state, month), month.period.to_us
            months += [totals] if totals is not None and totals.samples else []
        if any(each.numbers < each.samples for each in months):
            return False  # the rule may let it begin anew after a dropout
        least, greatest = min(it.min for it in months), max(it.max for it in months)
        near, far = (greatest, least) if new > old else (least, greatest)
        if not (new < far <= old or old <= far < new):
            return False
        is_whole = type(far) is int and type(new) is int
        adjacent = far + (1 if new > far else -1) if is_whole else nextafter(far, new)
        return not any(allows(self._path, far, each) for each in (new, near, adjacent))

    def _key(self, time_us: int, level: int) -> TotalsKey:
        return TotalsKey(self._twin.twin_id, self._series, periods_at(time_us)[level])
