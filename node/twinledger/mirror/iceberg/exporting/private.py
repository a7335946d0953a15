"""Copies the mirror's own lake to the private tables, day by day, and purges what it erases."""

import time
from collections import defaultdict
from contextlib import AbstractContextManager, closing
from typing import Final, NamedTuple

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.names import MemberName
from twinledger.core.twins.private.collections import COLLECTIONS, Collection, is_holder
from twinledger.mirror.database.lake_index import LakeFile, day_folder
from twinledger.mirror.database.state import StoredState
from twinledger.mirror.iceberg import files
from twinledger.mirror.iceberg.exporting.draft import TURN_SECONDS, Draft, Site
from twinledger.mirror.iceberg.ownership import require_own
from twinledger.mirror.iceberg.private_rows import Names, PrivateRows, private_rows
from twinledger.mirror.lake.copies import Purge, erasure_mark
from twinledger.mirror.lake.manifest import FOLDER_NAME, Manifest, lake_errors
from twinledger.mirror.lake.report import read_report
from twinledger.system.files import paths

_BATCH_BYTES: Final = 32 << 20
_BATCH_ROWS: Final = 8 << 20
_ATTEMPTS_MAX: Final = 8


class _Plan(NamedTuple):
    """One look at the mirror's own lake. `stale` days have files to lose; `lacking` only gain."""

    height: int
    notes: dict[str, int]
    purge: Purge
    first_days: dict[str, int]
    stale: list[int]
    lacking: list[int]


class PrivateExport:
    """The state that lasts from one draft to the next. Begin anew after a recovery."""

    def __init__(self, site: Site, member: MemberName, secret: str) -> None:
        self._site = site
        self._member = member
        self._secret = secret
        self._folder = site.folder / FOLDER_NAME
        self._names: Names = {}
        self._empty_runs: set[str] = set()
        self._awaited_height: int | None = None

    def is_urgent(self) -> bool:
        """Returns whether an erasure or an expiry waits for the tables."""
        with lake_errors(self._folder), closing(Manifest(self._folder)) as manifest:
            return paths.exists(self._folder) and self._purge(manifest) != Purge.load(self._folder)

    def _purge(self, manifest: Manifest) -> Purge:
        return Purge(erasure_mark(manifest), (self._site.ledger_us() // DAY_US + 1) * DAY_US - 1)

    def export(self, draft: Draft) -> bool:
        """Commits one turn's work, and returns whether more is ready."""
        with self._rows() as rows:
            self._require_erased(rows, draft)
            plan, done = self._plan(rows, draft), Purge.load(self._folder)
            has_expired = rows.first_days(done.time_us) != plan.first_days
            erases = done.mark != plan.purge.mark and (
                paths.exists(self._folder) or bool(plan.stale)
            )
            if erases:
                # Clear the stored mark, so that the erasure stays due if this turn is interrupted.
                done._replace(mark="").save(self._folder)
        height = draft.state.private_height
        end_s = time.monotonic() + TURN_SECONDS
        while plan.stale or (plan.lacking and time.monotonic() < end_s):
            if plan.stale and time.monotonic() > end_s:
                draft.commit(min(height, plan.height), plan.notes)
                end_s = time.monotonic() + TURN_SECONDS
            plan = self._export_day(draft, (plan.stale or plan.lacking).pop(), plan)
        height = min(height, plan.height) if plan.lacking else plan.height
        expired = self._expired_files(draft, plan) if has_expired and not erases else set()
        draft.commit(height, plan.notes, forgets=erases or bool(expired))
        if erases or expired:
            kept = {file.name for file in draft.files}.union(
                *(table.own_files for table in draft.tables.values())
            )
            # After a mere expiry, running jobs keep the replaced files of all other days.
            for name in draft.tables:
                self._site.store.delete(
                    name,
                    lambda file_name: file_name not in kept if erases else file_name in expired,
                )
            require_own(self._site.store, draft.state)  # an unmounted disk looks erased
        with lake_errors(self._folder):
            plan.purge.save(self._folder)
        return bool(plan.lacking)

    def _expired_files(self, draft: Draft, plan: _Plan) -> set[str]:
        """Returns the store's files that count no more, unless their day has surely not expired."""
        first = max(plan.first_days.values())
        result = set[str]()
        for table in draft.tables:
            recent = day_folder(table, first), f"{table}/data/:"  # a colon sorts after all digits
            stored = self._site.store.sizes(f"{table}/data")
            result.update(name for name in stored if not recent[0] <= name < recent[1])
        return result - {file.name for file in draft.files}

    def _rows(self) -> AbstractContextManager[PrivateRows]:
        return private_rows(self._site.database, self._site.folder, self._names)

    def _is_holder(self, rows: PrivateRows) -> bool:
        records = StoredState(rows.connection).scan(COLLECTIONS)
        readers = (Collection.decode(raw).readers for _, raw in records)
        return paths.exists(self._folder) or any(
            is_holder(reader, self._member) for reader in readers
        )

    def _require_erased(self, rows: PrivateRows, draft: Draft) -> None:
        """Raises MIRROR_NOT_READY after a start, until the lake has caught up with the erasures.

        Otherwise a mirror that was restored from a backup would export what was erased since.
        """
        if self._awaited_height is None:
            self._awaited_height = draft.newest if self._is_holder(rows) else 0
        if self._awaited_height and (
            rows.manifest.head.block_height < self._awaited_height
            or rows.manifest.value("SELECT 1 FROM hidden WHERE NOT is_gone LIMIT 1")
        ):
            raise LedgerError(Code.MIRROR_NOT_READY, "it is still taking in private samples")
        self._awaited_height = 0

    def _plan(self, rows: PrivateRows, draft: Draft) -> _Plan:
        manifest = rows.manifest
        purge = self._purge(rows.manifest)
        report = read_report(manifest, purge.time_us)
        notes = {
            "missing-segments": report.missing_segments,
            "disputed-days": report.disputed_days,
            "unconfirmed-days": manifest.value("SELECT count(*) FROM days WHERE is_foreign"),
        }
        height = report.height if self._is_holder(rows) else draft.newest
        plan = _Plan(height, notes, purge, rows.first_days(purge.time_us), [], [])
        wanted_runs = set[str]()
        own_days = (day for (day,) in manifest.run("SELECT DISTINCT day FROM files"))
        for day in sorted({*own_days, *draft.days}):
            wanted = rows.sources(day, plan.first_days, self._secret).keys()
            wanted_runs |= wanted
            if any(file.damaged or file.run not in wanted for file in draft.days[day]):
                plan.stale.append(day)
            elif wanted - {file.run for file in draft.days[day]} - self._empty_runs:
                plan.lacking.append(day)
        self._empty_runs &= wanted_runs
        return plan

    def _export_day(self, draft: Draft, day: int, plan: _Plan) -> _Plan:
        """Gives a day the files of one moment. The largest go first, as they change least.

        Returns the plan, with a lower height if the own lake is now taking samples in again.
        """
        runs = defaultdict[str, list[LakeFile]](list)
        damaged = {lake_file.run for lake_file in draft.days[day] if lake_file.damaged}
        for file in draft.days[day]:
            if file.run not in damaged:
                runs[file.run].append(file)
        rows_left, setbacks = None, 0
        while rows_left != 0:
            encoded = list[tuple[LakeFile, bytes]]()
            with self._rows() as rows:
                wanted = rows.sources(day, plan.first_days, self._secret)
                height = min(plan.height, rows.manifest.head.height)
                due = sorted(wanted.keys() - runs.keys(), key=lambda run: wanted[run].file.rows)
                while due and not _is_full(encoded):
                    source = wanted[run := due.pop()]
                    encoded += files.encode(source.table_name, day, rows.rows(source), run)
                    runs[run] = []
            for file in draft.upload(encoded):
                runs[file.run].append(file)
            before = rows_left
            rows_left = sum(wanted[run].file.rows for run in due)
            if before is not None and rows_left >= before:
                setbacks += 1
            if setbacks > _ATTEMPTS_MAX:
                raise LedgerError(Code.LAKE_UNAVAILABLE, "it is slower than the samples arrive")
        self._empty_runs.update(run for run in wanted if not runs[run])
        draft.days[day] = [file for run in wanted for file in runs[run]]
        return plan._replace(height=height)


def _is_full(encoded: list[tuple[LakeFile, bytes]]) -> bool:
    rows = sum(file.row_count for file, _ in encoded)
    return rows >= _BATCH_ROWS or sum(file.size for file, _ in encoded) >= _BATCH_BYTES
