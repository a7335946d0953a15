"""Keeps labelled resources and narratives from other members, unless the user shares them."""

from collections.abc import Sequence
from typing import Final, NamedTuple, Self

from twinledger.bulk.importing.plan import Choices
from twinledger.bulk.records import advising
from twinledger.core.twins.content.rights import holders_of
from twinledger.plugins.fhir.documents.reading import Entry
from twinledger.plugins.fhir.documents.resources import Resource, Subject
from twinledger.plugins.fhir.documents.sensitive import without_narratives

_LISTED_MAX: Final = 8
_NAMED_BY_NARRATIVE: Final = advising(
    "the resource or its contained subject has neither id nor identifier, so it would be another"
    " without its narrative; give it an id, or add --share-narratives",
    "share_narratives",
)


class Withholding(NamedTuple):
    """What one import keeps back.

    Attributes:
        is_shared: Whether another member may get what it stores.
        shared_labels: The security labels that the user shares.
        shares_narratives: Whether the user shares narratives.
    """

    is_shared: bool
    shared_labels: frozenset[str]
    shares_narratives: bool

    @classmethod
    def of(cls, choices: Choices, member: str) -> Self:
        """Reads the options of a member's import."""
        others = set(holders_of(choices.readers or ())) - {member}
        is_shared = bool(others) or choices.existing_terms  # a series may have further readers
        return cls(is_shared, frozenset(choices.share_labels), choices.share_narratives)

    def labels(self, labels: set[str]) -> set[str]:
        """Returns those of a resource's security labels that keep it back."""
        return labels - self.shared_labels if self.is_shared else set()

    def stored(self, entry: Entry) -> Entry:
        """Returns an entry without its narratives, unless it needs them or they are shared."""
        given = entry.resource
        bare = self._bare(entry.resource)
        if bare is given or (bare.name, bare.subject) != (given.name, given.subject):
            return entry
        return entry._replace(resource=bare)

    def narrative_refusal(self, stored: Resource) -> str:
        """Returns the cause for a resource whose narrative `stored` could not take out, if so."""
        is_named_by_content = "#" in stored.name or (stored.subject or Subject()).is_contained
        has_narrative = is_named_by_content and self._bare(stored) is not stored
        return _NAMED_BY_NARRATIVE if has_narrative else ""

    def _bare(self, resource: Resource) -> Resource:
        is_withheld = self.is_shared and not self.shares_narratives
        return without_narratives(resource) if is_withheld else resource

    def is_stored_alike(self, new: Resource, present: Resource) -> bool:
        """Returns whether two versions differ only in a narrative that one of them was denied."""
        if self.shares_narratives or new.json == present.json:
            return False
        return without_narratives(new).json == present.json or (
            self.is_shared and without_narratives(present).json == new.json
        )


def label_refusal(labels: Sequence[str]) -> str:
    """Returns the cause for a resource that the security `labels` keep back."""
    listed = labels[:_LISTED_MAX]
    options = " ".join(f"--share-label {label}" for label in listed)
    return advising(
        f"the resource, its bundle or its subject has the security label {', '.join(listed)}; to"
        f" give it to another member, add {options}",
        "share_label",
    )
