"""Decides which elements and relationships are a design's to change or to remove.

Another firm cannot write on an element that it shares, so only the index of its own design says
that it has the element. An importer who may not read every design therefore removes no element.
"""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from twinledger.bulk.importing.designs.choosing import DesignFile, Link, Lookup
from twinledger.bulk.importing.designs.index import DesignIndex, design_ids, marks_of
from twinledger.bulk.importing.designs.links import Links, is_stated_by, stored_links
from twinledger.bulk.importing.designs.revision import Revision
from twinledger.bulk.importing.format_planner import Client
from twinledger.client.reading.identities import identity_record
from twinledger.client.records.twins import TwinSummary
from twinledger.core.ledger.names import IdentityName, member_of
from twinledger.core.ledger.roles import Role


def author_of(client: Client) -> IdentityName:
    """Returns who imports."""
    return IdentityName(client.writer.sender.signer().identity)


async def role_of(client: Client) -> Role:
    """Returns the importer's role."""
    return (await identity_record(client.reads, author_of(client))).role


@dataclass(frozen=True, slots=True)
class Ownership:
    """Divides the elements of one import among its designs.

    Attributes:
        files: Each design of the import with its file, by its id.
        refused: The twins that the files have, but that cannot be imported.
    """

    client: Client
    existing: Mapping[str, TwinSummary]
    look_up: Lookup
    files: Mapping[str, tuple[DesignIndex, DesignFile]]
    refused: set[str]
    _taken: set[str] = field(default_factory=set)

    async def revision(self, design: DesignIndex, file: DesignFile) -> Revision:
        """Compares a file with its design. A new element goes to the first file that has it."""
        existing, path_root = self.existing, file.design.path_root
        own = {
            element
            for element in file.elements - self._taken
            if self._may_take(design, element, path_root)
        }
        self._taken.update(own)
        in_files = (design_file.elements for _, design_file in self.files.values())
        in_no_file = design.elements.difference(self.refused, *in_files)
        await self.look_up(in_no_file)
        # The design's own elements that no file of the import has any more.
        dropped = {
            twin_id
            for twin_id in in_no_file
            if marks_of(existing.get(twin_id), path_root).design_id == design.id
            and not existing[twin_id].retired
        }
        kept = await self._holders(dropped)
        # The design of another member would lack the right to change the element.
        heirs = {
            twin_id: holder
            for twin_id, holder in kept.items()
            if holder.member == existing[twin_id].owner
        }
        to_remove = {
            twin_id
            for twin_id in dropped - kept.keys()
            if not marks_of(existing[twin_id], path_root).is_removed
        }
        # Only an admin reads every design, and so knows that no other one has these elements.
        maybe_shared = set[str]()
        if to_remove and await role_of(self.client) is not Role.ADMIN:
            maybe_shared = to_remove
        in_no_design = dropped.difference(kept, maybe_shared)
        stored = {
            *self._own_links(design, file, own),
            *self._lost_links(design, dropped, in_no_design, heirs),
        }
        own_links = [(source, name, target) for source, name, target in file.links if source in own]
        links = Links(design.id, own_links, stored)
        unread = self.refused | file.elements.difference(existing)  # these may be hidden
        shared = (file.elements - own) | (design.shared & unread)
        removed = sorted(to_remove - maybe_shared)
        return Revision(file, design, own, shared, removed, kept, heirs, maybe_shared, links)

    def _may_take(self, design: DesignIndex, twin_id: str, path_root: str) -> bool:
        """Returns whether an element is a design's, or nobody's once this import is done."""
        owner, is_removed = marks_of(self.existing.get(twin_id), path_root)
        is_given_up = owner in self.files and twin_id not in self.files[owner][1].elements
        is_free = is_removed and self.existing[twin_id].owner == member_of(author_of(self.client))
        return is_free or is_given_up or owner in ("", design.id)

    async def _holders(self, elements: set[str]) -> dict[str, DesignIndex]:
        """Maps each of `elements` to another design whose latest file has it, if there is one."""
        holders = dict[str, DesignIndex]()
        reads = self.client.reads
        for design_id in await design_ids(reads) if elements else ():
            if design_id not in self.files:
                holder = DesignIndex.of(await reads.complete_twin(design_id))
                for element in elements & holder.shared:
                    if element not in holders or holder.member == self.existing[element].owner:
                        holders[element] = holder
        return holders

    def _own_links(self, design: DesignIndex, file: DesignFile, own: set[str]) -> Iterator[Link]:
        """Yields the stored relationships of its elements, but not those that people have added."""
        for link in stored_links(self.existing, own):
            source, _, target = link
            if link in file.links:
                yield link
            elif target not in self.refused or target in file.elements:
                owner = marks_of(self.existing[source], file.design.path_root).design_id
                former = self.files[owner][0] if owner in self.files else design
                if is_stated_by(design, link) or is_stated_by(former, link):
                    yield link

    def _lost_links(
        self,
        design: DesignIndex,
        dropped: set[str],
        in_no_design: set[str],
        heirs: Mapping[str, DesignIndex],
    ) -> Iterator[Link]:
        """Yields the relationships that go, of the elements that the file lacks.

        An heir would take one that it has never had for somebody's addition, and keep it for ever.
        """
        for link in stored_links(self.existing, dropped):
            source, _, target = link
            is_orphan = source in heirs and not is_stated_by(heirs[source], link)
            loses_end = source in in_no_design or target in in_no_design
            if is_stated_by(design, link) and (loses_end or is_orphan):
                yield link
