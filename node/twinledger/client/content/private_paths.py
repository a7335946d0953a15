"""Remembers which properties are private, so that a forgotten `readers=` discloses nothing.

The ledger refuses a plain change of a private property, but a refused transaction is in a block
too, with its value. So the refusal must come before anything is sent.
"""

from collections.abc import Iterable
from typing import Final

from twinledger.client.connection.session import Session
from twinledger.client.operations import Change
from twinledger.client.reading.plain_reads import PlainReads
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.twins import Twin
from twinledger.ledger.content.reference import is_file
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.names import Section
from twinledger.v1 import operation_pb2

TWINS_MAX: Final = 100_000
"""The most twins that are remembered; those not seen for the longest are dropped."""
_PROOF_SECONDS: Final = 3.0
"""How long a write waits for certification."""


def path_of(change: Change) -> str:
    """Returns a change's path, beginning with its section."""
    is_desired = change.section == operation_pb2.SECTION_DESIRED
    return f"{Section.DESIRED if is_desired else Section.REPORTED}/{change.path}"


def is_within(path: str, top: str) -> bool:
    """Returns whether a path is `top` or lies below it."""
    return f"{path}/".startswith(f"{top}/")


async def newest_twin(session: Session, reads: Reads, twin_id: str, seconds: float | None) -> Twin:
    """Returns a twin with every acknowledged write; unproven only if that is not certified yet."""
    await session.linearize(seconds)
    try:
        return await reads.complete_twin(twin_id, _PROOF_SECONDS)
    except LedgerError as error:
        if error.code is Code.TWIN_NOT_FOUND:
            raise
        # The error may be that of a node that is down, which is why nothing is certified.
        if reads.uncertified_height or error.code in (Code.NOT_CERTIFIED, Code.HEIGHT_NOT_REACHED):
            return await PlainReads(session).twin(twin_id, seconds)
    return await reads.complete_twin(twin_id, seconds)  # the nodes may just be slow


class PrivatePaths:
    """The private properties that one client has read or written."""

    def __init__(self) -> None:
        self._by_twin: dict[str, set[str]] = {}

    def note(self, twin_id: str, paths: Iterable[str]) -> None:
        """Adds private paths of a twin. They stay private for good, even if they are erased."""
        known = self._by_twin.pop(twin_id, set())
        known.update(path for path in paths if not is_file(path))
        if known:
            self._by_twin[twin_id] = known
        if len(self._by_twin) > TWINS_MAX:
            del self._by_twin[next(iter(self._by_twin))]

    def check(self, twin_id: str, changes: Iterable[Change]) -> None:
        """Raises PROPERTY_IS_PRIVATE for a change on, above or below a private property."""
        for private in self._by_twin.get(twin_id, ()):
            for path in map(path_of, changes):
                if is_within(path, private) or is_within(private, path):
                    detail = f"{private} of {twin_id}; nothing was sent"
                    raise LedgerError(Code.PROPERTY_IS_PRIVATE, detail)
