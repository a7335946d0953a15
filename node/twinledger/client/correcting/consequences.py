"""Warns, for a correction, of rules that acted on the wrong value and of a changed unit.

These reads serve only warnings, so they are unverified.
"""

from collections.abc import Iterable, Mapping, Sequence
from contextlib import aclosing
from typing import Final

from twinledger.client.connection.session import Session
from twinledger.client.correcting.hours import Hour, SeriesHours
from twinledger.client.plans.twin_models import TwinModels
from twinledger.client.reading import twin_requests, twin_rules
from twinledger.client.reading.best_effort import abbreviated_list, best_effort
from twinledger.client.reading.plain_reads import PlainReads, get_transaction
from twinledger.client.reading.series.filled_hours import hour_of
from twinledger.client.records.twins import Twin
from twinledger.core.ledger.receipt import Event, EventKind, Firing
from twinledger.core.ledger.untrusted import printable
from twinledger.core.twins.models.describing import unit_at
from twinledger.core.twins.records import Origin
from twinledger.core.twins.rules.definitions import Definition, overlap
from twinledger.core.twins.rules.expressions import BEFORE
from twinledger.core.twins.rules.records import version_name
from twinledger.core.twins.rules.well_formed import read_definition

_TRANSACTIONS_MAX: Final = 200


async def firings_after(
    session: Session, twin_id: str, transaction_ids: Iterable[bytes | None]
) -> tuple[list[Firing], bool]:
    """Returns the rules that fired on a twin after the transactions, and whether those are all.

    None stands for a transaction that is not known any more.
    """
    wanted = [*dict.fromkeys(transaction_ids)]
    firings = list[Firing]()
    read = 0
    async with best_effort(session, None):
        for transaction_id in filter(None, wanted[:_TRANSACTIONS_MAX]):
            status = await get_transaction(
                session, transaction_id, None, PlainReads(session).prove_receipt
            )
            if status.receipt is not None:
                read += 1
                fired = status.receipt.firings_without_notices
                firings += (firing for firing in fired if firing.twin_id == twin_id)
    return [firing for firing in firings if not firing.failed], read == len(wanted)


async def rules_of(session: Session, twin_id: str) -> dict[str, Definition]:
    """Returns the versions that bind a twin, by id; none if they cannot be read."""
    async with best_effort(session, None):
        bound_rules = await twin_rules.reported(session, twin_id, None)
        return {
            version_name(rule.name, rule.version): read_definition(rule.definition)
            for rule in bound_rules
        }
    return {}


async def resting_on(
    firings: Sequence[Firing],
    rules: Mapping[str, Definition],
    hours: SeriesHours,
    read: Sequence[Hour],
) -> list[Firing]:
    """Returns the firings that may rest on a sample of `hours.times_us`. If in doubt, one does.

    `read` are the hours of those samples.
    """
    unrelated = set[int]()
    session = hours.session
    known = {hour.totals.from_us: hour.samples.times_us for hour in read}
    async with best_effort(session, None):
        for index, firing in enumerate(firings[:_TRANSACTIONS_MAX]):
            rule = rules.get(firing.rule)
            if rule and not await _may_rest_on(firing, rule, hours, known):
                unrelated.add(index)
    return [firing for index, firing in enumerate(firings) if index not in unrelated]


async def _may_rest_on(
    firing: Firing, rule: Definition, hours: SeriesHours, known: dict[int, list[int]]
) -> bool:
    paths = [watched_path.removeprefix(BEFORE) for watched_path in rule.watched_paths]
    if not all(
        path.startswith("telemetry/") for path in paths
    ):  # a property may be derived from it
        return True
    if not any(overlap(path, f"telemetry/{hours.series}") for path in paths):
        return False
    if rule.second is None or rule.second.silent or not firing.events:
        return True
    origin = await _origin(hours.session, firing.events[0])
    if origin is None or origin.effective_time_us >= origin.block_time_us:  # a fast clock's sample
        return True
    start_us = origin.effective_time_us - rule.second.duration_us
    earlier_us = [time_us for time_us in hours.times_us if time_us <= origin.effective_time_us]
    if not earlier_us or (last_us := max(earlier_us)) >= start_us:
        return bool(earlier_us)
    if hour_of(start_us) not in known:
        known[hour_of(start_us)] = (await hours.read(hour_of(start_us))).samples.times_us
    later = {
        time_us
        for times_us in known.values()
        for time_us in times_us
        if last_us < time_us <= start_us
    }
    return len(later) <= any(
        path.startswith(BEFORE) for expression in rule.expressions for path in expression.paths
    )


async def _origin(session: Session, effect: Event) -> Origin | None:
    request = twin_requests.history(effect.subject, effect.version - 1)
    async with aclosing(PlainReads(session).history(request)) as updates:
        async for update in updates:
            return update.origin if update.kind else None
    return None


def firing_warnings(firings: Iterable[Firing], rules: Mapping[str, Definition]) -> list[str]:
    """Returns a sentence for each rule, with the twins that it created or changed.

    One that only raises alarms gets none, since its alarm shows the correction.
    """
    subjects: dict[str, tuple[set[str], set[str]]] = {}
    for firing in firings:
        if (definition := rules.get(firing.rule)) and definition.only_raises:
            continue
        created, changed = subjects.setdefault(firing.rule, (set(), set()))
        for event in firing.events:
            (created if event.kind is EventKind.TWIN_CREATED else changed).add(event.subject)
    warnings = []
    for rule, (created, changed) in sorted(subjects.items()):
        verbs = ("created", created), ("changed", changed - created)
        work = " and ".join(f"{verb} {abbreviated_list(twins)}" for verb, twins in verbs if twins)
        text = f"The rule {rule} fired when the old value was recorded"
        warnings.append(printable(f"{text}, and {work}. A correction does not undo that."))
    return warnings


async def unit_warnings(
    session: Session, models: TwinModels, twin: Twin, series: str, version: int
) -> list[str]:
    """Returns a warning if a series had another unit at an earlier version of its twin."""

    async def unit(model_id: str) -> str | None:
        model = await models.get(model_id)
        return unit_at(model.parts, series) if model else None

    async with best_effort(session, None):
        now = await unit(twin.model)
        if now and (then := await unit(await _model_at(session, twin, version))) and then != now:
            text = (
                f"{series} was in {then} when the old value was recorded, and is in {now} since"
                f" {twin.id} moved to another model. Nothing is converted: totals add the new value"
                " as it is to the other samples of its hour."
            )
            return [printable(text)]
    return []


async def _model_at(session: Session, twin: Twin, version: int) -> str:
    """Returns the model at a version. A twin that still has its first is taken to have kept it."""
    model = ""
    async with aclosing(PlainReads(session).history(twin_requests.history(twin.id, 0))) as updates:
        async for update in updates:
            if update.version > version or (update.version == 2 and model == twin.model):  # noqa: PLR2004
                break
            if update.kind in ("create_twin", "migrate_twin"):
                model = getattr(update.operation, update.kind).model
    return model
