"""Divides the samples of a transaction: by time, so that rules see whole rows, or else by series.

A *row* is the samples of one twin with one time. A division looks only at times, and is a list of
parts to send one after another. In them each series keeps its order, and has each sample once.
"""

import math
from bisect import bisect_left
from collections import Counter
from collections.abc import Collection, Hashable, Mapping, Sequence
from datetime import datetime
from itertools import accumulate, chain, pairwise
from typing import Final, TypeAlias

from twinledger.core.inputs.times import stated_microseconds
from twinledger.core.ledger.errors import Code, LedgerError

Series: TypeAlias = tuple[str, str]
"""A twin's id and the name of one of its series."""
Times: TypeAlias = Mapping[Series, Sequence[int]]
Part: TypeAlias = dict[Series, slice]
"""The samples of each series that go together. No slice is empty."""

ABOUT_SAMPLES: Final = frozenset(
    {Code.MODEL_VIOLATION, Code.BAD_SAMPLE_TIME, Code.RULE_VIOLATED, Code.RULE_TOO_COSTLY}
)
"""The rejections that a single sample can cause. All others concern a series or a twin."""
_ALWAYS_HALVED: Final = (Code.RULE_TOO_COSTLY, Code.VALUE_IS_LATE, Code.BAD_VALUE)
"""BAD_VALUE is a plan's refusal of a position, so its search puts nothing into a block."""
SEARCH_STEPS_MAX: Final = 48
"""How often a series is halved in one flush. Every rejected half stays in a block, and if the model
lacks the series, the search would otherwise go on to each of its samples."""
RULE_STEPS_MAX: Final = 1_000
"""The same under a `require` that reads the series. It may well reject a long run of real values,
and the search must get past them."""
_GROWTH: Final = 1.05
"""How fast transactions grow again after one that was too costly."""


def refused_row(error: LedgerError) -> tuple[str, int] | None:
    """Returns the twin and time that a RULE_VIOLATED names. Only a reader of the series is told."""
    fields = error.fields
    try:
        return fields["twin"], stated_microseconds(datetime.fromisoformat(fields["time"]))
    except KeyError, ValueError, LedgerError:
        return None


def by_time(times: Times, count: int = 2, alone_us: int | None = None) -> list[Part]:
    """Returns about `count` parts of one size, the earliest first; none for a single row.

    The row with the time `alone_us` gets a part of its own.
    """
    # A sample that steps back in time stays behind those before it.
    reached = {series: [*accumulate(times_us, max)] for series, times_us in times.items()}
    merged = sorted(chain.from_iterable(reached.values()))
    wanted = {merged[len(merged) * n // count] for n in range(1, count)}
    if alone_us is not None:
        wanted |= {alone_us, alone_us + 1}
    if merged[0] < merged[-1]:
        cuts = (
            sorted(cut_us for cut_us in wanted if merged[0] < cut_us <= merged[-1]) or merged[-1:]
        )
        ends = {
            series: [bisect_left(reached_us, cut) for cut in cuts]
            for series, reached_us in reached.items()
        }
    else:
        ends = {series: [(len(times_us) + 1) // 2] for series, times_us in times.items()}
    columns = [pairwise([0, *ends[series], len(times[series])]) for series in times]
    parts = [
        {
            time: slice(*bound)
            for time, bound in zip(times, bounds, strict=True)
            if bound[0] < bound[1]
        }
        for bounds in zip(*columns, strict=True)
    ]
    return [*filter(None, parts)] if parts[-1] else []


def by_series(times: Times, first: Collection[Series] = ()) -> list[Part]:
    """Returns the series in `first` and then the others; by default, two halves."""
    first = set(first or [*times][: len(times) // 2])
    parts = [
        {time: slice(None) for time in times if (time in first) is side} for side in (True, False)
    ]
    return parts if all(parts) else []


def _by_twin(times: Times) -> list[Part]:
    twins = [*dict.fromkeys(twin_id for twin_id, _ in times)]
    first = set(twins[: len(twins) // 2])
    return by_series(times, [time for time in times if time[0] in first]) if first else []


def _named(times: Times, error: LedgerError) -> list[Series]:
    """Returns the series that an error mentions, also by a path into their values."""
    fields = error.fields
    read = (part.removeprefix("before/") for part in fields.get("reads", "").split(", "))
    paths = [path for path in read if path.startswith("telemetry/")]
    paths += [fields[key] for key in ("path", "series", "unreadable") if key in fields]
    words = {path.removeprefix("telemetry/") + "/" for path in paths}
    return [time for time in times if any(word.startswith(time[1] + "/") for word in words)]


class Divider:
    """Decides how one sender divides transactions that the ledger rejects, or probably would.

    A node's text about a rejection only chooses the cut. Each part is judged by the ledger.
    """

    def __init__(self) -> None:
        self._steps = Counter[Hashable]()
        self._samples_max = math.inf
        """The size of a transaction that the rules are expected to manage."""

    def begin_flush(self) -> None:
        """Allows new searches."""
        self._steps.clear()

    def before(self, times: Times) -> list[Part]:
        """Returns parts if a transaction is larger than those that were too costly; else none."""
        count = math.ceil(_size(times) / self._samples_max)
        return (_by_twin(times) or by_time(times, count)) if count > 1 else []

    def note_recorded(self, twin_ids: Collection[str]) -> None:
        """Notes that the ledger has taken samples of these twins."""
        self._samples_max = self._samples_max * _GROWTH + 1
        for twin_id in twin_ids:
            del self._steps[twin_id, Code.RULE_TOO_COSTLY]

    def after(self, times: Times, rejection: LedgerError) -> list[Part]:
        """Returns the parts of a rejected transaction; none if it is to be given up."""
        parts = _by_twin(times) or self._of_one_twin(times, rejection)
        if rejection.code is Code.RULE_TOO_COSTLY:
            self._samples_max = math.ceil(_size(times) / 2) if parts else math.inf
        return parts

    def halves(self, subjects: Sequence[Hashable], code: Code) -> list[list[int]]:
        """Halves rejected changes by their subjects. Returns the positions in each half."""
        if len(distinct := [*dict.fromkeys(subjects)]) > 1:
            first = set(distinct[: len(distinct) // 2])
            sides = [subject not in first for subject in subjects]
        elif len(subjects) > 1 and (code in _ALWAYS_HALVED or self._goes_on(subjects[0], code)):
            sides = [n >= len(subjects) // 2 for n in range(len(subjects))]
        else:
            return []
        return [
            [n for n, item_side in enumerate(sides) if item_side is side] for side in (False, True)
        ]

    def _goes_on(self, subject: Hashable, code: Code, steps_max: int = SEARCH_STEPS_MAX) -> bool:
        """Counts a step of a search among the values of a subject; returns whether to take it."""
        self._steps[subject, code] += 1
        return code in ABOUT_SAMPLES and self._steps[subject, code] <= steps_max

    def _of_one_twin(self, times: Times, rejection: LedgerError) -> list[Part]:
        code = rejection.code
        named = _named(times, rejection)
        first = next(iter(times))
        is_ruled = is_violation(times, rejection)
        # Under rules the search is the twin's. Otherwise each series has one, as has the twin.
        is_own = len(times) == 1 and code not in (Code.RULE_VIOLATED, Code.RULE_TOO_COSTLY)
        steps_max = RULE_STEPS_MAX if is_ruled else SEARCH_STEPS_MAX
        halves = by_time(times, 2, (refused_row(rejection) or ("", None))[1])
        if self._goes_on(first if is_own else first[0], code, steps_max) and halves:
            return halves
        if is_ruled:  # a rule judges the values that it reads together
            return by_series(times, named)
        if code is Code.RULE_TOO_COSTLY and halves:
            return []
        return by_series(times, named if len(named) < len(times) else ())


def is_violation(times: Times, rejection: LedgerError) -> bool:
    """Returns whether a `require` has rejected these samples, rather than the rest of the twin."""
    return "reads" in rejection.fields and bool(_named(times, rejection))


def _size(times: Times) -> int:
    return sum(map(len, times.values()))
