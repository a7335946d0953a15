"""Runs an export step by step, and counts what it leaves out."""

import asyncio
from collections import Counter
from collections.abc import Callable, Collection, Iterator, Mapping
from contextlib import aclosing
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Final

from twinledger.bulk.archive.manifest import Omission, Source, left_out_of
from twinledger.bulk.archive.rights import right_to_json
from twinledger.bulk.exporting.documents import DocumentExport
from twinledger.bulk.exporting.histories import write_history
from twinledger.bulk.exporting.migrations import Migrations
from twinledger.bulk.exporting.private_content import write_private_content
from twinledger.bulk.exporting.private_samples import write_private_samples
from twinledger.bulk.exporting.result import Export, ExportProgress
from twinledger.bulk.exporting.sample_windows import SampleWindows
from twinledger.bulk.exporting.snapshot import Snapshot, with_needed
from twinledger.bulk.exporting.spool import (
    PrivatePath,
    SeriesSpan,
    Spool,
    SpooledTwin,
    open_spool,
)
from twinledger.bulk.formats import warn_of_failed_formats
from twinledger.bulk.writers.destination import Destination
from twinledger.bulk.writers.writer import ExportedRelationship, ExportedTwin, Writer
from twinledger.client.connection.session import Session
from twinledger.client.content.opening import Opener
from twinledger.client.private_series.reading.holder_calls import HolderCalls
from twinledger.client.reading.past import Past
from twinledger.client.reading.verified_reads import Reads, VerifiedReads
from twinledger.client.records.access import TwinPolicy
from twinledger.client.records.twins import Twin
from twinledger.core.ledger.content.reference import is_file
from twinledger.core.twins.access_rules import AnyRule, Effect, FleetRule, Permission, SignOff
from twinledger.core.twins.fleets import fleet_name
from twinledger.core.twins.models.records import CHECKED_PREFIX

_WRITING: Final = "Writing the file"


async def export(
    session: Session,
    reads: Reads,
    past: Past,
    path: Path,
    *,
    format_name: str = "",
    prefix: str = "",
    history: bool = False,
    samples: bool | None = None,
    private: bool | None = None,
    partial: bool = False,
    force: bool = False,
    progress: ExportProgress | None = None,
) -> Export:
    """Does what `Ledger.export` describes."""
    warn_of_failed_formats()
    destination = Destination(path, format_name, force=force)
    if samples is None:
        samples = destination.format == "archive"
    header = (await reads.head(None)).header
    proven = isinstance(reads, VerifiedReads)
    caller = session.identity
    source = Source(
        session.chain_id,
        header.height,
        header.time_us,
        caller.name if caller else "",
        proven,
        prefix,
    )
    with destination.writer(source) as writer:
        if isinstance(writer, Writer):
            with open_spool(writer.path.parent) as spool:
                work = _Work(session, reads, writer, spool, progress, is_partial=partial)
                await work.write_graph(Snapshot(reads, past, header.height), has_samples=samples)
                await work.write_private_content(private)
                if private is None:  # it writes nothing, so a refusal need not wait for the samples
                    await work.write_private_samples(is_wanted=samples, may_write=False)
                await work.write_samples(is_wanted=samples)
                if private is not None:
                    await work.write_private_samples(is_wanted=samples and private, may_write=True)
                await work.write_histories(is_wanted=history)
                await work.finish()
        elif destination.plugin is not None:
            suffix = path.suffix.lower()
            report = progress or (lambda *_: None)
            document = DocumentExport(session, reads, past, writer, suffix, report)
            await destination.plugin.export(document)
    return Export(
        path=path,
        format=destination.format,
        chain_id=source.chain_id,
        height=source.height,
        block_time_us=source.block_time_us,
        proven=proven,
        left_out=left_out_of(writer.left_out),
        **writer.counts,
    )


@dataclass(slots=True)
class _Work:
    """The stages of one export."""

    session: Session
    reads: Reads
    writer: Writer
    spool: Spool
    progress: ExportProgress | None
    is_partial: bool
    sample_count: int = 0
    update_count: int = 0
    private_count: int = 0
    content_count: int = 0

    async def write_graph(self, snapshot: Snapshot, *, has_samples: bool) -> None:
        """Writes models, twins, relationships and rights. With a prefix, only the twins' models."""
        labels = set[str]()
        writer = self.writer
        used = set[str]()
        total = 0
        done = 0
        async for total in snapshot.list_twins(writer.source.prefix, self.spool):
            self._report("Listing twins", total)
        writer.begin(models := await snapshot.models())
        async with aclosing(snapshot.twins(self.spool)) as twins:
            async for twin in twins:
                if twin is not None:
                    self._add(*twin)
                    if twin.twin.model.startswith(CHECKED_PREFIX):
                        used.add(twin.twin.model)
                    else:
                        labels.add(twin.twin.model)
                self._report("Reading twins", done := done + 1, total)
        writer.left_out[Omission.RULES] = await snapshot.rule_count()
        migrations = Migrations(self.session, self.reads, models, writer.source)
        if has_samples and writer.holds_earlier_models:
            async for done in migrations.add(self.spool):
                self._report("Looking for migrations", done, total)
        used |= migrations.needed
        self._report(_WRITING)
        exported = with_needed(used if writer.source.prefix else {*used, *models}, models)
        writer.write_models(exported)
        await _in_thread(lambda: writer.write_twins(self._twins()))
        await _in_thread(lambda: writer.write_relationships(self._relationships()))
        if migrations.records:
            writer.write_earlier_models(migrations.records)
        if writer.holds_rights:
            names = [*labels, *(model.id for model in exported)]
            writer.write_rights(self._fleet_rights(snapshot.fleets, names))
            rights = (right for entry in self.spool for right in entry.rights)
            await _in_thread(lambda: writer.write_rights(rights))
        else:
            writer.left_out[Omission.FLEET_RULES] = sum(map(len, snapshot.fleets.values()))

    def _fleet_rights(
        self, fleets: Mapping[str, Collection[FleetRule]], models: Collection[str]
    ) -> Iterator[dict[str, Any]]:
        """Yields the fleet rights, each with a version of its model, which an import needs.

        With a prefix, those of other models than the exported ones concern none of its twins.
        """
        versions = {fleet_name(name): name for name in models}
        for owner, rules in sorted(fleets.items()):
            for rule in rules:
                is_any_label = not (
                    self.writer.source.prefix or rule.model.startswith(CHECKED_PREFIX)
                )
                if rule.model in versions or is_any_label:
                    model = versions.get(rule.model, rule.model)
                    yield {"model": model, "owner": owner, **right_to_json(rule)}

    def _add(self, twin: Twin, policy: TwinPolicy | None) -> None:
        # No content was opened, so `reported` and `desired` have no private values.
        exported = ExportedTwin(
            id=twin.id,
            model=twin.model,
            owner=twin.owner,
            reported=twin.reported,
            desired=twin.desired,
            retired=twin.retired,
            successor=twin.successor or "",
        )
        if not self.writer.admit(exported):
            return
        relationships = sorted(
            ExportedRelationship(
                twin.id, relationship.name, relationship.target_id, relationship.properties
            )
            for relationship in twin.relationships
        )
        self.writer.has_relationship_properties |= any(
            relationship.properties for relationship in relationships
        )
        series = [
            SeriesSpan(series.name, series.count, series.earliest_us, series.latest_us)
            for series in twin.series
        ]
        private = tuple(
            [
                (private_series.name, private_series.encode(b""))
                for private_series in twin.private_series
            ]
        )
        paths = _private_paths(twin)
        rights = _rights(twin, policy) if policy else ()
        self.spool.add(
            SpooledTwin(exported, twin.version, relationships, series, private, paths, rights)
        )
        self.content_count += len(paths)
        self.private_count += len(private)
        self.sample_count += sum(span.samples for span in series)
        self.update_count += twin.version
        self.writer.left_out[Omission.COMMANDS] += len(twin.commands)
        self.writer.left_out[Omission.PARTIAL_TWINS] += twin.partial
        if policy is not None and self.writer.holds_rights:
            self.writer.left_out[Omission.UNSEEN_POLICIES] += policy.partial
        elif policy is not None:
            self.writer.left_out.update(_policy_omissions(policy))

    def _twins(self) -> Iterator[ExportedTwin]:
        for twin, *_ in self.spool:
            if twin.successor and twin.successor not in self.spool:
                self.writer.left_out[Omission.OUTSIDE_SUCCESSORS] += 1
                yield replace(twin, successor="")
            else:
                yield twin

    def _relationships(self) -> Iterator[ExportedRelationship]:
        for entry in self.spool:
            for relationship in entry.relationships:
                if relationship.target in self.spool:
                    yield relationship
                else:
                    self.writer.left_out[Omission.OUTSIDE_RELATIONSHIPS] += 1

    async def write_private_content(self, is_wanted: bool | None) -> None:
        """Writes private values and files, or counts them as left out. None refuses to write."""
        writer = self.writer
        opener = Opener(self.session)
        done = 0
        is_read = writer.holds_private_content and is_wanted is not False
        for entry in self.spool if self.content_count else ():
            if not is_read:
                writer.left_out.update(
                    Omission.FILES if is_file(private_path.path) else Omission.PRIVATE_VALUES
                    for private_path in entry.private_paths
                )
            elif entry.private_paths:
                self._report("Reading private values and files", done, self.content_count)
                may_write = is_wanted is True
                await write_private_content(
                    self.session, opener, entry, writer, may_write=may_write
                )
                done += len(entry.private_paths)

    async def write_samples(self, *, is_wanted: bool) -> None:
        """Writes the samples, or counts them as left out."""
        writer = self.writer
        if not (is_wanted and writer.holds_samples):
            kind = Omission.UNASKED_SAMPLES if writer.holds_samples else Omission.UNFIT_SAMPLES
            writer.left_out[kind] = self.sample_count
            return
        writer.write_samples([])  # an empty table shows that there are none
        for entry in self.spool:
            if not entry.series:
                continue
            windows = SampleWindows(self.session, self.reads, entry)
            async for window in windows.read():
                writer.write_samples(window)
                done = writer.counts["samples"] + writer.left_out[Omission.PRUNED_SAMPLES]
                self._report("Reading samples", done, self.sample_count)
            writer.left_out[Omission.PRUNED_SAMPLES] += windows.pruned
            writer.left_out[Omission.CORRECTED_VALUES] += windows.corrected

    async def write_private_samples(self, *, is_wanted: bool, may_write: bool) -> None:
        """Writes the samples of private series, or counts those as left out."""
        writer, done = self.writer, 0
        calls = HolderCalls(self.session, self.reads, may_read_later=True)
        if not writer.holds_samples:
            writer.left_out[Omission.UNFIT_PRIVATE_SERIES] = self.private_count
        elif not is_wanted:
            writer.left_out[Omission.UNASKED_PRIVATE_SERIES] = self.private_count
        elif self.private_count:
            for entry in self.spool:
                self._report("Reading private series", done, self.private_count)
                await write_private_samples(
                    calls, entry, writer, may_write=may_write, is_partial=self.is_partial
                )
                done += len(entry.private_records)
            writer.left_out[Omission.SERIES_READERS] = done if writer.has_private_samples else 0

    async def write_histories(self, *, is_wanted: bool) -> None:
        """Writes the histories, or counts them as left out."""
        writer, done = self.writer, 0
        if not (is_wanted and writer.holds_history):
            kind = Omission.UNASKED_HISTORIES if writer.holds_history else Omission.UNFIT_HISTORIES
            writer.left_out[kind] = writer.counts["twins"]
            return
        for entry in self.spool:
            self._report("Reading histories", done, self.update_count)
            await write_history(self.reads, entry.twin.id, entry.version, writer)
            done += entry.version

    async def finish(self) -> None:
        """Completes the file."""
        self._report(_WRITING)
        await _in_thread(self.writer.finish)

    def _report(self, stage: str, done: int = 0, total: int = 0) -> None:
        if self.progress is not None:
            self.progress(stage, done, total)


async def _in_thread(write: Callable[[], None]) -> None:
    """Writes without blocking the loop. A cancellation waits, since it removes the files."""
    task = asyncio.ensure_future(asyncio.to_thread(write))
    try:
        await asyncio.shield(task)
    finally:
        await asyncio.wait([task])


def _private_paths(twin: Twin) -> tuple[PrivatePath, ...]:
    return tuple(
        PrivatePath(
            content.path,
            content.reference.author,
            content.commitment,
            content.readers,
            frozenset(content.present_holders),
        )
        for content in twin.contents
        if not content.erased
    )


def _rights(twin: Twin, policy: TwinPolicy) -> tuple[dict[str, Any], ...]:
    rights: list[AnyRule | SignOff] = [*policy.rules, *policy.sign_offs]
    return tuple(
        {"twin": twin.id, "owner": policy.owner, **right_to_json(right)} for right in rights
    )


def _policy_omissions(policy: TwinPolicy) -> Counter[Omission]:
    rules: list[AnyRule] = [*policy.rules, *policy.fleet_rules]
    restricts = any(
        rule.effect is Effect.REVOKE and Permission.READ in rule.permissions for rule in rules
    )
    return Counter(
        {
            Omission.ACCESS_RULES: len(policy.rules),
            Omission.SIGN_OFFS: len(policy.sign_offs),
            Omission.READ_RESTRICTIONS: int(restricts),
            Omission.UNSEEN_POLICIES: int(policy.partial and not restricts),
        }
    )
