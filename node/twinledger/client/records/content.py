"""Private properties and files as their readers get them, and the status of their holders."""

from collections.abc import Mapping, Sequence
from dataclasses import field
from enum import StrEnum
from typing import TYPE_CHECKING, Any

from twinledger.client.wire import PropertyValue
from twinledger.core.ledger.content.reference import Reference
from twinledger.core.ledger.content.statement import Statement
from twinledger.core.ledger.deferred import deferred
from twinledger.core.ledger.errors import LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.json_form import record_to_json, value_to_json
from twinledger.core.twins.content.records import Content
from twinledger.v1.content_pb2 import HolderStatement
from twinledger.v1.operation_pb2 import Operation

if TYPE_CHECKING:
    from twinledger.core.ledger.content import collection_statement
else:
    collection_statement = deferred("twinledger.core.ledger.content.collection_statement")


def _error_to_json(error: LedgerError | None) -> Any:
    return error and {"code": error.code, "message": error.message}


@frozen
class OpenedContent:
    """One version of a private property or a file, checked against its commitment.

    Its printed form names only the version, so that logging a twin discloses nothing.

    Attributes:
        reference: The version.
        value: A private property's value; None for a file.
        size: The number of bytes.
        media_type: A file's type as its author stated it; may be empty.
        name: A file's original name as its author stated it; may be empty.
        mismatch: Why the value does not fit the twin's model, in its holder's words; else empty.
        error: Why it could not be read. All but the reference is then empty.
        header: The encoded header, with which its commitment is opened in a proof.
    """

    reference: Reference
    value: PropertyValue = field(default=None, repr=False)
    size: int = field(default=0, repr=False)
    media_type: str = field(default="", repr=False)
    name: str = field(default="", repr=False)
    mismatch: str = field(default="", repr=False)
    error: LedgerError | None = field(default=None, compare=False)
    header: bytes = field(default=b"", repr=False)

    @property
    def path(self) -> str:
        """``reported/PATH``, ``desired/PATH`` or ``file/PATH``."""
        return self.reference.path

    @property
    def has_value(self) -> bool:
        """Whether it is a private property whose value was read and fits the twin's model."""
        return not (self.error or self.mismatch or self.reference.is_file)

    def to_json(self) -> Any:
        """Returns its JSON form, without the header."""
        value = value_to_json(self.value)
        error = _error_to_json(self.error)
        return record_to_json(self, without=["header"], path=self.path, value=value, error=error)


class Phase(StrEnum):
    """The part of a file's transfer that is under way."""

    HASHING = "hashing"
    SENDING = "sending"
    COPYING = "copying"
    """The own node has the file, and passes it on to other holders."""
    FETCHING = "fetching"


@frozen
class Progress:
    """The progress of a transfer: `done` bytes of `size` in this phase."""

    phase: Phase
    done: int
    size: int


@frozen
class HeldPath:
    """A path that a member holds, and the other present members that hold it."""

    twin_id: str
    path: str
    other_holders: tuple[str, ...]

    def to_json(self) -> Any:
        """Returns its JSON form."""
        return record_to_json(self)


class HolderState(StrEnum):
    """A holder's state, from the ledger's record and the holder's own signed statement."""

    HOLDS = "holds"
    """It has just stated that it has every version that it should have."""
    FETCHING = "fetching"
    """It has just stated that it lacks at least one version."""
    UNKNOWN = "unknown"
    """It should hold the content, and gave no valid statement just now."""
    ASKED = "asked"
    """It was asked to destroy its copies, and has not confirmed that."""
    DESTROYED = "destroyed"
    """It has confirmed that it destroyed its copies."""
    LEFT = "left"
    """It is no longer a member, and no confirmation of it can be verified."""


@frozen
class HolderStatus:
    """One member that holds or held a path.

    Attributes:
        member: The member.
        state: Its state.
        statement: Its newest statement whose signature is valid; None if there is none.
        signed: That statement's bytes and signature, which can be kept as a record.
        error: Why it gave no valid statement just now; None if it did.
        owes_deletion: Whether a deletion is unconfirmed. A member that was added again may hold
            new versions and still owe the deletion of old ones.
    """

    member: str
    state: HolderState
    statement: Statement | None
    signed: HolderStatement | None
    error: LedgerError | None
    owes_deletion: bool

    @property
    def settled(self) -> bool:
        """Whether waiting would change nothing. A member that left may still owe a deletion."""
        return _is_settled(self)

    def to_json(self) -> Any:
        """Returns its JSON form."""
        return record_to_json(self, error=_error_to_json(self.error))


@frozen
class ContentStatus:
    """The ledger's record of a path, and each of its holders, ordered by name."""

    content: Content
    holders: tuple[HolderStatus, ...]

    @property
    def path(self) -> str:
        """``reported/PATH``, ``desired/PATH`` or ``file/PATH``."""
        return self.content.path

    @property
    def settled(self) -> bool:
        """Whether every holder is settled."""
        return all(holder.settled for holder in self.holders)

    def to_json(self) -> Any:
        """Returns its JSON form."""
        return record_to_json(self, path=self.path, settled=self.settled)


@frozen
class SeriesHolder:
    """One member that holds or held a private series. Its fields are those of `HolderStatus`.

    Its statement covers its mirrors too, and is about the whole collection.
    """

    member: str
    state: HolderState
    statement: "collection_statement.CollectionStatement | None"
    signed: HolderStatement | None
    error: LedgerError | None
    owes_deletion: bool

    @property
    def settled(self) -> bool:
        """Whether waiting would change nothing. A member that left may still owe a deletion."""
        return _is_settled(self)

    def to_json(self) -> Any:
        """Returns its JSON form."""
        return record_to_json(self, error=_error_to_json(self.error))


@frozen
class SeriesStatus:
    """The holders of a private series in one collection. Other readers mean another collection."""

    series: str
    collection: str
    holders: tuple[SeriesHolder, ...]

    @property
    def path(self) -> str:
        """``telemetry/SERIES``."""
        return f"telemetry/{self.series}"

    @property
    def settled(self) -> bool:
        """Whether every holder is settled."""
        return all(holder.settled for holder in self.holders)

    def to_json(self) -> Any:
        """Returns its JSON form."""
        return record_to_json(self, path=self.path, settled=self.settled)


def _is_settled(holder: HolderStatus | SeriesHolder) -> bool:
    finished = holder.state in (HolderState.HOLDS, HolderState.DESTROYED)
    return holder.state is HolderState.LEFT or (finished and not holder.owes_deletion)


@frozen
class PreparedChange:
    """A prepared change of private properties, files and series. Nothing was sent.

    Attributes:
        transactions: The operations of each transaction, in order. An approval holds only one.
        public: The argument `public` for `Approvals.ask` or `Ledger.submit`. It tells nodes that
            the checks for sharing imported documents have passed.
        erased_contents: The properties and files that an erasure destroys.
        erased_series: The series whose samples an erasure destroys, each with its readers.
    """

    transactions: Sequence[Sequence[Operation]]
    public: bool = False
    erased_contents: Sequence[Content] = ()
    erased_series: Mapping[str, Sequence[str]] = field(default_factory=dict)
