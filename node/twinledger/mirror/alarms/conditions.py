"""Reports a twin's condition: what needs attention, or why having no alarm may mean little.

Three things need attention: an open alarm, one of `marks`, and the owner's report that the thing
is lost.
"""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from enum import Enum, auto
from itertools import islice
from typing import Any, Final, NamedTuple

from sqlalchemy import Select, select

from twinledger.core.twins.access_rules import EVENTS, Effect
from twinledger.core.twins.custody import find_custody
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.rules.records import split_version_name
from twinledger.mirror.alarms import access, coverage, marks, queries, silences
from twinledger.mirror.alarms.answers import AlarmFilter, AlarmGroup, RaisedAlarm
from twinledger.mirror.alarms.coverage import Store
from twinledger.mirror.alarms.listings import Entry, listings_of, merged
from twinledger.mirror.alarms.marks import Mark
from twinledger.mirror.alarms.silences import Silence
from twinledger.mirror.database import schema
from twinledger.mirror.episodes.alarm_rows import Alarm
from twinledger.mirror.episodes.conditions import Condition
from twinledger.mirror.reading import custody
from twinledger.mirror.reading.filtering.filters import EVERY_TWIN, Filter
from twinledger.mirror.reading.sql import rights
from twinledger.mirror.reading.sql.aliases import alias
from twinledger.mirror.reading.sql.selecting import Selection
from twinledger.mirror.reading.view import View

TROUBLED_MAX: Final = 1_000
_NAMES_MAX: Final = 3
_ALARMS_AT_ONCE: Final = 200
_HOLDING_MAX: Final = 50
_ROWS_MAX: Final = 10_000
_RULES_MAX: Final = 100
TOO_MANY: Final = "There are too many alarms to find every troubled twin. Filter the list of twins."


class Calm(Enum):
    """The status of a twin without open alarms. The first one that applies is used."""

    RETIRED = auto()
    HIDDEN = auto()
    """The reader may not read all of its alarms, or its marks."""
    NOT_CHECKED = auto()
    """Some readings are not compared with its rules, or not for this reader."""
    EMPTY = auto()
    """A rule reads a value that is missing."""
    STALE = auto()
    UNWATCHED = auto()
    """None of its rules raises an alarm."""
    CLEAR = auto()


@dataclass(frozen=True, slots=True)
class TwinCondition:
    """One twin, as far as the reader may know.

    Attributes:
        leg: The present custody, if it was ever handed over.
        alarms: Its newest groups of open alarms; `has_more` if there are others.
        closed: If it has a mark and no open alarm, the last alarm of the rule that set the mark.
    """

    twin_id: str
    model: str
    owner: str
    leg: custody.Leg | None
    alarms: tuple[AlarmGroup, ...]
    has_more: bool
    marks: tuple[Mark, ...]
    closed: RaisedAlarm | None
    calm: Calm
    silence: Silence | None

    @property
    def report(self) -> custody.CustodyReport | None:
        """The owner's word that the custodian has lost it or does not answer."""
        return self.leg.report if self.leg and self.calm is not Calm.RETIRED else None

    @property
    def is_troubled(self) -> bool:
        """Whether anything needs attention."""
        return bool(self.alarms or self.marks or self.report)


class Troubled(NamedTuple):
    """The twins that need attention, whether there are more, and why some may be missing."""

    twin_ids: list[str]
    has_more: bool
    doubts: list[str]


def troubled(view: View, where: Filter = EVERY_TWIN, limit: int = TROUBLED_MAX) -> Troubled:
    """Returns first those whose alarms go on, then by the newest alarm, by report and by mark."""
    with coverage.opened_stores(view) as stores:
        heads = (
            listing.heads(AlarmFilter(twins=where), None) for listing in listings_of(view, stores)
        )
        alarmed, is_cut = _alarmed(view, merged(heads), limit)
        doubts = queries.doubts(view, stores, queries.OPEN)
    reported = view.rows(_in_use(view, where, custody.reported()).limit(limit + 1))
    query = marks.candidates()
    query = query.where(rights.reads(view, query.selected_columns.twin_id, marks.KEY))
    rows = view.rows(_in_use(view, where, query).limit(_ROWS_MAX))
    rules = {*islice(dict.fromkeys(row.authors for row in rows), _RULES_MAX)}
    marked = [
        row for row in rows if row.authors in rules and marks.is_mark(view, row.authors, row.key)
    ]
    twin_ids = [*dict.fromkeys([*alarmed, *(row.twin_id for row in (*reported, *marked))])]
    if is_cut := is_cut or len(rows) == _ROWS_MAX or len(rules) == _RULES_MAX:
        doubts.append(TOO_MANY)
    return Troubled(twin_ids[:limit], is_cut or len(twin_ids) > limit, doubts)


def _alarmed(view: View, heads: Iterator[Entry], limit: int) -> tuple[list[str], bool]:
    """Returns one twin more than a limit, and whether too many alarms kept it from that."""
    twin_ids = dict[str, None]()
    holding = list[Alarm]()
    count = 0
    while len(twin_ids) <= limit and count < _ROWS_MAX and (head := next(heads, None)):
        twin_ids[head.key.twin_id], count = None, count + 1
        if head.row and head.row.holds:
            holding.append(head.row)
    urgent = (
        alarm.twin_id for alarm in holding[:_HOLDING_MAX] if access.reads_figures(view, alarm)
    )
    return [*dict.fromkeys([*urgent, *twin_ids])], count == _ROWS_MAX


def _in_use(view: View, where: Filter, query: Select[Any]) -> Select[Any]:
    """Narrows a query to the visible twins that meet a filter and are not retired."""
    twin = alias(schema.twins, "troubled").c
    twin_id = query.selected_columns.twin_id
    is_in_use = select(twin.twin_id).where(twin.twin_id == twin_id, ~twin.retired).exists()
    return query.where(is_in_use, Selection.of(view, where).includes(twin_id)).order_by(twin_id)


def of_twins(view: View, twin_ids: Sequence[str]) -> dict[str, TwinCondition]:
    """Returns the conditions of a page of twins. Raises TWIN_NOT_FOUND."""
    with coverage.opened_stores(view) as stores:
        marked = marks.of_twins(view, twin_ids)
        alarms = _alarms(view, stores, twin_ids)
        doubts = {
            twin_id: queries.doubts(view, stores, AlarmFilter(twin_id=twin_id))
            for twin_id in twin_ids
        }
    return {
        twin_id: _of_twin(
            view,
            view.twin(twin_id),
            alarms[twin_id],
            marked[twin_id],
            is_checked=not doubts[twin_id],
        )
        for twin_id in twin_ids
    }


def _alarms(
    view: View, stores: list[Store], twin_ids: Sequence[str]
) -> dict[str, list[AlarmGroup]]:
    """Asks for all twins at once, and again only for those that may have several alarms."""
    together = AlarmFilter(twins=Filter(twin_ids=tuple(twin_ids)))
    listings = listings_of(view, stores)
    newest_first = merged(listing.entries(together, None, _ALARMS_AT_ONCE) for listing in listings)
    entries = [*islice(newest_first, _ALARMS_AT_ONCE)]
    result = dict[str, list[AlarmGroup]]()
    for twin_id in twin_ids:
        own = [entry for entry in entries if entry.key.twin_id == twin_id]
        if len(own) > 1 or len(entries) == _ALARMS_AT_ONCE:
            page = queries.groups(view, AlarmFilter(twin_id=twin_id), limit=_NAMES_MAX + 1)
            result[twin_id] = [*page.items]
        else:
            result[twin_id] = [AlarmGroup(1, queries.described(view, entry, None)) for entry in own]
    return result


def _of_twin(
    view: View, twin: TwinRecord, alarms: list[AlarmGroup], marked: list[Mark], *, is_checked: bool
) -> TwinCondition:
    watching = silences.watching(view, twin)
    silence = silences.of_twin(view, twin)
    reasons = {
        Calm.RETIRED: twin.retired,
        Calm.HIDDEN: _is_hidden(view, twin, watching.values()),
        Calm.NOT_CHECKED: not (is_checked and all(_reads(view, twin, rule) for rule in watching)),
        Calm.EMPTY: silence and silence.since_us is None,
        Calm.STALE: silence,
        Calm.UNWATCHED: not watching,
    }
    marked = [
        mark
        for mark in marked
        if not twin.retired and view.visibility.reads(twin.twin_id, mark.key)
    ]
    has_moved = find_custody(view.state, twin.twin_id) is not None
    return TwinCondition(
        twin.twin_id,
        twin.model,
        twin.owner,
        leg=custody.of_twin(view, twin.twin_id, limit=1).items[0] if has_moved else None,
        alarms=tuple(alarms[:_NAMES_MAX]),
        has_more=len(alarms) > _NAMES_MAX,
        marks=tuple(marked),
        closed=None if alarms or not marked else _last_closed(view, twin, marked[0]),
        calm=next(filter(reasons.get, reasons), Calm.CLEAR),
        silence=silence,
    )


def _last_closed(view: View, twin: TwinRecord, mark: Mark) -> RaisedAlarm | None:
    where = AlarmFilter(closed=True, twin_id=twin.twin_id, rule=mark.rule.partition("@")[0])
    return next(iter(queries.page(view, where, limit=1).items), None)


def _is_hidden(view: View, twin: TwinRecord, watching: Iterable[Condition]) -> bool:
    """Returns whether the reader could miss an alarm or a mark, whether or not there is one."""
    if view.visibility.sees_all:
        return False
    denied = view.visibility.access(twin).policy.paths_with(Effect.REVOKE)
    paths = [EVENTS, *(key for key in denied if key.startswith(f"{EVENTS}/"))]
    paths += [key for condition in watching for key in marks.keys_of(condition.rule)]
    if not all(view.visibility.reads(twin.twin_id, path) for path in paths):
        return True
    earlier = marks.possible_keys(view, twin.twin_id)
    return not all(view.visibility.reads(twin.twin_id, key) for key in earlier)


def _reads(view: View, twin: TwinRecord, version: str) -> bool:
    """Returns whether the reader could tell that the inputs of a rule are missing or stale."""
    if view.visibility.sees_all:
        return True
    inputs = access.inputs_for(view, twin.twin_id, *split_version_name(version))
    return access.reads_inputs(view, twin.twin_id, inputs)
