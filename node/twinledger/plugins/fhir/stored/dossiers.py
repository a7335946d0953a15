"""The resources that the twin of one Patient or Device has, with all their versions."""

from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Any, Final, NamedTuple

from twinledger.client.connection.session import Session
from twinledger.client.reading.holders import Holders
from twinledger.client.records.twins import Twin
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.plugins.fhir.documents.json_text import json_text, parsed
from twinledger.plugins.fhir.documents.resources import OBSERVATION, Resource, kind_of
from twinledger.plugins.fhir.documents.results import Measure
from twinledger.plugins.fhir.documents.sensitive import labels_of
from twinledger.plugins.fhir.stored.logs import Log, damaged, parts_of

PREFIX: Final = "fhir-"
"""The start of all ids."""
KEY_LABEL: Final = "FHIR-Key"
DETAILS: Final = "details"
"""The name of the Patient or Device itself: the folder of its log, and its summary."""
RESULTS: Final = "results"
"""The name above all of the Observations: their log, their series and the legend of each."""
FOLDERS: Final = (DETAILS, RESULTS)
SUBJECT: Final = f"{RESULTS}/subject"
"""The reference in the Observations, if they came before their Patient or Device."""
LABELS: Final = {"patient": "FHIR-Patient", "device": "FHIR-Device"}
"""The label of a twin, by the last word but one of its id."""
REASON: Final = "a newer version of the FHIR Observation"
"""Part of the stored format: it tells an import's corrections from those of people."""


class Version(NamedTuple):
    """One line of a log.

    Attributes:
        name: The name of the resource.
        revision: It counts that name's versions in all twins, from 1.
        resource: None if the Observation has moved to another twin.
        path: The file that has it; empty until it is stored.
        bundle_labels: The security labels of the bundles that the resource came in.
    """

    name: str
    revision: int
    resource: Resource | None
    path: str = ""
    bundle_labels: frozenset[str] = frozenset()

    def line(self) -> str:
        """Returns its JSON."""
        start = f'{{"name":{json_text(self.name)},"revision":{self.revision}'
        if self.resource is None:
            return f"{start}}}"
        if self.bundle_labels:
            start += f',"bundleLabels":{json_text(sorted(self.bundle_labels))}'
        url = json_text(self.resource.full_url)
        return f'{start},"fullUrl":{url},"resource":{self.resource.json}}}'

    @classmethod
    def of(cls, line: dict[str, Any], path: str) -> "Version":
        """Reads its JSON."""
        resource = Resource.of(line["resource"], line["fullUrl"]) if "resource" in line else None
        labels = frozenset(map(str, line.get("bundleLabels", ())))
        return cls(str(line["name"]), int(line["revision"]), resource, path, labels)

    @property
    def labels(self) -> set[str]:
        """The security labels of the resource and of its bundles."""
        return labels_of(self.resource) | self.bundle_labels if self.resource else set()


class Dossier:
    """The two logs of one twin, which need not exist yet.

    Attributes:
        twin_id: The twin's id.
        twin: The twin, if it exists.
        logs: Its logs, by folder.
        versions: The versions of each name, oldest first, with those that an import adds.
        unreadable: The folders that this identity may not read.
    """

    def __init__(self, twin_id: str, twin: Twin | None, folders: Iterable[str] = FOLDERS) -> None:
        self.twin_id: str = twin_id
        self.twin: Twin | None = twin
        self.logs: dict[str, Log] = {folder: Log(folder) for folder in folders}
        self.versions: defaultdict[str, list[Version]] = defaultdict(list)
        self.unreadable: list[str] = []

    async def read(self, session: Session, holders: Holders, timeout_seconds: float | None) -> None:
        """Reads the logs. Raises BAD_CONTENT, or why no holder answers."""
        for folder, log in self.logs.items():
            try:
                lines = await log.read(session, holders, self.twin, timeout_seconds)
                versions = (Version.of(parsed(line.decode()), path) for path, line in lines)
                for version in sorted(versions, key=lambda version: version.revision):
                    self.versions[version.name].append(version)
            except LedgerError as error:
                if error.code not in (Code.NOT_A_READER, Code.ACCESS_DENIED):
                    raise
                self.unreadable.append(folder)
            except ValueError, TypeError, LookupError, ArithmeticError, RecursionError:
                raise damaged(f"{folder} of {self.twin_id}") from None

    @property
    def is_erased(self) -> bool:
        """Whether a log is erased."""
        return any(map(self.has_lost, self.logs))

    def has_lost(self, folder: str) -> bool:
        """Returns whether the log of a folder is erased."""
        return any(content.erased for content in parts_of(self.twin, folder)[-1:])

    def present(self) -> Iterator[Resource]:
        """Yields the newest version of each resource that is still here."""
        newest = (versions[-1].resource for versions in self.versions.values() if versions)
        return filter(None, newest)

    def resources(self) -> Iterator[Resource]:
        """Yields every version of every resource."""
        return filter(
            None, (version.resource for versions in self.versions.values() for version in versions)
        )

    def versions_in(self, folder: str) -> list[Version]:
        """Returns all versions in the log of a folder."""
        names = [name for name in self.versions if folder_of(kind_of(name)) == folder]
        return [version for name in names for version in self.versions[name]]

    def subject_labels(self) -> set[str]:
        """Returns the security labels of the Patient or Device, which hold for its results too."""
        newest = {version.name: version for version in self.versions_in(DETAILS)}
        return {label for version in newest.values() for label in version.labels}

    def add(self, version: Version) -> None:
        """Adds a version to its log. An Observation that moves on at once is never stored here."""
        versions = self.versions[version.name]
        log = self.logs[folder_of(kind_of(version.name))]
        while version.resource is None and versions and not versions[-1].path:
            del log.added[versions.pop().line()]
        versions.append(version)
        log.added[version.line()] = None

    def stored_of(self, name: str) -> list[Version]:
        """Returns the versions of a name that have a resource."""
        return [version for version in self.versions.get(name, ()) if version.resource]

    def moved_here(self) -> list[str]:
        """Returns the names of the Observations of which other twins have had versions."""
        return [
            name
            for name, versions in self.versions.items()
            if versions[-1].resource and len(self.stored_of(name)) < versions[-1].revision
        ]

    def leftovers(
        self, names: Iterable[str], patients_of: Callable[[Resource], set[str]]
    ) -> list[Version]:
        """Returns the versions of the named Observations that hold another patient's data.

        Either the Observation has moved away, or its newest version no longer names that patient.
        """
        leftovers = list[Version]()
        for name in (name for name in names if kind_of(name) == OBSERVATION):
            versions = self.versions.get(name, [])
            newest = versions[-1].resource if versions else None
            named = patients_of(newest) | {self.twin_id} if newest else set()
            leftovers += (
                version
                for version in versions[:-1]
                if version.resource and (newest is None or patients_of(version.resource) - named)
            )
        return leftovers

    def destroy(self, leftovers: Collection[Version]) -> set[Measure]:
        """Discards the files that have the `leftovers`, and adds their other lines again.

        Returns the tests of which no version is left.
        """
        leftovers = {*leftovers}
        log = self.logs[RESULTS]
        log.discard(paths := {leftover.path for leftover in leftovers})
        staying = [
            version
            for versions in self.versions.values()
            for version in versions
            if version not in leftovers
        ]
        log.added |= dict.fromkeys(version.line() for version in staying if version.path in paths)
        return measures_of(leftovers) - measures_of(staying)


def measures_of(versions: Iterable[Version]) -> set[Measure]:
    """Returns the tests of which `versions` have samples."""
    results = (
        result for version in versions if version.resource for result in version.resource.results
    )
    return {result.measure for result in results if result.measure}


def label_of(twin_id: str) -> str:
    """Returns the label of a Patient's or a Device's twin."""
    return LABELS[twin_id.rsplit("-", 2)[1]]


def is_patient(twin_id: str) -> bool:
    """Returns whether a twin is of a Patient, and not of a Device."""
    return label_of(twin_id) == LABELS["patient"]


def folder_of(kind: str) -> str:
    """Returns the log for a type of resource."""
    return RESULTS if kind == OBSERVATION else DETAILS
