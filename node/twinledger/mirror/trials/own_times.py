"""The steps of a twin by the readings' own times: each as if recorded at once, and by itself.

The readings are those of the episodes, so samples are corrected, and private ones count.
"""

from collections import defaultdict
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, fields, replace
from itertools import groupby
from operator import attrgetter, itemgetter
from typing import Any, Final, NamedTuple

from twinledger.core.ledger.limits import HOUR_US, MINUTE_US
from twinledger.core.twins.rules.evaluating import MISSING
from twinledger.mirror.episodes import readings
from twinledger.mirror.episodes.pieces import END_US
from twinledger.mirror.episodes.readings import Lookup, Request
from twinledger.mirror.episodes.scanner import LIFE, Reading
from twinledger.mirror.episodes.sources import Inputs, Source, block_time_us
from twinledger.mirror.reading import rules
from twinledger.mirror.reading.answers import RELATIONSHIP_PREFIX
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.reading.view import View
from twinledger.mirror.trials import history
from twinledger.mirror.trials.history import Work, Written
from twinledger.mirror.trials.steps import (
    MODEL,
    UPDATE_QUERY,
    UPDATES,
    Course,
    Step,
    Update,
    Write,
    is_own,
)

_VERSIONS_AT_ONCE: Final = 900
_DELAY_US: Final = HOUR_US
"""History counts as imported if its first reading was recorded so long after its time."""
_ORDER: Final = attrgetter("time_us", "is_effect")


class _Reading(NamedTuple):
    time_us: int
    column: str
    value: object
    update: Update
    is_effect: bool = False


@dataclass(frozen=True, slots=True, eq=False)
class _Traced(Source):
    """A source whose values are `Written`."""

    def reading(self, time_us: int, value: Any, height: int, version: int = 0) -> Reading:
        value = Source.reading(self, time_us, value, height, version)[2]
        return time_us, self.column, Written(value, self.twin_id, version), height


def is_imported(view: View, inputs: Inputs, since_us: int) -> bool:
    """Returns whether the first reading from `since_us` on was recorded long after its own time."""
    own = [source for source in inputs.sources if is_own(source.column)]
    firsts = readings.nearest(view, [Lookup(source, since_us, END_US, False) for source in own], 1)
    if not any(firsts) and since_us < inputs.created_us:  # the import has ended before
        return any(
            readings.nearest(view, [Lookup(source, 0, since_us, False) for source in own], -1)
        )
    return any(
        time_us < max(inputs.created_us - MINUTE_US, block_time_us(view, height) - _DELAY_US)
        for time_us, _, _, height in (readings[0] for readings in firsts if readings)
    )


def course(view: View, twin_id: str, inputs: Inputs, period: Period, work: Work) -> Course:
    """Returns a step for each time. What rules set follows its cause."""
    copies = (
        [getattr(source, field.name) for field in fields(Source)] for source in inputs.sources
    )
    traced = replace(inputs, sources=[_Traced(*copy) for copy in copies])
    loaded, end_us = history.load(view, Request(traced, *period), work)
    marks = [reading for reading in loaded if reading[1] != LIFE and not reading[3]]
    written = _with_updates(
        view, [reading for reading in loaded if reading[1] != LIFE and reading[3]]
    )
    if written and (first := written[0]).time_us < inputs.created_us:
        # Imported history begins with the twin, and with the first value of each property.
        firsts = {mark[1]: mark[2].value for mark in marks if type(mark[2]) is Written} | {
            MODEL: ""
        }
        written[:0] = [
            first._replace(column=column, value=value) for column, value in firsts.items()
        ]
    else:
        creation = inputs.created_us, MODEL, Written("", twin_id, 1), inputs.created_height
        written += _with_updates(view, [creation])
    steps = _of_marks(marks)
    for _, group in groupby(sorted(written, key=_ORDER), _ORDER):
        steps.append(_step(sorted(group, key=attrgetter("update"))))
    steps.sort(key=attrgetter("now_us"))
    last_us = min(end_us - 1, view.visibility.time_us, inputs.end_us)
    return Course(
        earlier=[step for step in steps if step.now_us < period.from_us],
        begin_us=period.from_us if period.from_us <= last_us else None,
        steps=[
            step for step in steps if period.from_us <= step.now_us < min(end_us, inputs.end_us + 1)
        ],
        end_us=last_us,
        is_cut=end_us < period.to_us,
    )


def _with_updates(view: View, loaded: Sequence[Any]) -> list[_Reading]:
    versions = defaultdict[str, set[int]](set)
    updates = dict[Any, tuple[Update, bool]]()
    for _, _, written, _ in loaded:
        versions[written.twin_id].add(written.version)
    definition_of = rules.definitions(view)
    for twin_id, own in versions.items():
        wanted = sorted(own)
        query = UPDATE_QUERY.where(UPDATES.twin_id == twin_id)
        for start in range(0, len(wanted), _VERSIONS_AT_ONCE):
            part = UPDATES.version.in_(wanted[start : start + _VERSIONS_AT_ONCE])
            for row in view.rows(query.where(part)):
                is_effect = rules.is_when(row.authors, definition_of)
                updates[twin_id, row.version] = Update(*row[:4]), is_effect
    return [
        _Reading(
            at, column, reading.value, *updates.get(reading[1:], (Update(height, 0, 0, at), False))
        )
        for at, column, reading, height in loaded
    ]


def _step(moment: Sequence[_Reading]) -> Step:
    own = [reading for reading in moment if is_own(reading.column)]
    first = moment[0]
    values = [reading for reading in own if not reading.column.startswith(RELATIONSHIP_PREFIX)]
    update = max([reading.update for reading in values or own], default=None)
    writes = [Write(*reading[:3]) for reading in moment]
    return Step(first.time_us, first.time_us, writes, update, bool(values) and not first.is_effect)


def _of_marks(marks: Iterable[Reading]) -> list[Step]:
    """Returns the steps of what nobody wrote, but for the first values of properties."""
    marks = (mark for mark in marks if mark[2] is not MISSING and type(mark[2]) is not Written)
    groups = groupby(sorted(marks, key=itemgetter(0)), itemgetter(0))
    return [Step(at, at, [Write(*reading[:3]) for reading in group]) for at, group in groups]
