"""A twin's condition: what needs attention, or else how much the lack of an alarm says.

Three things need attention: an open alarm, a *mark*, and the owner's report that the thing is lost.
A mark is a constant that a rule set together with an alarm, such as `quality = "quarantined"`. It
outlasts the alarm, until somebody writes another value.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from enum import Enum, auto
from itertools import islice
from typing import Any, Final, NamedTuple

from sqlalchemy import Select, func, literal_column, select

from twinledger.mirror.alarms import access, coverage, queries, silences
from twinledger.mirror.alarms.answers import AlarmFilter, AlarmGroup
from twinledger.mirror.alarms.coverage import Store
from twinledger.mirror.alarms.listings import listings_of, merged
from twinledger.mirror.alarms.silences import Silence
from twinledger.mirror.database import schema
from twinledger.mirror.episodes.tracks import condition_of
from twinledger.mirror.reading import custody
from twinledger.mirror.reading.answers import Value
from twinledger.mirror.reading.filtering.filters import EVERY_TWIN, Filter
from twinledger.mirror.reading.sql import fetching, rights
from twinledger.mirror.reading.sql.aliases import alias
from twinledger.mirror.reading.sql.lookups import Moment
from twinledger.mirror.reading.sql.selecting import Selection
from twinledger.mirror.reading.view import View
from twinledger.twins.access_rules import EVENTS, Effect
from twinledger.twins.custody import find_custody
from twinledger.twins.records import TwinRecord
from twinledger.twins.rules.records import version_name

TROUBLED_MAX: Final = 1_000
_REPORTED: Final = "reported/"
_NAMES_MAX: Final = 3
_ALARMS_AT_ONCE: Final = 200
_HOLDING_MAX: Final = 50
_RULES_MAX: Final = 500


class Calm(Enum):
    """What it means that a twin has no open alarm for a reader. The first that fits counts."""

    RETIRED = auto()
    HIDDEN = auto()
    """The reader may not read all of its alarms."""
    NOT_CHECKED = auto()
    """Some readings are not compared with its rules, or not for this reader."""
    EMPTY = auto()
    """A rule watches a series that has no reading."""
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
    """

    twin_id: str
    model: str
    owner: str
    leg: custody.Leg | None
    alarms: tuple[AlarmGroup, ...]
    has_more: bool
    marks: tuple[Value, ...]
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
        listings, wanted = listings_of(view, stores), AlarmFilter(twins=where)
        heads = islice(merged(it.heads(wanted, None) for it in listings), 2 * limit)
        alarmed = [*heads]
        doubts = queries.doubts(view, stores, queries.OPEN)
    holding = islice((it.row for it in alarmed if it.row and it.row.holds), _HOLDING_MAX)
    urgent = [it.twin_id for it in holding if access.reads_figures(view, it)]
    twin, selection = alias(schema.twins, "troubled").c, Selection.of(view, where)
    others = list[str]()
    for source in (custody.reported(), _marked(view)):
        twin_id = source.selected_columns.twin_id
        is_in_use = select(twin.twin_id).where(twin.twin_id == twin_id, ~twin.retired).exists()
        query = source.where(is_in_use, selection.includes(twin_id)).order_by(twin_id)
        others += [it.twin_id for it in view.rows(query.limit(2 * limit))]
    twin_ids = [*dict.fromkeys([*urgent, *(it.key.twin_id for it in alarmed), *others])]
    has_more = len(twin_ids) > limit or max(len(alarmed), len(others)) >= 2 * limit
    return Troubled(twin_ids[:limit], has_more, doubts)


def of_twins(view: View, twin_ids: Sequence[str]) -> dict[str, TwinCondition]:
    """Returns the conditions of a page of twins. Raises TWIN_NOT_FOUND."""
    with coverage.opened_stores(view) as stores:
        marks, alarms = _marks(view, twin_ids), _alarms(view, stores, twin_ids)
        doubts = {it: queries.doubts(view, stores, AlarmFilter(twin_id=it)) for it in twin_ids}
    return {
        it: _of_twin(view, view.twin(it), alarms[it], marks.get(it, []), is_checked=not doubts[it])
        for it in twin_ids
    }


def _alarms(
    view: View, stores: list[Store], twin_ids: Sequence[str]
) -> dict[str, list[AlarmGroup]]:
    """Asks for all twins at once, and again only for those that may have several alarms."""
    together = AlarmFilter(twins=Filter(twin_ids=tuple(twin_ids)))
    listings = listings_of(view, stores)
    every = merged(it.entries(together, None, _ALARMS_AT_ONCE) for it in listings)
    entries, result = [*islice(every, _ALARMS_AT_ONCE)], dict[str, list[AlarmGroup]]()
    for twin_id in twin_ids:
        own = [it for it in entries if it.key.twin_id == twin_id]
        if len(own) > 1 or len(entries) == _ALARMS_AT_ONCE:
            page = queries.groups(view, AlarmFilter(twin_id=twin_id), limit=_NAMES_MAX + 1)
            result[twin_id] = [*page.items]
        else:
            result[twin_id] = [AlarmGroup(1, queries.described(view, it, None)) for it in own]
    return result


def _of_twin(
    view: View, twin: TwinRecord, alarms: list[AlarmGroup], marks: list[Value], *, is_checked: bool
) -> TwinCondition:
    watching, silence = silences.watching(view, twin), silences.of_twin(view, twin)
    reasons = {
        Calm.RETIRED: twin.retired,
        Calm.HIDDEN: _hides_alarms(view, twin),
        Calm.NOT_CHECKED: not (is_checked and all(_reads(view, twin, it) for it in watching)),
        Calm.EMPTY: silence and silence.since_us is None,
        Calm.STALE: silence,
        Calm.UNWATCHED: not watching,
    }
    has_moved = find_custody(view.state, twin.twin_id) is not None
    return TwinCondition(
        *(twin.twin_id, twin.model, twin.owner),
        leg=custody.of_twin(view, twin.twin_id, limit=1).items[0] if has_moved else None,
        alarms=tuple(alarms[:_NAMES_MAX]),
        has_more=len(alarms) > _NAMES_MAX,
        marks=() if twin.retired else tuple(marks),
        calm=next(filter(reasons.get, reasons), Calm.CLEAR),
        silence=silence,
    )


def _hides_alarms(view: View, twin: TwinRecord) -> bool:
    if view.visibility.whole:
        return False
    denied = view.visibility.access(twin).policy.paths_with(Effect.REVOKE)
    paths = [EVENTS, *(it for it in denied if it.startswith(f"{EVENTS}/"))]
    return not all(view.visibility.reads(twin.twin_id, it) for it in paths)


def _reads(view: View, twin: TwinRecord, version: str) -> bool:
    """Returns whether the reader could tell that the inputs of a rule are missing or stale."""
    if view.visibility.whole:
        return True
    rule, _, number = version.partition("@")
    inputs = access.inputs_for(view, twin.twin_id, rule, int(number))
    return access.reads_inputs(view, twin.twin_id, inputs)


def _marked(view: View) -> Select[Any]:
    """Returns a query for the twin and key of each readable mark."""
    version = schema.rule_versions.c
    newest = select(version.rule, version.version).order_by(version.height.desc())
    newest = newest.where(version.text.contains("raise"), version.text.contains("set"))
    rows = view.once(_marked, lambda: view.rows(newest.limit(_RULES_MAX)))
    constants = [
        (version_name(*row), key.removeprefix(_REPORTED), node.content)
        for row in rows
        if (condition := condition_of(view, *row)).names
        for action in condition.rule.actions
        for key, node in action.assignments
        if node.name == "literal" and key.startswith(_REPORTED)
    ]
    it = alias(schema.properties, "marked").c
    query = select(it.twin_id, (_REPORTED + it.path).label("key")).where(
        it.path.in_(sorted({path for _, path, _ in constants})),
        it.section == "reported",
        (it.authors + " " + it.path).in_(sorted({f"{rule} {path}" for rule, path, _ in constants})),
        rights.reads(view, it.twin_id, _REPORTED + it.path),
    )
    if not all(isinstance(value, str) and value.isprintable() for *_, value in constants):
        return query
    # Only so that the index of texts is used.
    beginning = func.substr(it.text, literal_column("1"), literal_column(f"{schema.TEXT_PREFIX}"))
    texts = sorted({value[: schema.TEXT_PREFIX] for *_, value in constants})
    return query.where(it.text.is_not(None), beginning.in_(texts))


def _marks(view: View, twin_ids: Sequence[str]) -> dict[str, list[Value]]:
    query, by_key = _marked(view), dict[str, list[str]]()
    for twin_id, key in view.rows(query.where(query.selected_columns.twin_id.in_(twin_ids))):
        by_key.setdefault(key, []).append(twin_id)
    marks = dict[str, list[Value]]()
    for key, ids in sorted(by_key.items()):
        for twin_id, value in fetching.readable_values(Moment.of(view), ids, key).items():
            marks.setdefault(twin_id, []).append(value)
    return marks
