"""Withdraws the facts and readings of the events that are declared wrong, by corrections."""

from collections import defaultdict
from collections.abc import AsyncIterator, Collection, Iterable, Mapping
from functools import partial
from typing import Final, NamedTuple, TypeAlias

from twinledger.bulk.importing.comparison import Comparison
from twinledger.bulk.importing.delivery import Delivery
from twinledger.bulk.importing.findings import cause_of
from twinledger.bulk.importing.format_planner import Client
from twinledger.bulk.records import Position
from twinledger.client.correcting.corrector import SeriesCorrector, Wanted
from twinledger.client.reading.best_effort import abbreviated_list
from twinledger.client.reading.custody import ENTRIES_MAX, read_custody
from twinledger.client.series_reads import SeriesReader
from twinledger.core.inputs.findings import Finding
from twinledger.core.inputs.fitting import Slot
from twinledger.core.ledger.canonical import Timestamp
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.escapes import twin_name
from twinledger.core.proofs.wording.phrases import plural
from twinledger.core.twins.series.corrections import SampleChange
from twinledger.plugins.epcis.documents.events import Event
from twinledger.plugins.epcis.documents.facts import SERIES, Fact
from twinledger.plugins.epcis.documents.sensors import Reading, sensed
from twinledger.plugins.epcis.importing.log import Log, read_samples
from twinledger.plugins.epcis.importing.origins import Origins
from twinledger.plugins.epcis.importing.samples import Readings, Sample
from twinledger.plugins.epcis.importing.things import FOREIGN, Thing, Things
from twinledger.plugins.epcis.log_reader import (
    LogReader,
    is_genuine,
    logs,
    members_with_hidden_logs,
    series_of,
)
from twinledger.system.warning import redirected, warn

READING_REASON: Final = "A reading of the wrong EPCIS event "
"""A corrective event may state such a reading again."""
_FACT_REASON: Final = "An EPCIS error declaration"
_Keys: TypeAlias = Collection[tuple[int, str]]


class _Withdrawal(NamedTuple):
    twin_id: str
    series: str
    reason: str
    samples: list[Sample]
    position: Position

    @property
    def wanted(self) -> list[Wanted]:
        return [Wanted(SampleChange(*sample, withdrawn=True)) for sample in self.samples]


class Withdrawals:
    """The corrections of one comparison.

    Attributes:
        leaving: The readings that they withdraw, by twin and series.
    """

    def __init__(self, timeout_seconds: float | None) -> None:
        self._timeout_seconds = timeout_seconds
        self._planned: list[_Withdrawal] = []
        self._denied = 0
        self._upheld: list[str] = []
        self.leaving: defaultdict[tuple[str, str], list[Sample]] = defaultdict(list)

    async def add_facts(self, things: Things, wrong: Mapping[str, Mapping[Fact, Position]]) -> None:
        """Notes the facts in `wrong` that the ledger has."""
        for twin_id in sorted(wrong.keys() & things.keys()):
            own = wrong[twin_id]
            recorded = [fact for fact in things[twin_id].recorded if fact in own]
            if things[twin_id].fact_obstacle == FOREIGN:
                self._denied += len(recorded)
            elif recorded:
                samples = [(fact.time_us, dict(fact.entries)) for fact in recorded]
                self._planned.append(
                    _Withdrawal(twin_id, SERIES, _FACT_REASON, samples, own[recorded[0]])
                )

    async def add_readings(
        self, client: Client, things: Things, wrong: Readings, kept: Readings, void: _Keys
    ) -> None:
        """Notes the readings in `wrong` that the ledger has, unless another event states them.

        `kept` has the readings of the files' other events, and `void` the keys of the wrong ones.
        """
        due: Readings = {}
        for key, own in wrong.items():
            twin_id, series = key
            thing = things.get(twin_id)
            if not (thing and thing.twin) or thing.lacks(Slot.SERIES, series):
                continue
            readings = {
                reading: entry for reading, entry in own.items() if reading not in kept.get(key, ())
            }
            recorded, done = await _history(client, key, readings)
            for reading, entry in readings.items():
                is_done = (READING_REASON + entry.event.digest, reading.time_us) in done
                if _stored(thing, reading) not in recorded or is_done:
                    continue
                if await things.is_denied(thing, f"telemetry/{series}"):
                    self._denied += 1
                else:
                    due.setdefault(key, {})[reading] = entry
        upheld = await _upheld(client, things.member, due, void) if due else {}
        for key, own in due.items():
            twin_id, series = key
            by_reason: dict[str, _Withdrawal] = {}
            for reading, entry in own.items():
                if member := upheld.get((twin_id, reading)):
                    self._upheld.append(f"{series} of {twin_name(twin_id)} by {member}")
                    continue
                sample = _stored(things[twin_id], reading)
                reason = READING_REASON + entry.event.digest
                withdrawal = _Withdrawal(*key, reason, [], entry.position)
                by_reason.setdefault(reason, withdrawal).samples.append(sample)
                self.leaving[key].append(sample)
            self._planned += by_reason.values()

    async def plan(self, client: Client, comparison: Comparison) -> None:
        """Tries each correction, and counts it or refuses it."""
        planned = self._planned
        self._planned = []
        for withdrawal in planned:
            corrector = SeriesCorrector(
                *client, *withdrawal[:3], timeout_seconds=self._timeout_seconds
            )
            try:
                await corrector.run(withdrawal.wanted, dry_run=True)
            except LedgerError as error:
                if error.code is Code.CONNECTION_LOST:
                    raise
                count = len(withdrawal.samples)
                comparison.refuse(withdrawal.position, cause_of(error), error.detail, count=count)
            else:
                self._planned.append(withdrawal)
        if count := sum(len(withdrawal.samples) for withdrawal in self._planned):
            comparison.new["withdrawals"] += count
            names = abbreviated_list(
                {twin_name(withdrawal.twin_id) for withdrawal in self._planned}
            )
            note = f"error declarations withdraw {plural(count, 'sample')} of {names}"
            comparison.notes.append(f"{note}; the old values stay on the ledger")
        if self._upheld:
            text = f"other events state {plural(len(self._upheld), 'reading')} of wrong events too"
            comparison.notes.append(
                f"not withdrawn, since {text}: {abbreviated_list({*self._upheld})}"
            )
        if self._denied:
            comparison.losses[FOREIGN] += self._denied

    async def send(self, client: Client, delivery: Delivery) -> None:
        """Makes the corrections."""
        note = partial(delivery.note_recorded, "withdrawals")
        for withdrawal in self._planned:
            await SeriesCorrector(
                *client, *withdrawal[:3], timeout_seconds=self._timeout_seconds, on_corrected=note
            ).run(withdrawal.wanted)


async def _upheld(
    client: Client, member: str, due: Readings, void: _Keys
) -> dict[tuple[str, Reading], str]:
    """Returns the readings in `due` that a valid event states, each with the event's member.

    An event may have any time, so whole logs are read: the importer's, and of those who had a twin.
    """
    wanted = defaultdict[str, set[Reading]](set)
    members = defaultdict[str, set[str]](set)
    for (twin_id, _), own in due.items():
        wanted[twin_id].update(own)
    for twin_id in wanted:
        members[member].add(twin_id)
        with suppress_codes(Code.TWIN_NOT_FOUND, Code.PROTOCOL_TOO_OLD):
            custody = await read_custody(client.reads, twin_id, ENTRIES_MAX)
            for holder in (custody.owner, *(entry.receiver for entry in custody.entries)):
                members[holder].add(twin_id)
    reader = LogReader(client.session, client.reads)
    upheld = dict[tuple[str, Reading], str]()
    for log_member, twin_ids in members.items():
        stated = []
        declared = set[tuple[int, str]]()
        async for event in _logged(client, reader, log_member):
            if event.is_declaration:
                declared.add(event.key)
                continue
            subjects, readings, _ = sensed(event)
            for subject in twin_ids.intersection(subjects):
                stated += [
                    (event, subject, reading) for reading in wanted[subject].intersection(readings)
                ]
        log = Log(log_member, Origins(client))  # it tells which of the declarations count
        if doubtful := declared.intersection(event.key for event, _, _ in stated).difference(void):
            await log.consult(client, (time_us for time_us, _ in doubtful))
        upheld |= {
            (twin_id, reading): log_member
            for event, twin_id, reading in stated
            if not (event.key in void or log.voids(event))
        }
    if reader.lacking["hidden"] or reader.lacking["pruned"]:
        text = "some logged events are hidden from you, or pruned. If one states a reading that"
        warn([Finding("UNREAD_EVENTS", f"{text} is withdrawn now, import that event again.")])
    return upheld


async def _logged(client: Client, reader: LogReader, member: str) -> AsyncIterator[Event]:
    own = await logs(client.reads, member)
    hidden = await members_with_hidden_logs(client.session, client.reads, [member], own)
    reader.lacking["hidden"] += len(hidden)
    for log in filter(is_genuine, own):
        for series in series_of(log):
            async for event in reader.events(log, series):
                yield event


def _stored(thing: Thing, reading: Reading) -> Sample:
    with suppress_codes(Code.MODEL_VIOLATION, Code.UNIT_MISMATCH):
        if thing.model:
            value = thing.model.fit(Slot.SERIES, reading.series, reading.value, unit=reading.unit)
            return reading.time_us, value
    return reading.time_us, reading.value


async def _history(
    client: Client, key: tuple[str, str], readings: Iterable[Reading]
) -> tuple[set[Sample], set[tuple[str, int]]]:
    """Returns the numbers around `readings`, and the reason and time of each correction."""
    if not (times_us := [reading.time_us for reading in readings]):
        return set(), set()
    span = range(min(times_us), max(times_us) + 1)
    if not (samples := await read_samples(client, *key, span)):
        return set(), set()
    reader = SeriesReader(client.session, client.reads, *key)
    with redirected(lambda _: None):
        corrections = await reader.corrections(Timestamp(span.start), Timestamp(span.stop))
    done = {
        (correction.reason, change.time_us)
        for correction in corrections
        for change in correction.changes
    }
    return {sample for sample in samples if isinstance(sample[1], int | float)}, done
