"""Decides how a resource relates to the stored one of the same name. It is pure."""

from collections.abc import Callable, Iterator, Sequence
from enum import Enum
from itertools import zip_longest
from typing import Any, Final

from twinledger.plugins.fhir.documents.elements import microseconds
from twinledger.plugins.fhir.documents.json_text import json_text, parsed
from twinledger.plugins.fhir.documents.resources import (
    OBSERVATION,
    PATIENT,
    Resource,
    identifiers_of,
    names_in,
    names_of,
    nested,
)
from twinledger.plugins.fhir.documents.results import AMENDED, STATUSES

_MENTIONING: Final = ("focus", "performer", "note", "extension", "contained")


class Relation(Enum):
    """The outcomes. The value of each problem is its cause."""

    SAME = "same"
    NEWER = "newer"
    OLDER = "older"
    UNORDERED = (
        "the resource differs from the known one, and neither meta nor status says which is newer;"
        " --on-conflict write takes the file's"
    )
    DOUBTFUL = (
        "the id may stand for another person, device or test than before; for another system's"
        " files add --source NAME; if it is a correction, --on-conflict write takes the file's"
    )
    ANOTHER = (
        "the id is known for another person or from another server; for another system's files add"
        " --source NAME"
    )


def relation(
    new: Resource, known: Sequence[Resource], *, has_moved: bool = False, is_back: bool = False
) -> Relation:
    """Compares a resource with the known versions, of which the last is the present one.

    `has_moved` says that the present one is about somebody else, and `is_back` that an earlier one
    was about the subject of the new one.
    """
    if new.base and any(resource.base not in ("", new.base) for resource in known):
        return Relation.ANOTHER
    if new.json == known[-1].json and not has_moved:
        return Relation.SAME
    content = new.content
    present = known[-1].content
    if _essence(content) == _essence(present) and not has_moved:
        return Relation.SAME
    order = next(filter(None, _orders(content, present)), 0)
    if order < 0 and any(
        _essence(content) == _essence(resource.content) for resource in known[:-1]
    ):
        return Relation.OLDER
    if new.kind == OBSERVATION:
        doubt = _test_doubt(content, present, has_moved=has_moved, is_back=is_back)
    else:
        doubt = _person_doubt(content, present)
    return doubt or (Relation.UNORDERED, Relation.NEWER, Relation.OLDER)[order]


def differ_only_in_mentions(sent: Resource, edited: Resource) -> bool:
    """Returns whether two versions agree, but for the narrative and the edited-out references."""
    content = sent.content
    taken_out = {*sent.mentions} - {*edited.mentions}

    def may_differ(value: Any) -> bool:
        parts = [*nested(value)]
        return not taken_out.isdisjoint(names_in(parts, content, sent.name)) or any(
            part.get("resourceType") == PATIENT or str(part.get("reference")).startswith("#")
            for part in parts
        )

    one, other = (
        parsed(_essence(version | {"text": None})) for version in (content, edited.content)
    )
    return _agree("", one, other, may_differ)


def _agree(key: str, sent: Any, edited: Any, may_differ: Callable[[Any], bool]) -> bool:
    """Compares two values of an element. Only a whole note, extension or the like may differ."""
    if not may_differ(sent):
        return json_text(sent) == json_text(edited)
    edited = edited if isinstance(edited, type(sent)) else type(sent)()
    if isinstance(sent, dict):
        return all(
            _agree(name, sent.get(name), edited.get(name), may_differ) for name in sent | edited
        )
    if key in _MENTIONING:
        return len(edited) <= len(sent) and all(may_differ(name) or name in edited for name in sent)
    return all(
        _agree(key, sent_item, edited_item, may_differ)
        for sent_item, edited_item in zip_longest(sent, edited)
    )


def _essence(content: dict[str, Any]) -> str:
    """Returns all but the id and the link to the subject, which senders and exports make up."""
    subject = content.get("subject", {})
    subject = {
        key: value for key, value in subject.items() if key not in ("reference", "identifier")
    }
    return json_text(content | {"id": "", "subject": subject}, is_sorted=True)


def _marks(content: dict[str, Any]) -> tuple[int | None, ...]:
    """Returns the signs of a version's age, the surest first."""
    meta = content.get("meta", {})
    version = meta.get("versionId", "")
    is_observation = content["resourceType"] == OBSERVATION
    return (
        microseconds(meta.get("lastUpdated", "")),
        int(version) if version.isdecimal() and not version[18:] else None,
        microseconds(content.get("issued", "")),
        STATUSES[content["status"]] or None if is_observation else None,
    )


def _orders(first: dict[str, Any], second: dict[str, Any]) -> Iterator[int]:
    """Yields 1, 0 or -1 for each sign that both have."""
    for mark, other in zip(_marks(first), _marks(second), strict=True):
        if mark is not None and other is not None:
            yield (mark > other) - (mark < other)


def _contradict(first: dict[str, Any], second: dict[str, Any]) -> bool | None:
    """Returns whether their identifiers tell them apart; None if they have no system in common."""
    one = set(identifiers_of(first))
    other = set(identifiers_of(second))
    return one.isdisjoint(other) if dict(one).keys() & dict(other).keys() else None


def _person_doubt(new: dict[str, Any], old: dict[str, Any]) -> Relation | None:
    if (contradict := _contradict(new, old)) is False:
        return None
    one, other = ({name.casefold() for name in names_of(patient)} for patient in (new, old))
    signs = [contradict, bool(one and other and one.isdisjoint(other))]
    signs += (
        key in new and key in old and new[key] != old[key] for key in ("birthDate", "serialNumber")
    )
    count = signs.count(True)
    return Relation.ANOTHER if count > 1 else Relation.DOUBTFUL if count else None


def _test_doubt(
    new: dict[str, Any], old: dict[str, Any], *, has_moved: bool, is_back: bool
) -> Relation | None:
    """Another patient, test or time needs a sign that one version came from the other.

    A status or a `versionId` is too weak for a new patient together with another test or time.
    """
    if (contradict := _contradict(new, old)) is not None and "id" in new:
        return Relation.DOUBTFUL if contradict else None
    keys = ("code", "effectiveDateTime", "effectiveInstant", "effectivePeriod")
    differs = any(key in new and key in old and new[key] != old[key] for key in keys)
    if differs and has_moved and not is_back:
        return Relation.DOUBTFUL
    (_, version, _, rank), (_, old_version, _, old_rank) = _marks(new), _marks(old)
    is_revised = max(rank or 0, old_rank or 0) >= AMENDED
    is_revised |= None not in (version, old_version) and version != old_version
    return Relation.DOUBTFUL if (differs or has_moved) and not is_revised else None
