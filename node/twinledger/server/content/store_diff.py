"""Compares the content store with the state: which versions are missing, and which must go.

Destroying cannot be undone, so it needs positive evidence. A node that is behind, or rebuilds its
chain, sees an old state, in which it may not have been a holder yet. Only an erasure is evidence in
any state, because nothing revokes it. Everything else counts once the state is confirmed fresh.
"""

import heapq
from collections.abc import Callable, Iterable, Iterator
from dataclasses import dataclass
from enum import Enum, auto
from typing import Final, NamedTuple

from twinledger.core.consortium.identities import find_identity
from twinledger.core.ledger.content.reference import Reference
from twinledger.core.ledger.names import TwinId
from twinledger.core.ledger.state import StateView
from twinledger.core.twins.content.records import (
    Content,
    ContentVersion,
    find_content,
    find_version,
    versions_prefix,
)
from twinledger.core.twins.content.rights import may_hold
from twinledger.server.storage.chain.reader import ChainReader
from twinledger.server.storage.content.store import Listing

MISSING_MAX: Final = 4096
"""How many of a path's missing versions a diff names. The older ones follow afterwards."""
DUE_MAX: Final = 16_384
"""How many items to destroy a diff names, of either kind. The next diff names the others."""
EXPIRY_MARGIN_US: Final = 60_000_000
"""A transaction that was ordered just before its staging expired may be committed just after."""


class TwinPath(NamedTuple):
    """A path of one twin."""

    twin_id: TwinId
    path: str

    @classmethod
    def of(cls, reference: Reference) -> "TwinPath":
        """Returns the path of a version."""
        return cls(reference.twin_id, reference.path)


class Fate(Enum):
    """The verdict on an item of the store."""

    KEEP = auto()
    ERASED = auto()
    """Destroy it."""
    UNWANTED = auto()
    """Destroy it if the state is fresh: this member may not hold it, or nothing commits to it."""


def fate_of(
    state: StateView, content: Content | None, item: Listing, member: str, now_us: int
) -> Fate:
    """Returns the verdict on an item. UNWANTED holds only if it was listed before `state`."""
    version = find_version(state, item.reference)
    staged = item.staged
    if content is not None and version is not None:
        if version.number < content.erased_through:
            return Fate.ERASED
        return Fate.KEEP if may_hold(content, member, version.number) else Fate.UNWANTED
    if staged is None:
        return Fate.UNWANTED  # a recovery has cut its block off, or this state is old
    if content is not None:
        if staged.erased_through < content.erased_through:
            return Fate.ERASED
        if not content.erased and not may_hold(content, member, content.number):
            return Fate.UNWANTED
    author = find_identity(state, item.reference.author)
    revoked = author is not None and author.revoked  # its stagings may fill its member's quota
    expired = now_us > staged.expires_at_us + EXPIRY_MARGIN_US
    return Fate.UNWANTED if revoked or expired else Fate.KEEP


@dataclass(frozen=True, slots=True, kw_only=True)
class StoreDiff:
    """The differences between the store and the state, at one path.

    Attributes:
        height: The height of the state.
        content: The path's record; None if it has none.
        holds: The newest number that this node may hold and has intact; 0 if there is none.
        missing: The versions that it should have and lacks, the newest first.
        missing_count: Their number, also of those beyond `MISSING_MAX`.
        erased: The items to destroy.
        unwanted: The items to destroy if the state is fresh.
    """

    height: int
    content: Content | None
    holds: int
    missing: list[Reference]
    missing_count: int
    erased: list[Listing]
    unwanted: list[Listing]

    @classmethod
    def of(
        cls,
        state: ChainReader,
        path: TwinPath,
        items: Iterable[Listing],
        *,
        is_intact: Callable[[Reference], bool],
        member: str,
        now_us: int,
    ) -> "StoreDiff":
        """Compares a path's items with a state, one at a time."""
        content = find_content(state, *path)
        due: dict[Fate, list[Listing]] = {Fate.ERASED: [], Fate.UNWANTED: []}
        for item in items:
            fate = fate_of(state, content, item, member, now_us)
            if fate is not Fate.KEEP and len(due[fate]) < DUE_MAX:
                due[fate].append(item)
            if len(due[Fate.ERASED]) == DUE_MAX:
                break
        holds = 0
        count = 0
        newest = list[tuple[int, Reference]]()
        for number, reference in _due_versions(state, content, member) if content else ():
            if is_intact(reference):
                holds = max(holds, number)
            else:
                count += 1
                push = heapq.heappush if len(newest) < MISSING_MAX else heapq.heappushpop
                push(newest, (number, reference))
        return cls(
            height=state.applied_height or 0,
            content=content,
            holds=holds,
            missing=[reference for _, reference in sorted(newest, reverse=True)],
            missing_count=count,
            erased=due[Fate.ERASED],
            unwanted=due[Fate.UNWANTED],
        )

    @property
    def full(self) -> bool:
        """Whether there may be more to destroy than it names."""
        return DUE_MAX in (len(self.erased), len(self.unwanted))

    @property
    def tidy(self) -> bool:
        """Whether nothing is left to destroy."""
        return not self.erased and not self.unwanted


def _due_versions(
    state: ChainReader, content: Content, member: str
) -> Iterator[tuple[int, Reference]]:
    """Yields the number and reference of every version of a path that a member should have."""
    if not may_hold(content, member, content.number):
        return
    prefix = versions_prefix(content.twin_id, content.path)
    for key, raw in state.scan(prefix):
        version = ContentVersion.decode(raw)
        if may_hold(content, member, version.number):
            commitment = bytes.fromhex(key[len(prefix) :].decode())
            yield (
                version.number,
                Reference(content.twin_id, content.path, version.author, commitment),
            )
