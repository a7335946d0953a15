"""Finds what stands on a wrong value: the work of rules, and a unit that has changed since.

These reads serve only warnings, so they are one node's word.
"""

from collections.abc import Iterable
from contextlib import aclosing
from typing import Final

from twinledger.client.connection.session import Session
from twinledger.client.plans.twin_models import TwinModels
from twinledger.client.reading import twin_requests
from twinledger.client.reading.best_effort import best_effort, some
from twinledger.client.reading.plain_reads import PlainReads, get_transaction
from twinledger.client.records.receipts import without_notices
from twinledger.client.records.twins import Twin
from twinledger.ledger.receipt import EventKind, Firing
from twinledger.ledger.untrusted import printable
from twinledger.twins.models.describing import unit_at

_TRANSACTIONS_MAX: Final = 200


async def firings_after(
    session: Session, twin_id: str, transaction_ids: Iterable[bytes | None]
) -> tuple[list[Firing], bool]:
    """Returns the rules that fired on a twin after some transactions, and whether those are all.

    None stands for a transaction that is not known any more.
    """
    wanted, firings, read = [*dict.fromkeys(transaction_ids)], list[Firing](), 0
    async with best_effort(session, None):
        for transaction_id in filter(None, wanted[:_TRANSACTIONS_MAX]):
            status = await get_transaction(
                session, transaction_id, None, PlainReads(session).prove_receipt
            )
            if status.receipt is not None:
                read += 1
                firings += (it for it in without_notices(status.receipt) if it.twin_id == twin_id)
    return [each for each in firings if not each.failed], read == len(wanted)


def firing_warnings(firings: Iterable[Firing]) -> list[str]:
    """Returns a sentence for each rule, with the twins that it created or changed."""
    subjects: dict[str, tuple[set[str], set[str]]] = {}
    for firing in firings:
        created, changed = subjects.setdefault(firing.rule, (set(), set()))
        for event in firing.events:
            (created if event.kind is EventKind.TWIN_CREATED else changed).add(event.subject)
    warnings = []
    for rule, (created, changed) in sorted(subjects.items()):
        verbs = ("created", created), ("changed", changed - created)
        work = " and ".join(f"{verb} {some(twins)}" for verb, twins in verbs if twins)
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
