"""Adds their causes and effects to rows of `firings`."""

from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, replace
from functools import cache, partial
from itertools import groupby, takewhile
from operator import attrgetter
from typing import Any, Final, NamedTuple

from sqlalchemy import Row, select

from twinledger.client import TwinUpdate
from twinledger.client.internal.writing import from_message
from twinledger.ledger import names
from twinledger.ledger.names import TwinId
from twinledger.mirror.database import schema
from twinledger.mirror.reading import history
from twinledger.mirror.reading.answers import SERIES_PREFIX
from twinledger.mirror.reading.causes import readings
from twinledger.mirror.reading.causes.answers import ExplainedFiring, FiringEffect, RuleInput
from twinledger.mirror.reading.causes.readings import Act, Reading
from twinledger.mirror.reading.causes.scenes import Scene
from twinledger.mirror.reading.series import corrected_causes
from twinledger.mirror.reading.series.corrected_causes import CorrectedCause
from twinledger.mirror.reading.series.past_values import (
    UNKNOWN,
    PastValue,
    keys_holding,
    read_path,
    times_of_change,
    value_at,
)
from twinledger.mirror.reading.sql import rights
from twinledger.mirror.reading.sql.lookups import of_series
from twinledger.mirror.reading.sql.old_samples import (
    Need,
    Take,
    table_for,
)
from twinledger.mirror.reading.view import View
from twinledger.proofs.wording.operations import describe
from twinledger.twins.operations.registry import observed_at_us
from twinledger.twins.rules import records
from twinledger.twins.rules.deciding import NOTICES, time_of_cause
from twinledger.twins.rules.definitions import Definition, RuleKind, Second
from twinledger.twins.rules.evaluating import MISSING
from twinledger.twins.rules.printing import print_condition, print_expression
from twinledger.v1 import twin_service_pb2 as pb

INPUTS_EXPLAINED: Final = 32
"""The inputs of a firing that are looked up, so that no rule can make the list slow for all."""

_FIRINGS: Final = schema.firings.c


def explained(view: View, rows: Sequence[Row[Any]]) -> Iterator[ExplainedFiring]:
    """Yields rows of `firings` with their causes, until those exceed `history.BYTES_MAX`."""
    definition_of, read_bytes = definitions(view), 0
    for position, of_cause in groupby(rows, attrgetter("height", "transaction_index")):
        if read_bytes > history.BYTES_MAX:
            return
        updates, size = history.updates_in(view, *position)
        read_bytes += size
        yield from map(_Transaction(view, position, updates, definition_of).explain, of_cause)


class _Why(NamedTuple):
    """The time of a firing's cause, its inputs, and its twin's version when it read them."""

    time_us: int
    inputs: tuple[RuleInput, ...] = ()
    version: int = 0
    by_effect: bool = False


@dataclass(frozen=True, slots=True)
class _Transaction:
    """A transaction after which rules fired, with all its updates."""

    view: View
    position: tuple[int, int]
    updates: Sequence[pb.TwinUpdate]
    definition_of: Callable[[str], Definition]

    def explain(self, row: Row[Any]) -> ExplainedFiring:
        """Returns one of its rows of `firings`."""
        view, definition = self.view, self._definition(row)
        rights.confirm(view, row.twin_id, definition.watched_paths)
        if row.related_id:
            rights.confirm(view, row.related_id)
        earlier = [each for each in self._earlier(row) if each.twin_id == row.twin_id]
        notice = self._notice(row)
        is_own = not (row.related_id or notice)
        why = self._why(row, earlier) if is_own else _Why(self._stated_us(row) or row.block_time_us)
        corrected, corrections = (
            corrected_causes.of_firing(view, row, why.version) if is_own else ((), 0)
        )
        if definition.second is not None and definition.kind is RuleKind.WHEN:
            corrected = tuple(_marked(view, each, why, definition.second) for each in corrected)
        transaction = self._row()
        signed = (u for u in earlier if not names.is_rule_version(u.origin.authors[0]))
        readable_cause = next(history.disclosed(view, signed), None)
        authors = () if readable_cause is None else tuple(readable_cause.origin.authors)
        return ExplainedFiring(
            rule=row.rule,
            version=row.version,
            twin_id=row.twin_id,
            failed=row.failed,
            time_us=why.time_us,
            block_time_us=row.block_time_us,
            height=row.height,
            transaction_index=row.transaction_index,
            transaction_id=bytes.fromhex(transaction.transaction_id),
            authors=authors or tuple(transaction.authors.split() * view.visibility.whole),
            effects=tuple(
                FiringEffect(TwinUpdate.from_message(each), describe(each.operation, done=True))
                for each in history.disclosed(view, self._effects(row))
            ),
            code=row.code,
            detail=(row.detail or "") if view.visibility.whole else "",
            condition=_condition(definition),
            inputs=why.inputs,
            corrections=corrections,
            corrected=corrected,
            edition=1 if definition.second is None else 2,
            triggered=definition.second is not None and not (earlier or notice or why.by_effect),
            related_id=row.related_id,
            notice=notice,
            fans_out=is_own and not row.failed and definition.fan_out is not None,
        )

    def _definition(self, row: Row[Any]) -> Definition:
        return self.definition_of(records.version_name(row.rule, row.version))

    def _row(self) -> Any:
        table, (height, index) = schema.transactions.c, self.position
        query = select(table.transaction_id, table.authors)
        query = query.filter_by(height=height, transaction_index=index)
        return self.view.once(("transaction", self.position), lambda: self.view.row(query))

    def _effects(self, row: Row[Any]) -> Sequence[pb.TwinUpdate]:
        first = bisect_right(self.updates, row.position, key=attrgetter("operation_index"))
        return self.updates[first : first + row.effects]

    def _earlier(self, row: Row[Any]) -> list[pb.TwinUpdate]:
        """Returns the updates that a rule saw. Conditions do not see the effects of any `when`."""
        earlier = takewhile(lambda each: each.operation_index < row.position, self.updates)
        if self._definition(row).kind is RuleKind.WHEN:
            earlier = takewhile(
                lambda u: not is_when(u.origin.authors[0], self.definition_of), earlier
            )
        return list(earlier)

    def _stated_us(self, row: Row[Any]) -> int | None:
        """Returns the time of a firing's cause as its effects state it; None without effects."""
        for effect in self._effects(row):
            stated_us = observed_at_us(effect.operation)
            return int(row.block_time_us) if stated_us is None else stated_us
        return None

    def _notice(self, row: Row[Any]) -> str | None:
        effects = self._effects(row) if self._definition(row).second else ()
        return _notice_in(effects[0]) if effects else None

    def _why(self, row: Row[Any], earlier: Sequence[pb.TwinUpdate]) -> _Why:
        definition = self._definition(row)
        if definition.second is None:
            paths = sorted(definition.expression.paths)
            inputs, time_us = _inputs(self.view, paths[:INPUTS_EXPLAINED], earlier)
            rest = (RuleInput(path, known=False) for path in paths[INPUTS_EXPLAINED:])
            return _Why(time_us, (*inputs, *rest), earlier[-1].version)
        paths = readings.input_paths(definition)
        if definition.kind is RuleKind.DERIVE:  # each of its firings sees another state
            reading = self._derived(row, definition.second, paths[:INPUTS_EXPLAINED])
        else:
            key = ("readings", self.position, row.twin_id, row.rule, row.version)
            find = partial(self._readings, row, definition.second, paths[:INPUTS_EXPLAINED])
            reading = self.view.once(key, find)[row.position]
        values = reading.values
        inputs = tuple(RuleInput.of(it, *values.get(it, (UNKNOWN, UNKNOWN))) for it in paths)
        time_us = row.block_time_us if reading.time_us is None else reading.time_us
        version = self._scene(row).version(row.twin_id, is_past=False)
        return _Why(time_us, inputs, version, reading.by_effect)

    def _scene(self, row: Row[Any]) -> Scene:
        return Scene(self.view, row.twin_id, self.position, row.block_time_us, self._earlier(row))

    def _derived(self, row: Row[Any], second: Second, paths: list[str]) -> Reading:
        scene = self._scene(row)
        values = readings.at_end(scene, paths)
        if row.failed and second.terms.binds:  # it may fail after its turn, if it is overwritten
            count = len([*takewhile(self._is_derived, reversed(scene.updates))])
            first = replace(scene, updates=scene.updates[: len(scene.updates) - count])
            before = readings.at_end(first, paths)
            values = {path: pair for path, pair in values.items() if before[path] == pair}
        return Reading(self._stated_us(row), values)

    def _is_derived(self, update: pb.TwinUpdate) -> bool:
        author = update.origin.authors[0]
        return names.is_rule_version(author) and not is_when(author, self.definition_of)

    def _readings(self, row: Row[Any], second: Second, paths: list[str]) -> dict[int, Reading]:
        """Returns, by position, what a `when` read at each of its firings for a row's twin."""
        shared = ("height", "transaction_index", "twin_id", "rule")
        query = select(schema.firings).filter_by(**{each: getattr(row, each) for each in shared})
        rows, definition = self.view.rows(query.order_by(_FIRINGS.position)), self._definition(row)
        own = [each for each in rows if not (each.related_id or self._notice(each))]
        results, seen = dict[int, Reading](), set[int]()
        for each in own if second.reads_before or not second.is_timed else ():
            scene = self._last_effects(each) if each.failed else None
            if scene is not None and len(scene.settled) not in seen:
                seen.add(len(scene.settled))  # such a failure follows at once, and only once
                is_lost = readings.became_true(scene, definition, second)
                if is_lost is None:
                    return {each.position: Reading(self._stated_us(each)) for each in own}
                if is_lost:
                    results[each.position] = Reading(None, readings.at_end(scene, paths), True)
        own = [each for each in own if each.position not in results]
        acts = [Act(each.failed, self._stated_us(each)) for each in own]
        started = [index for index, each in enumerate(acts) if not each.failed]
        if started and acts[started[-1]].time_us is None:  # the parts state the last firing's time
            stated = (self._stated_us(each) for each in rows if each.related_id and each.effects)
            acts[started[-1]] = Act(False, next(stated, None))
        of_turn = readings.of_when(self._scene(row), definition, second, paths, acts)
        return results | dict(zip((each.position for each in own), of_turn, strict=True))

    def _last_effects(self, row: Row[Any]) -> Scene | None:
        """Returns the last firing of a `when` before a row, if it changed the row's twin."""
        updates = [each for each in self.updates if each.operation_index < row.position]
        first = len(updates) - 1
        while first >= 0 and (self._is_derived(updates[first]) or _notice_in(updates[first])):
            first -= 1
        if first < 0 or not is_when(updates[first].origin.authors[0], self.definition_of):
            return None
        while first and updates[first - 1].operation_index == updates[first].operation_index - 1:
            first -= 1  # the event of a firing leaves a gap before its effects
        if all(each.twin_id != row.twin_id for each in updates[first:]):
            return None
        return replace(self._scene(row), updates=updates[first:], settled=updates[:first])


def _notice_in(update: pb.TwinUpdate) -> str | None:
    event = update.operation.raise_event
    if event.name in NOTICES and event.HasField("value"):
        return event.name if from_message(event.value) == update.origin.authors[0] else None
    return None


def _condition(definition: Definition) -> str:
    if definition.kind is RuleKind.WHEN:
        return print_condition(definition.to_message().when)
    return print_expression(definition.expression.to_message())


def _marked(view: View, cause: CorrectedCause, why: _Why, second: Second) -> CorrectedCause:
    """Marks a sample of the duration, and the last before it; the last two if it reads `before`."""
    change, from_us = cause.correction, why.time_us - second.duration_us
    if change.time_us > why.time_us:  # a sample of the future fires with the time of its block
        values = [each.after for each in why.inputs if each.key == change.key]
        return CorrectedCause(change, change.old in values)
    between, versions = (change.time_us + 1, from_us + 1), range(why.version + 1)
    need = Need(change.twin_id, between, Take.FIRST, 2, change.series, versions=versions)
    table = table_for(view, [need])
    sample = table.c
    later = select(sample.time_us).where(
        of_series(change.twin_id, change.series, table),
        sample.time_us.between(change.time_us + 1, from_us),
        sample.version <= why.version,
    )
    return CorrectedCause(change, len(view.rows(later.limit(2))) <= second.reads_before)


def _inputs(
    view: View, paths: Sequence[str], updates: Sequence[pb.TwinUpdate]
) -> tuple[tuple[RuleInput, ...], int]:
    """Returns some paths before and after a twin's updates in one transaction, and their time."""
    twin_id, block_time_us = TwinId(updates[0].twin_id), updates[0].origin.block_time_us
    first, last = updates[0].version, updates[-1].version

    @cache
    def past(version: int, key: str) -> PastValue:
        if not view.visibility.reads(twin_id, key):
            return PastValue(MISSING)  # like all that is hidden
        return value_at(view, twin_id, key, version, block_time_us)

    def before(key: str) -> object:
        return past(first - 1, key).value

    def after(key: str) -> object:
        return past(last, key).value

    # A late sample writes its series too, although it does not become the latest.
    recorded = {SERIES_PREFIX + b.series for u in updates for b in u.operation.record.batches}
    recorded |= {SERIES_PREFIX + u.operation.correct_samples.series for u in updates}
    written = {
        key: past(last, key).time_us
        for key in keys_holding(paths)
        if past(last, key).version >= first or key in recorded
    }
    inputs = (RuleInput.of(p, read_path(p, before), read_path(p, after)) for p in paths)
    times_us = times_of_change(paths, before, after, written, block_time_us)
    return tuple(inputs), time_of_cause(times_us, block_time_us)


def definitions(view: View) -> Callable[[str], Definition]:
    """Returns a function from a version's name to its definition, which decodes each only once."""
    return cache(
        lambda name: (
            records.VersionRecord.decode(
                view.state.get(records.version_key(name)) or b""
            ).definition
        )
    )


def is_when(author: str, definition_of: Callable[[str], Definition]) -> bool:
    """Returns whether the author of an update is a rule of the kind `when`."""
    return names.is_rule_version(author) and definition_of(author).kind is RuleKind.WHEN
