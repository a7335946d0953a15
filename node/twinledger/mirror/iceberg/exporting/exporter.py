"""Runs the export jobs in order, records their failures, and deletes unused files."""

import logging
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.limits import SECOND_US
from twinledger.core.ledger.names import MemberName
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.lake_index import PRIVATE, PUBLIC, Commit, LakeState, read_state
from twinledger.mirror.iceberg import ownership
from twinledger.mirror.iceberg.exporting.draft import KEEP_US, Draft, Site
from twinledger.mirror.iceberg.exporting.private import PrivateExport
from twinledger.mirror.iceberg.exporting.public import export_public
from twinledger.mirror.iceberg.files import FileDamagedError
from twinledger.mirror.iceberg.metadata import Table
from twinledger.mirror.iceberg.stores import MARKER_FOLDER, open_store
from twinledger.mirror.lake.copies import LakeLink, Purge
from twinledger.mirror.lake.keeping.work import without_values
from twinledger.mirror.lake.manifest import FOLDER_NAME, lake_errors
from twinledger.system.files import platform

_SURVEY_US: Final = 600 * SECOND_US

_logger = logging.getLogger(__name__)


class Exporter:
    """Keeps the Iceberg tables up with a mirror. Call `step` until it has nothing to do.

    Attributes:
        errors: The errors of the last step. A failure of one job does not stop the others.
    """

    def __init__(
        self,
        database: Database,
        folder: Path,
        location: str,
        member: MemberName,
        commit: Callable[[Commit], None],
        ledger_us: Callable[[], int],
        clock_us: Callable[[], int] = platform.now_us,
    ) -> None:
        self.errors: list[LedgerError] = []
        self._site = Site(database, folder, open_store(location), self._commit, clock_us, ledger_us)
        self._location = location
        self._member = member
        self._send = commit
        self._state: LakeState | None = None
        self._private: PrivateExport | None = None
        self._unused_since_us: dict[str, dict[str, int]] = {}
        self._survey_us = 0

    def is_urgent(self) -> bool:
        """Returns whether the next step should not wait for its usual time."""
        with self._attempt():
            return not self.errors and self._private is not None and self._private.is_urgent()
        return False

    def step(self) -> bool:
        """Does a bounded amount of work, and returns whether more is ready at once."""
        site, is_busy = self._site, False
        surveys = bool(self.errors) or abs(site.clock_us() - self._survey_us) >= _SURVEY_US
        self.errors = []
        with self._attempt():
            private = self._claim(surveys=surveys)
            for names, export in ((PRIVATE, private.export), (PUBLIC, export_public)):
                with self._attempt():
                    draft = Draft(site, names)
                    if draft.state != self._state:  # blocks were cut off just now
                        return True
                    if surveys:
                        with self._attempt():
                            self._survey(draft)
                    try:
                        is_busy |= export(draft)
                    except FileDamagedError as error:
                        draft.condemn([error.file])
                        raise
        return is_busy

    @contextmanager
    def _attempt(self) -> Iterator[None]:
        try:
            with lake_errors(self._site.folder):
                yield
        except Exception as raised:  # noqa: BLE001 - a store's answers can provoke any
            self.errors.append(without_values(raised))

    def _commit(self, commit: Commit) -> None:
        self._send(commit)
        self._state = commit.after

    def _claim(self, *, surveys: bool) -> PrivateExport:
        site, location = self._site, self._location
        with site.reading() as connection:
            state = read_state(connection)
        if state and state.location != location:
            raise ownership.located_elsewhere(state.location)
        link = ownership.require_original(site.store, site.folder)
        after = state or ownership.renamed(None, location)
        if state is None:
            ownership.require_free(site.store, may_be_new=link is None)
        elif not ownership.require_own(site.store, state):
            Purge().save(site.folder / FOLDER_NAME)  # a restored store can have erased samples
        if link is None:
            link = LakeLink.new(site.folder, location)
            link.save(site.folder)
        if self._private is None or state != self._state:
            self._private = PrivateExport(site, self._member, link.secret)
            self._state = state
        if surveys:
            after = after._replace(keeps_versions=site.store.keeps_versions())
        if after != state:
            self._commit(Commit(state, after))
        if not after.revision:
            ownership.stamp(site.store, after)
        if surveys and after.keeps_versions:
            with self._attempt():
                site.store.delete(MARKER_FOLDER, lambda _: False)
        return self._private

    def _survey(self, draft: Draft) -> None:
        """Compares the store's listing with the index: notices losses, and deletes garbage."""
        store, uncommitted = self._site.store, self._site.uncommitted
        self._survey_us = now_us = self._site.clock_us()
        for name, table in draft.tables.items():
            sizes = store.sizes(name)
            files = [file for file in draft.files if file.table_name == name]
            if lost := [
                file for file in files if sizes.get(file.name) != file.size and not file.damaged
            ]:
                _logger.warning("%s is lost or altered, so it is written again", lost[0].name)
                draft.condemn(lost)
            if table.own_files - sizes.keys():
                draft.tables[name] = Table(store, name, draft.state.lake_id)
            unused = sizes.keys() - table.own_files - {file.name for file in files}
            known = self._unused_since_us.get(name, {})
            since_us = self._unused_since_us[name] = {
                file_name: known.get(file_name, now_us) for file_name in unused
            }
            if due := {
                file_name
                for file_name in unused
                if file_name in uncommitted or now_us - since_us[file_name] > KEEP_US
            }:
                store.delete(name, due.__contains__)
            uncommitted -= {file_name for file_name in uncommitted if file_name.startswith(name)}
