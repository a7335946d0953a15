"""The steps that the building models of an import add to its comparison."""

from collections import Counter
from collections.abc import Callable, Collection, Iterator
from dataclasses import replace
from functools import partial
from typing import Final

from twinledger.bulk.importing.comparison import Comparison, comparison_key
from twinledger.bulk.importing.designs.choosing import (
    DesignFile,
    choose_design,
    design_files,
    likeness,
    refuse_placeholders,
)
from twinledger.bulk.importing.designs.doubts import stop_if_doubtful
from twinledger.bulk.importing.designs.index import DesignIndex, design_path, marks_of
from twinledger.bulk.importing.designs.links import GROUP_LABEL
from twinledger.bulk.importing.designs.ownership import Ownership
from twinledger.bulk.importing.designs.revision import Revision
from twinledger.bulk.importing.designs.summary import name_of, summary_of, warnings_of
from twinledger.bulk.importing.format_planner import Client
from twinledger.bulk.importing.graph.relationships import HUBS_MAX, RelationshipComparison
from twinledger.bulk.importing.graph.twins import bare_entry
from twinledger.bulk.importing.lookups import as_complete_twin, existing_twins, incoming_count
from twinledger.bulk.importing.staging import Staging
from twinledger.bulk.records import Fate, Item, TwinEntry
from twinledger.client.reading.best_effort import best_effort
from twinledger.client.records.twins import TwinSummary
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.escapes import twin_name

_SHARED_VALUES: Final = "values of elements that belong to another design, where they differ"
_SHARED_LINKS: Final = "relationships from elements that belong to another design"


class Revisions:
    """The building models of one comparison. Its methods are called in their order here."""

    def __init__(
        self,
        client: Client,
        staging: Staging,
        existing: dict[str, TwinSummary],
        timeout_seconds: float | None,
    ) -> None:
        self._client, self._timeout_seconds = client, timeout_seconds
        self._staging, self._existing = staging, existing
        self.revisions: list[Revision] = []

    async def _look_up(self, twin_ids: Collection[str]) -> None:
        unread = {
            twin_id for twin_id in twin_ids if not as_complete_twin(self._existing.get(twin_id))
        }
        self._existing |= await existing_twins(self._client.reads, unread, unread, lambda _: None)

    async def read(self, asked: str, limit: int) -> None:
        """Finds each file's design, and adds the twins that it concerns to the existing ones.

        Raises:
            LedgerError: FILE_AMBIGUOUS; BAD_REQUEST for two versions of one design.
        """
        staging, reads = self._staging, self._client.reads
        files: dict[str, tuple[DesignIndex, DesignFile]] = {}
        for file in design_files(staging):
            design = await choose_design(file, asked, self._existing, self._look_up, reads)
            for its_id, (_, other) in files.items():
                is_alike = 2 * likeness(other.elements, file.elements) > 1 and not design.twin
                refuse_placeholders(file, set() if its_id == design.id else other.elements)
                if its_id == design.id or is_alike or asked:
                    both = f"{other.design.file} and {file.design.file}"
                    detail = f"{both} would be one design; import one after the other"
                    raise LedgerError(Code.BAD_REQUEST, detail)
            files[design.id] = design, file
        refused = {*staging.refused_twins, *staging.stand_ins}
        ownership = Ownership(self._client, self._existing, self._look_up, files, refused)
        self.revisions = [await ownership.revision(*design_file) for design_file in files.values()]
        incoming = await self._incoming()
        for revision in self.revisions:
            revision.links.route(incoming, limit)
            await self._look_up(revision.links.groups)

    async def _incoming(self) -> Counter[str]:
        """Returns how many relationships lead to each twin, once the removed ones are gone."""
        incoming = Counter(
            target for revision in self.revisions for target in revision.links.targets.values()
        )
        gains = Counter[str]()
        for revision in self.revisions:
            for (_, target), links in revision.links.added.items():
                gains[target] += len(links) if target in self._existing else 0
        async with best_effort(self._client.session, self._timeout_seconds):
            for target, _ in (+gains).most_common(HUBS_MAX):  # other designs may have added some
                incoming[target] = await incoming_count(
                    self._client.session, target, self._timeout_seconds
                )
        return incoming

    def fit_entries(self, comparison: Comparison, entries: dict[str, list[TwinEntry]]) -> None:
        """Marks each design's elements, empties those of other designs, and adds the groups."""
        for revision in self.revisions:
            file = revision.file.design.file
            path_root = revision.file.design.path_root
            for twin_id in revision.file.elements:
                fit = partial(self._fitted, comparison, revision, twin_id)
                entries[twin_id] = [
                    fit(entry) if entry.position.file == file else entry
                    for entry in entries[twin_id]
                ]
                if (
                    twin_id in revision.own
                    and marks_of(self._existing.get(twin_id), path_root).design_id
                ):
                    comparison.revised[twin_id] = path_root
            for group_id, (_, target) in revision.links.groups.items():
                name = f"some of {name_of(comparison, target) or twin_name(target)}"
                values = {} if group_id in self._existing else {"name": name}
                entries[group_id] = [
                    TwinEntry(
                        revision.position, group_id, GROUP_LABEL, values, has_stored_model=True
                    )
                ]
            if count := len(revision.links.groups):
                comparison.notes.append(
                    f"a twin takes {comparison.limits.max_relationships:,} relationships, so some"
                    f" lead to their target through {count:,} twins of the type {GROUP_LABEL}"
                )

    def _fitted(
        self, comparison: Comparison, revision: Revision, twin_id: str, entry: TwinEntry
    ) -> TwinEntry:
        if twin_id in revision.own:
            mark = {design_path(revision.file.design.path_root): revision.design.id}
            return replace(entry, reported={**entry.reported, **mark})
        twin = as_complete_twin(self._existing.get(twin_id))
        known = twin.reported if twin else self._staging.twins[twin_id][0].reported
        differing = (
            comparison_key(known.get(key)) != comparison_key(value)
            for key, value in entry.reported.items()
        )
        if count := sum(differing):
            comparison.losses[_SHARED_VALUES] += count
        return bare_entry(entry.position, entry.id)

    def relationships(
        self, comparison: Comparison, planner: RelationshipComparison
    ) -> Iterator[Callable[[], None]]:
        """Yields the step that plans each relationship of the import."""
        targets = {
            link: target
            for revision in self.revisions
            for link, target in revision.links.targets.items()
        }
        for link, position in self._staging.relationships.items():
            source, name, target = link
            if link in targets or position.file not in self._staging.designs:
                yield partial(planner.add, source, name, targets.get(link, target), position)
            elif planner.is_stored(link) or source not in self._staging.twins:
                yield partial(planner.add, *link, position)
            else:
                comparison.losses[_SHARED_LINKS] += 1
                repeats = self._staging.repeated.get(link, ())
                comparison.account(Item.RELATIONSHIPS, Fate.LEFT_OUT, repeats)
        for revision in self.revisions:
            for group_id, group in revision.links.groups.items():
                yield partial(planner.add, group_id, *group, revision.position, is_stated=False)

    def conclude(self, comparison: Comparison) -> None:
        """Plans the designs' own twins and the removals, and adds the summaries."""
        taken = {twin_id for revision in self.revisions for twin_id in revision.own}
        for revision in self.revisions:
            summary = summary_of(comparison, revision)
            if revision.plan_design(comparison, has_changes=summary.has_changes):
                stop_if_doubtful(comparison, revision)
            revision.plan_absent(comparison)
            comparison.warnings += warnings_of(comparison, revision, taken)
            comparison.revisions.append(summary)
