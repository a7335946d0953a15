"""Destroys what a twin has of another patient's result: its versions, and its numbers.

It comes after the corrections, which need those versions to find their samples. The files go last,
since they tell a repeated import what is left to do.
"""

from collections import Counter, defaultdict
from collections.abc import Collection
from dataclasses import dataclass

from twinledger.client import operations
from twinledger.client.connection.failures import Rejected
from twinledger.client.connection.warning import redirected, warn
from twinledger.client.content.fhir.dossiers import REASON, RESULTS, Dossier, Version, measures_of
from twinledger.client.content.fhir.register import Register
from twinledger.client.content.fhir.remains import MOVED, sentences
from twinledger.client.content.opening import Opener
from twinledger.client.content.series import TOP
from twinledger.client.content.staging import Stager, Terms
from twinledger.client.delivery.private.single import PrivateWrite
from twinledger.client.importing.delivery import Delivery
from twinledger.client.importing.fhir.updates import commit, packed
from twinledger.client.importing.standard import Client
from twinledger.client.private_series.privacy import Privacy
from twinledger.client.reading.series.corrected_hours import sample_identity
from twinledger.client.records.twins import Twin
from twinledger.client.samples import checked_samples
from twinledger.client.series_reads import SeriesReader
from twinledger.exchange.fhir.results import Result
from twinledger.inputs.findings import Finding
from twinledger.ledger.errors import Code, suppress_codes
from twinledger.twins.private.bindings import PrivateSeries


@dataclass(slots=True)
class Destroyer:
    """Destroys the leftovers of one twin, unless somebody changes that twin meanwhile."""

    client: Client
    delivery: Delivery
    register: Register
    twin_id: str
    copies: int
    seconds: float | None
    _version: int = 0

    async def run(self, names: Collection[str]) -> None:
        """Destroys the `Dossier.leftovers` of some Observations."""
        client, register, twin_id = self.client, self.register, self.twin_id
        await client.session.linearize(self.seconds)
        twin = await client.reads.complete_twin(twin_id, self.seconds)
        dossier, opener = Dossier(twin_id, twin, [RESULTS]), Opener(client.session, client.reads)
        await dossier.read(client.session, opener.holders, self.seconds)
        if not (leftovers := dossier.leftovers(names, register.patients_of)):
            return
        self._version, log = twin.version, dossier.logs[RESULTS]
        await self._renew_series(twin, dossier, leftovers)
        unused = {register.series_of(twin_id, each) for each in dossier.destroy(leftovers)}
        legends = (it for it in twin.contents if it.path.removeprefix("reported/") in unused)
        erasures = [operations.erase_content(twin_id, it.path) for it in legends if not it.erased]
        for transaction in packed(erasures, client.session.limits):
            await self._commit(transaction)
        terms = Terms(log.readers, self.copies, None, None, self.seconds)
        changes = await Stager(client.writer, opener).stage(twin_id, [*log.sources()], terms)
        changes += (operations.erase_content(twin_id, each) for each in log.discarded)
        await self._commit(changes)
        self.delivery.note_recorded("files", 1, ())

    async def _commit(self, changes: list[operations.Operation]) -> None:
        receipt = await commit(self.client, self.twin_id, self._version, changes, self.seconds)
        self._version += len(changes)
        self.delivery.note_recorded("files", 0, [receipt])

    async def _renew_series(self, twin: Twin, dossier: Dossier, leftovers: list[Version]) -> None:
        """A correction keeps the old number, and only the erasure of its series destroys that."""
        moved = filter(dossier.has_moved, leftovers)
        names = {self.register.series_of(twin.id, each) for each in measures_of(moved)}
        own = defaultdict[str, list[Result]](list)
        for result in (it for each in dossier.present() for it in each.results):
            if result.measure:
                own[self.register.series_of(twin.id, result.measure)].append(result)
        for each in twin.private_series:
            if each.name in names and not await self._renew(each, own[each.name]):
                text = ". ".join(sentences(MOVED, [(twin.id, TOP + each.name)]))
                warn([Finding("STILL_STORED", text, twin=twin.id)])

    async def _renew(self, series: PrivateSeries, results: list[Result]) -> bool:
        """Erases a series and records it again. Returns False if that would change more."""
        writer, twin_id, names = self.client.writer, self.twin_id, [series.name]
        if not (periods := [each for each in series.bindings if not each.erased]):
            return True
        terms = {(each.owner, each.standing_readers, each.keep_days) for each in periods}
        readers = periods[0].present_readers
        is_uniform = terms == {(self.register.member, readers, 0)} and periods[0].from_us == 0
        if not (is_uniform and await self._has_only(series.name, results)):
            return False
        changes = [
            operations.erase_series(twin_id, names),
            operations.bind_series(twin_id, names, readers, reopens=True),
        ]
        try:
            await writer.sender.simulate(changes, self.seconds)
        except Rejected:
            return False
        await self._commit(changes)
        privacy = Privacy((), copies=self.copies)
        write = await PrivateWrite.of(writer, twin_id, series.name, privacy, may_begin=True)
        if write and results:
            results = sorted(results, key=lambda each: each.time_us)
            await write.check(
                checked_samples([it.time_us for it in results], [it.value for it in results])
            )
            with redirected(lambda _: None):  # two results may share a time
                self.delivery.note_recorded("samples", 0, await write.send())
        return True

    async def _has_only(self, series: str, results: list[Result]) -> bool:
        """Returns whether all that a series has, and all its corrections, come from imports."""
        reader = SeriesReader(self.client.session, self.client.reads, self.twin_id, series)
        with suppress_codes(Code.SERIES_ERASED), redirected(lambda _: None):
            samples = await reader.samples(None, None)
            stored = Counter(sample_identity(each.time_us, each.value) for each in results)
            return (
                Counter(sample_identity(*each) for each in samples) <= stored
                and all(each.kind == "erased" for each in samples.gaps)
                and all(each.reason == REASON for each in await reader.corrections(None, None))
            )
        return True
