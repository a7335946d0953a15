"""The records of content: a leaf of the twin's tree for each path, and one record for each version.

Neither is ever deleted. So a node that was away can tell an erased version, which it must destroy,
from one that it has not heard of yet, which it must keep.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any, Final

from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import CanonicalValue, MapForm, encode
from twinledger.core.ledger.content.reference import Reference, content_path
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.limits import PATH_DEPTH_MAX
from twinledger.core.ledger.names import IdentityName, MemberName, TwinId
from twinledger.core.ledger.state import StateView, split_leaf
from twinledger.core.ledger.untrusted import excerpt
from twinledger.core.twins.records import Origin

CONTENTS: Final[bytes] = b"content/"
CONTENT_VERSIONS: Final[bytes] = b"content-version/"

PATHS_MAX: Final = 1_024
"""The paths with content that a twin may have, erased ones included."""
OPEN_PATHS_MAX: Final = 512
"""How many of them any writer may add. The rest is kept for the owner: none is ever freed."""
HOLDERS_MAX: Final = 64
"""The present and former holders that a path's record lists."""

CONTENT_FORM: Final = MapForm(
    commitment=bytes,
    erased_through=int,
    erasure=object,
    holders=list,
    number=int,
    origin=dict,
    provider=str,
    readers=list,
    salt=bytes,
)
_VERSION_FORM: Final = MapForm(author=str, number=int, salt=bytes)
_VERSION_KEY: Final = re.compile(r"([^/]*)/(.*)/#[0-9a-f]{64}")


@frozen
class Holder:
    """A member that holds or held the content at a path.

    Attributes:
        member: The member.
        since: The lowest number that it may hold; 0 if it may hold none.
        asked: The twin's version when it was last asked to destroy its copies; 0 if it never was.
    """

    member: MemberName
    since: int
    asked: int


@frozen
class Content:
    """The ledger's record of a private property or a file. Its bytes are with its holders.

    Attributes:
        twin_id: The twin.
        path: `reported/PATH`, `desired/PATH` or `file/PATH`.
        number: The version that the newest put gave the twin.
        commitment: The commitment of that version, 32 bytes.
        origin: The source of that version.
        readers: The subjects that may read it, ascending; none once it is erased.
        provider: The member that first put it, or first put it again after an erasure.
        holders: The members that hold or held it, ordered by name.
        erased_through: The version that the last erasure gave the twin; 0 if there was none.
        erasure: The source of the last erasure; None if there was none.
    """

    twin_id: TwinId
    path: str
    number: int
    commitment: bytes
    origin: Origin
    readers: tuple[str, ...]
    provider: MemberName
    holders: tuple[Holder, ...]
    erased_through: int
    erasure: Origin | None

    @property
    def erased(self) -> bool:
        """Whether every version is erased, the newest too."""
        return self.number < self.erased_through

    @property
    def reference(self) -> Reference:
        """The name under which holders store and serve the newest version."""
        return Reference(self.twin_id, self.path, self.origin.authors[0], self.commitment)

    @property
    def present_holders(self) -> tuple[MemberName, ...]:
        """The members that may hold the newest version, even if they left the consortium."""
        return tuple([holder.member for holder in self.holders if holder.since])

    def holder(self, member: str) -> Holder | None:
        """Returns the entry of a member that holds or held it, or None."""
        return next((holder for holder in self.holders if holder.member == member), None)

    def encode(self, salt: bytes) -> bytes:
        """Returns its record in the state."""
        return CONTENT_FORM.join(
            encode(self.commitment),
            encode(self.erased_through),
            encode(None) if self.erasure is None else self.erasure.encode(),
            encode([[holder.member, holder.since, holder.asked] for holder in self.holders]),
            encode(self.number),
            self.origin.encode(),
            encode(self.provider),
            encode(list(self.readers)),
            encode(salt),
        )

    @classmethod
    def decode(cls, twin_id: str, path: str, raw: bytes) -> Content:
        """Reads its record in the state, or raises DATA_DAMAGED."""
        record = dict(zip(CONTENT_FORM.keys, split_leaf(CONTENT_FORM, raw), strict=True))
        return cls.read(twin_id, content_leaf_key(path), record)

    @classmethod
    def read(cls, twin_id: str, leaf_key: str, record: Mapping[str, Any]) -> Content:
        """Reads a leaf of a twin's tree, given its key and its decoded record."""
        return cls(
            twin_id=TwinId(twin_id),
            path=leaf_key.partition("/")[2],
            number=record["number"],
            commitment=record["commitment"],
            origin=Origin.read(record["origin"]),
            readers=tuple(record["readers"]),
            provider=record["provider"],
            holders=tuple([_read_holder(item) for item in record["holders"]]),
            erased_through=record["erased_through"],
            erasure=None if record["erasure"] is None else Origin.read(record["erasure"]),
        )


def _read_holder(entry: CanonicalValue) -> Holder:
    match entry:
        case [str(member), int(since), int(asked)] if type(since) is type(asked) is int:
            return Holder(MemberName(member), since, asked)
        case _:
            raise LedgerError(Code.DATA_DAMAGED, "the record of a holder")


@frozen
class ContentVersion:
    """The record of one put, which the twin, the path and the commitment name.

    Attributes:
        number: The version that it gave the twin.
        author: Its first author.
    """

    number: int
    author: IdentityName

    def encode(self, salt: bytes) -> bytes:
        """Returns the canonical leaf."""
        return _VERSION_FORM.encode(self.author, self.number, salt)

    @classmethod
    def decode(cls, raw: bytes) -> ContentVersion:
        """Reads the canonical leaf, or raises DATA_DAMAGED."""
        author, number, _ = split_leaf(_VERSION_FORM, raw)
        return cls(number, author)


def content_leaf_key(path: str) -> str:
    """Returns the key of a path's record in its twin's tree."""
    return f"content/{path}"


def content_key(twin_id: str, path: str) -> bytes:
    """Returns the state key of a path's record."""
    return f"content/{twin_id}/{path}".encode()


def split_content_key(key: bytes) -> tuple[TwinId, str]:
    """Returns the twin and the path in the state key of a path's record."""
    _, twin_id, path = key.decode().split("/", 2)
    return TwinId(twin_id), path


def versions_prefix(twin_id: str, path: str) -> bytes:
    """Returns what precedes the commitment, in hex, in the state keys of a path's versions."""
    return f"content-version/{twin_id}/{path}/#".encode()


def version_key(twin_id: str, path: str, commitment: bytes) -> bytes:
    """Returns the state key of a version's record."""
    return versions_prefix(twin_id, path) + commitment.hex().encode()


def part_of_version(text: str) -> tuple[TwinId, str]:
    """Returns the twin and the path in ``ID/PATH/#COMMITMENT``, or raises a LedgerError."""
    parts = _VERSION_KEY.fullmatch(text)
    if parts is None:
        raise LedgerError(Code.BAD_PATH, excerpt(text))
    return names.twin_id(parts[1]), content_path(parts[2], PATH_DEPTH_MAX)


def held_keys(key: bytes, raw: bytes) -> Iterator[bytes]:
    """Yields MEMBER/ID/PATH for each present and former holder in a path's record."""
    twin_id, path = split_content_key(key)
    for holder in Content.decode(twin_id, path, raw).holders:
        yield f"{holder.member}/{twin_id}/{path}".encode()


def find_content(state: StateView, twin_id: str, path: str) -> Content | None:
    """Returns the record of a path, also of an erased one; None if it never had content."""
    raw = state.get(content_key(twin_id, path))
    return None if raw is None else Content.decode(twin_id, path, raw)


def find_version(state: StateView, reference: Reference) -> ContentVersion | None:
    """Returns the record of a version; None unless the reference's own author committed to it."""
    raw = state.get(version_key(reference.twin_id, reference.path, reference.commitment))
    version = None if raw is None else ContentVersion.decode(raw)
    return version if version is not None and version.author == reference.author else None
