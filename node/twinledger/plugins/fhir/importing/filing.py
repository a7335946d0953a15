"""Decides which twin each resource belongs to, and whether it is new there. It reads nothing."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from functools import cache
from typing import Final, NamedTuple

from twinledger.bulk.importing.comparison import Comparison
from twinledger.bulk.importing.plan import OnConflict
from twinledger.bulk.records import Fate, Item
from twinledger.client.content.series import TOP
from twinledger.core.inputs.findings import Finding
from twinledger.core.twins.records import SAMPLE_LEAD_US_MAX
from twinledger.plugins.fhir.documents.reading import Entry
from twinledger.plugins.fhir.documents.resources import OBSERVATION, Resource, Subject
from twinledger.plugins.fhir.documents.results import is_void
from twinledger.plugins.fhir.documents.sensitive import labels_of
from twinledger.plugins.fhir.documents.versions import Relation, differ_only_in_mentions, relation
from twinledger.plugins.fhir.importing.withholding import Withholding, label_refusal
from twinledger.plugins.fhir.stored.dossiers import (
    RESULTS,
    Dossier,
    Version,
    folder_of,
    measures_of,
)
from twinledger.plugins.fhir.stored.logs import parts_of
from twinledger.plugins.fhir.stored.register import MENTION, Register
from twinledger.plugins.fhir.stored.wording import MOVED, sentences

_NO_SUBJECT: Final = "the Observation's subject is no Patient or Device"
_UNKNOWN: Final = "the subject's urn or identifier is of no known Patient or Device; import it too"
_AMBIGUOUS: Final = "the subject's urn or identifier is of several Patients or Devices"
_MIXED: Final = "the subject's reference and its identifier are of different Patients or Devices"
_ERASED: Final = (
    "the details or results of the twin, or of one to which this result has moved, were erased, and"
    " an import does not bring them back"
)
_NAMES_ERASED: Final = "the resource names a patient who was erased; take that reference out"
_SERIES_ERASED: Final = "the series of this test was erased, and an import does not bring it back"
_UNREADABLE: Final = "this identity may not read all that the twin has, so it cannot compare"
_CLOSED: Final = "the twin is retired, or another member owns it"
_OF_DOUBTFUL: Final = "its subject is refused or in conflict, and may be somebody else"
_OTHER_READERS: Final = (
    "--for names other readers than the twin's {} have; name those, or first change them with"
    " twin share or twin unshare"
)
_FUTURE: Final = "the time is in the future"
_CONFLICTS: Final = (Relation.UNORDERED, Relation.DOUBTFUL)


class LocatedEntry(NamedTuple):
    """A resource with its twin.

    Attributes:
        entry: The resource in its file.
        name: Its name among all of its source.
        twin_id: Its twin; empty if there is a `fault`.
        fault: Why it has none.
        others: The other twins on which it depends: those that had it, or a Device's patient.
    """

    entry: Entry
    name: str
    twin_id: str
    fault: str = ""
    others: tuple[str, ...] = ()


def locate(entries: Sequence[Entry], register: Register) -> list[LocatedEntry]:
    """Returns the Patients and Devices, and then the Observations, each in the files' order."""
    twin_of = cache(register.twin_of)
    aliases = defaultdict[object, set[str]](set)
    subjects = [entry for entry in entries if entry.resource.kind != OBSERVATION]
    for subject in subjects:
        for key in (*subject.resource.aliases, (subject.position, subject.resource.full_url)):
            aliases[key].add(twin_of(subject.resource.name))

    def twins_of(entry: Entry) -> tuple[str, ...]:
        """A urn of the same bundle counts first, then the import, and then earlier imports."""
        name, others, *_ = entry.resource.subject or Subject()
        known = {
            twin_id
            for other in others
            for twin_id in aliases.get((entry.position, other))
            or aliases.get(other)
            or register.twins_with(other)
        }
        return tuple(sorted(known or ([twin_of(name)] if name else [])))

    def located_observation(entry: Entry) -> LocatedEntry:
        located = _located(entry, twins_of(entry), register)
        names = (entry.resource.subject or Subject()).identifiers
        known = {
            twin_id
            for name in names
            for twin_id in (*aliases.get(name, ()), *register.twins_with(name))
        }
        is_mixed = bool(known) and located.twin_id not in known
        return LocatedEntry(entry, located.name, "", _MIXED) if is_mixed else located

    located = [
        LocatedEntry(
            subject, subject.resource.name, twin_of(subject.resource.name), "", twins_of(subject)
        )
        for subject in subjects
    ]
    observations = (entry for entry in entries if entry.resource.kind == OBSERVATION)
    return [*located, *map(located_observation, observations)]


def _located(entry: Entry, twin_ids: tuple[str, ...], register: Register) -> LocatedEntry:
    name = entry.resource.name
    subject = entry.resource.subject
    if subject is None and is_void(entry.resource.content):  # it may have lost its subject
        twin_ids = register.twins_with(name)
    if len(twin_ids) != 1:
        fault = _NO_SUBJECT if subject is None else _AMBIGUOUS if twin_ids else _UNKNOWN
        return LocatedEntry(entry, name, "", fault)
    if "#" in name:  # without an id, equal results of two patients are two results
        name += f"#{twin_ids[0]}"
    return LocatedEntry(entry, name, twin_ids[0], "", register.twins_with(name))


class Filing:
    """Adds the new versions to their dossiers.

    Attributes:
        filed: By twin and name, the entry of each resource that the import has or takes away there.
        patients: The twin of each Device's patient.
        obstacle: Returns why a folder of a twin takes nothing from this import, if so.
    """

    def __init__(
        self,
        comparison: Comparison,
        register: Register,
        dossiers: Mapping[str, Dossier],
        readers: tuple[str, ...],
        located: Iterable[LocatedEntry],
        withholding: Withholding,
    ) -> None:
        self._comparison = comparison
        self._register = register
        self._dossiers = dossiers
        self._readers, self._withholding = readers, withholding
        self._subject_labels = cache(self._stored_subject_labels)
        self._last = {location.name: location for location in located if not location.fault}
        self._doubtful: set[str] = set()
        self.obstacle: Callable[[str, str], str] = cache(self._obstacle_of)
        self._bases = cache(self._bases_of)
        self._erased_series = cache(self._erased_series_of)
        self.filed: defaultdict[str, dict[str, Entry]] = defaultdict(dict)
        self.patients: dict[str, str] = {}

    def add(self, located: LocatedEntry) -> None:
        """Files one resource, and counts its fate."""
        entry, accounts = located.entry, self._comparison.accounts
        if cause := located.fault or self._withheld(located) or self._fault(located):
            fate = self._refuse(located, cause)
        else:
            fate = self._file(located)
        if fate in (Fate.REFUSED, Fate.CONFLICTS):
            accounts.add(Item.ENTRIES, fate)
        else:
            listed = {Fate.MERGED: "repeated resources", Fate.LEFT_OUT: "older versions"}
            accounts.add(Item.ENTRIES, fate, 1, listed.get(fate, ""), entry.position)

    def _refuse(self, located: LocatedEntry, cause: str) -> Fate:
        self._comparison.refuse(located.entry.exact_position, cause, located.twin_id)
        return Fate.REFUSED

    def _fault(self, located: LocatedEntry) -> str:
        """Returns why a resource cannot even be compared, if so."""
        dossier = self._dossiers[located.twin_id]
        resource = located.entry.resource
        others = [self._dossiers[twin_id] for twin_id in self._register.twins_with(located.name)]
        if resource.kind != OBSERVATION:
            others = []
        if any(
            candidate.unreadable or (candidate.twin and candidate.twin.partial)
            for candidate in (dossier, *others)
        ):
            return _UNREADABLE
        if self._is_erased(located, others):
            return _ERASED
        if resource.kind == OBSERVATION and located.twin_id in self._doubtful:
            return _OF_DOUBTFUL
        if (base := resource.twin_base) and self._bases(located.twin_id) - {base}:
            self._doubtful |= {located.twin_id} if resource.kind != OBSERVATION else set()
            return Relation.ANOTHER.value
        latest_us = self._comparison.compared_at_us + SAMPLE_LEAD_US_MAX
        return _FUTURE if any(result.time_us > latest_us for result in resource.results) else ""

    def _withheld(self, located: LocatedEntry) -> str:
        """Returns why others may not get a resource. A subject's labels hold for its results."""
        entry = located.entry
        of_subject = self._subject_labels(located.twin_id)
        labels = self._withholding.labels(labels_of(entry.resource) | entry.labels)
        if entry.resource.kind == OBSERVATION:
            labels |= of_subject
        else:
            of_subject.update(labels)
        if labels:
            return label_refusal(sorted(labels))
        return self._withholding.narrative_refusal(entry.resource)

    def _stored_subject_labels(self, twin_id: str) -> set[str]:
        return self._withholding.labels(self._dossiers[twin_id].subject_labels())

    def _is_erased(self, located: LocatedEntry, others: Iterable[Dossier]) -> bool:
        """Returns whether a resource is an erased patient's, and no other twin has to lose it."""
        dossier = self._dossiers[located.twin_id]
        name = located.name
        if located.entry.resource.kind != OBSERVATION:
            return any(
                self._dossiers[twin_id].is_erased for twin_id in (located.twin_id, *located.others)
            )
        if any(other.stored_of(name) for other in others if other is not dossier):
            return False
        # If it has left and is nowhere, nothing can tell that this version is outdated.
        return dossier.is_erased or (_has_left(dossier, name) and not dossier.stored_of(name))

    def _file(self, located: LocatedEntry) -> Fate:
        entry, name, twin_id = located[:3]
        twin_ids = [*dict.fromkeys([twin_id, *self._register.twins_with(name)])]
        history = sorted(
            (
                (stored, holder_id)
                for holder_id in twin_ids
                for stored in self._dossiers[holder_id].versions.get(name, ())
            ),
            key=lambda pair: pair[0].revision,
        )
        known = [(twin_id, version.resource) for version, twin_id in history if version.resource]
        outcome = self._relation(located, known) if known else Relation.NEWER
        if fate := self._unwanted(located, outcome):
            return fate
        # After an interruption, an Observation that moves may be in both twins or in neither.
        former = [other_id for other_id in twin_ids[1:] if self._has(other_id, name)]
        is_new = outcome is not Relation.SAME or not self._has(twin_id, name)
        is_erased = self._dossiers[twin_id].is_erased
        is_closed = any(self.obstacle(former_id, RESULTS) == _CLOSED for former_id in former)
        cause = _CLOSED if is_closed else ""
        if not is_closed and is_new and not is_erased:
            cause = self._hindrance(located)
        if cause:
            return self._refuse(located, cause)
        is_repeated = name in self.filed.get(twin_id, ())
        revision = history[-1][0].revision if history else 0
        for former_id in former:
            self._dossiers[former_id].add(Version(name, revision + is_new, None))
        for filed_id in twin_ids[is_erased:]:
            self.filed[filed_id][name] = entry
        if is_erased:
            self._warn_of_numbers(name, twin_ids[1:])
            return Fate.CORRECTIONS
        if not is_new:
            return Fate.MERGED if is_repeated else Fate.PRESENT
        version = Version(name, revision + 1, entry.resource, bundle_labels=entry.labels)
        self._dossiers[twin_id].add(version)
        self._bases(twin_id).update(filter(None, [entry.resource.twin_base]))
        self._register.note(twin_id, _names_to_index(name, entry.resource))
        if entry.resource.kind != OBSERVATION and len(located.others) == 1:
            self.patients[twin_id] = located.others[0]
        return Fate.CORRECTIONS if known else Fate.NEW

    def _warn_of_numbers(self, name: str, twin_ids: Iterable[str]) -> None:
        """No erasure is to come that would ask for the numbers of an erased patient's result."""
        names = {
            (twin_id, TOP + self._register.series_of(twin_id, measure))
            for twin_id in twin_ids
            for measure in measures_of(self._dossiers[twin_id].stored_of(name))
        }
        if names:
            text = "a result moves to an erased patient, and is not stored, but {}. {}"
            finding = Finding(
                "STILL_STORED", text.format(*sentences(MOVED, names)), twin=min(names)[0]
            )
            if finding not in self._comparison.warnings:
                self._comparison.warnings.append(finding)

    def _relation(self, located: LocatedEntry, known: Sequence[tuple[str, Resource]]) -> Relation:
        """Compares a resource with its known versions, each of which comes after its twin."""
        versions = [version for _, version in known]
        last = self._last[located.name]

        def relation_to_known(candidate: LocatedEntry) -> Relation:
            is_back = _has_left(self._dossiers[candidate.twin_id], candidate.name)
            latest_twin_id, latest = known[-1]
            has_moved = latest_twin_id != candidate.twin_id
            incoming = candidate.entry.resource
            if not has_moved and self._withholding.is_stored_alike(incoming, latest):
                return Relation.SAME
            return relation(incoming, versions, has_moved=has_moved, is_back=is_back)

        outcome = relation_to_known(located)
        resource = located.entry.resource
        if outcome is Relation.UNORDERED and self._names_erased(located):
            # The sender still has the version from which the reference was taken out here.
            is_edited = differ_only_in_mentions(resource, versions[-1])
            outcome = Relation.OLDER if is_edited else outcome
        is_written = self._comparison.on_conflict is OnConflict.WRITE
        # Of the versions in one import the last wins, so a second import must not write them again.
        if is_written and outcome in _CONFLICTS and relation_to_known(last) is Relation.SAME:
            is_known = any(version.json == resource.json for version in versions)
            return (
                Relation.OLDER if is_known or last.entry.resource.kind == OBSERVATION else outcome
            )
        return outcome

    def _unwanted(self, located: LocatedEntry, outcome: Relation) -> Fate | None:
        """Returns the fate of a version that is not taken, and notes its problem."""
        if outcome in (Relation.SAME, Relation.NEWER):
            return None
        if outcome is Relation.OLDER:
            return Fate.LEFT_OUT
        if outcome is Relation.ANOTHER:
            fate = self._refuse(located, outcome.value)
        elif self._comparison.conflict(
            located.entry.exact_position, outcome.value, located.twin_id
        ):
            return None
        else:
            fate = Fate.CONFLICTS
        if outcome is not Relation.UNORDERED and located.entry.resource.kind != OBSERVATION:
            self._doubtful.add(located.twin_id)
        return fate

    def _has(self, twin_id: str, name: str) -> bool:
        dossier = self._dossiers[twin_id]
        versions = dossier.versions.get(name)
        return bool(versions and versions[-1].resource) and not dossier.has_lost(RESULTS)

    def _hindrance(self, located: LocatedEntry) -> str:
        """Returns why a resource's twin does not take it, if so."""
        resource, twin_id = located.entry.resource, located.twin_id
        if self._names_erased(located):
            return _NAMES_ERASED
        if erased := self._erased_series(twin_id):
            measures = filter(None, (result.measure for result in resource.results))
            if any(self._register.series_of(twin_id, measure) in erased for measure in measures):
                return _SERIES_ERASED
        return self.obstacle(twin_id, folder_of(resource.kind))

    def _names_erased(self, located: LocatedEntry) -> bool:
        """Returns whether a resource newly names an erased patient, other than by a `link`."""
        resource, patients_of = located.entry.resource, self._register.patients_of
        named = patients_of(resource) - patients_of(replace(resource, mentions=resource.links))
        for version in self._dossiers[located.twin_id].versions.get(located.name, [])[-1:]:
            named -= patients_of(version.resource) if version.resource else set()
        return any(dossier.is_erased for dossier in filter(None, map(self._dossiers.get, named)))

    def _bases_of(self, twin_id: str) -> set[str]:
        """Returns the server that a twin's resources name for its Patient or Device, if any."""
        return {resource.twin_base for resource in self._dossiers[twin_id].present()} - {""}

    def _erased_series_of(self, twin_id: str) -> set[str]:
        """Returns the series that are erased, unless their erased period takes samples again."""
        twin = self._dossiers[twin_id].twin
        records = twin.private_series if twin else ()
        return {
            record.name
            for record in records
            if all(binding.erased or binding.from_us for binding in record.bindings)
        }

    def _obstacle_of(self, twin_id: str, folder: str) -> str:
        """Old settings must not give new results to a reader whom the owner has removed."""
        if (twin := self._dossiers[twin_id].twin) is None:
            return ""
        if twin.retired or twin.owner != self._register.member:
            return _CLOSED
        differ = any(content.readers != self._readers for content in parts_of(twin, folder)[-1:])
        series = (stored for stored in twin.private_series if stored.name.startswith(f"{folder}/"))
        newest = (
            private_series.bindings[-1]
            for private_series in series
            if not private_series.bindings[-1].erased
        )
        differ |= folder == RESULTS and any(
            {*self._readers} - {*binding.present_readers} for binding in newest
        )
        return _OTHER_READERS.format(folder) if differ else ""


def _has_left(dossier: Dossier, name: str) -> bool:
    """Returns whether an Observation has moved away from a twin."""
    return any(version.resource is None for version in dossier.versions.get(name, [])[-1:])


def _names_to_index(name: str, resource: Resource) -> Iterable[str]:
    """Returns the names by which a later import or erasure must find a resource's twin."""
    own = [name] if resource.kind == OBSERVATION and "#" not in name else []
    return [*own, *resource.aliases, *(MENTION + mention for mention in resource.mentions)]
