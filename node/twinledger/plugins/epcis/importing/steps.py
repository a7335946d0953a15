"""Runs an EPCIS import: the log, then state, samples and withdrawals, and last the hand-overs.

Answers to offers and withdrawals are sent before all else, and offers after it. So a run that was
interrupted has never logged an error declaration whose effects still stand.

An acceptance may give the importer rights, so a second pass then follows, and has the offers.
"""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

from twinledger.bulk.importing.comparison import Comparison
from twinledger.bulk.importing.delivery import Delivery
from twinledger.bulk.importing.format_planner import Client, FormatPlanner
from twinledger.bulk.importing.plan import OnConflict
from twinledger.bulk.importing.staging import Staging
from twinledger.bulk.records import Fate, Item, Loss, Note, Position, Refusal, Tally, TwinEntry
from twinledger.client.reading.best_effort import abbreviated_list
from twinledger.core.consortium.members import Consortium
from twinledger.core.inputs.findings import Finding, Weight
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import member_of
from twinledger.core.proofs.wording.phrases import plural
from twinledger.core.twins.records import SAMPLE_LEAD_US_MAX
from twinledger.plugins.epcis.documents.event_log import LOG_PREFIX, samples_of
from twinledger.plugins.epcis.documents.events import RELAYED_KEY, STEPS, Event
from twinledger.plugins.epcis.documents.facts import SERIES, facts_of, property_groups
from twinledger.plugins.epcis.documents.sensors import sensed, twins_of
from twinledger.plugins.epcis.importing.effects import Effects
from twinledger.plugins.epcis.importing.log import Entry, Log
from twinledger.plugins.epcis.importing.origins import Origins
from twinledger.plugins.epcis.importing.packing import Packing
from twinledger.plugins.epcis.importing.parties import Parties
from twinledger.plugins.epcis.importing.samples import Readings, SampleStager, readings_of
from twinledger.plugins.epcis.importing.secrecy import erased_sample, private_leak, public_leak
from twinledger.plugins.epcis.importing.shipments import Shipments, things_of
from twinledger.plugins.epcis.importing.things import ELSEWHERE, FOREIGN, Things
from twinledger.plugins.epcis.importing.vouching import WritersByTwin
from twinledger.plugins.epcis.importing.withdrawals import READING_REASON, Withdrawals
from twinledger.system.warning import warn

_ERASED: Final = Finding(
    Code.SERIES_ERASED, "an event has a reading or a fact of a period that was erased", Weight.STOP
)
_TWO_READINGS: Final = "two reports give one time different values"
_TELL_APART: Final = (
    "Declare one of the events wrong. If two sensors took the readings, put them into one event"
    " with a deviceID each, or record both with --on-conflict write. Nothing was recorded."
)
_UNFOUNDED: Final = (
    "An error declaration in the log is ignored, since its writer may lack the right: {}."
    " If it is true, import it yourself."
)
_UNKNOWN_WRITER: Final = (
    "An event has no effect, because of an error declaration in the log by an unknown writer."
    " If your files are right, make that change yourself."
)
_OF_OTHERS: Final = "events that this ledger has as those of other members"
_AGAINST_OWN: Final = "other members' error declarations of your events"


class EpcisImport(FormatPlanner):
    """Imports EPCIS. Each comparison begins afresh."""

    _events: "_Events"

    async def stage(self, client: Client, staging: Staging) -> None:
        """See `FormatPlanner`."""
        self._events = _Events(self, client, staging)
        await self._events.stage()

    async def compare(self, client: Client, comparison: Comparison) -> None:  # noqa: ARG002
        """See `FormatPlanner`."""
        await self._events.compare(comparison)

    @property
    def has_second_pass(self) -> bool:
        """See `FormatPlanner`."""
        return self._events.has_second_pass

    async def send_first(self, client: Client, delivery: Delivery) -> None:
        """See `FormatPlanner`."""
        await self._events.shipments.send_answers(client, delivery)
        await self._events.withdrawals.send(client, delivery)

    async def send_last(self, client: Client, delivery: Delivery) -> None:
        """See `FormatPlanner`."""
        if not self.has_second_pass:
            await self._events.shipments.send_offers(client, delivery)


class _Events:
    """One comparison of events with the ledger."""

    shipments: Shipments
    _effects: Effects

    def __init__(self, files: FormatPlanner, client: Client, staging: Staging) -> None:
        self._files, self._choices = files, files.choices
        self._client, self._staging = client, staging
        self._member = member_of(client.writer.sender.signer().identity)
        self._origins = Origins(client)
        self._log = Log(self._member, self._origins)
        self._things = Things(client, self._member, files.model, files.timeout_seconds)
        self._samples = SampleStager(staging)
        self.withdrawals: Withdrawals = Withdrawals(files.timeout_seconds)
        self._live: list[Entry] = []
        self._wrong: list[Entry] = []
        self._readings: Readings = {}
        self._was_private, self._doubt = False, ""
        self.has_second_pass: bool = False
        staging.revocable_reason, staging.two_readings = READING_REASON, _TWO_READINGS

    async def stage(self) -> None:
        client, timeout_seconds = self._client, self._files.timeout_seconds
        state = await client.reads.consortium(timeout_seconds, allow_uncertified=False)
        members = [member.name for member in state.consortium.members]
        parties = Parties(self._choices.parties, members)
        self.shipments = Shipments(self._member, parties, state.protocol_in_force, timeout_seconds)
        entries = self._distinct()
        await self._log.read(client, [entry.event.time_us for entry in entries])
        with_properties = self._choices.public or not self._choices.privacy.is_asked
        entries = await self._admitted(entries, with_properties=with_properties)
        await self._stage_log(entries, state.consortium)
        self._sort_out(entries)
        if any(entry.event.step in STEPS for entry in entries):
            await self.shipments.read(client)
        vouching = WritersByTwin(client, self._origins, self._things, members)
        self._effects = Effects(self._live, self._wrong, vouching, with_properties=with_properties)
        self._readings, losses = readings_of(self._live, self._samples.count_repeat)
        unfit = (property_groups(entry.event)[1] for entry in self._live)
        losses["values that are too long, or too many, to become properties"] = sum(unfit)
        if not with_properties:
            text = "states of twins, which would be public; --public records them as properties"
            stated = (
                twin_fact
                for entry in self._live
                for twin_fact in facts_of(entry.event, with_properties=True)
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
        for _, position, (event, readings, provenance) in self._files.entries:
            is_own = provenance.is_of(self._member, event)
            named = twins_of(event, readings)
            if event.time_us > latest_us:
                time = Timestamp(event.time_us).isoformat()
                self._refuse(position, "eventTime is in the future", time)
            elif log := next(
                (twin_id for twin_id in named if twin_id.startswith(LOG_PREFIX)), None
            ):
                self._refuse(position, "an event names a member's log as a thing", log)
            elif not is_own and provenance.chain_id == self._client.session.chain_id.hex():
                self._staging.add(Tally(Item.ENTRIES, Fate.LEFT_OUT, 1, _OF_OTHERS, position))
            else:
                self._was_private |= provenance.is_private
                if event.identity in entries:
                    repeat = Tally(Item.ENTRIES, Fate.MERGED, 1, "repeated events", position)
                    self._staging.add(repeat)
                    if not (is_own and entries[event.identity].event.is_relayed):
                        continue
                marked = event if is_own else _relayed(event)
                entries[event.identity] = Entry(position, marked, readings)
        return sorted(entries.values(), key=lambda entry: entry.event.time_us)

    def _refuse(self, position: Position, cause: str, detail: str) -> None:
        self._staging.add(Refusal(position, cause, detail))
        self._staging.add(Tally(Item.ENTRIES, Fate.REFUSED))

    async def _admitted(self, entries: Sequence[Entry], *, with_properties: bool) -> list[Entry]:
        """Leaves out the events with erased samples, and others' declarations of own events."""
        twin_ids = {twin_id for entry in entries for twin_id in entry.sensed.twin_ids}
        new = (entry.event for entry in entries if entry.event.identity not in self._log.events)
        facts = {
            event.identity: [*facts_of(event, with_properties=with_properties)] for event in new
        }
        await self._things.read(
            twin_ids.union(twin_id for own in facts.values() for twin_id, _ in own), ()
        )
        events = (*self._log.events.values(), *(entry.event for entry in entries))
        own = {event.key for event in events if not event.is_relayed}
        admitted = []
        for entry in entries:
            position, event, _ = entry
            if series := erased_sample(self._things, entry, facts.get(event.identity, ())):
                self._refuse(position, _ERASED, series)
            elif event.is_relayed and event.is_declaration and event.key in own:
                self._staging.add(Tally(Item.ENTRIES, Fate.LEFT_OUT, 1, _AGAINST_OWN, position))
            else:
                admitted.append(entry)
        return admitted

    async def _stage_log(self, entries: Sequence[Entry], agreed: Consortium) -> None:
        log, privacy = self._log, self._choices.privacy
        for _, event, _ in entries:
            is_logged = event.identity in log.events
            self._was_private |= event.key in log.private
            self._staging.add(Tally(Item.ENTRIES, Fate.PRESENT if is_logged else Fate.NEW))
            if is_logged:
                self._samples.count_present(len(samples_of(event)))
        new = [entry for entry in entries if entry.event.identity not in log.events]
        groups = defaultdict[bool, list[Entry]](list)
        for entry in new:
            groups[privacy.is_asked and not entry.sensed.twin_ids].append(entry)
        staged: set[str] = set()
        for own in groups.values():
            key, records = await log.destination(self._client, agreed, privacy, own)
            self._say_how_to_begin_again(*key)
            if key[0] not in staged:
                staged.add(key[0])
                audience = "their readers" if privacy.is_asked else "every member"
                text = f"the events become samples of {key[0]}, which {audience} can read"
                for record in (Note(text), *records):
                    self._staging.add(record)
            wanted = [
                ((event.time_us, part), at) for at, event, _ in own for part in samples_of(event)
            ]
            declarations = (
                event for _, event, _ in own if event.is_declaration
            )  # each needs one writer
            again = [
                (declaration.time_us, part)
                for declaration in declarations
                for part in samples_of(declaration)
            ]
            self._samples.add(key, wanted, log.samples.get(key, ()), again)
        if any(log.was_erased(entry.event.time_us) for entry in new):
            self._doubt = "private events of these times were erased, and may be among them"
            if privacy.is_asked:
                warn([Finding("WAS_ERASED", f"{self._doubt}. Leave those out of the files.")])

    def _say_how_to_begin_again(self, log_id: str, name: str) -> None:
        log = self._log.twins.get(log_id)
        if log and any(series.name == name and not series.current for series in log.private_series):
            readers = sorted(self._choices.privacy.readers or [f"member:{self._member}"])
            step = Step.BEGIN_SERIES_AGAIN.inline(twin=log_id, content_name=name, subject=readers)
            text = f"the log takes no such events until you run {step}."
            warn([Finding("WAS_ERASED", text, twin=log_id)])

    def _sort_out(self, entries: Sequence[Entry]) -> None:
        """Parts the events that count from those that these files declare wrong."""
        logged = self._log.events.values()
        declared = {
            entry.event.key: entry.position for entry in entries if entry.event.is_declaration
        }
        void = declared.keys() | {
            entry.event.key for entry in entries if self._log.voids(entry.event)
        }
        self._live = [entry for entry in entries if entry.event.key not in void]
        self._wrong = [entry for entry in entries if entry.event.key in declared]
        self._wrong += [
            Entry(declared[event.key], event, sensed(event))
            for event in logged
            if event.key in declared
        ]
        doubts = [
            self._log.doubted_writers(entry.event)
            for entry in entries
            if entry.event.key not in declared
        ]
        if devices := {twin_id for doubt in doubts for twin_id in doubt or ()}:
            warn([Finding("DOUBTFUL_FACT", _UNFOUNDED.format(abbreviated_list(devices)))])
        if set() in doubts:
            warn([Finding("DOUBTFUL_FACT", _UNKNOWN_WRITER)])
        if count := sum(
            entry.event.key in void and not entry.event.is_declaration for entry in entries
        ):
            self._staging.add(Note(f"declared wrong, and without effect: {plural(count, 'event')}"))

    async def _stage_twins(self) -> None:
        things, effects = self._things, self._effects
        with_facts = effects.stated.keys() | effects.withdrawn.keys()
        positions = {
            twin_id: entry.position for entry in reversed(self._live) for twin_id in entry.twin_ids
        }
        for twin_id, own in effects.stated.items():
            positions.setdefault(twin_id, next(iter(own.values())))
            positions |= {fact.get("target"): at for fact, at in own.items() if fact.get("target")}
        await things.read(
            with_facts.union(positions, *(entry.twin_ids for entry in self._wrong)), ()
        )
        await things.recognize(effects.stated)
        await things.read((), with_facts)
        ends = {end for source, _, target in effects.links(things) for end in (source, target)}
        await things.read(ends, ends)
        unlogged = (entry.event for entry in self._live if not self._log.is_own(entry.event))
        await effects.outcomes.prepare(things, {event.digest for event in unlogged})
        arriving = (
            entry.twin_ids for entry in self._live if self.shipments.comes_from_another(entry.event)
        )
        elsewhere = self.shipments.met.union(*arriving)
        for twin_id, thing in things.items():
            if thing.twin is None and (twin_id in elsewhere or twin_id not in positions):
                thing.obstacle = thing.fact_obstacle = ELSEWHERE
            values = await effects.new_values(things, thing, self._staging)
            if twin_id in positions and not thing.obstacle:
                label = "" if thing.twin else things.label(twin_id)
                entry = TwinEntry(positions[twin_id], twin_id, label, values)
                entry.is_from_table = bool(self._files.model)
                self._staging.add(entry)

    async def _stage_samples(self) -> None:
        things, withdrawals = self._things, self.withdrawals
        await withdrawals.add_facts(things, self._effects.withdrawn)
        wrong = readings_of(self._wrong)[0]
        void = {entry.event.key for entry in self._wrong}
        await withdrawals.add_readings(self._client, things, wrong, self._readings, void)
        for twin_id, own in self._effects.stated.items():
            thing = things[twin_id]
            if loss := thing.obstacle or thing.fact_obstacle:
                self._staging.add(Loss(loss, len(own)))
                continue
            allowed = [fact for fact in own if await things.may_state(thing, fact)]
            if denied := len(own) - len(allowed):
                self._staging.add(Loss(FOREIGN, denied))
            wanted = [((fact.time_us, dict(fact.entries)), own[fact]) for fact in allowed]
            recorded = [(fact.time_us, dict(fact.entries)) for fact in thing.recorded]
            self._samples.add((twin_id, SERIES), wanted, recorded)
        await self._samples.add_readings(things, self._readings, withdrawals.leaving)

    async def compare(self, comparison: Comparison) -> None:
        self._samples.correct_counts(comparison)
        self._effects.plan(comparison)
        await self.withdrawals.plan(self._client, comparison)
        await self._plan_hand_overs(comparison)
        comparison.stop = comparison.stop or await self._leak()
        for problem in comparison.conflicts.grouped():
            if problem.cause == _TWO_READINGS and comparison.on_conflict is OnConflict.STOP:
                detail = f"{problem.count:,} x {problem.cause} (first: {problem.example})"
                conflict = LedgerError(Code.IMPORT_CONFLICT, detail, next_step=_TELL_APART)
                comparison.stop = comparison.stop or conflict
        if not self._choices.skip_refused:
            comparison.stop = comparison.stop or self.shipments.unseen_alarm
        if self.shipments.accepts and comparison.losses.keys() & {FOREIGN, ELSEWHERE}:
            self.has_second_pass = True
            comparison.notes.append(
                "after the acceptance it also records those of the effects below that their owner"
                " allows the custodian"
            )

    async def _plan_hand_overs(self, comparison: Comparison) -> None:
        own = [entry for entry in self._live if not entry.event.is_relayed]
        if count := sum(
            entry.event.is_relayed and entry.event.step in STEPS for entry in self._live
        ):
            comparison.losses["hand-overs of events that the export has from others"] += count
        packing = Packing(self._things, self._effects)
        moving = [entry.event for entry in own if entry.event.step in STEPS[:2]]
        if self._choices.parties:
            await packing.read(twin_id for event in moving for twin_id in things_of(event))
        declarations = (entry.event for entry in self._wrong if entry.event.is_declaration)
        wrong = (
            declaration
            for declaration in declarations
            if not (declaration.is_relayed or declaration.identity in self._log.events)
        )
        await self.shipments.plan(self._client, comparison, own, wrong, packing)

    async def _leak(self) -> LedgerError | None:
        """Returns an error if the log would show what the ledger keeps private."""
        things, privacy = self._things, self._choices.privacy
        entries = [*self._live, *self._wrong]
        if privacy.is_asked:
            new = (entry for entry in entries if entry.event.identity not in self._log.events)
            return await private_leak(self._client, things, readings_of(new)[0], privacy)
        doubt = "these events were private" if self._was_private else self._doubt
        readings, _losses = readings_of(entries)
        return public_leak(
            things,
            readings,
            self._staging.private,
            self._effects.private_paths,
            doubt=None if self._choices.public else doubt,
        )


def _relayed(event: Event) -> Event:
    body = {**event.body, RELAYED_KEY: True}
    return replace(event, body=body, text=f'{event.text[:-1]},"{RELAYED_KEY}":true}}')
