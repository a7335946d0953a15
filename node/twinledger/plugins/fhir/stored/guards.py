"""Stops an erasure, a removal of readers or a retention that would miss stored FHIR resources.

It also stops a new reader from getting what an import would have kept back.
"""

from collections.abc import Collection, Iterator
from typing import Final

from twinledger.client.content.guards import ContentChange, Sharing
from twinledger.client.content.selecting import records_named
from twinledger.client.content.series import TOP, series_named
from twinledger.client.records.twins import Twin
from twinledger.core.inputs.findings import findings
from twinledger.core.ledger.catalogue.steps import Step
from twinledger.core.ledger.content.reference import is_file
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.twins.content.records import Content
from twinledger.core.twins.content.rights import holders_of
from twinledger.core.twins.operations.share_exposure import FHIR_TWIN_ID
from twinledger.plugins.fhir.documents.sensitive import without_narratives
from twinledger.plugins.fhir.stored.dossiers import DETAILS, FOLDERS, RESULTS, Dossier
from twinledger.plugins.fhir.stored.logs import parts_of
from twinledger.plugins.fhir.stored.register import Register
from twinledger.plugins.fhir.stored.remains import Search
from twinledger.plugins.fhir.stored.wording import erasure_step
from twinledger.system.warning import warn

_SERIES_ALONE: Final = (
    "this twin's own Observations stay in its files, and can fill the series again"
    " (docs/fhir.md#a-moved-number)."
)


async def check_erasure(change: ContentChange) -> None:
    """Raises BAD_REQUEST if files or other twins would keep what is to be erased."""
    twin, name = change.twin, change.name
    parts = FHIR_TWIN_ID.fullmatch(twin.id)
    if not (parts and (folders := [folder for folder in FOLDERS if _reaches(twin, name, folder)])):
        return
    register = Register(parts[1], parts[2] or "")
    search = Search(change.writer, change.reads, change.opener, register, change.timeout_seconds)
    if name.startswith(TOP) and await search.keeps_moved_number(twin, name.removeprefix(TOP)):
        warn(findings("STILL_STORED", [_SERIES_ALONE], twin=twin.id))
        return
    if first_copy := next(_copies(twin, name), None):
        folder, copy = first_copy
        detail = f"{copy.path} has the same data as {name}, and would stay"
        step = f"Erase all {folder}: {erasure_step(twin.id, folder)}."
        raise LedgerError(Code.BAD_REQUEST, detail, next_step=step)
    await search.run(twin, folders)
    search.conclude(twin.id)


async def check_sharing(change: ContentChange, sharing: Sharing) -> None:
    """Raises BAD_REQUEST if a further member would get labelled resources or narratives unasked.

    Labels also keep back the values that an import derives, such as the names of the tests. A
    series needs no check, since its new readers get no stored sample.
    """
    twin, name = change.twin, change.name
    if sharing.keep_days and _reaches(twin, name, RESULTS):  # its Observations would not expire
        raise retention_error("--keep", "Leave it out")
    for folder in FOLDERS:
        contents = _newly_held(twin, name, folder, sharing.readers)
        if not contents:
            continue
        dossier = Dossier(twin.id, twin, dict.fromkeys([DETAILS, folder]))
        await dossier.read(change.session, change.opener.holders, change.timeout_seconds)
        if dossier.unreadable:
            detail = f"this identity cannot read {dossier.unreadable[0]} of {twin.id}"
            step = "Share it as a reader of those, who can see their security labels."
            raise LedgerError(Code.BAD_REQUEST, detail, next_step=step)
        labels = dossier.subject_labels()
        labels.update(*(version.labels for version in dossier.versions_in(folder)))
        shares_files = any(is_file(content.path) for content in contents)
        has_narratives = (
            shares_files and not sharing.share_narratives and _has_narratives(dossier, folder)
        )
        if (withheld := sorted(labels.difference(sharing.share_labels))) or has_narratives:
            raise _sharing_error(f"{folder} of {twin.id}", withheld, has_narratives)


def _newly_held(twin: Twin, name: str, folder: str, readers: Collection[str]) -> list[Content]:
    """Returns an import's values and files below a name that readers bring to a further member."""
    if not _reaches(twin, name, folder):
        return []
    imported = {content.path for content in records_named(twin, folder) if not content.erased}
    return [
        content
        for content in records_named(twin, name)
        if content.path in imported and holders_of(readers).difference(content.present_holders)
    ]


def _has_narratives(dossier: Dossier, folder: str) -> bool:
    resources = [version.resource for version in dossier.versions_in(folder) if version.resource]
    return any(without_narratives(resource) is not resource for resource in resources)


def _sharing_error(subject: str, labels: list[str], has_narratives: bool) -> LedgerError:
    parts = [f"the security label {label}" for label in labels]
    options = [f"--share-label {label}" for label in labels]
    if has_narratives:
        parts.append("narratives, which can hold a name")
        options.append("--share-narratives")
    step = (
        f"To give them to another member, add {' '.join(options)} (in Python: share_labels,"
        " share_narratives)."
    )
    return LedgerError(
        Code.BAD_REQUEST, f"the {subject} have {' and '.join(parts)}", next_step=step
    )


def check_unsharing(twin: Twin, name: str, readers: frozenset[str]) -> None:
    """Raises BAD_REQUEST if a removed reader would go on reading the same in a file."""
    for folder, copy in _copies(twin, name):
        named = (reader for reader in readers if reader.startswith(("member:", "identity:")))
        covering = readers | {f"member:{holder}" for holder in holders_of(named)}
        if staying := sorted(covering.intersection(copy.readers)):
            detail = f"{copy.path} has the same data as {name}, and would stay for {staying[0]}"
            step = Step.UNSHARE_CONTENT.inline(twin=twin.id, content_name=folder, subject=staying)
            raise LedgerError(Code.BAD_REQUEST, detail, next_step=f"Unshare all {folder}: {step}.")


def retention_error(retention: str, remedy: str) -> LedgerError:
    """Returns the error for a retention, since files do not expire."""
    detail = f"{retention} would destroy only the samples, and not the stored FHIR resources"
    step = f"{remedy}, and erase each twin when its time is up."
    return LedgerError(Code.BAD_REQUEST, detail, next_step=step)


def _reaches(twin: Twin, name: str, folder: str) -> bool:
    """Returns whether a name stands for anything that an import has put below a folder."""

    def paths(path_root: str) -> set[str]:
        series = {private_series.name for private_series in series_named(twin, path_root)}
        return series | {
            record.path for record in records_named(twin, path_root) if not record.erased
        }

    is_imported = bool(FHIR_TWIN_ID.fullmatch(twin.id) and parts_of(twin, folder))
    return is_imported and not paths(name).isdisjoint(paths(folder))


def _copies(twin: Twin, name: str) -> Iterator[tuple[str, Content]]:
    """Yields what a name does not reach, although it has the same data as something reached."""
    reached = {record.path for record in records_named(twin, name)}
    for folder in (folder for folder in FOLDERS if _reaches(twin, name, folder)):
        copies = records_named(twin, DETAILS) if folder == DETAILS else parts_of(twin, folder)
        yield from ((folder, copy) for copy in copies if not (copy.erased or copy.path in reached))
