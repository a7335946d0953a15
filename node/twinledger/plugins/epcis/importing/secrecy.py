"""Keeps the log of events from revealing readings that the twins' own series keep private."""

from collections.abc import Iterable, Iterator, Mapping
from typing import Final

from twinledger.bulk.importing.format_planner import Client
from twinledger.client.private_series.privacy import Privacy
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.escapes import twin_name
from twinledger.core.twins.fleets import fleet_name
from twinledger.core.twins.private.bindings import PrivateSeries
from twinledger.core.twins.private.collections import EVERY_MEMBER
from twinledger.core.twins.private.defaults import decode_private_models, private_models_key
from twinledger.plugins.epcis.documents.facts import SERIES, Fact
from twinledger.plugins.epcis.importing.log import Entry
from twinledger.plugins.epcis.importing.samples import Readings
from twinledger.plugins.epcis.importing.things import Thing, Things
from twinledger.plugins.epcis.log_reader import erased_series, live_bindings

_NAME_READERS: Final = "Name the events' readers with --for"


def erased_sample(things: Things, entry: Entry, facts: Iterable[tuple[str, Fact]]) -> str:
    """Names a series from which an event's reading, or one of `facts`, was erased; or ""."""
    readings = [reading[:2] for reading in entry.sensed.readings]
    stated = [(twin_id, readings) for twin_id in entry.sensed.twin_ids]
    for twin_id, fact in facts:
        series = _private_series(things[twin_id]).get(SERIES)
        if series and any(
            binding.erased and fact.time_us < binding.reach_us for binding in series.bindings
        ):
            stated.append((twin_id, [(SERIES, fact.time_us)]))
    for twin_id, samples in stated:
        if name := erased_series(_private_series(things[twin_id]).values(), samples):
            return f"{name} of {twin_name(twin_id)}"
    return ""


def public_leak(
    things: Things,
    readings: Readings,
    private: set[tuple[str, str]],
    private_paths: Mapping[str, None],
    *,
    doubt: str | None,
) -> LedgerError | None:
    """Returns an error if a public log would show what the ledger keeps private.

    `doubt` is a known reason to ask for --public, or empty; None if the user has given that.
    """
    names = [*private_paths]
    is_beside_private = bool(private)
    for twin_id, series in readings:
        twin = things[twin_id].twin
        own = _private_series(things[twin_id])
        if (twin_id, series) in private or series in own:
            names.append(f"{series} of {twin_name(twin_id)}")
        elif twin and own:
            is_beside_private |= all(stored.name != series for stored in twin.series)
    if names:
        detail = f"{names[0]} is private, and public events would show it"
        return LedgerError(Code.BAD_REQUEST, detail, next_step=f"{_NAME_READERS}.")
    if doubt is None or not (doubt or is_beside_private):
        return None
    step = f"{_NAME_READERS}, or show them to every member for ever with --public."
    detail = doubt or "a twin has private series"
    return LedgerError(Code.BAD_REQUEST, detail, fields={"options": "public"}, next_step=step)


async def private_leak(
    client: Client, things: Things, readings: Readings, privacy: Privacy
) -> LedgerError | None:
    """Returns an error if a private log would have further readers, or keep a reading longer."""
    # On a log, the custodian is its own member.
    named = {*(privacy.readers or ())} - {f"member:{things.member}", "custodian"}
    retentions: dict[str, dict[str, int]] = {}
    for (twin_id, name), own in readings.items():
        thing = things[twin_id]
        subject = f"{name} of {twin_name(twin_id)}"
        if series := _private_series(thing).get(name):
            bindings = {
                binding for reading in own for binding in live_bindings(series, reading.time_us)
            }
            days = [binding.keep_days for binding in bindings]
            for readers in (binding.standing_readers for binding in bindings):
                if EVERY_MEMBER not in readers and (others := sorted(named.difference(readers))):
                    detail = f"{others[0]} may not read {subject}, and the events would show it"
                    step = f"Give --for only its readers: {', '.join(readers)}."
                    return LedgerError(Code.READERS_DIFFER, detail, next_step=step)
        else:
            owner = thing.twin.owner if thing.twin else things.member
            if owner not in retentions:
                retentions[owner] = await _retentions(client, owner)
            days = [*_days_by_model(things, thing, retentions[owner])]
        if (least := min(filter(None, days), default=0)) and not (
            0 < (privacy.keep_days or 0) <= least
        ):
            detail = f"{subject} is kept for {least:,} days, and the events would keep it longer"
            return LedgerError(Code.READERS_DIFFER, detail, next_step=f"Add --keep {least}d.")
    return None


def _private_series(thing: Thing) -> dict[str, PrivateSeries]:
    return {series.name: series for series in thing.twin.private_series} if thing.twin else {}


async def _retentions(client: Client, member: str) -> dict[str, int]:
    """Returns the days for which a member keeps the samples of each of its private models."""
    raw = None
    with suppress_codes(Code.ACCESS_DENIED):  # only a proof of absence can be denied
        raw = await client.reads.state_record(private_models_key(member))
    defaults = decode_private_models(raw) if isinstance(raw, bytes) else {}
    return {name: default.keep_days for name, default in defaults.items()}


def _days_by_model(things: Things, thing: Thing, retentions: Mapping[str, int]) -> Iterator[int]:
    own = fleet_name(thing.twin.model if thing.twin else things.label(thing.id))
    if own in retentions:
        yield retentions[own]
    elif thing.model:
        yield from (days for name, days in retentions.items() if thing.model.compiled.is_a(name))
