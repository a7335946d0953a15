"""One twin with all its parts: now, at an earlier height, or at an effective time.

At an effective time, each part has the value with the latest time that is not after it, as in
`queries.rebuilding.ByDeviceTime`. The node's own `Visibility` decides on every part.
"""

from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from operator import attrgetter
from typing import Any, Final

from sqlalchemy import func, literal, select, union

from twinledger.client import TwinPolicy
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import Section, TwinId
from twinledger.core.proofs.series.gaps import GapKind
from twinledger.core.twins.commands import Command
from twinledger.core.twins.content.records import Content
from twinledger.core.twins.private.retention import retentions_of
from twinledger.core.twins.records import Origin, TwinRecord
from twinledger.core.twins.state_kinds import COMMAND, CONTENT, leaf_records, twin_content
from twinledger.mirror.database import schema, values
from twinledger.mirror.reading import custody, history, path_values
from twinledger.mirror.reading.answers import (
    RELATIONSHIP_PREFIX,
    SERIES_PREFIX,
    Link,
    PrivateSummary,
    SeriesSummary,
    TwinDetail,
    Value,
)
from twinledger.mirror.reading.models import models_of
from twinledger.mirror.reading.series import corrections, units
from twinledger.mirror.reading.sql import bindings, fetching, link_properties, rights, sample_values
from twinledger.mirror.reading.sql.aliases import alias
from twinledger.mirror.reading.sql.bindings import ReadableSeries
from twinledger.mirror.reading.sql.lookups import Moment, Rows, logged_keys
from twinledger.mirror.reading.sql.old_samples import (
    STORED,
    Need,
    moved_count,
)
from twinledger.mirror.reading.sql.private import fleet, gaps, latest
from twinledger.mirror.reading.sql.private.log import Log
from twinledger.mirror.reading.view import View

INCOMING_MAX: Final = 1_000
_IDS_PER_QUERY: Final = 500
_FIELDS: Final = ("model", "owner", "retired", "successor")


def get(view: View, twin_id: str, *, time_us: int | None = None) -> TwinDetail:
    """Returns a twin at the view's height, or at an effective time.

    Before anything of it was observed, it has no parts and the fields of its creation.

    Raises:
        LedgerError: BAD_TWIN_ID, or TWIN_NOT_FOUND, also for a hidden twin.
    """
    twin = view.twin(twin_id)
    moment = Moment.of(view, time_us)
    if moment.from_history:
        twin = _earlier_record(moment, twin)
    models = models_of(view)
    commands = _commands(moment, twin.twin_id)
    private = bindings.of_twin(view, twin.twin_id)
    all_parts = sorted(_parts(moment, twin.twin_id, private), key=attrgetter("key"))
    contents = _contents(moment, twin.twin_id)
    keys = (*commands, *(content.path for content in contents), *(part.key for part in all_parts))
    keys += tuple(bindings.keys_of_twin(view, twin.twin_id))
    readable = {key for key in keys if view.visibility.reads(twin.twin_id, key)}
    parts = _described_values(view, twin, [part for part in all_parts if part.key in readable])
    outgoing = [_link(twin.twin_id, part) for part in _under(parts, RELATIONSHIP_PREFIX)]
    incoming = _incoming(moment, twin.twin_id)
    partial = not readable.issuperset(keys)
    if time_us is not None and not view.visibility.sees_all:
        # Use the present flag, since an earlier one would tell when a hidden value was observed.
        partial = get(view, twin_id).partial
    return TwinDetail(
        id=twin.twin_id,
        model=twin.model,
        model_label=models.label(twin.model),
        owner=twin.owner,
        version=twin.version,
        retired=twin.retired,
        successor=twin.successor_id,
        properties=tuple(_under(parts, *(f"{section}/" for section in Section))),
        series=tuple(
            _series_summary(moment, twin.twin_id, last) for last in _under(parts, SERIES_PREFIX)
        ),
        commands=tuple(command for key, command in commands.items() if key in readable),
        contents=tuple(content for content in contents if content.path in readable),
        outgoing=_completed_links(moment, outgoing),
        incoming=_completed_links(moment, incoming[:INCOMING_MAX]),
        more_incoming=len(incoming) > INCOMING_MAX,
        policy=_policy(view, twin.twin_id),
        partial=partial,
        height=view.height,
        time_us=time_us,
        private_series=tuple(_private_summary(moment, series) for series in private),
        custodian=_custodian(moment, twin.twin_id),
    )


def _custodian(moment: Moment, twin_id: str) -> str:
    if moment.time_us is not None:
        return custody.custodian_at(moment.view, twin_id, moment.time_us)
    return str(moment.view.scalar(select(moment.custodian(literal(twin_id)))))


def one_value(
    view: View, twin_id: str, keys: Sequence[str], *, time_us: int | None = None
) -> Value | Content | None:
    """Returns the first readable value at `keys`, or else the record of a private one.

    It is what `get` has there, but the twin's other values are not read: they may be large.
    """
    twin = view.twin(twin_id)
    moment = Moment.of(view, time_us)
    if moment.from_history:
        twin = _earlier_record(moment, twin)
    readable = [key for key in keys if view.visibility.reads(twin.twin_id, key)]
    for key in readable:
        if value := fetching.readable_values(moment, [twin_id], key).get(twin_id):
            return _described_values(view, twin, [value])[0]
    return next(
        (content for content in _contents(moment, twin.twin_id) if content.path in readable), None
    )


def retired_among(
    view: View, twin_ids: Collection[str], time_us: int | None = None
) -> frozenset[str]:
    """Returns the visible twins among `twin_ids` that are retired, now or at a time."""
    twin = alias(schema.twins, "retired_among").c
    ids = sorted(twin_ids)
    was_retired = Moment.of(view, time_us).field(twin.twin_id, "retired")
    query = select(twin.twin_id).where(twin.retired, was_retired, rights.sees(view, twin.twin_id))
    return frozenset(
        twin_id
        for first in range(0, len(ids), _IDS_PER_QUERY)
        for (twin_id,) in view.rows(
            query.where(twin.twin_id.in_(ids[first : first + _IDS_PER_QUERY]))
        )
    )


def _completed_links(moment: Moment, links: Sequence[Link]) -> tuple[Link, ...]:
    """Returns relationships with their properties, and the marks of their retired ends."""
    ends = {end for link in links for end in (link.source_id, link.target_id)}
    retired = retired_among(moment.view, ends, moment.time_us) if ends else ()
    properties = link_properties.of_links(moment, [(link.source_id, link.key) for link in links])
    return tuple(
        replace(
            link,
            source_retired=link.source_id in retired,
            target_retired=link.target_id in retired,
            properties=properties.get((link.source_id, link.key), {}),
        )
        for link in links
    )


def _described_values(view: View, twin: TwinRecord, parts: Sequence[Value]) -> list[Value]:
    """Returns values with their display names, and the units in which they were written."""
    models = models_of(view)
    change = schema.changes.c
    described = [models.described(twin.model, part) for part in parts]
    if not any(value.unit for value in described):
        return described
    query = select(func.max(change.version)).filter_by(twin_id=twin.twin_id, key="model")
    migrated = view.scalar(query) or 0
    is_earlier = twin.model != view.twin(twin.twin_id).model  # a late value may be of a later one
    for index, value in enumerate(described):
        if value.unit and value.segment_height and migrated > 1:
            described[index] = units.as_written(view, {twin.twin_id: value})[twin.twin_id]
        if value.unit and value.version is not None and (value.version < migrated or is_earlier):
            earlier = history.model_at(view, twin.twin_id, version=value.version)
            described[index] = replace(value, unit=models.unit(earlier, value.key) or value.unit)
    return described


def _under(parts: Sequence[Value], *prefixes: str) -> list[Value]:
    return [part for part in parts if part.key.startswith(prefixes)]


def _earlier_record(moment: Moment, twin: TwinRecord) -> TwinRecord:
    """Returns a twin's record with the own fields and the version of a moment."""
    view = moment.view
    table = alias(schema.twins, "earlier_record")
    change = alias(schema.changes, "earlier_record")
    version = view.scalar(select(moment.version(table)).where(table.c.twin_id == twin.twin_id))
    if not version:
        detail = f"{twin.twin_id} was created after height {view.height}"
        raise LedgerError(Code.TWIN_NOT_FOUND, detail)
    fields: dict[str, Any] = {}
    for name in _FIELDS:
        first = select(change.c.json).where(change.c.twin_id == twin.twin_id, change.c.key == name)
        first = first.order_by(change.c.version).limit(1)
        json = view.scalar(select(moment.change(twin.twin_id, name, lambda row: row.c.json)))
        json = json or (None if name == "successor" else view.scalar(first))
        fields[name] = json and values.value_of(json)
    return replace(twin, version=version, successor_id=fields.pop("successor"), **fields)


def _parts(moment: Moment, twin_id: str, private: Sequence[ReadableSeries]) -> Iterator[Value]:
    """Yields a twin's properties, last samples and relationships, ignoring rights."""
    series = sample_values.series_at_height(moment.view, "parts")
    properties = alias(schema.properties, "parts")
    pairs = [*fetching.last_samples(moment.among(twin_id), series, series.c.twin_id == twin_id)]
    if private:
        pairs = [*latest.merged(moment, private, pairs)]
        fleet.sums(moment.view, private, latest.until(moment))
    if moment.from_history:
        key = logged_keys(twin_id).c.key
        pairs += fetching.past_parts(moment, twin_id, key, key.not_in(_FIELDS))
    else:
        links = alias(schema.relationships, "parts")
        pairs += fetching.current_properties(moment, properties, properties.c.twin_id == twin_id)
        pairs += fetching.current_links(moment, links, links.c.source_id == twin_id)
    return (value for _, value in pairs)


def _series_summary(moment: Moment, twin_id: str, last: Value) -> SeriesSummary:
    view = moment.view
    rows = Rows.current(last.key)
    table = rows.table
    query = rows.of(twin_id, table.c.count, table.c.earliest_us, moment.covers(table))
    count, earliest_us, covered = view.row(query) or (0, 0, False)  # all may be withdrawn by now
    if not covered:
        samples = Rows.logged(view, last.key, STORED)
        time_us = samples.table.c.time_us
        query = samples.of(twin_id, func.count(), func.min(time_us))
        ((count, earliest_us),) = view.rows(query.where(time_us <= last.time_us))
        need = Need(twin_id, (0, last.time_us + 1), series=last.path, height=view.height)
        count += moved_count(view, need)
    period = latest.until(moment)
    log = Log.of(view, twin_id, last.key)
    if log and (sums := log.sums(period)):
        earliest_us = min(earliest_us, sums.earliest_us) if count else sums.earliest_us
        count += sums.samples
    corrected = corrections.count_in(view, twin_id, last.key, period)
    return SeriesSummary(last.path, count, earliest_us, last, corrected)


def _private_summary(moment: Moment, series: ReadableSeries) -> PrivateSummary:
    newest = max(reversed(series.bindings), key=attrgetter("to_us"))
    return PrivateSummary(
        series.key.removeprefix(SERIES_PREFIX),
        newest.present_readers,
        newest.keep_days,
        erased=bool(newest.erased),
        readable=newest not in series.hidden,
        retentions=retentions_of(series.bindings),
        gaps=gaps.of_series(moment.view, series, latest.until(moment)),
    )


def last_sample_warnings(
    view: View, twin_id: str, path: str, time_us: int | None, *, has_value: bool
) -> tuple[str, ...]:
    """Returns why a private series may have a later sample than the reader has got.

    Raises:
        LedgerError: SERIES_IS_PRIVATE, SERIES_ERASED or CONTENT_UNAVAILABLE, if that is why the
            reader has got none.
    """
    moment = Moment.of(view, time_us)
    all_series = path_values.private_series(view, [twin_id], path)
    period = latest.until(moment)
    if not has_value:
        for series in all_series:
            by_kind = {gap.kind: gap for gap in gaps.of_series(view, series, period)}
            if bindings.needs_extra(view, series.bindings):
                raise gaps.extra_needed()
            if GapKind.MISSING in by_kind:
                raise LedgerError(Code.CONTENT_UNAVAILABLE, by_kind[GapKind.MISSING].sentence[:-1])
            if GapKind.EXPIRED in by_kind or any(
                gaps.overlaps(binding, period) for binding in series.hidden
            ):
                raise gaps.refusal(view, series, period)
    return gaps.fleet_warnings(latest.doubts(moment, all_series))


def _commands(moment: Moment, twin_id: TwinId) -> dict[str, Command]:
    """Returns the requests that are as they were at a moment, by key, in order of number."""
    leaves = [*leaf_records(moment.view.state.scan, twin_id, [COMMAND])]
    commands: list[Command] = twin_content(twin_id, leaves)[COMMAND.plural]
    pairs = sorted(zip(leaves, commands, strict=True), key=lambda pair: pair[1].number)
    return {
        key.decode(): command for (key, _), command in pairs if _is_reached(moment, command.origin)
    }


def _contents(moment: Moment, twin_id: TwinId) -> list[Content]:
    """Returns the records of private values and files, each with its version of a moment."""
    leaves = leaf_records(moment.view.state.scan, twin_id, [CONTENT])
    all_contents: list[Content] = twin_content(twin_id, leaves)[CONTENT.plural]
    contents = (
        content
        if _is_reached(moment, content.origin)
        else history.last_put(moment.view, content, moment.time_us)
        for content in all_contents
    )
    return sorted(filter(None, contents), key=attrgetter("path"))


def _is_reached(moment: Moment, origin: Origin) -> bool:
    return origin.height <= moment.view.height and (
        moment.time_us is None or origin.effective_time_us <= moment.time_us
    )


def _link(source_id: str, part: Value) -> Link:
    _, name, target_id = part.key.split("/")
    return Link(source_id, name, target_id, part.version, part.origin)


def _incoming(moment: Moment, twin_id: str) -> list[Link]:
    """Returns the first readable relationships to a twin, and one more if there are more."""
    view = moment.view
    links = alias(schema.relationships, "incoming")
    change = alias(schema.changes, "incoming")
    key = fetching.link_key(links)
    candidates = select(links.c.source_id, key.label("key")).where(links.c.target_id == twin_id)
    ending = f"/{twin_id}"
    removed = select(change.c.twin_id, change.c.key).where(
        change.c.removed,
        change.c.key > RELATIONSHIP_PREFIX,
        change.c.key < f"{RELATIONSHIP_PREFIX}~",
        func.substr(change.c.key, func.length(change.c.key) - len(ending) + 1) == ending,
    )
    ever = (union(candidates, removed) if moment.from_history else candidates).subquery()
    first = select(ever).where(rights.reads(view, ever.c.source_id, ever.c.key))
    if moment.from_history:
        first = first.where(~moment.change(ever.c.source_id, ever.c.key, lambda row: row.c.removed))
    chosen = first.order_by(ever.c.key, ever.c.source_id).limit(INCOMING_MAX + 1).subquery()
    pairs = fetching.past_parts(moment, chosen.c.source_id, chosen.c.key)
    return [
        _link(source_id, part)
        for source_id, part in sorted(pairs, key=lambda pair: (pair[1].key, pair[0]))
        if view.visibility.reads(TwinId(source_id), part.key)
    ]


def _policy(view: View, twin_id: str) -> TwinPolicy:
    twin = view.twin(twin_id)
    rules, sign_offs, partial = view.visibility.policy(twin)
    access = view.visibility.access(twin)
    return TwinPolicy(
        owner=twin.owner,
        rules=rules,
        sign_offs=sign_offs,
        partial=partial,
        height=view.newest_height,
        fleet_rules=access.policy.fleet_rules,
        custodian=None if access.custodian == twin.owner else access.custodian,
    )
