"""Decides which design a file revises, by the elements that they share.

The name alone does not tell: house_v2.ifc revises house.ifc, and two buildings may both be in a
model.ifc. Nor does one shared element: the firms of a project share its site and storeys. So only
elements that hold no others count on the file's side. And most elements do not tell without the
name, since one trade may begin its model with a copy of another's.
"""

import re
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Mapping
from dataclasses import dataclass, field
from typing import Final, TypeAlias

from twinledger.bulk.importing.design_versions import Version
from twinledger.bulk.importing.designs.index import (
    LABEL,
    PREFIX,
    DesignIndex,
    design_ids,
    id_prefix,
    marks_of,
)
from twinledger.bulk.importing.staging import Staging
from twinledger.bulk.records import Design, Position
from twinledger.bulk.tables.table import argument
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.twins import Twin, TwinSummary
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.escapes import twin_name
from twinledger.core.ledger.untrusted import printable

Link: TypeAlias = tuple[str, str, str]
"""A relationship's source, name and target."""
Lookup: TypeAlias = Callable[[Collection[str]], Awaitable[None]]
"""Reads the given twins completely, if they exist, and adds them to the import's known twins."""

_CANDIDATES_MAX: Final = 20
_VERSION: Final = re.compile(
    r"(?<![a-z])(rev(ision)?[\W_]?[a-z]?|version|v|final|new|copy)(?![a-z])|[\W\d_]"
)
"""The parts in which the names of one design's files may differ."""
_OWN_NAMESPACE: Final = "each building a namespace of its own, such as <urn:acme:north-wing#>"


@dataclass(slots=True)
class DesignFile:
    """The elements and relationships of one file, in the ledger's form.

    Attributes:
        placeholders: The namespace of each element whose IRI any building could have.
    """

    design: Design
    version: Version
    elements: set[str] = field(default_factory=set)
    links: dict[Link, Position] = field(default_factory=dict)
    placeholders: dict[str, str] = field(default_factory=dict)


def design_files(staging: Staging) -> list[DesignFile]:
    """Returns the building models of an import."""
    files = {
        name: DesignFile(design, staging.versions[name]) for name, design in staging.designs.items()
    }
    for twin_id, entries in staging.twins.items():
        for entry in entries:
            if file := files.get(entry.position.file):
                file.elements.add(twin_id)
                placeholder_of = file.design.placeholder_of
                if placeholder_of and (namespace := placeholder_of(entry)):
                    file.placeholders[twin_id] = namespace
    for link, first in staging.relationships.items():
        for position in (first, *staging.repeated.get(link, ())):
            if file := files.get(position.file):
                file.links.setdefault(link, position)
    return [design_file for design_file in files.values() if design_file.elements]


async def choose_design(
    file: DesignFile, asked: str, existing: Mapping[str, TwinSummary], look_up: Lookup, reads: Reads
) -> DesignIndex:
    """Returns the design that a file revises, or a new one. `asked` is its name or id, if given.

    Raises:
        LedgerError: FILE_AMBIGUOUS if the file could be either; ACCESS_DENIED.
    """
    new = DesignIndex.new(asked or _stem(file.design.base_name, file.design), file.elements)
    owners = Counter(
        marks_of(existing.get(element), file.design.path_root).design_id
        for element in sorted(file.elements)
    )
    ids = [new.id, asked, *(owner for owner, _ in owners.most_common(_CANDIDATES_MAX))]
    ids += (await design_ids(reads, id_prefix(new.name)))[:_CANDIDATES_MAX]
    await look_up(
        ids := [identifier for identifier in dict.fromkeys(ids) if _is_design_id(identifier)]
    )
    twins = (
        summary
        for summary in map(existing.get, ids)
        if isinstance(summary, Twin) and summary.model == LABEL
    )
    known = sorted(
        map(DesignIndex.of, twins), key=lambda index: -likeness(index.elements, file.elements)
    )
    design = _named(file, asked, new, known) if asked else _recognised(file, new, known, owners)
    if design.twin and design.twin.partial:
        detail = f"a revision needs the right to read all of {design.id}"
        raise LedgerError(Code.ACCESS_DENIED, detail)
    marks = {
        placeholder: marks_of(existing.get(placeholder), file.design.path_root).design_id
        for placeholder in file.placeholders
    }
    refuse_placeholders(
        file, {twin_id for twin_id, owner in marks.items() if owner not in ("", design.id)}
    )
    return design


def _named(file: DesignFile, asked: str, new: DesignIndex, known: list[DesignIndex]) -> DesignIndex:
    if by_id := [index for index in known if index.id in (asked, new.id)]:
        return by_id[0]
    design = next((index for index in known if index.name == asked), new)
    if design is not new and design.elements.isdisjoint(file.elements):
        raise _doubt(file, design, design.id)
    return design


def _recognised(
    file: DesignFile, new: DesignIndex, known: list[DesignIndex], owners: Collection[str]
) -> DesignIndex:
    def is_namesake(design: DesignIndex) -> bool:
        return _plain(new.name) in (_plain(design.name), _plain(_stem(design.file, file.design)))

    def rank(design: DesignIndex) -> tuple[bool, bool, bool]:
        # An import that stopped before its first element leaves a design, perhaps a needless one.
        is_begun = design.id in owners or bool(design.shared)
        return is_begun, design.digests[-1:] == (file.version.digest,), is_namesake(design)

    leaves = file.elements.difference(target for _, _, target in file.links) or file.elements
    for design in sorted(known, key=rank, reverse=True):
        if design.digests[-1:] == (file.version.digest,):
            return design
        kept, shared = (len(design.elements & elements) for elements in (file.elements, leaves))
        is_same = design.id == new.id or kept == design.size == len(file.elements)
        is_most = 2 * kept > design.size and shared > 0
        if (is_same or (is_most and is_namesake(design))) and not file.placeholders:
            return design
        if kept and (is_namesake(design) or file.design.placeholder_of):
            raise _doubt(file, design, design.name)
        if is_most or 2 * shared > len(leaves):
            raise _doubt(file, design, design.name)
    return new


def refuse_placeholders(file: DesignFile, taken: set[str]) -> None:
    """Raises FILE_AMBIGUOUS if elements of another design may be the file's only by chance."""
    if twin_id := min(taken & file.placeholders.keys(), default=""):
        detail = (
            f"{file.design.file} has the placeholder namespace <{file.placeholders[twin_id]}>, and"
            f" another design has its {twin_name(twin_id)} too"
        )
        step = f"Give {_OWN_NAMESPACE}. Nothing was recorded."
        raise LedgerError(Code.FILE_AMBIGUOUS, printable(detail), next_step=step)


def likeness(one: Collection[str], other: set[str]) -> float:
    """Returns the share of two designs' elements that both have."""
    shared = len(other.intersection(one))
    return shared / (len(one) + len(other) - shared)


def _is_design_id(text: str) -> bool:
    with suppress_codes(Code.BAD_TWIN_ID):
        return names.twin_id(text).startswith(PREFIX)
    return False


def _stem(file_name: str, design: Design) -> str:
    endings = "|".join([*design.suffixes, "zip", "gz", "bz2", "xz"])
    return re.sub(rf"(?i)(?<=.)(\.({endings}))+$", "", file_name)


def _plain(name: str) -> str:
    return _VERSION.sub("", name.casefold())


def _doubt(file: DesignFile, design: DesignIndex, name: str) -> LedgerError:
    kept = len(file.elements & design.elements)
    share = (
        f"{kept:,} of the {design.size:,}"
        if kept <= design.size
        else f"{kept:,} present or removed"
    )
    detail = (
        f"{file.design.file} has {share} elements of the design"
        f" {design.name}, and {len(file.elements) - kept:,} others"
    )
    step = f"If it revises that design, add --design {argument(name)}."
    if not file.placeholders:
        step += " If it is a design of its own, give it another name with --design NAME."
    if kept and file.design.placeholder_of:
        step += f" If it is another building, give {_OWN_NAMESPACE}."
    step += " Nothing was recorded."
    return LedgerError(
        Code.FILE_AMBIGUOUS, printable(detail), fields={"options": "design"}, next_step=step
    )
