"""Lets a correction pass a `require` rule that only fails for lack of the neighbouring samples.

Protocol 2 compares a corrected value with itself or with the mistaken one, so a counter that is too
high stays so. Protocol 3 takes the neighbours from the outlines of recounts. It is asked only after
protocol 2 has refused, and excuses only where it is sure: one series was corrected, nothing else
has changed, and every step that the corrections make is known and meets the requirement.
"""

from __future__ import annotations

from bisect import bisect, bisect_left
from itertools import pairwise
from math import nextafter
from typing import Any, Final, final

from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.state import StateView, decode_leaf
from twinledger.core.twins.change import Detail
from twinledger.core.twins.models import model_of
from twinledger.core.twins.records import SeriesSpan, TwinRecord
from twinledger.core.twins.rules.deciding import CAUSES, Budget, Read, entry_at, holds
from twinledger.core.twins.rules.evaluating import MISSING
from twinledger.core.twins.rules.expressions import (
    AND,
    BEFORE,
    Node,
    path_in_twin,
)
from twinledger.core.twins.rules.moments import NO_TIME, Moments
from twinledger.core.twins.series.recounts import Recount, Sample, recount_key, stored_value
from twinledger.core.twins.series.rollup import find_totals, nearest_filled_hour
from twinledger.core.twins.series.totals import TotalsKey, hour_text, periods_at
from twinledger.core.twins.state_keys import series_key

_NEIGHBOURS_UNKNOWN: Final = " (it needs recounts of the hours next to the correction)"
_TURNED_BACK: Final = " (the correction goes back past an earlier reading)"
_LOOKUP_WORK: Final = 100
_MONTH_WORK: Final = 30
_OUTLINE_BYTES_PER_WORK: Final = 4
_NO_SAMPLE: Final[Sample] = (NO_TIME, b"")
_LAST_STEP: Final = 2
"""The samples of one step."""


def corrections_to_judge(condition: Node, keys: list[str], details: list[Detail]) -> list[Detail]:
    """Returns the corrections of the only changed series; none unless steps can decide on them."""
    if len(keys) != 1:
        return []
    key = keys[0]
    own = [detail for detail in details if detail.name == key and detail.kind in CAUSES]
    looks_back = any(path.startswith(BEFORE) and _is_in(key, path) for path in condition.paths)
    is_sure = looks_back and all(detail.is_correction for detail in own)
    return own if is_sure and not _is_coupled(condition, key) else []


def other_paths(condition: Node, key: str) -> tuple[str, ...]:
    """Returns the paths that a condition reads outside a series, ascending."""
    paths = {path.removeprefix(BEFORE) for path in condition.paths if not _is_in(key, path)}
    return tuple(sorted(paths))


def _is_coupled(part: Node, key: str) -> bool:
    """Returns whether a part of the `&&` reads another series too, whose past is not known."""
    if part.case == AND:
        return any(_is_coupled(argument, key) for argument in part.arguments)
    paths = [path_in_twin(path) for path in other_paths(part, key)]
    reads_other = any(path.startswith("telemetry/") for path in paths)
    return reads_other and any(_is_in(key, path) for path in part.paths)


def _is_in(key: str, path: str) -> bool:
    return f"{path.removeprefix(BEFORE)}/".startswith(f"{key}/")


@final
class Requirement:
    """A condition on a twin in which only one series moves."""

    def __init__(self, condition: Node, key: str, read: Read, now_us: int, budget: Budget) -> None:
        self._condition: Final = condition
        self._key: Final = key
        self._read: Final = read
        self._now_us: Final = now_us
        self._budget: Final = budget

    def allows(self, previous: object, value: object) -> bool:
        """Returns whether it is true if the series steps from one value to another."""
        moments = Moments(self._reader(value), self._reader(previous), self._budget)
        return holds(self._condition, moments.read, self._now_us, self._budget)

    def _reader(self, value: object) -> Read:
        key, read = self._key, self._read
        return lambda path: entry_at(value, key, path) if _is_in(key, path) else read(path)


class _UnknownSamplesError(Exception):
    """No outline has the samples that a step needs."""


@final
class Mend:
    """One transaction's corrections of one series.

    Attributes:
        of_latest: The corrections that reach the series' latest sample.
    """

    def __init__(
        self, state: StateView, twin: TwinRecord, details: list[Detail], budget: Budget
    ) -> None:
        self._state: Final = state
        self._twin: Final = twin
        self._details: Final = details
        self._budget: Final = budget
        self._series: Final[str] = details[0].name.partition("/")[2]
        raw = state.get(series_key(twin.twin_id, self._series))
        self._span: Final = None if raw is None else SeriesSpan.decode(raw)
        latest_us = NO_TIME if self._span is None else self._span.latest_us
        self.of_latest: Final = [detail for detail in details if detail.changed_us[-1] >= latest_us]

    def judge(self, requirement: Requirement, time_us: int) -> tuple[int | None, str]:
        """Returns None to excuse a violation at a time; else its time, and words for the refusal.

        Raises:
            LedgerError: HOUR_CHANGED, if a new recount could excuse it.
        """
        if self._span is None:
            return None if requirement.allows(MISSING, MISSING) else NO_TIME, ""
        try:
            step_us = self._violation_us(requirement, self._span)
        except _UnknownSamplesError:
            return time_us, _NEIGHBOURS_UNKNOWN
        if step_us is None and self._turns_back(requirement, self._span):
            return NO_TIME, _TURNED_BACK
        return step_us, ""

    def _violation_us(self, requirement: Requirement, span: SeriesSpan) -> int | None:
        """Returns the time of the first change that makes a forbidden step."""
        model = model_of(self._state, self._twin)
        for detail in self._details:
            for step in self._steps(detail, span):
                span_before = detail.span or span
                previous, value = [
                    decode_leaf(stored_value(raw, span_before, self._series, model))
                    if raw
                    else MISSING
                    for _, raw in step
                ]
                if not requirement.allows(previous, value):
                    return detail.changed_us[max(0, bisect(detail.changed_us, step[1][0]) - 1)]
        return None

    def _steps(self, detail: Detail, span: SeriesSpan) -> list[tuple[Sample, Sample]]:
        """Returns the pairs of neighbours at or around a changed time, and a new last pair."""
        times_us = detail.changed_us
        is_last = detail in self.of_latest
        hour = earlier = self._key(times_us[0], -1)
        samples = self._own_outline(hour, detail)
        while len(samples) < (_LAST_STEP if is_last else 1) or samples[0][0] >= times_us[0]:
            if span.earliest_us >= earlier.period.from_us:
                samples.insert(0, _NO_SAMPLE)
                break
            earlier, outline = self._beside(earlier, span.earliest_us, detail)
            samples[:0] = outline[-_LAST_STEP:]
        if not is_last and (not samples or samples[-1][0] <= times_us[-1]):
            samples += self._beside(hour, span.latest_us, detail)[1][:1]
        return [
            (sample, other)
            for at, (sample, other) in enumerate(pairwise(samples), _LAST_STEP)
            if bisect_left(times_us, sample[0]) < bisect(times_us, other[0])
            or (is_last and at == len(samples))
        ]

    def _own_outline(self, hour: TotalsKey, detail: Detail) -> list[Sample]:
        """Returns the outline of a correction's hour. An approver may have a newer recount."""
        taken = detail.recounts[0]
        recounts = [taken] if taken.is_outlined else self._stored(hour, detail)
        # Another recount's outline lacks the samples around these changes.
        same = [recount for recount in recounts if recount.changes == taken.changes]
        return self._outline(hour, same, may_renew=not taken.is_outlined)

    def _beside(
        self, hour: TotalsKey, towards_us: int, detail: Detail
    ) -> tuple[TotalsKey, list[Sample]]:
        """Returns the nearest other hour with samples, and its outline."""
        state, charge = self._state, self._budget.charge
        hour = nearest_filled_hour(state, hour, towards_us, lambda: charge(_MONTH_WORK))
        totals = find_totals(state, hour)
        if totals is not None and totals.numbers == totals.samples and totals.min == totals.max:
            return hour, [(hour.period.from_us, encode(totals.min))] * min(totals.samples, 2)
        taken = [recount for detail in self._details for recount in detail.recounts]
        stored = self._stored(hour, detail)
        return hour, self._outline(hour, taken + stored, may_renew=len(stored) > 0)

    def _stored(self, hour: TotalsKey, detail: Detail) -> list[Recount]:
        self._budget.charge(_LOOKUP_WORK * (len(detail.authors) + len(self._details)))
        stored = [self._state.get(recount_key(hour, author.identity)) for author in detail.authors]
        return [Recount.decode(raw) for raw in stored if raw]

    def _outline(self, hour: TotalsKey, recounts: list[Recount], may_renew: bool) -> list[Sample]:
        self._budget.charge(_LOOKUP_WORK)
        totals = find_totals(self._state, hour)
        for recount in recounts:
            if (
                recount.is_outlined
                and totals is not None
                and recount.totals.digest == totals.digest
            ):
                if not recount.outline:
                    raise _UnknownSamplesError
                self._budget.charge(len(recount.outline) // _OUTLINE_BYTES_PER_WORK)
                return recount.outlined_samples()
        if may_renew:
            start = hour_text(hour.period.from_us)
            detail = f"a rule needs a new recount of {self._series} in the hour from {start}"
            raise LedgerError(Code.HOUR_CHANGED, detail)
        raise _UnknownSamplesError

    def _turns_back(self, requirement: Requirement, span: SeriesSpan) -> bool:
        """Returns whether the latest value went back past an extreme that the rule cannot leave.

        A series can get there by late samples, which nothing compares with their neighbours.
        """
        earlier = self._details[0].span or span
        old: Any = decode_leaf(earlier.value)
        new: Any = decode_leaf(span.value)
        if {type(old), type(new)} - {int, float} or old == new:
            return False
        months = list[Any]()
        time_us = span.earliest_us
        while time_us <= span.latest_us:
            self._budget.charge(_MONTH_WORK)
            month = self._key(time_us, 0)
            totals = find_totals(self._state, month)
            time_us = month.period.to_us
            if totals is not None and totals.samples:
                months.append(totals)
        if any(month.numbers < month.samples for month in months):
            return False  # the rule may let it begin anew after a dropout
        least = min(month.min for month in months)
        greatest = max(month.max for month in months)
        near, far = (greatest, least) if new > old else (least, greatest)
        if not (new < far <= old or old <= far < new):
            return False
        is_whole = type(far) is int and type(new) is int
        adjacent = far + (1 if new > far else -1) if is_whole else nextafter(far, new)
        return not any(requirement.allows(far, value) for value in (new, near, adjacent))

    def _key(self, time_us: int, level: int) -> TotalsKey:
        return TotalsKey(self._twin.twin_id, self._series, periods_at(time_us)[level])
