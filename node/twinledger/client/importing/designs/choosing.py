"""Decides which design a file revises, by the elements that they share.

The name alone does not tell: house_v2.ifc revises house.ifc, and two buildings may both be in a
model.ifc. Nor does one shared element: the firms of a project share its site and storeys. So only
elements that hold no others count on the file's side.
"""

import re
from collections import Counter
from collections.abc import Awaitable, Callable, Collection, Mapping
from dataclasses import dataclass, field
from typing import Final, TypeAlias

from twinledger.client.importing.designs.index import LABEL, PREFIX, DesignIndex, marks_of
from twinledger.client.importing.staging import Staging
from twinledger.client.records.twins import Twin, TwinSummary
from twinledger.exchange.records import Design, Position
from twinledger.exchange.tables.table import argument
from twinledger.ledger import names
from twinledger.ledger.errors import Code, LedgerError, suppress_codes

Link: TypeAlias = tuple[str, str, str]
"""A relationship's source, name and target."""
Lookup: TypeAlias = Callable[[Collection[str]], Awaitable[None]]
"""Adds some twins, if they exist, to those that the import has read whole."""

_CANDIDATES_MAX: Final = 20


@dataclass(slots=True)
class DesignFile:
    """The elements and relationships of one file, in the ledger's form."""

    design: Design
    elements: set[str] = field(default_factory=set)
    links: dict[Link, Position] = field(default_factory=dict)

    @property
    def stem(self) -> str:
        """The file's name without its folder and its endings."""
        return re.sub(r"(?i)(?<=.)(\.(ifc|ifczip|ttl|zip|gz|bz2|xz))+$", "", self.design.base_name)


def design_files(staging: Staging) -> list[DesignFile]:
    """Returns the building models of an import."""
    files = {name: DesignFile(design) for name, design in staging.designs.items()}
    for twin_id, entries in staging.twins.items():
        for entry in entries:
            if file := files.get(entry.position.file):
                file.elements.add(twin_id)
    for link, first in staging.relationships.items():
        for position in (first, *staging.repeated.get(link, ())):
            if file := files.get(position.file):
                file.links.setdefault(link, position)
    return [each for each in files.values() if each.elements]


async def choose_design(
    file: DesignFile, asked: str, existing: Mapping[str, TwinSummary], look_up: Lookup
) -> DesignIndex:
    """Returns the design that a file revises, or a new one. `asked` is its name or id, if given.

    Raises:
        LedgerError: FILE_AMBIGUOUS if the file could be either.
    """
    new = DesignIndex.new(asked or file.stem, file.elements)
    owners = Counter(marks_of(existing.get(it), file.design.top)[0] for it in sorted(file.elements))
    ids = [new.id, asked, *(owner for owner, _ in owners.most_common(_CANDIDATES_MAX))]
    await look_up(ids := [each for each in dict.fromkeys(ids) if _is_design_id(each)])
    twins = (it for it in map(existing.get, ids) if isinstance(it, Twin) and it.model == LABEL)
    known = sorted(map(DesignIndex.of, twins), key=lambda it: -likeness(it.elements, file.elements))
    if named := [it for it in known if it.id in (asked, new.id) or it.name == asked]:
        return named[0]
    if asked:
        return new
    leaves = file.elements.difference(target for _, _, target in file.links) or file.elements
    for design in known:
        if not (shared := len(leaves & design.elements)):
            continue
        kept = len(file.elements & design.elements)
        signs = [2 * kept > design.size, 2 * shared > len(leaves), design.name == new.name]
        if sum(signs) > 1 and signs[0]:
            return design
        if any(signs):
            raise _doubt(file, design, kept)
    return new


def likeness(one: Collection[str], other: set[str]) -> float:
    """Returns the share of two designs' elements that both have."""
    shared = len(other.intersection(one))
    return shared / (len(one) + len(other) - shared)


def _is_design_id(text: str) -> bool:
    with suppress_codes(Code.BAD_TWIN_ID):
        return names.twin_id(text).startswith(PREFIX)
    return False


def _doubt(file: DesignFile, design: DesignIndex, kept: int) -> LedgerError:
    detail = (
        f"{file.design.file} has {kept:,} of the {design.size:,} elements of the design"
        f" {design.name}, and {len(file.elements) - kept:,} others"
    )
    step = (
        f"If it revises that design, add --design {argument(design.name)}. If it is a design of its"
        " own, give it another name with --design NAME. Nothing was recorded."
    )
    return LedgerError(Code.FILE_AMBIGUOUS, detail, fields={"options": "design"}, next_step=step)
