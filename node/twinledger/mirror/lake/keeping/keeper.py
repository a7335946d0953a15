"""Runs the lake's jobs in order: new segments, then erasures, then seals and merges."""

import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US, SECOND_US
from twinledger.core.ledger.names import IdentityName, member_of
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.lake_index import read_state
from twinledger.mirror.lake.copies import LINK_FILE, Purge, erased_episodes, erasure_mark
from twinledger.mirror.lake.keeping import compaction, erasing, recovery
from twinledger.mirror.lake.keeping.intake import Intake
from twinledger.mirror.lake.keeping.quotas import Quotas
from twinledger.mirror.lake.keeping.sealing import QUIET_US, Sealing
from twinledger.mirror.lake.keeping.store import Store
from twinledger.mirror.lake.keeping.survey import Survey
from twinledger.mirror.lake.keeping.work import Caller, ChainChanged, Work
from twinledger.mirror.lake.manifest import DayId
from twinledger.mirror.lake.messages import News, SealRequest
from twinledger.mirror.lake.node_calls import NodeCalls
from twinledger.mirror.lake.report import LakeReport, read_report
from twinledger.system.files import paths

_TURN_SECONDS: Final = 0.3
"""How long other work may keep new segments waiting."""
_REVISIT_US: Final = 60 * SECOND_US
_MARKS_MAX: Final = 10_000
_GARBAGE_FILES: Final = 64
_READERS_WAIT_MS: Final = 500
_REPORT_REST_FACTOR: Final = 100


class Keeper:
    """Keeps a lake up with its mirror's database. Call `step` until it has nothing to do."""

    def __init__(
        self,
        folder: Path,
        database: Database,
        identity: IdentityName,
        caller: Caller,
        announce: Callable[[News], None],
        clock_us: Callable[[], int],
        quota_bytes: int | None = None,
    ) -> None:
        """`clock_us` tells the ledger's time, and `quota_bytes` is as in `Quotas`.

        Raises:
            LedgerError: DATABASE_FOREIGN for another member's lake, or DATABASE_NEWER.
        """
        store = Store(folder)
        self._manifest = store.manifest
        self._announce = announce
        head = store.manifest.head
        if head.member not in ("", member_of(identity)):
            store.close()
            raise LedgerError(Code.DATABASE_FOREIGN, f"{folder} has the samples of {head.member}")
        quotas = Quotas(store.manifest, member_of(identity), quota_bytes)
        self.work = Work(store, quotas, database, caller, identity, clock_us, self._pause, head)
        self._report = LakeReport()
        self._report_s = 0.0
        self._urgent_s = 0.0
        self._is_astray = False
        self._begin()

    def _begin(self) -> None:
        """Forgets all that is not in the manifest."""
        work = self.work
        work.collections, work.changed, work.failures = {}, set(), {}
        self._survey, self._intake, self._sealing = Survey(work), Intake(work), Sealing(work)
        self._due_us: dict[DayId, int] = {}
        self._changed_us: dict[DayId, int] = {}
        self._confirmed: tuple[object, ...] = ()
        self._owed: tuple[int, int] | None = None
        """A height and a time that it could not confirm, because the episodes were behind."""
        self._marks: dict[str, int] = {}
        self._purged_height = 0

    def close(self) -> None:
        """Releases the lake."""
        self.work.store.close()

    def step(self) -> bool:
        """Does a bounded amount of work, and returns whether more may be ready at once."""
        work, is_busy = self.work, False
        work.store.check_suspect()
        try:
            if self._is_astray or work.store.to_retake:
                self._start_over()
            if not self._is_astray:
                is_busy = self._do_urgent()
            if self._survey.height and not self._is_astray:
                self._erase()
                is_busy |= self._attend_days()
                self._sweep(is_idle=True)
        except ChainChanged:
            self._is_astray = is_busy = True
        self._tell()
        return is_busy or (bool(work.store.to_retake) and work.may_try("take in again"))

    def _start_over(self) -> None:
        work = self.work
        if work.may_try("take in again"):
            with work.attempt("take in again"):
                if not self._is_astray:
                    erasing.retake(work, dict.fromkeys(work.store.to_retake, 0))
                    work.store.to_retake.clear()
                elif work.start(NodeCalls.is_caught_up).result():
                    recovery.follow_other_chain(work)
                    SealRequest().save(work.store.folder.parent)
                else:  # a database that is being rebuilt will get the block again
                    raise LedgerError(Code.MIRROR_NOT_READY)
                self._is_astray = False
                self._begin()

    def _pause(self) -> None:
        if time.monotonic() - self._urgent_s >= _TURN_SECONDS:
            self._do_urgent()
            self._sweep(is_idle=False)

    def _do_urgent(self) -> bool:
        work, is_busy = self.work, False
        if work.may_try("follow"):
            with work.attempt("follow"):
                self._survey.look()
                is_busy = self._survey.list_segments() | self._intake.run()
                self._survey.note_progress()
        self._tell()
        while work.changed:
            at = work.changed.pop()
            self._due_us[at], self._changed_us[at] = 0, work.now_us
            if work.may_try("merge new files of", at):
                with work.attempt("merge new files of", at):
                    compaction.compact_quickly(work, at)
        self._urgent_s = time.monotonic()
        return is_busy

    def _sweep(self, *, is_idle: bool) -> None:
        store = self.work.store
        with self.work.attempt("destroy old files of"):
            store.sweep(
                is_idle=is_idle, wait_ms=_READERS_WAIT_MS * (store.garbage > _GARBAGE_FILES)
            )

    def _erase(self) -> None:
        """Erases, and tells the node: after each change of a collection, and once a minute."""
        work, height = self.work, self._survey.height
        revisions = sum(collection.revision for collection in work.collections.values())
        occasion = revisions, work.now_us // _REVISIT_US, Purge.load(work.store.folder)
        if (occasion == self._confirmed and not self._owed) or not work.may_try("erase"):
            return
        with work.attempt("erase"):
            owed = self._owed if occasion == self._confirmed else None
            if owed and owed != self._in_episodes(owed):
                return
            erasing.erase_hidden(work)
            while True:
                erasing.expire(work)
                if not work.store.sweep(is_idle=True, wait_ms=_READERS_WAIT_MS):
                    return
                done_us = work.expiry_us
                erased = self._erased(height, done_us)
                everywhere = self._in_episodes(erased)
                time_us = work.finish(work.start(NodeCalls.confirm, *everywhere))
                # Queries call a day expired by the mirror's `LedgerClock`, so none may go sooner.
                work.expiry_us = max(done_us, min(time_us, work.now_us))
                if work.expiry_us // DAY_US == done_us // DAY_US:
                    break
            is_paid = owed or everywhere == erased
            self._confirmed = occasion
            self._owed = None if is_paid else erased

    def _in_episodes(self, erased: tuple[int, int]) -> tuple[int, int]:
        """Lowers a height and a time to those that the private episodes have followed."""
        with self.work.database.reading(None) as connection:
            limits = erased_episodes(self.work.store.folder.parent, connection) or erased
        is_same_day = limits[1] // DAY_US == erased[1] // DAY_US  # samples expire by days
        return min(erased[0], limits[0]), erased[1] if is_same_day else min(erased[1], limits[1])

    def _erased(self, height: int, time_us: int) -> tuple[int, int]:
        """Returns how far the Iceberg tables, if there are any, have followed the own files."""
        folder = self.work.store.folder
        if not paths.exists(folder.parent / LINK_FILE):
            with self.work.database.reading(None) as connection:
                if read_state(connection) is None:
                    return height, time_us
        purge = Purge.load(folder)
        self._marks[erasure_mark(self._manifest)] = height
        self._purged_height = self._marks.get(purge.mark, self._purged_height)
        if len(self._marks) > _MARKS_MAX:
            del self._marks[next(iter(self._marks))]
        return self._purged_height, min(time_us, purge.time_us)

    def _attend_days(self) -> bool:
        work = self.work
        end_s = time.monotonic() + _TURN_SECONDS
        request = SealRequest.load(work.store.folder.parent)
        if request != self._sealing.request and request.height <= self._manifest.head.height:
            self._sealing.request, self._due_us = request, dict.fromkeys(self._due_us, 0)
        now_us = work.now_us
        due = [at for at, time_us in self._due_us.items() if time_us <= now_us]
        for at in due:
            del self._due_us[at]
            if not work.holds(at):
                self._changed_us.pop(at, None)
            elif (time_us := self._attend(at)) is not None:
                self._due_us.setdefault(at, time_us)
            if time.monotonic() > end_s:
                break
        return bool(due)

    def _attend(self, at: DayId) -> int | None:
        """Does the long jobs of a day, and returns when to look at it again."""
        work, is_open = self.work, True
        if work.may_try("seal", at):
            with work.attempt("seal", at):
                recovery.ask_for_erased(work, at)
                is_open = self._sealing.attend(at, self._survey.height)
        if at in self._changed_us and work.may_try("compact", at):
            with work.attempt("compact", at):
                compaction.compact(work, at)
                row = self._manifest.day(at)
                changed_us = self._changed_us[at]
                is_quiet = work.now_us - changed_us >= QUIET_US
                if is_quiet or row.sealed == row.segments:
                    compaction.settle(work, at)
                if is_quiet and self._changed_us[at] == changed_us:
                    compaction.sum_spans(work, at)
                    del self._changed_us[at]
        delays_us = [failure.delay_us for (_, day), failure in work.failures.items() if day == at]
        if is_open or delays_us:
            return work.now_us + min([_REVISIT_US, *delays_us])
        return self._changed_us[at] + QUIET_US if at in self._changed_us else None

    def _tell(self) -> None:
        work = self.work
        began_s = time.monotonic()
        head = self._manifest.head
        if began_s >= self._report_s:
            self._report = read_report(self._manifest, work.now_us)
            self._report_s = began_s + _REPORT_REST_FACTOR * (time.monotonic() - began_s)
        for (job, at), failure in list(work.failures.items()):
            if at and (not work.holds(at) or work.clock_us() > failure.retry_us + QUIET_US):
                del work.failures[job, at]  # nothing needs that job any more
        lasting = (
            failure.problem for failure in work.failures.values() if failure.delay_us > SECOND_US
        )
        problem = next(lasting, work.quotas.problem)
        self._announce(News(head, replace(self._report, height=head.height, problem=problem)))
