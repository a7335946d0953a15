"""Stops an erasure, a removal of readers or a retention that would miss stored FHIR resources."""

import re
from collections import defaultdict
from collections.abc import Collection, Iterator, Sequence
from typing import Final

from twinledger.client import operations
from twinledger.client.connection.warning import warn
from twinledger.client.content.fhir.dossiers import DETAILS, FOLDERS, PREFIX, RESULTS, Dossier
from twinledger.client.content.fhir.logs import parts_of
from twinledger.client.content.fhir.register import MENTION, Register
from twinledger.client.content.opening import Opener
from twinledger.client.content.selecting import records_named
from twinledger.client.content.series import series_named
from twinledger.client.plans.writer import Writer
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.twins import Twin
from twinledger.exchange.fhir.resources import OBSERVATION, PATIENT
from twinledger.inputs.findings import findings
from twinledger.ledger.catalogue.steps import Step
from twinledger.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.twins.content.records import Content
from twinledger.twins.content.rights import holders_of

_TWIN_ID: Final = re.compile(rf"{PREFIX}([^:]+)(?::([a-z0-9]+))?-(patient|device)-[0-9a-f]{{20}}")
_SEARCHED: Final = {"": FOLDERS, DETAILS: FOLDERS, RESULTS: (RESULTS,)}
"""By the name that is erased of a patient, the folders of other twins that may have more of it."""
_LINKED: Final = "a link, as after a merge, says that {} is of the same person. Erase it too: {}."
_OBSERVED: Final = (
    "Observations of {} name this patient, and stay. They go only with all results of their twin:"
    " {}."
)
_NAMED: Final = (
    "an extension or a note of {} names this patient, and stays. It goes only with all details of"
    " that twin: {}."
)
_USED: Final = (
    "a version of the Device {} may name this patient, and stays. Whoever may erase it can destroy"
    " all its versions: {}."
)
_LISTED_MAX: Final = 8


async def check_erasure(
    writer: Writer, reads: Reads, opener: Opener, twin: Twin, name: str, seconds: float | None
) -> None:
    """Raises BAD_REQUEST if files or Devices would keep what is to be erased."""
    for folder, copy in _copies(twin, name):
        detail = f"{copy.path} has the same data as {name}, and would stay"
        step = f"Erase all {folder}: {_erasure(twin.id, folder)}."
        raise LedgerError(Code.BAD_REQUEST, detail, next_step=step)
    parts = _TWIN_ID.fullmatch(twin.id)
    is_reached = name in _SEARCHED and any(_reaches(twin, name, each) for each in FOLDERS)
    if parts and parts[3] == "patient" and is_reached:
        search = _MentionSearch(writer, reads, opener, seconds)
        folders = _SEARCHED[name] if parts_of(twin, DETAILS) else FOLDERS
        await search.run(twin, Register(parts[1], parts[2] or ""), folders)
        search.conclude(twin.id)


def check_unsharing(twin: Twin, name: str, readers: frozenset[str]) -> None:
    """Raises BAD_REQUEST if a removed reader would go on reading the same in a file."""
    for folder, copy in _copies(twin, name):
        named = (it for it in readers if it.startswith(("member:", "identity:")))
        covering = readers | {f"member:{it}" for it in holders_of(named)}
        if staying := sorted(covering.intersection(copy.readers)):
            detail = f"{copy.path} has the same data as {name}, and would stay for {staying[0]}"
            step = Step.UNSHARE_CONTENT.inline(twin=twin.id, content_name=folder, subject=staying)
            raise LedgerError(Code.BAD_REQUEST, detail, next_step=f"Unshare all {folder}: {step}.")


def check_retention(twin: Twin, name: str, keep_days: int | None) -> None:
    """Raises BAD_REQUEST if samples would expire, and their Observations would not."""
    if keep_days and _reaches(twin, name, RESULTS):
        raise retention_error("--keep", "Leave it out")


def retention_error(retention: str, remedy: str) -> LedgerError:
    """Returns the error for a retention, since files do not expire."""
    detail = f"{retention} would destroy only the samples, and not the stored FHIR resources"
    step = f"{remedy}, and erase each twin when its time is up."
    return LedgerError(Code.BAD_REQUEST, detail, next_step=step)


def _reaches(twin: Twin, name: str, folder: str) -> bool:
    """Returns whether a name stands for anything that an import has put below a folder."""

    def paths(top: str) -> set[str]:
        series = {each.name for each in series_named(twin, top)}
        return series | {each.path for each in records_named(twin, top) if not each.erased}

    is_imported = bool(_TWIN_ID.fullmatch(twin.id) and parts_of(twin, folder))
    return is_imported and not paths(name).isdisjoint(paths(folder))


def _copies(twin: Twin, name: str) -> Iterator[tuple[str, Content]]:
    """Yields what a name does not reach, although it has the same data as something reached."""
    reached = {each.path for each in records_named(twin, name)}
    for folder in (each for each in FOLDERS if _reaches(twin, name, each)):
        copies = records_named(twin, DETAILS) if folder == DETAILS else parts_of(twin, folder)
        yield from ((folder, it) for it in copies if not (it.erased or it.path in reached))


class _MentionSearch:
    """Finds the other twins that name a patient. The ledger shows no such link; the index does."""

    def __init__(self, writer: Writer, reads: Reads, opener: Opener, seconds: float | None) -> None:
        self._writer, self._reads, self._opener, self._seconds = writer, reads, opener, seconds
        self._devices: set[str] = set()
        self._mentions = defaultdict[tuple[str, str], set[str]](set)
        self._unread: list[str] = []

    async def run(self, patient: Twin, register: Register, folders: Sequence[str]) -> None:
        """Searches some folders of the other twins. No failure to read may stop an erasure."""
        session, reads = self._writer.session, self._reads
        try:
            own = await self._dossier(patient, FOLDERS)
            if not (names := _names_of(own)):
                return
            await register.read(session, reads, self._opener, self._seconds)
            if register.is_new or patient.id not in _twins_named(register, names):
                self._unread.append(f"the key that made {patient.id}")
                return
            links = {it for each in own.resources() if each.kind == PATIENT for it in each.links}
            linked = _twins_named(register, links) if DETAILS in folders else set()
            others = {it for each in names for it in register.twins_with(MENTION + each)}
            for twin_id in sorted((linked | others) - {patient.id}):
                with suppress_codes(Code.TWIN_NOT_FOUND):
                    twin = await reads.complete_twin(twin_id, self._seconds)
                    if twin_id in linked and not all(each.erased for each in twin.contents):
                        self._mentions[_LINKED, ""].add(twin_id)
                    else:
                        await self._check(twin, folders, patient.id, names)
        except LedgerError as error:
            self._unread.append(error.summary)

    async def _dossier(self, twin: Twin, folders: Sequence[str]) -> Dossier:
        dossier = Dossier(twin.id, twin, folders)
        await dossier.read(self._writer.session, self._opener.holders, self._seconds)
        self._unread += [twin.id] * bool(dossier.unreadable or twin.partial)
        return dossier

    async def _check(
        self, twin: Twin, folders: Sequence[str], patient_id: str, names: set[str]
    ) -> None:
        dossier = await self._dossier(twin, folders)
        for each in (it for it in dossier.resources() if not names.isdisjoint(it.mentions)):
            if each.kind == OBSERVATION:
                self._mentions[_OBSERVED, RESULTS].add(twin.id)
            elif names.isdisjoint(each.links):
                self._mentions[_NAMED, DETAILS].add(twin.id)
            elif each.kind == PATIENT:
                self._mentions[_LINKED, ""].add(twin.id)
            elif each in dossier.present() and await self._must_go_first(twin, patient_id):
                self._devices.add(twin.id)
            else:
                self._mentions[_USED, DETAILS].add(twin.id)

    async def _must_go_first(self, device: Twin, patient_id: str) -> bool:
        """Returns whether a Device surely has this patient, and this identity can erase it.

        Two bundles may share a urn, so the twin that the import took for its patient decides.
        """
        contents = [each for each in records_named(device, DETAILS) if not each.erased]
        for each in (it for it in contents if it.path == f"reported/{DETAILS}"):
            value = (await self._opener.open_one(each.reference, frozenset(), self._seconds)).value
            if isinstance(value, dict) and value.get("patient", patient_id) != patient_id:
                return False
        erasures = [operations.erase_content(device.id, each.path) for each in contents]
        try:
            await self._writer.sender.simulate(erasures, self._seconds)
        except LedgerError:
            return False
        return True

    def conclude(self, patient_id: str) -> None:
        """Raises for a Device that must go first, and warns of all else."""
        if self._devices:
            detail = f"the Device {_listed(self._devices)} names this patient, and would stay"
            step = (
                f"First erase it with {_erasure(min(self._devices), DETAILS)}, or import a"
                " newer version of it without this patient."
            )
            raise LedgerError(Code.BAD_REQUEST, detail, next_step=step)
        texts = [
            text.format(_listed(twin_ids), _erasure(min(twin_ids), folder or "--all"))
            for (text, folder), twin_ids in self._mentions.items()
        ]
        if self._unread:
            texts.append(
                f"other twins may name this patient, since this could not be read: "
                f"{_listed(self._unread)}. Have a reader search an export for the patient's id."
            )
        warn(findings("STILL_STORED", texts, twin=patient_id))


def _names_of(patient: Dossier) -> set[str]:
    """Returns the names of a patient, also if only its Observations have come."""
    names = set[str]()
    for each in patient.resources():
        if each.subject:
            names |= {each.subject.name, *each.subject.aliases}
        elif each.kind == PATIENT:
            names |= {each.name, *each.aliases}
    return names - {""}


def _twins_named(register: Register, names: set[str]) -> set[str]:
    """Returns the twins that some names of Patients lead to. They need not exist."""
    twin_ids = {register.twin_of(each) for each in names if each.startswith(PATIENT)}
    return twin_ids | {it for each in names for it in register.twins_with(each)}


def _erasure(twin_id: str, name: str) -> str:
    return Step.ERASE_CONTENT.inline(twin=twin_id, content_name=name)


def _listed(twin_ids: Collection[str]) -> str:
    more = len(twin_ids) - _LISTED_MAX
    return ", ".join(sorted(twin_ids)[:_LISTED_MAX]) + (f" and {more:,} more" if more > 0 else "")
