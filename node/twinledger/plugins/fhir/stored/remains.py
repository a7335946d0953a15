"""Finds what other twins would keep of a patient who is erased.

The ledger shows no link between these twins; the index does. The erasure waits for a remainder that
is surely this patient's, and that this identity can remove without the loss of another patient's
resources. Of any other it only warns.
"""

from collections import defaultdict
from collections.abc import Collection, Sequence

from twinledger.client import operations
from twinledger.client.content.opening import Opener
from twinledger.client.content.selecting import records_named
from twinledger.client.content.series import TOP
from twinledger.client.operations import Operation
from twinledger.client.plans.writer import Writer
from twinledger.client.reading import twin_requests
from twinledger.client.reading.series.corrected_hours import sample_identity
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.twins import Twin
from twinledger.client.series_reads import SeriesReader
from twinledger.core.inputs.findings import findings
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.twins.series.corrections import Correction
from twinledger.plugins.fhir.documents.resources import OBSERVATION, PATIENT, identifiers_of
from twinledger.plugins.fhir.stored import wording
from twinledger.plugins.fhir.stored.dossiers import (
    DETAILS,
    FOLDERS,
    REASON,
    RESULTS,
    Dossier,
    is_patient,
    measures_of,
)
from twinledger.plugins.fhir.stored.logs import parts_of
from twinledger.plugins.fhir.stored.register import MENTION, Register
from twinledger.system.warning import redirected, warn


class Search:
    """One search. No failure to read may stop an erasure."""

    def __init__(
        self,
        writer: Writer,
        reads: Reads,
        opener: Opener,
        register: Register,
        timeout_seconds: float | None,
    ) -> None:
        self._writer = writer
        self._reads = reads
        self._opener = opener
        self._timeout_seconds = timeout_seconds
        self._register = register
        self._remains = defaultdict[wording.Kind, set[tuple[str, str]]](set)
        """By kind, each twin with the name to erase there."""
        self._obstacles = defaultdict[wording.Kind, set[tuple[str, str]]](set)
        """By kind, each twin with a name that must be erased there first."""
        self._unread: list[str] = []
        self._may_be_awaited = False
        """Whether another patient's erasure may wait for this one, which then must not wait."""

    async def run(self, twin: Twin, folders: Sequence[str]) -> None:
        """Searches the other twins for what they would keep once `folders` of `twin` are erased."""
        try:
            own = await self._dossier(twin, FOLDERS)
            names = _names_of(own) if is_patient(twin.id) else set()
            moved = own.moved_here() if RESULTS in folders else []
            if not (names or moved):
                return
            register = await self._read_register()
            if register.is_new or twin.id not in _twins_named(register, {*names, *moved}):
                self._unread.append(f"the key that made {twin.id}")
                return
            formers = {twin_id for name in moved for twin_id in register.twins_with(name)}
            for twin_id in sorted(formers - {twin.id}):
                with suppress_codes(Code.TWIN_NOT_FOUND):
                    await self._check_former(await self._twin(twin_id), own, moved)
            observations = (
                resource for resource in own.resources() if resource.kind == OBSERVATION
            )
            named = {
                patient
                for observation in observations
                for patient in register.patients_of(observation)
            }
            self._may_be_awaited = DETAILS not in folders and bool(named - {twin.id})
            is_whole = DETAILS in folders or not parts_of(twin, DETAILS)
            await self._find_mentions(own, names, FOLDERS if is_whole else (RESULTS,))
        except LedgerError as error:
            self._unread.append(error.summary)

    async def keeps_moved_number(self, twin: Twin, series: str) -> bool:
        """Returns whether a series has the number of a result that has moved away."""
        try:
            await self._read_register()
            return series in await self._series_with_old_numbers(
                twin, await self._dossier(twin, [RESULTS])
            )
        except LedgerError:
            return False

    async def _read_register(self) -> Register:
        if self._register.twin is None:
            await self._register.read(
                self._writer.session, self._reads, self._opener, self._timeout_seconds
            )
        return self._register

    async def _twin(self, twin_id: str) -> Twin:
        return await self._reads.complete_twin(twin_id, self._timeout_seconds)

    async def _dossier(self, twin: Twin, folders: Sequence[str]) -> Dossier:
        dossier = Dossier(twin.id, twin, folders)
        await dossier.read(self._writer.session, self._opener.holders, self._timeout_seconds)
        if dossier.unreadable or twin.partial:
            self._unread.append(twin.id)
        return dossier

    async def _check_former(self, twin: Twin, own: Dossier, names: Collection[str]) -> None:
        dossier = await self._dossier(twin, [RESULTS])
        if any(map(dossier.stored_of, names)):
            await self._note(wording.MOVING, twin, RESULTS, _erasures(twin, f"file/{RESULTS}"))
            return
        measures = measures_of(version for name in names for version in own.stored_of(name))
        tests = {self._register.series_of(twin.id, measure) for measure in measures}
        for series_name, is_by_import in (
            await self._series_with_old_numbers(twin, dossier)
        ).items():
            if is_by_import or series_name in tests:
                erasure = operations.erase_series(twin.id, [series_name])
                await self._note(wording.MOVED, twin, TOP + series_name, [erasure])
            else:  # it may be a sample that somebody recorded by hand
                self._remains[wording.CORRECTED].add((twin.id, TOP + series_name))

    async def _series_with_old_numbers(self, twin: Twin, dossier: Dossier) -> dict[str, bool]:
        """Returns the series whose corrections have a number that no stored version has.

        With each comes whether an import made such a correction.
        """
        has_lost = any(content.erased for content in parts_of(twin, RESULTS))
        if not has_lost or dossier.unreadable or self._register.is_new:
            return {}
        stored = defaultdict[str, set[bytes]](set)
        keeping = {}
        for test_result in (
            result for resource in dossier.resources() for result in resource.results
        ):
            if test_result.measure:
                name = self._register.series_of(twin.id, test_result.measure)
                stored[name].add(sample_identity(test_result.time_us, test_result.value))
        for name in (series.name for series in twin.private_series):
            reader = SeriesReader(self._writer.session, self._reads, twin.id, name)
            with suppress_codes(Code.SERIES_ERASED), redirected(lambda _: None):
                corrections = await reader.corrections(None, None)
                if times_us := _times_of_other_numbers(corrections, stored[name]):
                    own = (
                        change
                        for correction in corrections
                        if correction.reason == REASON
                        for change in correction.changes
                    )
                    keeping[name] = any(change.time_us in times_us for change in own)
                elif any(gap.kind != "erased" for gap in (await reader.samples(None, None)).gaps):
                    self._unread.append(twin.id)
        return keeping

    async def _find_mentions(self, own: Dossier, names: set[str], folders: Sequence[str]) -> None:
        register = self._register
        links = {
            link
            for resource in own.present()
            if resource.kind == PATIENT
            for link in resource.links
        }
        linked = _twins_named(register, links) if DETAILS in folders else set()
        others = {
            mentioning_id for name in names for mentioning_id in register.twins_with(MENTION + name)
        }
        for twin_id in sorted(
            (linked | others | await self._unindexed(own.twin_id)) - {own.twin_id}
        ):
            with suppress_codes(Code.TWIN_NOT_FOUND):
                twin = await self._twin(twin_id)
                if twin_id in linked and not all(content.erased for content in twin.contents):
                    self._remains[wording.LINKED].add((twin_id, "--all"))
                    continue
                dossier = await self._dossier(twin, folders)
                await self._check_observations(twin, dossier, own.twin_id, names)
                await self._check_details(twin, dossier, own.twin_id, names)
                for series_name in (
                    await self._series_with_old_numbers(twin, dossier) if twin_id in others else ()
                ):
                    self._remains[wording.CORRECTED].add((twin_id, TOP + series_name))

    async def _unindexed(self, twin_id: str) -> set[str]:
        """Returns all twins of the same source, if the index may lack some of their references."""
        source = _source_of(twin_id)
        if source not in map(_source_of, self._register.incomplete):
            return set()
        request = twin_requests.listing(f"{source}-", self._register.member, "", False, "")
        return {
            summary.id
            async for summary in self._reads.summaries(request)
            if _source_of(summary.id) == source
        }

    async def _check_observations(
        self, twin: Twin, dossier: Dossier, patient_id: str, names: set[str]
    ) -> None:
        observations = (
            resource for resource in dossier.resources() if resource.kind == OBSERVATION
        )
        if naming := [
            observation
            for observation in observations
            if not names.isdisjoint(observation.mentions)
        ]:
            sure = [
                resource
                for resource in naming
                if patient_id in self._register.patients_of(resource)
            ]
            is_editable = any(
                "#" not in resource.name or identifiers_of(resource.content) for resource in sure
            )
            must_wait = sure and not self._may_be_awaited
            if must_wait and await self._spares_others(twin, dossier, patient_id, is_editable):
                await self._note(
                    wording.OBSERVED, twin, RESULTS, _erasures(twin, f"file/{RESULTS}")
                )
            else:
                self._remains[wording.OBSERVED].add((twin.id, RESULTS))

    async def _check_details(
        self, twin: Twin, dossier: Dossier, patient_id: str, names: set[str]
    ) -> None:
        for resource in dossier.resources():
            if resource.kind == OBSERVATION or names.isdisjoint(resource.mentions):
                continue
            is_present = not names.isdisjoint(resource.links) and resource in dossier.present()
            if is_present and resource.kind == PATIENT:
                self._remains[wording.LINKED].add((twin.id, "--all"))
                continue
            if is_present:
                is_sure = await self._has_patient(twin, patient_id)
            else:
                is_sure = patient_id in self._register.patients_of(resource)
            must_wait = is_sure and await self._spares_others(twin, dossier, patient_id, is_present)
            if must_wait and await self._may(_erasures(twin, DETAILS)):
                kind = wording.USING if is_present else wording.NAMED
                self._obstacles[kind].add((twin.id, DETAILS))
            else:
                kind = wording.NAMED if is_sure and not is_present else wording.USED
                self._remains[kind].add((twin.id, DETAILS))

    async def _spares_others(
        self, twin: Twin, dossier: Dossier, patient_id: str, is_editable: bool
    ) -> bool:
        """Returns whether a twin takes a newer version, or has no other patient's data to lose."""
        if is_editable and not (twin.retired or any(map(dossier.has_lost, FOLDERS))):
            return True
        patients = {*filter(is_patient, [twin.id])}
        for resource in dossier.resources():
            named = self._register.patients_of(resource)
            if resource.links and not named:  # a patient whom no import has brought
                return False
            patients |= named
        try:
            others = [await self._twin(patient) for patient in patients - {patient_id}]
        except LedgerError:
            return False
        return all(content.erased for other in others for content in other.contents)

    async def _has_patient(self, device: Twin, patient_id: str) -> bool:
        """Returns whether a Device surely has this patient.

        Two bundles may share a urn, so the twin that the import took for its patient decides.
        """
        for content in (
            record for record in records_named(device, f"reported/{DETAILS}") if not record.erased
        ):
            value = (
                await self._opener.open_one(content.reference, frozenset(), self._timeout_seconds)
            ).value
            if isinstance(value, dict) and value.get("patient", patient_id) != patient_id:
                return False
        return True

    async def _note(
        self, kind: wording.Kind, twin: Twin, name: str, erasures: list[Operation]
    ) -> None:
        """Notes a remainder. It must go first if there are erasures, and they are allowed."""
        is_obstacle = erasures and await self._may(erasures)
        (self._obstacles if is_obstacle else self._remains)[kind].add((twin.id, name))

    async def _may(self, erasures: list[Operation]) -> bool:
        try:
            await self._writer.sender.simulate(erasures, self._timeout_seconds)
        except LedgerError:
            return False
        return True

    def conclude(self, twin_id: str) -> None:
        """Raises for something that must go first, and warns of all else."""
        for kind, names in self._obstacles.items():
            detail, step = wording.sentences(kind, names)
            raise LedgerError(Code.BAD_REQUEST, detail, next_step=step)
        texts = [". ".join(wording.sentences(*remainder)) for remainder in self._remains.items()]
        if self._unread:
            texts.append(wording.unread_sentence({*self._unread}))
        warn(findings("STILL_STORED", texts, twin=twin_id))


def _erasures(twin: Twin, name: str) -> list[Operation]:
    paths = (record.path for record in records_named(twin, name) if not record.erased)
    return [operations.erase_content(twin.id, path) for path in paths]


def _times_of_other_numbers(corrections: Sequence[Correction], stored: set[bytes]) -> set[int]:
    """Returns the times of the changed samples that did not begin as one of the stored ones."""
    known = set(stored)
    times_us = set[int]()
    for change in (
        sample_change for correction in corrections for sample_change in correction.changes
    ):
        if sample_identity(change.time_us, change.old) in known:
            known.add(sample_identity(change.time_us, change.new))
        else:
            times_us.add(change.time_us)
    return times_us


def _names_of(patient: Dossier) -> set[str]:
    """Returns the names of a patient, also if only its Observations have come."""
    names = set[str]()
    for resource in patient.resources():
        if resource.subject:
            names |= {resource.subject.name, *resource.subject.aliases}
        elif resource.kind == PATIENT:
            names |= {resource.name, *resource.aliases}
    return names - {""}


def _source_of(twin_id: str) -> str:
    return twin_id.rsplit("-", 2)[0]


def _twins_named(register: Register, names: set[str]) -> set[str]:
    """Returns the twins that `names` lead to. They need not exist."""
    twin_ids = {register.twin_of(name) for name in names if name.startswith(PATIENT)}
    return twin_ids | {twin_id for name in names for twin_id in register.twins_with(name)}
