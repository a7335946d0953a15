"""Queries for a chart's annotations: the limits and episodes of rules, and custody."""

from collections.abc import Iterator
from contextlib import suppress
from dataclasses import dataclass
from itertools import groupby
from operator import itemgetter
from typing import Final, NamedTuple

from sqlalchemy import select

from twinledger.core.inputs.units import conversion
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.twins.rules.binding import binding_rules
from twinledger.core.twins.rules.deciding import Budget
from twinledger.core.twins.rules.definitions import RuleKind
from twinledger.core.twins.rules.evaluating import MISSING, EvaluationError
from twinledger.core.twins.rules.expressions import AND, OR, READ, Node
from twinledger.core.twins.rules.records import split_version_name
from twinledger.mirror.alarms import exposure, queries
from twinledger.mirror.alarms.answers import AlarmFilter, EpisodeOrGap
from twinledger.mirror.database import schema
from twinledger.mirror.episodes.conditions import Condition
from twinledger.mirror.episodes.sources import inputs_of
from twinledger.mirror.episodes.tracks import condition_of
from twinledger.mirror.reading import custody, rules, twins
from twinledger.mirror.reading.answers import Chart, Page, number_in
from twinledger.mirror.reading.custody import Holder, Tenure
from twinledger.mirror.reading.series import samples
from twinledger.mirror.reading.sql.periods import Period
from twinledger.mirror.reading.view import View

EPISODES_MAX: Final = 100
_STEPS_MAX: Final = 200
"""A property that was written more often during a chart is not drawn as a limit."""
_ALARMS_EXAMINED: Final = 20
_NEGATED: Final = {">": "<=", ">=": "<", "<": ">=", "<=": ">"}
_SWAPPED: Final = {">": "<", ">=": "<=", "<": ">", "<=": ">="}
_PROPERTIES: Final = ("reported/", "desired/")

Step = tuple[int, float | None]


class Limit(NamedTuple):
    """A number with which a rule compares the values of a chart.

    Attributes:
        sign: The comparison that makes the rule's condition or requirement true, such as `>`.
        steps: From which time it has which number, in the chart's unit; None if it has none.
        key: The property that holds it; empty for a constant.
        is_decisive: Whether the comparison alone fires the rule, or breaks the requirement.
    """

    rule: str
    sign: str
    steps: tuple[Step, ...]
    key: str
    is_required: bool
    is_decisive: bool
    duration_us: int


@dataclass(frozen=True, slots=True)
class Backdrop:
    """The background of one chart, for one reader.

    Attributes:
        episodes: The newest ones of each `when` that reads the chart's values, by rule.
        tenures: Who had the twin during the period; empty if it has never changed hands.
    """

    limits: tuple[Limit, ...]
    episodes: dict[str, Page[EpisodeOrGap]]
    tenures: tuple[Tenure, ...]


def of_chart(view: View, chart: Chart, period: Period) -> Backdrop:
    """Returns the backdrop of a period, by the rules that bind the twin now."""
    limits = list[Limit]()
    episodes = dict[str, Page[EpisodeOrGap]]()
    for name in binding_rules(view.state, view.twin(chart.twin_id)):
        rule, version = split_version_name(name)
        condition = condition_of(view, rule, version)
        if chart.key not in condition.paths or condition.rule.kind is RuleKind.DERIVE:
            continue
        limits += _limits(view, chart, period, name, condition)
        if condition.rule.kind is RuleKind.WHEN:
            episodes[rule] = exposure.episodes(
                view, rule, chart.twin_id, limit=EPISODES_MAX, **period._asdict()
            )
    all_tenures = custody.tenures(view, [chart.twin_id], Holder.CUSTODIAN)[chart.twin_id]
    tenures = (
        [tenure for tenure in all_tenures if period.within(tenure.period)]
        if all_tenures[1:]
        else []
    )
    return Backdrop(tuple(limits), episodes, tuple(tenures))


def alarmed(view: View, twin_id: str) -> dict[str, EpisodeOrGap]:
    """Returns the episode of the latest open alarm by the key that shows it, the latest first."""
    alarms = queries.page(view, AlarmFilter(twin_id=twin_id), limit=_ALARMS_EXAMINED).items
    spells = [(alarm.episode, alarm.rule) for alarm in alarms if alarm.episode and alarm.rule]
    result: dict[str, EpisodeOrGap] = {}
    for spell, name in sorted(spells, key=lambda entry: -entry[0].start_us):
        condition = condition_of(view, *split_version_name(name))
        for key in condition.silent or [condition.peak_path]:
            result.setdefault(key, spell)
    return result


def _limits(
    view: View, chart: Chart, period: Period, name: str, condition: Condition
) -> Iterator[Limit]:
    inputs = inputs_of(view, condition, chart.twin_id, rules.version(view, name).height)
    own = {source.column: source for source in inputs.sources}
    change = conversion(own[chart.key].unit, chart.unit) if chart.key in own else None
    if change is None:
        return
    is_required = condition.rule.kind is RuleKind.REQUIRE
    for sign, other, joints in _comparisons(condition.node, chart.key):
        key = other.content if other.case == READ else ""
        if key.startswith(_PROPERTIES) and key in own and not own[key].eras:
            steps = _steps(view, chart.twin_id, key, period)
        else:
            steps = [(period.from_us, _constant(other))]
        if any(number is not None for _, number in steps):
            is_decisive = not condition.silent and (OR if is_required else AND) not in joints
            with suppress_codes(Code.UNIT_MISMATCH):  # too large for the chart's unit
                steps = [
                    (us, None if value is None else change.value(value)) for us, value in steps
                ]
                yield Limit(
                    rule=name.partition("@")[0],
                    sign=sign,
                    steps=tuple(steps),
                    key=key,
                    is_required=is_required,
                    is_decisive=is_decisive,
                    duration_us=condition.duration_us,
                )


def _comparisons(
    node: Node, key: str, *, negated: bool = False
) -> Iterator[tuple[str, Node, set[int]]]:
    """Yields each comparison of a key itself: its sign, its other side, and how it is joined."""
    if node.name == "!":
        yield from _comparisons(node.arguments[0], key, negated=not negated)
    elif node.case in (AND, OR):
        joint = AND if (node.case == AND) != negated else OR
        for argument in node.arguments:
            for sign, other, joints in _comparisons(argument, key, negated=negated):
                yield sign, other, {joint, *joints}
    elif node.name in _NEGATED:
        sign, (left, right) = _NEGATED[node.name] if negated else node.name, node.arguments
        for own, other, written in ((left, right, sign), (right, left, _SWAPPED[sign])):
            if own.case == READ and own.content == key and key not in other.paths:
                yield written, other, set()


def _constant(node: Node) -> float | None:
    if not (node.paths or node.reads_now):
        with suppress(EvaluationError, LedgerError):
            return number_in(Budget(INT_MAX).evaluate(node, lambda _: MISSING, 0))
    return None


def _steps(view: View, twin_id: str, key: str, period: Period) -> list[Step]:
    """Returns the numbers of a property during a period; none if the reader may not read it."""
    first = twins.values_at(view, key, twin_ids=[twin_id], time_us=period.from_us).values()
    later = samples.page(view, twin_id, key, limit=_STEPS_MAX, **period._asdict())
    steps = [(period.from_us, number_in(point.value)) for point in first]
    steps += [(sample.time_us, number_in(sample.value)) for sample in later.items]
    change = schema.changes.c
    removals = select(change.time_us).filter_by(twin_id=twin_id, key=key, removed=True)
    removals = removals.where(period.includes(change.time_us), change.height <= view.height)
    removed_us = [time_us for (time_us,) in view.rows(removals.limit(_STEPS_MAX))]
    if later.next or not steps or len(removed_us) == _STEPS_MAX:
        return []
    steps = sorted([*steps, *((time_us, None) for time_us in removed_us)], key=itemgetter(0))
    return [next(equal) for _, equal in groupby(steps, itemgetter(1))]
