"""Opens `rule-failed` for a rule that cannot be evaluated, cannot act, or has skipped a twin.

A rule and twin have one such alarm of each kind, which every further failure renews.
"""

from collections.abc import Iterable
from typing import Any, Final

from twinledger.core.ledger.limits import HOUR_US, MINUTE_US
from twinledger.core.ledger.receipt import UNKNOWN_DURATION
from twinledger.core.twins.rules import old_data, progress
from twinledger.core.twins.rules.deciding import NOTICE_FAILED
from twinledger.core.twins.rules.definitions import Action, RuleKind
from twinledger.core.twins.rules.evaluating import function_refusing_null
from twinledger.core.twins.rules.expressions import Node
from twinledger.core.twins.rules.records import version_name
from twinledger.mirror.database import bulk, episode_schema
from twinledger.mirror.database.bulk import all_rows
from twinledger.mirror.episodes import corrections
from twinledger.mirror.episodes.alarm_rows import Alarm, AlarmState, AlarmTable, Kind, Verdict
from twinledger.mirror.episodes.conditions import Condition
from twinledger.mirror.episodes.pieces import END_US, GAP_US, Episode, State
from twinledger.mirror.episodes.scanner import NULL
from twinledger.mirror.episodes.splices import OF_LAYER, Layer, episode_of
from twinledger.mirror.episodes.tracks import Track, condition_of
from twinledger.mirror.reading.view import View

_FLUSH_US: Final = 5 * MINUTE_US
"""For how long a gateway may send its backlog, before a command that is left out is trouble."""


def failures_in(view: View, after_height: int) -> list[Any]:
    """Returns the failures and the parts of recalls after a height, with their last blocks."""
    query = """SELECT twin_id, rule, version, related_id IS NOT NULL, code,
        CASE WHEN related_id IS NULL THEN detail END, max(height) FROM firings
        WHERE height > ? AND height <= ? AND (failed OR related_id IS NOT NULL)
        GROUP BY 1, 2, 3, 4, 5, 6 ORDER BY 7"""
    return all_rows(view.connection, query, after_height, view.height)


def note_failures(table: AlarmTable, failures: Iterable[Any]) -> None:
    """Records the failures of rules, given as rows of `failures_in`."""
    view = table.view
    for twin_id, rule, version, is_part, code, detail, height in failures:
        if is_part:
            _note_recall(table, twin_id, rule, height)
            continue
        if _is_judged(condition_of(view, rule, version), detail):
            continue
        notice = """SELECT 1 FROM alarm_counts
            WHERE twin_id = ? AND name = ? AND rule = ? AND height >= ?"""
        if not all_rows(view.connection, notice, twin_id, NOTICE_FAILED, rule, height):
            _open(table, (twin_id, rule, version, Kind.FAILURE), height, reason=code or "")


def _is_judged(condition: Condition, detail: str | None) -> bool:
    """Returns whether a failure is about a dropout or a duration, which the episodes settle."""
    if condition.rule.kind is not RuleKind.WHEN or not condition.names or not detail:
        return False
    # A receipt does not say which expression has failed. If an action can have, that is trouble.
    values = (
        expression for action in condition.rule.actions for expression in _expressions(action)
    )
    functions = {name for node in values for name in node.to_canonical()[::2]}
    function = function_refusing_null(detail)
    is_dropout = condition.has_samples and function is not None and function not in functions
    return is_dropout or detail.endswith(UNKNOWN_DURATION)


def _expressions(action: Action) -> list[Node]:
    return [*filter(None, [action.value]), *(node for _, node in action.assignments)]


def is_settled(view: View, track: Track, author: str, height: int) -> bool:
    """Returns whether a contract's `rule-failed` is about nothing but alarms that episodes have."""
    condition = track.inputs.condition
    is_own = author == version_name(track.rule, track.rule_version)
    if not (is_own and condition.rule.only_raises):
        return False
    query = "SELECT detail FROM firings WHERE height = ? AND twin_id = ? AND rule = ? AND failed"
    details = all_rows(view.connection, query, height, track.twin_id, track.rule)
    return bool(details) and all(_is_judged(condition, detail) for (detail,) in details)


def _note_recall(table: AlarmTable, twin_id: str, rule: str, height: int) -> None:
    query = "SELECT version, failed, finished FROM fan_outs WHERE twin_id = ? AND rule = ?"
    for version, failed, finished in all_rows(table.view.connection, query, twin_id, rule):
        if failed:
            _open(table, (twin_id, rule, version, Kind.RECALL), height, holds=True)
        elif finished:
            rows = table.select("alarm_id = ?", table.id_of(twin_id, rule, Kind.RECALL))
            table.save([row._replace(state=AlarmState.RESOLVED, holds=False) for row in rows], rows)


def note_stretches(table: AlarmTable, track: Track, from_us: int, to_us: int) -> None:
    """Looks in a period for a failing condition, and for nulls that could hide an episode."""
    key = track.twin_id, track.rule, track.rule_version, Kind.FAILURE
    rows = table.select("alarm_id = ?", table.id_of(*key[:2], Kind.FAILURE))
    row = next((alarm for alarm in rows if alarm.from_us < to_us and from_us < alarm.to_us), None)
    is_filled = row is not None and _is_filled(table, track, row)
    if last := _last_failing(table, track, *((0, END_US) if is_filled else (from_us, to_us))):
        episode, holds = last
        period = {"from_us": episode.start_us, "to_us": episode.to_us, "basis_us": episode.basis_us}
        more = {"reason": episode.reason, "holds": holds, "time_us": episode.start_us}
        _open(table, key, episode.height, may_go_back=is_filled, **period, **more)
    elif row:
        verdict = Verdict.UNFOUNDED if is_filled else row.verdict
        table.save([row._replace(holds=False, verdict=verdict)], rows)


def _last_failing(
    table: AlarmTable, track: Track, from_us: int, to_us: int
) -> tuple[Episode, bool] | None:
    """Returns the newest failure in a period, and whether it goes on."""
    condition = track.inputs.condition
    long_us = GAP_US if condition.in_total else condition.duration_us or GAP_US
    query = f"""SELECT * FROM episodes WHERE {OF_LAYER} AND start_us >= ? AND start_us < ?
        AND height >= ? AND (state = '{State.FAILED}' OR state = '{State.DROPOUT}' AND held_us >= ?)
        ORDER BY height DESC, start_us DESC LIMIT 1"""  # noqa: S608 - only constants are put in
    candidates = []
    for layer in (Layer(table.store, track, as_recorded) for as_recorded in track.layers):
        start_us = min(
            [from_us, *(episode.start_us for episode in layer.episodes(from_us, from_us + 1))]
        )
        rows = all_rows(
            table.store, query, *layer.key, start_us, to_us, track.since_height, long_us
        )
        candidates += [
            (episode, episode.end_us is None and not layer.as_recorded)
            for episode in map(episode_of, rows)
        ]
    return max(candidates, key=lambda entry: (entry[0].height, entry[0].start_us), default=None)


def _is_filled(table: AlarmTable, track: Track, row: Alarm) -> bool:
    """Returns whether late readings have filled an alarm's dropout.

    It stands for all earlier failures too, so the stretches must be able to tell of each of those.
    """
    if row.reason != NULL or row.verdict == Verdict.UNFOUNDED or track.terms_digest:
        return False
    period = row.from_us, row.to_us
    if track.is_stale(*period) or _last_failing(table, track, *period):
        return False
    if (layer := Layer(table.store, track)).is_unchecked(*period):
        return False
    query = "SELECT DISTINCT detail FROM firings WHERE twin_id = ? AND rule = ? AND failed"
    details = all_rows(table.view.connection, query, track.twin_id, track.rule)
    is_alone = all(_is_judged(track.inputs.condition, detail) for (detail,) in details)
    from_us = min([row.from_us, *(episode.start_us for episode in layer.episodes(*period))])
    return is_alone and not corrections.last_height(table.view, track, from_us, row.to_us)


def note_debt(table: AlarmTable, track: Track) -> None:
    """Looks whether the ledger owes a command, as it does for good if a device's clock is slow."""
    if table.is_private or not any(map(old_data.commands, track.inputs.condition.rule.actions)):
        return
    key = track.twin_id, NOTICE_FAILED, track.rule, track.rule_version, Kind.UNSENT
    rows = table.select("alarm_id = ?", alarm_id := table.id_of(*key[:3], Kind.UNSENT))
    watch = table.view.state.get(progress.watch_key(track.twin_id, track.rule))
    present = Layer(table.store, track).episodes(END_US - 1, END_US)
    state = rows[0].state if rows else AlarmState.RESOLVED
    if not (
        watch
        and progress.has_debt(watch)
        and any(episode.state == State.HELD for episode in present)
    ):
        if state == AlarmState.PENDING:
            bulk.delete(table.store, episode_schema.alarms, [(alarm_id,)])
        else:
            state = AlarmState.CLOSED if state == AlarmState.CLOSED else AlarmState.RESOLVED
            table.save([row._replace(state=state, holds=False) for row in rows], rows)
    elif not (rows and rows[0].holds) or _is_long_closed(table, rows[0]):
        alarm = table.arisen(Alarm(alarm_id, *key, holds=True), table.view.height)
        due_us = alarm.block_time_us + _FLUSH_US
        table.save([alarm._replace(time_us=alarm.block_time_us, known_us=due_us)], rows)


def _is_long_closed(table: AlarmTable, alarm: Alarm) -> bool:
    query = "SELECT 1 FROM alarm_closings WHERE twin_id = ? AND version = ? AND block_time_us < ?"
    closing = alarm.twin_id, alarm.closed_version, table.now_us - HOUR_US
    return alarm.state == AlarmState.CLOSED and bool(
        all_rows(table.view.connection, query, *closing)
    )


def _open(
    table: AlarmTable,
    key: tuple[str, str, int, Kind],
    height: int,
    *,
    may_go_back: bool = False,
    **columns: Any,
) -> None:
    twin_id, rule, version, kind = key
    rows = table.select("alarm_id = ?", alarm_id := table.id_of(twin_id, rule, kind))
    alarm = rows[0] if rows else Alarm(alarm_id, twin_id, NOTICE_FAILED, rule, version, kind)
    if may_go_back or height >= alarm.height or alarm.verdict == Verdict.UNFOUNDED:
        alarm = alarm._replace(verdict=Verdict.NOT_CHECKED)
        alarm = table.arisen(alarm, height)._replace(rule_version=version, state=AlarmState.OPEN)
        table.save([alarm._replace(time_us=alarm.block_time_us)._replace(**columns)], rows)
