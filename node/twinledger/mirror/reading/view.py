"""The ledger at one height, as one identity may see it. Every query takes such a view."""

from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from pathlib import Path
from typing import Any, Final, NamedTuple, Self

from sqlalchemy import Connection, Executable, select

from twinledger.core.consortium.identities import IdentityRecord, find_identity
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.twins.private.bindings import TWIN_COUNT_KEY
from twinledger.core.twins.records import TwinRecord
from twinledger.core.twins.visibility import Visibility
from twinledger.mirror.database import schema, stretches
from twinledger.mirror.database.state import SnapshotState, StoredState
from twinledger.mirror.lake.snapshot import Snapshot
from twinledger.mirror.reading import fetched_samples, hidden_parameters

LARGE_CHARACTERS_MAX: Final = 8 << 20
"""The JSON of all large values that one query may fetch."""
ITEMS_MAX: Final = 200_000
"""The items of all lists and maps that one query may decode, besides those of one more value."""
_POSITION: Final = select(
    *(schema.mirror.c.height, schema.mirror.c.history_from, schema.blocks.c.time_us),
    stretches.BOUNDARY.scalar_subquery(),
    select(schema.records.c.key).filter_by(key=TWIN_COUNT_KEY).exists(),
).where(schema.blocks.c.height == schema.mirror.c.height)


@dataclass(slots=True)
class Budget:
    """The characters of large values that a query may still fetch, and the items to decode."""

    characters: int = LARGE_CHARACTERS_MAX
    items: int = ITEMS_MAX


class LakeAccess(NamedTuple):
    """The member whose private samples a mirror holds, and how a query opens them.

    Unless the lake `is_installed`, nothing is readable, and answers say what to install.
    `mirror_folder` has the episodes of private series.
    """

    member: str
    open: Callable[["View"], Snapshot]
    is_installed: bool = True
    mirror_folder: Path | None = None


@dataclass(frozen=True, slots=True)
class View:
    """One snapshot of the database, and who reads it.

    Attributes:
        connection: The snapshot.
        visibility: The reader's rights. They are always those of now, also for an earlier height.
        height: The height that queries are about.
        newest_height: The height of the state tables.
        history_from: The first height from which no block's body is missing.
        brief: Whether large values are left out. A page about many twins wants that, or one twin
            could make it slow for everybody.
        must_be_whole: Whether it is an error if a figure lacks samples, or a list lacks a segment
            or a block. Otherwise that is a gap or a warning.
        has_private_series: Whether the ledger has any.
        lake_access: Without it, the reader gets no private sample.
        moved_before_us: Samples before this time may have moved to the lake; see `old_samples`.
        budget: It is shared by all views of one query.
    """

    connection: Connection
    visibility: Visibility[StoredState]
    height: int
    newest_height: int
    history_from: int
    brief: bool = False
    must_be_whole: bool = False
    has_private_series: bool = False
    lake_access: LakeAccess | None = None
    moved_before_us: int | None = None
    budget: Budget = field(default_factory=Budget, compare=False)
    _results: dict[Hashable, Any] = field(default_factory=dict, compare=False)

    @classmethod
    def open(
        cls,
        connection: Connection,
        identity: str,
        now_us: int,
        lake_access: LakeAccess | None = None,
    ) -> Self:
        """Returns an identity's view of the newest height. Read nothing before it.

        `now_us` is the ledger's time, as a `LedgerClock` tells it.

        Raises:
            LedgerError: MIRROR_NOT_READY, IDENTITY_NOT_FOUND, IDENTITY_REVOKED or
                IDENTITY_NOT_VALID.
        """
        position = connection.execute(_POSITION).first()
        if position and position[-1] and lake_access and hidden_parameters.prepare(connection):
            position = connection.execute(_POSITION).first()
        if position and position[-2] is not None and fetched_samples.prepare(connection):
            position = connection.execute(_POSITION).first()
        if position is None:
            raise LedgerError(Code.MIRROR_NOT_READY)
        height, history_from, block_time_us, moved_before_us, has_private = position
        state = SnapshotState(connection)
        time_us = max(now_us, block_time_us)
        reader = find_identity(state, names.identity(identity))
        if reader is None:
            raise LedgerError(Code.IDENTITY_NOT_FOUND, identity)
        if reader.revoked:
            raise LedgerError(Code.IDENTITY_REVOKED, identity)
        if not reader.valid_at(time_us):
            raise LedgerError(Code.IDENTITY_NOT_VALID, identity)
        return cls(
            connection,
            Visibility(state, reader, time_us),
            height,
            height,
            history_from,
            has_private_series=bool(has_private),
            lake_access=lake_access,
            moved_before_us=moved_before_us,
        )

    @property
    def reader(self) -> IdentityRecord:
        """The identity that asks."""
        return self.visibility.reader

    @property
    def state(self) -> StoredState:
        """The newest agreed state, with no regard to rights."""
        return self.visibility.state

    @property
    def lake(self) -> Snapshot:
        """The mirror's private samples, with no regard to rights. It is opened on first use."""
        if self.lake_access is None:
            raise LedgerError(Code.INTERNAL, "this view has no private samples")
        hidden_parameters.require_hidden(self.connection)
        return self.once(Snapshot, partial(self.lake_access.open, self))

    @property
    def is_past(self) -> bool:
        """Whether the state tables are ahead of `height`."""
        return self.height < self.newest_height

    def at(self, height: int) -> Self:
        """Returns the view of another height, or raises HEIGHT_NOT_REACHED or PRUNED."""
        if height > self.newest_height:
            raise LedgerError(Code.HEIGHT_NOT_REACHED, f"the newest height is {self.newest_height}")
        if height < 0:
            raise LedgerError(Code.BAD_REQUEST, "heights begin at 0")
        oldest = min(self.history_from, self.newest_height)
        if height < oldest:
            raise LedgerError(Code.PRUNED, f"the oldest height that the mirror has is {oldest}")
        return replace(self, height=height)

    def in_public(self) -> Self:
        """Returns the view to which every series is as its public samples left it."""
        return replace(self, has_private_series=False)

    def briefly(self) -> Self:
        """Returns the view that leaves out large values."""
        return replace(self, brief=True)

    def twin(self, twin_id: str) -> TwinRecord:
        """Returns a twin's newest record. Raises TWIN_NOT_FOUND, also for a hidden twin."""
        return self.visibility.load(names.twin_id(twin_id))

    def once[Result](self, key: Hashable, compute: Callable[[], Result]) -> Result:
        """Returns ``compute()``, which runs once for each key in all views of one query."""
        if key not in self._results:
            self._results[key] = compute()
        result: Result = self._results[key]
        return result

    def rows(self, statement: Executable) -> Sequence[Any]:
        """Returns all rows of a query."""
        return self.connection.execute(statement).all()

    def row(self, statement: Executable) -> Any:
        """Returns the first row of a query, or None."""
        return self.connection.execute(statement).first()

    def scalar(self, statement: Executable) -> Any:
        """Returns the first column of a query's first row, or None."""
        return self.connection.execute(statement).scalar()
