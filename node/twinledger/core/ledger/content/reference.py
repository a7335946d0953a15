"""Names a version of content, before and after a transaction commits to it."""

from __future__ import annotations

from itertools import pairwise
from typing import Final

from twinledger.core.ledger import names
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.limits import DAY_US, PATH_DEPTH_MAX
from twinledger.core.ledger.names import IdentityName, MemberName, Section, TwinId
from twinledger.core.ledger.untrusted import excerpt
from twinledger.v1 import content_pb2

FILE: Final = "file"
"""The first segment of a file's path. That of a private property is its section."""
COMMITMENT_BYTES: Final = 32
READERS_MAX: Final = 32
REFERENCES_MAX: Final = 256
"""The most versions in one request for headers."""
STAGING_US_MAX: Final = DAY_US
"""How far ahead staged content may expire."""

_TOPS: Final = frozenset({Section.REPORTED.value, Section.DESIRED.value, FILE})
_READER_LENGTH_MAX: Final = 160


def content_path(text: str, max_depth: int = PATH_DEPTH_MAX) -> str:
    """Checks a path like ``reported/price`` or ``file/manual.pdf``. The top adds no depth.

    Raises:
        LedgerError: BAD_CONTENT, BAD_PATH or PATH_TOO_DEEP.
    """
    top, _, rest = text.partition("/")
    if top not in _TOPS:
        raise LedgerError(Code.BAD_CONTENT, f"the path {excerpt(text)}")
    names.path(rest, max_depth)
    # A file's name ends up in addresses and in the names of copies, where these lead elsewhere.
    if top == FILE and any(segment in (".", "..") for segment in rest.split("/")):
        raise LedgerError(Code.BAD_CONTENT, f"a file's name has no part . or ..: {excerpt(rest)}")
    return text


def is_file(path: str) -> bool:
    """Returns whether a path is that of a file, and not of a private property."""
    return path.startswith(f"{FILE}/")


def checked_commitment(raw: bytes) -> bytes:
    """Checks a commitment's length, or raises BAD_CONTENT."""
    if len(raw) != COMMITMENT_BYTES:
        raise LedgerError(Code.BAD_CONTENT, f"a commitment has {COMMITMENT_BYTES} bytes")
    return raw


@frozen
class Reference:
    """One version of content. Anybody can copy a commitment, so only all four fields name it.

    Attributes:
        twin_id: The twin.
        path: ``reported/PATH``, ``desired/PATH`` or ``file/PATH``.
        author: The first author of its PutContent.
        commitment: 32 bytes.
    """

    twin_id: TwinId
    path: str
    author: IdentityName
    commitment: bytes

    @classmethod
    def from_message(cls, message: content_pb2.ContentReference) -> Reference:
        """Checks a reference from elsewhere; raises the error of the field that is not allowed."""
        return cls(
            names.twin_id(message.twin_id),
            content_path(message.path),
            names.identity(message.author),
            checked_commitment(message.commitment),
        )

    def to_message(self) -> content_pb2.ContentReference:
        """Returns the reference as it is sent."""
        return content_pb2.ContentReference(
            twin_id=self.twin_id, path=self.path, author=self.author, commitment=self.commitment
        )

    @property
    def is_file(self) -> bool:
        """Whether it is a file, and not a private property."""
        return is_file(self.path)

    @property
    def member(self) -> MemberName:
        """The author's member."""
        return names.member_of(self.author)

    def __str__(self) -> str:
        return f"{self.path} of {self.twin_id}"


@frozen
class Staged:
    """Content that no transaction has committed to yet.

    Attributes:
        reference: The version.
        readers: The subjects of the coming PutContent, strictly ascending.
        erased_through: As in the coming PutContent.
        expires_at_us: When holders may drop it, microseconds since 1970.
    """

    reference: Reference
    readers: tuple[str, ...]
    erased_through: int
    expires_at_us: int

    @classmethod
    def from_message(cls, message: content_pb2.StagedContent) -> Staged:
        """Checks the form of a message. The caller parses the subjects and judges the expiry.

        Raises:
            LedgerError: BAD_READERS, BAD_CONTENT, or as `Reference.from_message`.
        """
        reference = Reference.from_message(message.reference)
        if not 1 <= len(message.readers) <= READERS_MAX:
            raise LedgerError(Code.BAD_READERS, f"there are {len(message.readers)}")
        readers = tuple(message.readers)
        if any(len(reader) > _READER_LENGTH_MAX for reader in readers):
            raise LedgerError(Code.BAD_READERS, "a name is too long")
        if any(first >= second for first, second in pairwise(readers)):
            raise LedgerError(Code.BAD_READERS, "they are not strictly ascending")
        if message.erased_through > INT_MAX:
            raise LedgerError(Code.BAD_CONTENT, "erased_through is no version of a twin")
        return cls(reference, readers, message.erased_through, message.expires_at_us)

    def to_message(self) -> content_pb2.StagedContent:
        """Returns the description as it is sent."""
        return content_pb2.StagedContent(
            reference=self.reference.to_message(),
            readers=self.readers,
            erased_through=self.erased_through,
            expires_at_us=self.expires_at_us,
        )
