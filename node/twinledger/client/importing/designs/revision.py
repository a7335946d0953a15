"""Plans the building models of an import: what each adds, changes and removes."""

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from functools import partial
from typing import Final, NamedTuple

from twinledger.client import operations
from twinledger.client.importing.comparison import Comparison, Write, identity
from twinledger.client.importing.design_revisions import DesignRevision, ElementChange
from twinledger.client.importing.designs.choosing import (
    DesignFile,
    Link,
    choose_design,
    design_files,
    likeness,
    refuse_placeholders,
)
from twinledger.client.importing.designs.doubts import stop_if_doubtful
from twinledger.client.importing.designs.index import (
    DesignIndex,
    design_ids,
    design_path,
    marks_of,
    removed_path,
    shared_elements,
)
from twinledger.client.importing.designs.links import (
    GROUP_LABEL,
    Links,
    is_group,
    stored_links,
)
from twinledger.client.importing.graph.relationships import HUBS_MAX, RelationshipComparison
from twinledger.client.importing.graph.twins import bare_entry
from twinledger.client.importing.lookups import existing_twins, incoming_count, whole
from twinledger.client.importing.staging import Staging
from twinledger.client.importing.standard import Client
from twinledger.client.reading.best_effort import best_effort
from twinledger.client.records.twins import TwinSummary
from twinledger.client.sending.packing import Cost
from twinledger.consortium.identities import IdentityRecord, identity_key
from twinledger.exchange.records import Fate, Item, Position, TwinEntry
from twinledger.inputs.findings import Finding
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.escapes import relationship_name, twin_name
from twinledger.ledger.names import IdentityName, member_of
from twinledger.ledger.roles import Role

_SHARED_VALUES: Final = "values of elements that belong to another design, where they differ"
_SHARED_LINKS: Final = "relationships from elements that belong to another design"
_UNSEEN: Final = (
    "this identity may not read every design, so another firm's may still have a removed element."
    " If an admin imports this file too, such elements stay."
)


class Holder(NamedTuple):
    """Another design that has an element: its twin, its name and its owner."""

    id: str
    name: str
    member: str


def author_of(client: Client) -> IdentityName:
    """Returns who imports."""
    return IdentityName(client.writer.sender.signer().identity)


async def role_of(client: Client) -> Role:
    """Returns the importer's role."""
    author = author_of(client)
    raw = await client.reads.state_record(identity_key(author))
    return IdentityRecord.decode(author, raw or b"").role


@dataclass(frozen=True, slots=True)
class Revision:
    """One file beside its design.

    Attributes:
        own: The file's elements that this design may change.
        gone: The design's elements that the file lacks, also those that are marked so already.
        kept: Those that it lacks as well, but another design has.
    """

    file: DesignFile
    design: DesignIndex
    own: set[str]
    gone: list[str]
    kept: dict[str, Holder]
    links: Links

    @property
    def position(self) -> Position:
        """The file as a whole."""
        return Position(self.file.design.file)

    def plan(
        self,
        comparison: Comparison,
        operation: operations.Operation,
        twin_id: str,
        kind: str,
        number: int = 1,
    ) -> None:
        """Plans an operation that comes before the elements. The rest is as in `Write`."""
        raw, cost = operation.SerializeToString(), Cost.of(operation, comparison.limits)
        comparison.plan(
            comparison.firsts, Write(raw, cost, kind, number, (twin_id,), self.position)
        )


class Revisions:
    """The building models of one comparison. Its methods are called in their order here."""

    def __init__(
        self,
        client: Client,
        staging: Staging,
        existing: dict[str, TwinSummary],
        timeout_seconds: float | None,
    ) -> None:
        self._client, self._seconds = client, timeout_seconds
        self._staging, self._existing = staging, existing
        self._files: dict[str, tuple[DesignIndex, DesignFile]] = {}
        self._sees_all = True
        self.revisions: list[Revision] = []

    async def _look_up(self, twin_ids: Collection[str]) -> None:
        unread = {each for each in twin_ids if not whole(self._existing.get(each))}
        self._existing |= await existing_twins(self._client.reads, unread, unread, lambda _: None)

    async def read(self, asked: str, limit: int) -> None:
        """Finds each file's design, and adds the twins that it concerns to the existing ones.

        Raises:
            LedgerError: FILE_AMBIGUOUS; BAD_REQUEST for two versions of one design.
        """
        for file in design_files(self._staging):
            reads = self._client.reads
            design = await choose_design(file, asked, self._existing, self._look_up, reads)
            for its_id, (_, other) in self._files.items():
                is_alike = 2 * likeness(other.elements, file.elements) > 1 and not design.twin
                refuse_placeholders(file, set() if its_id == design.id else other.elements)
                if its_id == design.id or is_alike or asked:
                    files = f"{other.design.file} and {file.design.file}"
                    detail = f"{files} would be one design; import one after the other"
                    raise LedgerError(Code.BAD_REQUEST, detail)
            self._files[design.id] = design, file
        for design, file in self._files.values():
            self.revisions.append(await self._revision(file, design))
        incoming = await self._incoming()
        for each in self.revisions:
            each.links.route(incoming, limit)
            await self._look_up(each.links.groups)

    async def _revision(self, file: DesignFile, design: DesignIndex) -> Revision:
        staging, existing, top = self._staging, self._existing, file.design.top
        own = {each for each in file.elements if self._may_take(design, each, top)}
        own.difference_update(*(each.own for each in self.revisions))
        refused = {*staging.refused_twins, *staging.stand_ins} - file.elements
        await self._look_up(absent := design.elements - file.elements - refused)
        left = {it for it in absent if marks_of(existing.get(it), top)[0] == design.id}
        left = {each for each in left if not existing[each].retired}
        gone = left.difference(*(other.elements for _, other in self._files.values()))
        kept = await self._holders(gone)
        gone -= kept.keys()
        # Other people's relationships have other names, or lead to other twins.
        stated = design.elements - refused
        stored = {
            each
            for each in stored_links(existing, [*own, *gone])
            if each in file.links
            or (each[1] in design.relationships and (each[2] in stated or is_group(each)))
        }
        links = stored_links(existing, kept)
        stored.update(it for it in links if it[1] in design.relationships and it[2] in gone)
        wanted = [each for each in file.links if each[0] in own]
        return Revision(file, design, own, sorted(gone), kept, Links(design.id, wanted, stored))

    def _may_take(self, design: DesignIndex, twin_id: str, top: str) -> bool:
        """Returns whether an element is a design's, or nobody's once this import is done."""
        owner, is_gone = marks_of(self._existing.get(twin_id), top)
        is_given_up = owner in self._files and twin_id not in self._files[owner][1].elements
        is_free = is_gone and self._existing[twin_id].owner == member_of(author_of(self._client))
        return is_free or is_given_up or owner in ("", design.id)

    async def _holders(self, elements: set[str]) -> dict[str, Holder]:
        """Returns for some elements another design whose latest file has them."""
        holders, reads = dict[str, Holder](), self._client.reads
        if not elements:
            return holders
        self._sees_all = await role_of(self._client) is Role.ADMIN
        for design_id in await design_ids(reads):
            if design_id not in self._files:
                twin = await reads.complete_twin(design_id)
                holder = Holder(design_id, str(twin.reported.get("name")), twin.owner)
                for each in elements & shared_elements(twin):
                    if each not in holders or holder.member == self._existing[each].owner:
                        holders[each] = holder
        return holders

    async def _incoming(self) -> Counter[str]:
        """Returns how many relationships lead to each twin, once the removed ones are gone."""
        incoming = Counter(it for each in self.revisions for it in each.links.targets.values())
        gains = Counter[str]()
        for each in self.revisions:
            for (_, target), links in each.links.added.items():
                gains[target] += len(links) * (target in self._existing)
        async with best_effort(self._client.session, self._seconds):
            for target, _ in (+gains).most_common(HUBS_MAX):  # other designs may have added some
                incoming[target] = await incoming_count(self._client.session, target, self._seconds)
        return incoming

    def fit_entries(self, comparison: Comparison, entries: dict[str, list[TwinEntry]]) -> None:
        """Marks each design's elements, empties those of other designs, and adds the groups."""
        for each in self.revisions:
            file, top = each.file.design[:2]
            for twin_id in each.file.elements:
                fit = partial(self._fitted, comparison, each, twin_id)
                entries[twin_id] = [
                    fit(it) if it.position.file == file else it for it in entries[twin_id]
                ]
                if twin_id in each.own and marks_of(self._existing.get(twin_id), top)[0]:
                    comparison.revised[twin_id] = top
            for group_id, (_, target) in each.links.groups.items():
                name = f"some of {self._name(target) or twin_name(target)}"
                values = {} if group_id in self._existing else {"name": name}
                entries[group_id] = [TwinEntry(each.position, group_id, GROUP_LABEL, values)]
            if count := len(each.links.groups):
                comparison.notes.append(
                    f"a twin takes {comparison.limits.max_relationships:,} relationships, so some"
                    f" lead to their target through {count:,} twins of the type {GROUP_LABEL}"
                )

    def _fitted(
        self, comparison: Comparison, revision: Revision, twin_id: str, entry: TwinEntry
    ) -> TwinEntry:
        if twin_id in revision.own:
            mark = {design_path(revision.file.design.top): revision.design.id}
            return replace(entry, reported={**entry.reported, **mark})
        twin = whole(self._existing.get(twin_id))
        known = twin.reported if twin else self._staging.twins[twin_id][0].reported
        differing = (identity(known.get(key)) != identity(it) for key, it in entry.reported.items())
        if count := sum(differing):
            comparison.losses[_SHARED_VALUES] += count
        return bare_entry(entry.position, entry.id)

    def relationships(
        self, comparison: Comparison, planner: RelationshipComparison
    ) -> Iterator[Callable[[], None]]:
        """Yields the step that plans each relationship of the import."""
        targets = {link: it for each in self.revisions for link, it in each.links.targets.items()}
        for link, position in self._staging.relationships.items():
            if link in targets or position.file not in self._staging.designs:
                yield partial(planner.add, *link[:2], targets.get(link, link[2]), position)
            elif planner.is_stored(link) or link[0] not in self._staging.twins:
                yield partial(planner.add, *link, position)
            else:
                comparison.losses[_SHARED_LINKS] += 1
                repeats = self._staging.repeated.get(link, ())
                comparison.account(Item.RELATIONSHIPS, Fate.LEFT_OUT, repeats)
        for each in self.revisions:
            for group_id, group in each.links.groups.items():
                yield partial(planner.add, group_id, *group, each.position, is_stated=False)

    def conclude(self, comparison: Comparison) -> None:
        """Plans the removals and the designs' own twins, and adds the summaries."""
        for each in self.revisions:
            summary = self._summary(comparison, each)
            design, file = each.design, each.file
            names = {name for _, name, _ in file.links}
            index = [*design.changes(file.elements, names, file.elements - each.own)]
            size = len(file.elements)
            if index or summary.has_changes or (summary.kept and size != design.size):
                heading = design.heading(file.design.base_name, size, file.version)
                each.plan(comparison, heading, design.id, "properties" if design.twin else "twins")
                for operation in index:
                    each.plan(comparison, operation, design.id, "properties", 0)
                stop_if_doubtful(comparison, file, design, summary, len(each.links.removed))
            for link in each.links.removed:
                operation = operations.unrelate(*link)
                each.plan(comparison, operation, link[0], "removed_relationships")
            for element in summary.removed:
                removal = {removed_path(file.design.top): True}
                operation = operations.update_twin(element.id, set=removal)
                each.plan(comparison, operation, element.id, "removed_twins")
            self._plan_kept(comparison, each)
            comparison.warnings += self._warnings(each, summary)
            comparison.revisions.append(summary)

    def _plan_kept(self, comparison: Comparison, revision: Revision) -> None:
        top = revision.file.design.top
        for twin_id, holder in sorted(revision.kept.items()):
            twin = self._existing[twin_id]
            # The design of another member would lack the right to change it.
            mark = {design_path(top): holder.id} if holder.member == twin.owner else {}
            removal = [removed_path(top)] if marks_of(twin, top)[1] else []
            if mark or removal:
                operation = operations.update_twin(twin_id, set=mark, delete=removal)
                revision.plan(comparison, operation, twin_id, "properties")

    def _warnings(self, revision: Revision, summary: DesignRevision) -> Iterator[Finding]:
        if summary.removed and not self._sees_all:
            yield Finding("DESIGNS_UNSEEN", _UNSEEN, twin=summary.design)
        taken = (each.own for each in self.revisions)
        for twin_id in sorted(revision.file.elements.difference(*taken)):
            owner, is_gone = marks_of(self._existing.get(twin_id), revision.file.design.top)
            if is_gone:
                text = f"{ElementChange(twin_id, self._name(twin_id))} is marked as removed by"
                text += f" {owner}. An admin of its owner restores it by importing that again."
                yield Finding("ELEMENT_REMOVED", text, twin=twin_id)
                return

    def _summary(self, comparison: Comparison, revision: Revision) -> DesignRevision:
        top, links = revision.file.design.top, revision.links
        changes = defaultdict[str, list[str]](list)
        for link in (it for each in links.added.values() for it in each):
            if link[0] in comparison.revised:
                changes[link[0]].append(f"now {self._words(link)}")
        for link in links.removed:
            changes[link[0]].append(f"no longer {self._words(link)}")
        added, changed, unchanged = [], [], 0
        for twin_id in sorted(revision.own - comparison.refused_twins):
            owner, is_gone = marks_of(self._existing.get(twin_id), top)
            if is_gone or not owner:
                added.append(ElementChange(twin_id, self._name(twin_id)))
            elif words := (*comparison.differences.get(twin_id, ()), *changes[twin_id]):
                changed.append(ElementChange(twin_id, self._name(twin_id), words))
            else:
                unchanged += 1
        gone = (it for it in revision.gone if not marks_of(self._existing[it], top)[1])
        return DesignRevision(
            file=revision.file.design.base_name,
            design=revision.design.id,
            name=revision.design.name,
            is_new=revision.design.twin is None,
            added=tuple(added),
            changed=tuple(changed),
            removed=tuple(ElementChange(it, self._name(it)) for it in gone),
            unchanged=unchanged,
            shared=len(revision.file.elements - revision.own),
            kept=tuple(
                ElementChange(it, self._name(it), (f"the design {holder.name} still has it",))
                for it, holder in sorted(revision.kept.items())
            ),
        )

    def _name(self, twin_id: str) -> str:
        values: Mapping[str, object] = {}
        if entries := self._staging.twins.get(twin_id):
            values = entries[0].reported
        elif twin := whole(self._existing.get(twin_id)):
            values = twin.reported
        return str(values.get("name", ""))

    def _words(self, link: Link) -> str:
        target = self._name(link[2]) or twin_name(link[2])
        return f"{relationship_name(link[1])} {target}"
