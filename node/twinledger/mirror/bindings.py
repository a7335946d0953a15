"""The rules that bind one twin now, with what each is waiting for and how far it has come."""

from dataclasses import dataclass
from itertools import islice
from typing import Any, Final

from sqlalchemy import BigInteger, literal, select, tuple_

from twinledger.core.consortium.governance.features import Feature
from twinledger.core.consortium.governance.protocol import load_protocol
from twinledger.core.ledger.names import TwinId, is_rule_version
from twinledger.core.twins.private.bindings import private_series_key
from twinledger.core.twins.private.contracts import series_at
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.rules import binding, old_data, progress, records
from twinledger.core.twins.rules.deciding import leaf_keys
from twinledger.core.twins.rules.definitions import Edition2Clauses
from twinledger.core.twins.rules.watching import due_us
from twinledger.mirror.causes import disclosure
from twinledger.mirror.database import schema
from twinledger.mirror.reading import rules
from twinledger.mirror.reading.answers import sparse_json
from twinledger.mirror.reading.rules import RuleVersion
from twinledger.mirror.reading.series.past_values import keys_holding
from twinledger.mirror.reading.sql import bindings as private
from twinledger.mirror.reading.view import View

REFUSALS_LISTED: Final = 100

_FIRINGS: Final = schema.firings.c


@dataclass(frozen=True, slots=True)
class PendingFiring:
    """A condition that is true, but has not lasted for the rule's duration yet.

    Attributes:
        since_us: Since when it is true; with `silent`, since when nothing was written either.
        due_us: The block time from which a trigger fires the rule, if it stays true. That may have
            passed. The rule's dead time can still hold the firing back.
    """

    since_us: int
    due_us: int


@dataclass(frozen=True, slots=True)
class RefusedPart:
    """A related twin on which an action was refused.

    Attributes:
        code: The node's reason, which no proof covers; None if it gave none.
    """

    twin_id: str
    code: str | None


@dataclass(frozen=True, slots=True)
class FanOutProgress:
    """A rule's last action on each related twin.

    Attributes:
        time_us: The time of its cause.
        total: The related twins at the firing. Later relationships can change the number reached.
        done: The twins on which it has acted.
        failed: The twins for which it was refused, and has not succeeded since.
        finished: Whether no twin is left.
        refused: The first 100 of those that you may see; the failed firings have all.
    """

    time_us: int
    total: int
    done: int
    failed: int
    finished: bool
    refused: tuple[RefusedPart, ...]


@dataclass(frozen=True, slots=True)
class BindingRule:
    """A version of a rule that binds a twin.

    Attributes:
        followed: Whether it came with the twin, and so binds it whatever its owner has accepted.
        progress_hidden: Whether you may not learn `pending` or `fan_out`, which is then None. You
            must be allowed to read all that the rule reads; for `fan_out`, the whole twin too.
        pending: None unless it waits for time to pass.
        fan_out: None unless this version has begun to act on each related twin.
        private: The twin's private series among its inputs, which it cannot see; absent if none.
    """

    rule: RuleVersion
    followed: bool
    progress_hidden: bool
    pending: PendingFiring | None
    fan_out: FanOutProgress | None
    private: tuple[str, ...] = ()

    def to_json(self) -> Any:
        """Returns its JSON form."""
        return sparse_json(self)


def of_twin(view: View, twin_id: str) -> list[BindingRule]:
    """Returns the rules that bind a twin, in the order in which they run; or TWIN_NOT_FOUND."""
    twin = view.twin(twin_id)
    definition_of = rules.definitions(view)
    followed = binding.load_followed(view.state, twin_id)
    result = []
    for version in rules.binding(view, twin_id):
        definition = definition_of(version.id)
        is_followed = version.id in followed
        is_hidden = False
        pending = None
        fan_out = None
        if (second := definition.second) and second.duration_us:
            is_hidden = not _reads_inputs(view, twin_id, version)
            if not is_hidden:
                pending = _pending(view, twin, version.id, second, is_followed=is_followed)
        if definition.fan_out:
            if _reads_whole(view, twin.twin_id) and _reads_inputs(view, twin_id, version):
                fan_out = _fan_out(view, twin_id, version)
            else:
                is_hidden = True
        unseen = (
            key
            for key in keys_holding(definition.watched_paths)
            if private.find(view, twin_id, key)
        )
        result.append(BindingRule(version, is_followed, is_hidden, pending, fan_out, (*unseen,)))
    return result


def _reads_whole(view: View, twin_id: TwinId) -> bool:
    return view.visibility.sees_all or view.visibility.reads_all_of(twin_id)


def _reads_inputs(view: View, twin_id: str, version: RuleVersion) -> bool:
    if view.visibility.sees_all:
        return True
    rule, number = records.split_version_name(version.id)
    subject = (literal(twin_id), literal(rule), literal(number, BigInteger))
    height = literal(view.height + 1, BigInteger)
    return bool(view.scalar(select(disclosure.inputs_are_readable(view, *subject, height))))


def _pending(
    view: View, twin: TwinRecord, version: str, second: Edition2Clauses, *, is_followed: bool
) -> PendingFiring | None:
    rule = records.split_version_name(version)[0]
    raw = view.state.get(progress.watch_key(twin.twin_id, rule))
    watch = progress.Watch() if raw is None else progress.Watch.decode(raw)
    position = records.acceptance_position(view.state, rule, twin.owner)
    if watch.acceptance != position and not is_followed:  # the ledger will begin to count anew
        return None
    private = [private_series_key(twin.twin_id, series) for series in series_at(second.silent)]
    if watch.run is None or any(map(view.state.get, private)):
        return None
    written_us = max((_written_us(view, twin.twin_id, path) for path in second.silent), default=0)
    time_us = due_us(second, watch.run, written_us)
    return None if time_us is None else PendingFiring(max(watch.run.since_us, written_us), time_us)


def _written_us(view: View, twin_id: str, path: str) -> int:
    """Returns the last sign of life of the property or series that holds a path."""
    minds_age = Feature.OLD_DATA.is_in(load_protocol(view.state).at(view.height + 1))
    for key in leaf_keys(path):
        section, _, name = key.partition("/")
        own = schema.properties.c
        query = select(own.block_time_us, own.observed_at_us, own.authors)
        query = query.filter_by(section=section, path=name)
        if section == "telemetry":
            series = schema.series.c
            query = select(series.block_time_us, series.latest_us, series.authors).filter_by(
                name=name
            )
        if (row := view.row(query.filter_by(twin_id=twin_id))) is not None:
            block_time_us, own_us, authors = row
            has_own_time = minds_age and own_us is not None and not is_rule_version(authors)
            return old_data.alive_us(own_us, block_time_us) if has_own_time else int(block_time_us)
    return 0


def _fan_out(view: View, twin_id: str, version: RuleVersion) -> FanOutProgress | None:
    rule, number = records.split_version_name(version.id)
    record = progress.find_fan_out(view.state, twin_id, rule)
    if record is None or record.version != number:
        return None
    refused = tuple(_refused(view, twin_id, rule)) if record.failed else ()
    return FanOutProgress(
        time_us=record.time_us,
        total=record.total,
        done=record.done,
        failed=record.failed,
        finished=record.finished,
        refused=refused,
    )


def _refused(view: View, twin_id: str, rule: str) -> list[RefusedPart]:
    """Returns the readable refusals since the rule last fired."""
    position = (_FIRINGS.height, _FIRINGS.transaction_index, _FIRINGS.position)
    of_rule = (_FIRINGS.twin_id == twin_id, _FIRINGS.rule == rule)
    own = select(*position).where(*of_rule, disclosure.IS_OWN, ~_FIRINGS.failed)
    start = view.row(own.order_by(*(column.desc() for column in position)).limit(1)) or (0, 0, 0)
    query = select(_FIRINGS.related_id, _FIRINGS.code).where(
        *of_rule,
        _FIRINGS.failed,
        _FIRINGS.related_id.is_not(None),
        _FIRINGS.height >= start[0],
        tuple_(*position) > tuple_(*(literal(number, BigInteger) for number in start)),
        disclosure.is_readable(view),
    )
    prefix = progress.skipped_prefix(twin_id, rule)
    if skipped := [*islice(view.state.scan(prefix), REFUSALS_LISTED)]:  # it may have been retried
        part_ids = [key.removeprefix(prefix).decode() for key, _ in skipped]
        query = query.where(_FIRINGS.related_id.in_(part_ids))
    order = [column.desc() for column in position] if skipped else position
    rows = view.rows(query.order_by(*order).limit(REFUSALS_LISTED))
    return [RefusedPart(*part) for part in sorted({row[0]: row[1] for row in rows[::-1]}.items())]
