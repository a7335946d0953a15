"""The order of the work: the log, then state, samples and withdrawals, and last the hand-overs.

Answers to offers and withdrawals are sent before all else, and offers after it. So a run that was
interrupted has never logged an error declaration whose effects still stand.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from twinledger.client.importing.comparison import Comparison
from twinledger.client.importing.delivery import Delivery
from twinledger.client.importing.epcis.effects import Effects
from twinledger.client.importing.epcis.log import Entry, Log
from twinledger.client.importing.epcis.packing import Packing
from twinledger.client.importing.epcis.parties import Parties
from twinledger.client.importing.epcis.samples import Readings, SampleStager, readings_of
from twinledger.client.importing.epcis.shipments import STEPS, Shipments, things_of
from twinledger.client.importing.epcis.things import ELSEWHERE, Things
from twinledger.client.importing.epcis.withdrawals import READING_REASON, Withdrawals
from twinledger.client.importing.staging import Staging
from twinledger.client.importing.standard import Client, Standard
from twinledger.exchange.epcis.event_log import (
    LOG_LABEL,
    LOG_PREFIX,
    PRIVATE_PREFIX,
    PUBLIC_SERIES,
    samples_of,
)
from twinledger.exchange.epcis.events import BadEventError, digest_of
from twinledger.exchange.epcis.facts import SERIES, facts_of, property_groups
from twinledger.exchange.epcis.identifiers import label_of
from twinledger.exchange.epcis.sensors import sensed
from twinledger.exchange.records import Fate, Item, Loss, Note, Refusal, Tally, TwinEntry
from twinledger.ledger.canonical import Timestamp
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.escapes import twin_name
from twinledger.ledger.names import member_of
from twinledger.proofs.wording.phrases import plural
from twinledger.twins.records import SAMPLE_LEAD_US_MAX

_NAME_READERS: Final = "Name the events' readers with --for"


class EpcisImport(Standard):
    """Imports EPCIS. Each comparison begins afresh."""

    _events: "_Events"

    async def stage(self, client: Client, staging: Staging) -> None:
        """See `Standard`."""
        self._events = _Events(self, client, staging)
        await self._events.stage()

    async def compare(self, client: Client, comparison: Comparison) -> None:  # noqa: ARG002
        """See `Standard`."""
        await self._events.compare(comparison)

    async def send_first(self, client: Client, delivery: Delivery) -> None:
        """See `Standard`."""
        await self._events.shipments.send_answers(client, delivery)
        await self._events.withdrawals.send(client, delivery)

    async def send_last(self, client: Client, delivery: Delivery) -> None:
        """See `Standard`."""
        await self._events.shipments.send_offers(client, delivery)


class _Events:
    """One comparison of events with the ledger."""

    shipments: Shipments
    _effects: Effects

    def __init__(self, files: Standard, client: Client, staging: Staging) -> None:
        self._files, self._choices = files, files.choices
        self._client, self._staging = client, staging
        self._member = member_of(client.writer.sender.signer().identity)
        self._log = Log(self._member)
        self._things = Things(client, self._member, files.model, files.timeout_seconds)
        self._samples = SampleStager(staging)
        self.withdrawals: Withdrawals = Withdrawals(files.timeout_seconds)
        self._live: list[Entry] = []
        self._wrong: list[Entry] = []
        self._readings: Readings = {}
        self._was_private = False
        staging.revocable_reason = READING_REASON

    async def stage(self) -> None:
        client, seconds = self._client, self._files.timeout_seconds
        state = await client.reads.consortium(seconds, allow_uncertified=False)
        parties = Parties(self._choices.parties, [each.name for each in state.consortium.members])
        self.shipments = Shipments(self._member, parties, state.protocol_in_force, seconds)
        entries = self._distinct()
        await self._log.read(client, [each.event.time_us for each in entries])
        self._stage_log(entries)
        self._sort_out(entries)
        if any(each.event.step in STEPS for each in entries):
            await self.shipments.read(client)
        with_properties = self._choices.public or not self._choices.privacy.is_asked
        self._effects = Effects(self._live, self._wrong, with_properties=with_properties)
        self._readings, losses = readings_of(self._live)
        unfit = (property_groups(each.event)[1] for each in self._live)
        losses["values that are too long, or too many, to become properties"] = sum(unfit)
        if not with_properties:
            text = "states of twins, which would be public; --public records them as properties"
            stated = (
                it for each in self._live for it in facts_of(each.event, with_properties=True)
            )
            losses[text] = sum(not fact.get("action") for _, fact in stated)
        for loss in (+losses).items():
            self._staging.add(Loss(*loss))
        await self._stage_twins()
        await self._effects.stage_links(self._things, self._staging)
        await self._stage_samples()

    def _distinct(self) -> list[Entry]:
        """Returns each event of the files once, in the order of time."""
        entries: dict[tuple[str, bool], Entry] = {}
        latest_us = self._client.session.time.now_us + SAMPLE_LEAD_US_MAX
        for _, position, (event, readings, is_private) in self._files.entries:
            self._was_private |= is_private
            named = (event.parent, *event.named, *event.inputs, *readings.twin_ids)
            if event.time_us > latest_us:
                time = Timestamp(event.time_us).isoformat()
                refusal = Refusal(position, "eventTime is in the future", time)
            elif log := next((each for each in named if each.startswith(LOG_PREFIX)), None):
                refusal = Refusal(position, "an event names a member's log as a thing", log)
            elif event.identity in entries:
                self._staging.add(Tally(Item.ENTRIES, Fate.MERGED, 1, "repeated events", position))
                continue
            else:
                entries[event.identity] = Entry(position, event, readings)
                continue
            self._staging.add(refusal)
            self._staging.add(Tally(Item.ENTRIES, Fate.REFUSED))
        return sorted(entries.values(), key=lambda each: each.event.time_us)

    def _stage_log(self, entries: Sequence[Entry]) -> None:
        log, privacy, series, wanted = self._log, self._choices.privacy, PUBLIC_SERIES, []
        if privacy.is_asked:  # a series has one list of readers
            terms = f"{sorted(privacy.readers or ())} {privacy.keep_days}"
            series = PRIVATE_PREFIX + digest_of(terms)[:8]
        for position, event, _ in entries:
            is_logged = event.identity in log.events
            self._was_private |= event.key in log.private
            self._staging.add(Tally(Item.ENTRIES, Fate.PRESENT if is_logged else Fate.NEW))
            if is_logged:
                self._samples.count_present(len(samples_of(event)))
            else:
                wanted += [((event.time_us, each), position) for each in samples_of(event)]
        if wanted:
            audience = "their readers" if privacy.is_asked else "every member"
            text = f"the events become samples of {log.twin_id}, which {audience} can read"
            self._staging.add(Note(text))
            self._samples.add((log.twin_id, series), wanted, log.samples.get(series, ()))
            if not log.exists:
                self._staging.add(TwinEntry(wanted[0][1], log.twin_id, LOG_LABEL))

    def _sort_out(self, entries: Sequence[Entry]) -> None:
        """Parts the events that count from those that these files declare wrong."""
        logged = self._log.events.values()
        declared = {it.event.key: it.position for it in entries if it.event.is_declaration}
        void = declared.keys() | {each.key for each in logged if each.is_declaration}
        self._live = [each for each in entries if each.event.key not in void]
        self._wrong = [each for each in entries if each.event.key in declared]
        for event in (each for each in logged if each.key in declared):
            try:
                self._wrong.append(Entry(declared[event.key], event, sensed(event)))
            except BadEventError:  # no import has logged it
                continue
        if count := sum(it.event.key in void and not it.event.is_declaration for it in entries):
            self._staging.add(Note(f"declared wrong, and without effect: {plural(count, 'event')}"))

    async def _stage_twins(self) -> None:
        things, effects = self._things, self._effects
        with_facts = effects.stated.keys() | effects.withdrawn.keys()
        positions = {it: each.position for each in reversed(self._live) for it in _named(each)}
        for twin_id, own in effects.stated.items():
            positions.setdefault(twin_id, next(iter(own.values())))
            positions |= {it.get("target"): at for it, at in own.items() if it.get("target")}
        await things.read(with_facts.union(positions, *map(_named, self._wrong)), with_facts)
        ends = {end for source, _, target in effects.links(things) for end in (source, target)}
        await things.read(ends, ends)
        arriving = (each for each in self._live if self.shipments.comes_from_another(each.event))
        elsewhere = self.shipments.met.union(*map(_named, arriving))
        for twin_id, thing in things.items():
            if thing.twin is None and (twin_id in elsewhere or twin_id not in positions):
                thing.obstacle = thing.fact_obstacle = ELSEWHERE
            values = await effects.new_values(things, thing, self._staging)
            if twin_id in positions and not thing.obstacle:
                label = "" if thing.twin else self._files.model or label_of(twin_id)
                entry = TwinEntry(positions[twin_id], twin_id, label, values)
                entry.is_from_table = bool(self._files.model)  # it may be a model's short name
                self._staging.add(entry)

    async def _stage_samples(self) -> None:
        things, withdrawals = self._things, self.withdrawals
        await withdrawals.add_facts(things, self._effects.withdrawn)
        wrong = readings_of(self._wrong)[0]
        await withdrawals.add_readings(self._client, things, wrong, self._readings)
        for twin_id, own in self._effects.stated.items():
            thing = things[twin_id]
            if loss := thing.obstacle or thing.fact_obstacle:
                self._staging.add(Loss(loss, len(own)))
                continue
            wanted = [((it.time_us, dict(it.entries)), position) for it, position in own.items()]
            recorded = [(it.time_us, dict(it.entries)) for it in thing.recorded]
            self._samples.add((twin_id, SERIES), wanted, recorded)
        await self._samples.add_readings(things, self._readings, withdrawals.leaving)

    async def compare(self, comparison: Comparison) -> None:
        self._samples.correct_counts(comparison)
        self._effects.plan(comparison)
        await self.withdrawals.plan(self._client, comparison)
        packing = Packing(self._things, self._effects)
        moving = [each.event for each in self._live if each.event.step in STEPS[:2]]
        if self._choices.parties:
            await packing.read(it for each in moving for it in things_of(each))
        declarations = (each.event for each in self._wrong if each.event.is_declaration)
        wrong = (each for each in declarations if each.identity not in self._log.events)
        await self.shipments.plan(self._client, comparison, self._live, wrong, packing)
        if not self._choices.privacy.is_asked:
            comparison.stop = comparison.stop or self._leak()
        if not self._choices.skip_refused:
            comparison.stop = comparison.stop or self.shipments.unseen_alarm

    def _leak(self) -> LedgerError | None:
        """Returns an error if a public log would show what the ledger keeps private."""
        private, names = self._staging.private, [*self._effects.private_paths]
        is_beside_private = False
        for key in {**self._readings, **readings_of(self._wrong)[0]}:
            twin, series = self._things[key[0]].twin, key[1]
            own = [each.name for each in twin.private_series] if twin else []
            if key in private or series in own:
                names.append(f"{series} of {twin_name(key[0])}")
            elif twin and own:
                is_beside_private |= all(each.name != series for each in twin.series)
        if names:
            detail = f"{names[0]} is private, and public events would show it"
            return LedgerError(Code.BAD_REQUEST, detail, next_step=f"{_NAME_READERS}.")
        if self._choices.public or not (self._was_private or private or is_beside_private):
            return None
        detail = "these events were private" if self._was_private else "a twin has private series"
        step = f"{_NAME_READERS}, or show them to every member for ever with --public."
        return LedgerError(Code.BAD_REQUEST, detail, fields={"options": "public"}, next_step=step)


def _named(entry: Entry) -> Iterable[str]:
    event = entry.event
    return filter(None, (event.parent, *event.named, *event.inputs, *entry.sensed.twin_ids))
