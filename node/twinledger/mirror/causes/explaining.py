"""Adds causes and effects to the rows of `firings`."""

from bisect import bisect_right
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import groupby, takewhile
from operator import attrgetter
from typing import Any, Final, NamedTuple

from sqlalchemy import Row, select, tuple_

from twinledger.client import TwinUpdate
from twinledger.client.internal.writing import from_message
from twinledger.core.consortium.governance.features import Feature
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, suppress_codes
from twinledger.core.ledger.receipt import UNKNOWN_DURATION
from twinledger.core.proofs.wording.catalogue import describe
from twinledger.core.twins.operations.registry import observed_at_us
from twinledger.core.twins.rules import old_data, records
from twinledger.core.twins.rules.deciding import NOTICES
from twinledger.core.twins.rules.definitions import Definition, Edition2Clauses, RuleKind
from twinledger.core.twins.rules.printing import print_condition, print_expression
from twinledger.mirror.causes import matching
from twinledger.mirror.causes.answers import ExplainedFiring, FiringEffect, RuleInput
from twinledger.mirror.causes.matching import Match, Recorded
from twinledger.mirror.causes.scenes import Scene, Values
from twinledger.mirror.database import schema
from twinledger.mirror.reading import consortium, history
from twinledger.mirror.reading.rules import definitions, is_when
from twinledger.mirror.reading.series import corrected_causes
from twinledger.mirror.reading.series.corrected_causes import CorrectedCause
from twinledger.mirror.reading.series.past_values import UNKNOWN
from twinledger.mirror.reading.sql import rights
from twinledger.mirror.reading.sql.lookups import of_series
from twinledger.mirror.reading.sql.old_samples import (
    Need,
    Take,
    table_for,
)
from twinledger.mirror.reading.view import View
from twinledger.v1 import twin_service_pb2 as pb

_FIRINGS: Final = schema.firings.c


def explained(view: View, rows: Sequence[Row[Any]]) -> Iterator[ExplainedFiring]:
    """Yields rows of `firings` with their causes, until those exceed `history.BYTES_MAX`."""
    definition_of = definitions(view)
    read_bytes = 0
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
        view = self.view
        definition = self._definition(row)
        rights.confirm(view, row.twin_id, definition.watched_paths)
        if row.related_id:
            rights.confirm(view, row.related_id)
        earlier = [update for update in self._earlier(row) if update.twin_id == row.twin_id]
        notice = self._notice(row)
        is_own = not (row.related_id or notice)
        why = self._why(row) if is_own else _Why(self._stated_us(row) or row.block_time_us)
        corrected, corrections = (
            corrected_causes.of_firing(view, row, why.version) if is_own else ((), 0)
        )
        if definition.second is not None and definition.kind is RuleKind.WHEN:
            corrected = tuple(
                _marked_cause(view, cause, why, definition.second) for cause in corrected
            )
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
            authors=authors or tuple(transaction.authors.split() * view.visibility.sees_all),
            effects=tuple(
                FiringEffect(TwinUpdate.from_message(update), describe(update.operation, done=True))
                for update in history.disclosed(view, self._effects(row))
            ),
            code=row.code,
            detail=(row.detail or "") if view.visibility.sees_all else "",
            condition=_condition(definition),
            inputs=why.inputs,
            corrections=corrections,
            corrected=corrected,
            edition=1 if definition.second is None else 2,
            triggered=definition.second is not None and not (earlier or notice or why.by_effect),
            related_id=row.related_id,
            notice=notice,
            fans_out=is_own and not row.failed and definition.fan_out is not None,
            left_to_mirror=definition.only_raises and (row.detail or "").endswith(UNKNOWN_DURATION),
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
        earlier = takewhile(lambda update: update.operation_index < row.position, self.updates)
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

    def _why(self, row: Row[Any]) -> _Why:
        scene = self._scene(row)
        match = Match()
        if scene.rule.second is None:
            with suppress_codes(Code.RULE_TOO_COSTLY):
                match = Match(self._stated_us(row))
                match = Match(scene.change_us(), _at_end(scene))
        elif scene.rule.kind is RuleKind.DERIVE:  # each of its firings sees another state
            match = Match(self._stated_us(row), self._derived(row, scene, scene.rule.second))
        else:
            key = ("matches", self.position, row.twin_id, row.rule, row.version)
            find = partial(self._matches, row, scene.rule.second)
            match = self.view.once(key, find)[row.position]
        values = match.values
        inputs = tuple(
            RuleInput.of(path, *values.get(path, (UNKNOWN, UNKNOWN))) for path in scene.paths
        )
        time_us = row.block_time_us if match.time_us is None else match.time_us
        return _Why(time_us, inputs, scene.version(row.twin_id), match.by_effect)

    def _scene(
        self,
        row: Row[Any],
        updates: Sequence[pb.TwinUpdate] | None = None,
        settled: Sequence[pb.TwinUpdate] = (),
    ) -> Scene:
        position = (*self.position, row.block_time_us)
        updates = self._earlier(row) if updates is None else updates
        return Scene(self.view, self._definition(row), row.twin_id, position, updates, settled)

    def _derived(self, row: Row[Any], scene: Scene, second: Edition2Clauses) -> Values:
        values = _at_end(scene)
        if row.failed and second.terms.binds:  # it may fail after its turn, if it is overwritten
            count = len([*takewhile(self._is_derived, reversed(scene.updates))])
            before = _at_end(self._scene(row, scene.updates[: len(scene.updates) - count]))
            values = {path: pair for path, pair in values.items() if before.get(path) == pair}
        return values

    def _is_derived(self, update: pb.TwinUpdate) -> bool:
        author = update.origin.authors[0]
        return names.is_rule_version(author) and not is_when(author, self.definition_of)

    def _matches(self, row: Row[Any], second: Edition2Clauses) -> dict[int, Match]:
        """Returns, by position, what a `when` read at each of its firings for a row's twin."""
        shared = ("height", "transaction_index", "twin_id", "rule")
        query = select(schema.firings).filter_by(**{name: getattr(row, name) for name in shared})
        rows = self.view.rows(query.order_by(_FIRINGS.position))
        own = [row for row in rows if not (row.related_id or self._notice(row))]
        results = dict[int, Match]()
        seen = set[int]()
        for firing in own if second.reads_before or not second.is_timed else ():
            scene = self._last_effects(firing) if firing.failed else None
            if scene is not None and len(scene.settled) not in seen:
                seen.add(len(scene.settled))  # such a failure follows at once, and only once
                is_lost = matching.became_true(scene)
                if is_lost is None:
                    return {row.position: Match(self._stated_us(row)) for row in own}
                if is_lost:
                    results[firing.position] = Match(None, _at_end(scene), True)
        own = [row for row in own if row.position not in results]
        acts = [Recorded(row.failed, self._stated_us(row)) for row in own]
        started = [index for index, act in enumerate(acts) if not act.failed]
        if started and acts[started[-1]].time_us is None:  # the parts state the last firing's time
            stated = (self._stated_us(row) for row in rows if row.related_id and row.effects)
            acts[started[-1]] = Recorded(False, next(stated, None))
        of_turn = matching.of_when(self._scene(row), second, acts, may_owe=self._may_owe(row))
        return results | dict(zip((row.position for row in own), of_turn, strict=True))

    def _may_owe(self, row: Row[Any]) -> bool:
        """Returns whether an earlier firing may have left out a command or a desired value."""
        is_possible = Feature.OLD_DATA.is_in(consortium.protocol_in_force(self.view))
        if not (is_possible and any(map(old_data.commands, self._definition(row).actions))):
            return False
        query = select(_FIRINGS.height).filter_by(twin_id=row.twin_id, rule=row.rule, failed=False)
        is_earlier = tuple_(_FIRINGS.height, _FIRINGS.transaction_index) < self.position
        query = query.where(_FIRINGS.code.is_not(None), _FIRINGS.related_id.is_(None), is_earlier)
        return self.view.history_from > 1 or self.view.row(query.limit(1)) is not None

    def _last_effects(self, row: Row[Any]) -> Scene | None:
        """Returns the last firing of a `when` before a row, if it changed the row's twin."""
        updates = [update for update in self.updates if update.operation_index < row.position]
        first = len(updates) - 1
        while first >= 0 and (self._is_derived(updates[first]) or _notice_in(updates[first])):
            first -= 1
        if first < 0 or not is_when(updates[first].origin.authors[0], self.definition_of):
            return None
        while first and updates[first - 1].operation_index == updates[first].operation_index - 1:
            first -= 1  # the event of a firing leaves a gap before its effects
        if all(update.twin_id != row.twin_id for update in updates[first:]):
            return None
        return self._scene(row, updates[first:], updates[:first])


def _notice_in(update: pb.TwinUpdate) -> str | None:
    event = update.operation.raise_event
    if event.name in NOTICES and event.HasField("value"):
        return event.name if from_message(event.value) == update.origin.authors[0] else None
    return None


def _condition(definition: Definition) -> str:
    if definition.kind is RuleKind.WHEN:
        return print_condition(definition.to_message().when)
    return print_expression(definition.expression.to_message())


def _marked_cause(
    view: View, cause: CorrectedCause, why: _Why, second: Edition2Clauses
) -> CorrectedCause:
    """Marks a sample of the duration, and the last before it; the last two if it reads `before`."""
    change = cause.correction
    from_us = why.time_us - second.duration_us
    if change.time_us > why.time_us:  # a sample of the future fires with the time of its block
        values = [source.after for source in why.inputs if source.key == change.key]
        return CorrectedCause(change, change.old in values)
    between = (change.time_us + 1, from_us + 1)
    versions = range(why.version + 1)
    need = Need(change.twin_id, between, Take.FIRST, 2, change.series, versions=versions)
    table = table_for(view, [need])
    sample = table.c
    later = select(sample.time_us).where(
        of_series(change.twin_id, change.series, table),
        sample.time_us.between(change.time_us + 1, from_us),
        sample.version <= why.version,
    )
    return CorrectedCause(change, len(view.rows(later.limit(2))) <= second.reads_before)


def _at_end(scene: Scene) -> Values:
    with suppress_codes(Code.RULE_TOO_COSTLY):
        return scene.end().values
    return {}
