"""Stops an erasure, a removal of readers or a retention that would miss stored FHIR resources."""

from collections.abc import Iterator
from contextlib import aclosing
from typing import Final

from twinledger.client.connection.session import Session
from twinledger.client.connection.warning import warn
from twinledger.client.content.fhir.dossiers import DETAILS, FOLDERS, PREFIX, RESULTS, Dossier
from twinledger.client.content.fhir.logs import parts_of
from twinledger.client.content.opening import Opener
from twinledger.client.content.selecting import records_named
from twinledger.client.content.series import series_named
from twinledger.client.reading import twin_requests
from twinledger.client.reading.twin_lists import for_each
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.twins import Twin
from twinledger.inputs.findings import findings
from twinledger.ledger.catalogue.steps import Step
from twinledger.ledger.errors import Code, LedgerError
from twinledger.twins.content.records import Content
from twinledger.twins.content.rights import holders_of

_LISTED_MAX: Final = 8


async def check_erasure(
    session: Session, reads: Reads, opener: Opener, twin: Twin, name: str, seconds: float | None
) -> None:
    """Raises BAD_REQUEST if files or Devices would keep what is to be erased."""
    for folder, copy in _copies(twin, name):
        detail = f"{copy.path} has the same data as {name}, and would stay"
        step = f"Erase all {folder}: {_erasure(twin.id, folder)}."
        raise LedgerError(Code.BAD_REQUEST, detail, next_step=step)
    source, is_patient, _ = twin.id.rpartition("-patient-")
    if source.startswith(PREFIX) and is_patient and name in ("", DETAILS):
        search = _DeviceSearch(session, reads, opener, seconds)
        await search.run(twin, f"{source}-device-")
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

    is_imported = twin.id.startswith(PREFIX) and bool(parts_of(twin, folder))
    return is_imported and not paths(name).isdisjoint(paths(folder))


def _copies(twin: Twin, name: str) -> Iterator[tuple[str, Content]]:
    """Yields what a name does not reach, although it has the same data as something reached."""
    reached = {each.path for each in records_named(twin, name)}
    for folder in (each for each in FOLDERS if _reaches(twin, name, each)):
        copies = records_named(twin, DETAILS) if folder == DETAILS else parts_of(twin, folder)
        yield from ((folder, it) for it in copies if not (it.erased or it.path in reached))


class _DeviceSearch:
    """Finds the Devices that name a patient. The ledger shows no such link, so it reads them."""

    def __init__(
        self, session: Session, reads: Reads, opener: Opener, seconds: float | None
    ) -> None:
        self._session, self._reads, self._opener, self._seconds = session, reads, opener, seconds
        self._present: list[str] = []
        self._earlier: list[str] = []
        self._unread: list[str] = []
        self._is_linked = False

    async def run(self, patient: Twin, prefix: str) -> None:
        """Searches the twins with a prefix. No failure to read may hold up an erasure."""
        request = twin_requests.listing(prefix, "", "", only_active=False, after="")
        try:
            async with aclosing(self._reads.summaries(request)) as summaries:
                device_ids = [each.id async for each in summaries]
            own = Dossier(patient.id, patient, FOLDERS if device_ids else [DETAILS])
            await own.read(self._session, self._opener.holders, self._seconds)
            self._is_linked = any("link" in each.content for each in own.present())
            self._unread += [patient.id] * bool(device_ids and own.unreadable)
            names = _names_of(own)
            await for_each(device_ids, lambda it: self._check(it, patient.id, names))
        except LedgerError as error:
            self._unread.append(f"{prefix}... ({error.code.name})")

    async def _check(self, device_id: str, patient_id: str, names: set[str]) -> None:
        twin = await self._reads.complete_twin(device_id, self._seconds)
        dossier = Dossier(device_id, twin, [DETAILS])
        await dossier.read(self._session, self._opener.holders, self._seconds)
        self._unread += [device_id] * bool(dossier.unreadable or twin.partial)
        resources = (it.resource for each in dossier.versions.values() for it in each)
        subjects = (each and each.subject for each in resources)
        matches = [bool(it and names & {it.name, *it.aliases}) for it in subjects]
        if any(matches):
            is_present = matches[-1] and await self._patient_of(twin) in (patient_id, None)
            (self._present if is_present else self._earlier).append(device_id)

    async def _patient_of(self, device: Twin) -> object:
        """Returns the twin that the import took for its patient: two bundles may share a urn."""
        for each in (it for it in records_named(device, f"reported/{DETAILS}") if not it.erased):
            opened = await self._opener.open_one(each.reference, frozenset(), self._seconds)
            return opened.value.get("patient") if isinstance(opened.value, dict) else None
        return None

    def conclude(self, patient_id: str) -> None:
        """Raises for a Device that has this patient now, and warns of the others."""
        if self._present:
            detail = f"the Device {_listed(self._present)} names this patient, and would stay"
            step = (
                f"First erase it with {_erasure(min(self._present), DETAILS)}, or import a"
                " newer version of it without this patient."
            )
            raise LedgerError(Code.BAD_REQUEST, detail, next_step=step)
        texts = [
            f"an earlier version of the Device {each} may name this patient. To destroy all its"
            f" versions: {_erasure(each, DETAILS)}."
            for each in sorted(self._earlier)
        ]
        if self._is_linked:
            texts.append(
                "this Patient has a link to another record of the same person, as after a merge."
                " If that was imported, it has a twin of its own: erase that too."
            )
        if self._unread:
            texts.append(
                f"Devices may name this patient, since {_listed(self._unread)} could not be read."
                " Have a reader look for this twin's id in their details."
            )
        warn(findings("STILL_STORED", texts, twin=patient_id))


def _names_of(patient: Dossier) -> set[str]:
    """Returns the names of a patient, also if only its Observations have come."""
    names = set[str]()
    for it in (version.resource for each in patient.versions.values() for version in each):
        if it and it.subject:
            names |= {it.subject.name, *it.subject.aliases}
        elif it:
            names |= {it.name, *it.aliases}
    return names - {""}


def _erasure(twin_id: str, name: str) -> str:
    return Step.ERASE_CONTENT.inline(twin=twin_id, content_name=name)


def _listed(twin_ids: list[str]) -> str:
    more = len(twin_ids) - _LISTED_MAX
    return ", ".join(sorted(twin_ids)[:_LISTED_MAX]) + (f" and {more:,} more" if more > 0 else "")
