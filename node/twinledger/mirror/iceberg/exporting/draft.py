"""The changes of two tables, samples and corrections, until they are committed together."""

from collections import defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Final

from sqlalchemy import Connection, select

from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.limits import HOUR_US
from twinledger.mirror.database import lake_index, schema
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.lake_index import FILES, PUBLIC, Commit, LakeFile, LakeState
from twinledger.mirror.iceberg import ownership
from twinledger.mirror.iceberg.metadata import Table
from twinledger.mirror.iceberg.stores import Store

KEEP_US: Final = 2 * HOUR_US
"""How long a replaced snapshot stays readable, unless it has erased samples."""
TURN_SECONDS: Final = 20.0
"""After so long, a job commits what it has, and lets the others run."""
_RETRIES: Final = 2


@dataclass(frozen=True, slots=True)
class Site:
    """The mirror and its store. `uncommitted` has the files that no snapshot has ever named.

    Snapshots are dated by this machine's `clock_us`, and samples expire by `ledger_us`.
    """

    database: Database
    folder: Path
    store: Store
    commit: Callable[[Commit], None]
    clock_us: Callable[[], int]
    ledger_us: Callable[[], int]
    uncommitted: set[str] = field(default_factory=set)

    @contextmanager
    def reading(self) -> Iterator[Connection]:
        """Yields a snapshot that has a state. Never wait for the store with one open."""
        with self.database.reading(None) as connection:
            if connection.scalar(select(schema.mirror.c.height)) is None:
                raise LedgerError(Code.MIRROR_NOT_READY)
            yield connection


class Draft:
    """The public or the private tables. After a failure, begin a new draft.

    Attributes:
        days: The files that the next commit will have.
        newest: The mirror's height when the draft began.
    """

    def __init__(self, site: Site, names: tuple[str, str]) -> None:
        self.site = site
        self._column = "public_height" if names == PUBLIC else "private_height"
        with site.reading() as connection:
            if (state := lake_index.read_state(connection)) is None:
                raise LedgerError(Code.MIRROR_NOT_READY)
            self.state: LakeState = state
            self.newest: int = connection.execute(select(schema.mirror.c.height)).scalar_one()
            self._committed = lake_index.read_files(connection, FILES.table_name.in_(names))
            catalog = lake_index.read_catalog(connection)
        self.days = defaultdict[int, list[LakeFile]](list)
        for file in self._committed:
            self.days[file.day].append(file)
        self.tables = {name: Table(site.store, name, state.lake_id) for name in names}
        for name in self.tables.keys() & catalog.keys():
            with suppress_codes(Code.LAKE_DAMAGED):  # the next commit writes it anew
                self.tables[name].load(catalog[name])

    @property
    def files(self) -> list[LakeFile]:
        """The files of all days."""
        return [file for files in self.days.values() for file in files]

    def upload(self, encoded: Iterable[tuple[LakeFile, bytes]]) -> list[LakeFile]:
        """Stores files, which count once they are among `days` at a commit."""
        files = []
        for file, content in encoded:
            self.site.uncommitted.add(file.name)
            self._put(file.name, content)
            files.append(file)
        return files

    def _put(self, name: str, content: bytes) -> None:
        """Tries again at once, because a failure discards all files of the draft."""
        for _ in range(_RETRIES):
            with suppress_codes(Code.LAKE_UNAVAILABLE):
                self.site.store.put(name, content)
                return
        self.site.store.put(name, content)

    def replace(self, day: int, old: Iterable[LakeFile], new: Iterable[LakeFile]) -> None:
        """Replaces the files `old` of a day with the files `new`."""
        gone = set(old)
        self.days[day] = [*(file for file in self.days[day] if file not in gone), *new]

    def condemn(self, files: Iterable[LakeFile]) -> None:
        """Records at once that the committed `files` must be written again."""
        if marked := {file: file._replace(damaged=True) for file in files if file.revision}:
            self.site.commit(Commit(self.state, self.state, [*marked.values()]))
            for old, new in marked.items():
                self.replace(old.day, [old], [new])

    def commit(
        self,
        height: int,
        notes: Mapping[str, object],
        *,
        forgets: bool = False,
        merges: bool = False,
    ) -> None:
        """Makes the changes count, if there are any. If it `forgets`, no older snapshot stays."""
        now_us = self.site.clock_us()
        summary = self._summary(height, notes)
        revision = max(now_us // 1_000, self.state.revision + 1)
        since_ms = revision + 1 if forgets else (now_us - KEEP_US) // 1_000
        for day_files in self.days.values():
            day_files[:] = (
                file if file.revision else file._replace(revision=revision, height=height)
                for file in day_files
            )
        files = self.files
        metadata = {}
        added = [file for file in files if file.revision == revision]
        kept = {file.digest for file in files}
        removed = [file for file in self._committed if file.digest not in kept]
        for name, table in self.tables.items():
            own, new, old = (
                [file for file in group if file.table_name == name]
                for group in (files, added, removed)
            )
            if new or old or not table.is_current(summary, since_ms):
                operation = ("replace" if merges else "overwrite") if old else "append"
                table.write(own, old, revision, summary | {"operation": operation}, since_ms)
                metadata[name] = table.address
        is_stamped = ownership.require_own(self.site.store, self.state)
        if metadata or height != getattr(self.state, self._column):
            changed: dict[str, Any] = {self._column: height}
            after = self.state._replace(revision=revision, **changed)
            self.site.commit(Commit(self.state, after, added, removed, metadata))
            self.site.uncommitted.difference_update(file.name for file in added)
            self.state = after
            self._committed = files
            is_stamped = False
        if not is_stamped:
            ownership.stamp(self.site.store, self.state)
        for table in self.tables.values():
            table.write_hint()

    def _summary(self, height: int, notes: Mapping[str, object]) -> dict[str, str]:
        query = select(schema.mirror.c.chain_id, *schema.blocks.c["hash", "certified_by"])
        query = query.join_from(schema.mirror, schema.blocks, schema.blocks.c.height == height)
        with self.site.reading() as connection:
            if (block := connection.execute(query).first()) is None:
                raise LedgerError(Code.MIRROR_NOT_READY)
        named = dict(zip(("chain-id", "block-hash", "certified-by"), block, strict=True))
        named["damaged-files"] = sum(file.damaged for file in self.files)
        return {f"twinledger.{k}": str(v) for k, v in {"height": height, **named, **notes}.items()}
