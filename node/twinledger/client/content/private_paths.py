"""Remembers which properties are private, so that a forgotten `readers=` discloses nothing.

A node refuses a plain value for a private path (``sending.disclosure``). What a client has seen to
be private, it refuses itself, also after another member has made that path public.
"""

from collections.abc import Iterable
from typing import Final

from cachetools import FIFOCache

from twinledger.client.connection.session import Session
from twinledger.client.operations import Change
from twinledger.client.reading.holders import Holders
from twinledger.client.reading.verified_reads import Reads
from twinledger.client.records.twins import Twin
from twinledger.core.ledger.content.reference import is_file
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import Section, overlap
from twinledger.core.twins.content.records import Content
from twinledger.core.twins.operations.exposure import path_of
from twinledger.system.consent import current_consent
from twinledger.v1.ledger_service_pb2 import GetReadHeightRequest
from twinledger.v1.twin_service_pb2 import GetTwinRequest

TWINS_MAX: Final = 100_000
"""The most twins that are remembered; those not seen for the longest are dropped."""
_PROOF_SECONDS: Final = 3.0
"""How long a write waits for certification, and for each answer of the own member's node."""


def private_paths_of(twin: Twin, own: str) -> list[str]:
    """Returns the paths of a twin to which a member must not send a public value by oversight.

    An erased one counts until it is made public. For a member that held it in another's twin it
    counts even then, or the owner could have its next value disclosed.
    """

    def is_released(content: Content) -> bool:
        return (
            content.erased
            and (own == twin.owner or content.holder(own) is None)
            and any(overlap(content.path, f"{p.section}/{p.path}") for p in twin.properties)
        )

    return [
        content.path
        for content in twin.contents
        if not (is_file(content.path) or is_released(content))
    ]


def has_private_name(twin: Twin, series: str) -> bool:
    """Returns whether nodes refuse the samples of a series unless they are declared public."""
    paths = {f"{section}/{series}" for section in Section}
    paths -= {f"{prop.section}/{prop.path}" for prop in twin.properties}
    return any(overlap(path, content.path) for path in paths for content in twin.contents)


async def own_twin(holders: Holders, twin_id: str) -> Twin | None:
    """Returns the newest twin as the own member's node reports it; None if that does not answer.

    That node gets this member's content anyway. Another could deny that a path is private, even
    with a proof: of an older state, or of a part of the twin.

    Raises:
        LedgerError: TWIN_NOT_FOUND.
    """
    for node in holders.nodes(()):
        try:
            newest = await node.ledger.GetReadHeight(GetReadHeightRequest(), timeout=_PROOF_SECONDS)
            request = GetTwinRequest(twin_id=twin_id, min_height=newest.height)
            response = await node.twins.GetTwin(request, timeout=_PROOF_SECONDS)
            return Twin.from_message(response.twin, response.height)
        except Exception as error:  # noqa: BLE001 - a bad answer may raise anything
            if (failure := holders.failure(node, error)).code is Code.TWIN_NOT_FOUND:
                raise failure from None
    return None


async def certified_twin(
    session: Session, reads: Reads, twin_id: str, timeout_seconds: float | None
) -> Twin | None:
    """Returns a twin with every acknowledged write; None if those are not certified yet."""
    await session.linearize(timeout_seconds)
    try:
        return await reads.complete_twin(twin_id, _PROOF_SECONDS)
    except LedgerError as error:
        if error.code is Code.TWIN_NOT_FOUND:
            raise
        # The error may be that of a node that is down, which is why nothing is certified.
        if reads.uncertified_height or error.code in (Code.NOT_CERTIFIED, Code.HEIGHT_NOT_REACHED):
            return None
    return await reads.complete_twin(twin_id, timeout_seconds)  # the nodes may just be slow


class PrivatePaths:
    """The private properties that one client has read or written."""

    def __init__(self) -> None:
        self._by_twin: FIFOCache[str, set[str]] = FIFOCache(TWINS_MAX)

    def note(self, twin_id: str, paths: Iterable[str], instead_of: Iterable[str] = ()) -> None:
        """Adds private paths of a twin, after forgetting those in `instead_of`."""
        known = self._by_twin.pop(twin_id, set())
        private = {path for path in paths if not is_file(path)}
        known = known.difference(instead_of) | private
        if known:
            self._by_twin[twin_id] = known

    def note_public(self, twin_id: str, changes: Iterable[Change]) -> None:
        """Forgets the paths that `changes` have made public."""
        paths = [path_of(change) for change in changes if not change.delete]
        known = self._by_twin.get(twin_id, ())
        self.note(
            twin_id,
            (),
            [
                known_path
                for known_path in known
                if any(overlap(known_path, path) for path in paths)
            ],
        )

    def check(self, twin_id: str, changes: Iterable[Change]) -> None:
        """Raises PROPERTY_IS_PRIVATE for a change on, above or below a private property."""
        for private in self._by_twin.get(twin_id, ()):
            for path in map(path_of, changes):
                if overlap(path, private) and not current_consent().public:
                    detail = f"{private} of {twin_id}; nothing was sent"
                    raise LedgerError(Code.PROPERTY_IS_PRIVATE, detail)
