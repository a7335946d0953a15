"""Compares a mirror's database with a block that the members signed, and repairs it."""

import asyncio
from collections.abc import Callable, Iterable
from contextlib import ExitStack, closing
from dataclasses import dataclass, replace
from pathlib import Path
from typing import TypeAlias

from twinledger.client import proofs
from twinledger.core.consortium.witnesses import member_of
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.header import BlockHeader
from twinledger.core.proofs.checking.result import Proven
from twinledger.core.proofs.verify import verify
from twinledger.mirror.database.checking import Report, check
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.findings import FINDINGS_IN_A_TABLE_MAX, Finding
from twinledger.mirror.database.schema import record_versions
from twinledger.mirror.database.writing import Writer
from twinledger.mirror.episodes.checking import check_episodes, check_private_file, forget_episodes
from twinledger.mirror.episodes.stores import destroy_private
from twinledger.mirror.following.link import Link, Source
from twinledger.mirror.lake.checking import check_lake
from twinledger.mirror.lake.manifest import FOLDER_NAME
from twinledger.mirror.operating.opening import Progress
from twinledger.mirror.past.replay.mending import has_past, mend, oldest_body, spoils_the_present

Heights: TypeAlias = tuple[tuple[int, int], ...]
"""Ranges, each with its first and last height."""


@dataclass(frozen=True, slots=True)
class Repair:
    """Whether "state" or "everything" was removed, and what became of unsound versions."""

    removed: str | None = None
    replayed_heights: Heights = ()
    removed_heights: Heights = ()
    damaged_heights: Heights = ()


@dataclass(frozen=True, slots=True)
class MirrorCheck:
    """The outcome of a check.

    Attributes:
        report: All findings, also those about the lake and the episodes.
        header: The block that the database was compared with.
        certified_by: The members who certified that block.
        repair: What was repaired in the database.
        has_lake_findings: Whether days of private samples are damaged.
        has_episode_findings: Whether episodes differ from what the readings give.
    """

    report: Report
    header: BlockHeader
    certified_by: tuple[str, ...]
    repair: Repair
    has_lake_findings: bool
    has_episode_findings: bool


@dataclass(frozen=True, slots=True)
class Checker:
    """Checks one mirror.

    Attributes:
        source: Returns the ledger that the mirror follows. It is called only if a node is needed.
    """

    database: Database
    folder: Path
    chain_id: bytes
    source: Callable[[], Source]
    progress: Progress

    def check(self, *, repairs: bool) -> MirrorCheck:
        """Checks the database, the private samples and the episodes.

        To repair them the mirror must be stopped.

        Raises:
            LedgerError: MIRROR_NOT_READY without a block; ARCHIVE_AT_RISK if a repair would lose
                what no node can give back.
        """
        with ExitStack() as stack:
            writer = None
            if repairs:
                writer = stack.enter_context(closing(Writer(self.database, self.chain_id)))
            report, header, certified_by = self._check_database()
            of_lake = check_lake(self.database, self.folder / FOLDER_NAME, repairs=repairs)
            of_episodes = self._check_episodes(report, repairs=repairs)
            repair = self._repair(writer, report) if writer else Repair()
        report = _with_findings(_with_findings(report, of_episodes), of_lake)
        return MirrorCheck(report, header, certified_by, repair, bool(of_lake), bool(of_episodes))

    def _check_database(self) -> tuple[Report, BlockHeader, tuple[str, ...]]:
        with self.progress.stage("Checking every record"):
            report = check(self.database)
        header = report.position.newest
        if header is None:
            raise LedgerError(Code.MIRROR_NOT_READY, "it has no block yet")
        proven = _stored_proof(report.position.proof, self.chain_id)
        if proven is None or proven.claim.header != header:
            proven = self._prove(proofs.block_transactions(header.height))
        if proven.claim.header == header:
            return report, header, tuple(member_of(name) for name, _ in proven.signers)
        finding = Finding("blocks", str(header.height), "is not a block that the members certified")
        return _with_findings(report, [finding]), header, ()

    def _check_episodes(self, report: Report, *, repairs: bool) -> list[Finding]:
        """Episodes follow from the other tables, so they are compared only if those are sound."""
        with self.progress.stage("Checking the episodes"):
            findings = check_private_file(self.folder, repairs=repairs)
            return findings if report.finding_count else findings + check_episodes(self.database)

    def _repair(self, writer: Writer, report: Report) -> Repair:
        """Mends the versions and removes a damaged state, or everything if history is damaged."""
        if all(finding.in_state for finding in report.findings):
            repair = self._mend_state(writer, report)
        else:
            self._require_history_at_node()
            writer.clear()
            repair = Repair("everything")
        # No hash covers alarms, and false samples spoil episodes, so every repair renews both.
        writer.store_episodes(forget_episodes)
        if repair.removed == "everything":
            destroy_private(self.folder)
        return repair

    def _mend_state(self, writer: Writer, report: Report) -> Repair:
        with self.progress.stage("Replaying the blocks of false versions"):
            mended = mend(self.database, writer, report.unsound_heights)
        with self.progress.bar() as advance:  # no hash covers them, and false versions spoil them
            writer.replace_trees(advance)
        is_state_damaged = any(finding.table != record_versions.name for finding in report.findings)
        if mended.kept and not is_state_damaged:  # a new copy is a true start for later heights
            with self.database.reading(None) as snapshot:
                is_state_damaged = spoils_the_present(snapshot)
        if is_state_damaged:
            writer.forget_state()
        size = report.position.next_height
        return Repair(
            "state" if is_state_damaged or mended.removed else None,
            _bounds(mended.replaced, size),
            _bounds(mended.removed, size),
            _bounds(mended.kept, size),
        )

    def _require_history_at_node(self) -> None:
        """Raises ARCHIVE_AT_RISK unless an emptied mirror would get all that it has back."""
        with self.database.reading(None) as snapshot:
            oldest = oldest_body(snapshot)
            needs_replay = has_past(snapshot)
        if not self._node_has(oldest):
            raise LedgerError(Code.ARCHIVE_AT_RISK, f"the node has pruned block {oldest}")
        if needs_replay and not self._node_has(1):
            detail = "its node joined by a snapshot, or has pruned the first blocks"
            raise LedgerError(
                Code.ARCHIVE_AT_RISK,
                detail,
                message="Nothing was repaired. An emptied mirror would get its transactions back,"
                f" but could no longer prove earlier states: {detail}.",
                next_step="Restore the database from a backup. Or keep it, and start the mirror on"
                " an empty one: move its file away, or name another with --database.",
            )

    def _node_has(self, height: int) -> bool:
        with suppress_codes(Code.PRUNED):
            self._prove(proofs.block(height))
            return True
        return False

    def _prove(self, question: proofs.Question) -> Proven:
        """Asks the mirror's own node. One that is merely behind raises, and so condemns nothing."""

        async def ask() -> Proven:
            async with Link(self.source()).open() as ledger:
                return (await ledger.prove(question)).proven

        return asyncio.run(ask())


def _with_findings(report: Report, more: list[Finding]) -> Report:
    findings = (*more[:FINDINGS_IN_A_TABLE_MAX], *report.findings)
    return replace(report, findings=findings, finding_count=report.finding_count + len(more))


def _stored_proof(raw: bytes | None, chain_id: bytes) -> Proven | None:
    """Returns what the mirror's own proof proves; None if it has none that is valid."""
    try:
        return None if raw is None else verify(raw, chain_id)
    except LedgerError:
        return None


def _bounds(ranges: Iterable[range], size: int) -> Heights:
    """Of rows beyond the newest block, only the first height is named."""
    return tuple((span.start, max(span.start, min(span.stop, size) - 1)) for span in ranges)
