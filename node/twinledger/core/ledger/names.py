"""The names of twins, members, identities, paths and relationships, and their grammars.

All grammars are ASCII: Unicode tables differ between Python versions, and a name that one node
accepts and another refuses would fork the state.
"""

from __future__ import annotations

import re
from enum import StrEnum
from typing import Final, NewType

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.untrusted import excerpt

TwinId = NewType("TwinId", str)
MemberName = NewType("MemberName", str)
IdentityName = NewType("IdentityName", str)
"""An identity's full name, member/name."""
PropertyPath = NewType("PropertyPath", str)
RelationshipName = NewType("RelationshipName", str)

_TWIN_ID: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9._:-]{0,127}")
_MODEL = re.compile(r"[ -~]{0,128}")
_NAME = re.compile(r"[A-Za-z0-9._-]{1,64}")
IDENTITY_PATTERN = r"[A-Za-z0-9._-]{1,64}/[A-Za-z0-9._-]{1,64}"
_IDENTITY: Final = re.compile(IDENTITY_PATTERN)
RULE_NAME: Final = re.compile(r"[a-z][a-z0-9-]{0,47}")
"""A rule's name among those of its member."""
_RULE_VERSION = re.compile(rf"{_NAME.pattern}/{RULE_NAME.pattern}@[1-9][0-9]{{0,9}}")
SEGMENT_LENGTH_MAX = 64
SEGMENT: Final = re.compile(rf"[A-Za-z0-9_.-]{{1,{SEGMENT_LENGTH_MAX}}}")
_PATH: Final = re.compile(rf"{SEGMENT.pattern}(?:/{SEGMENT.pattern})*")
_RELATIONSHIP = re.compile(r"[A-Za-z][A-Za-z0-9_]{0,63}(?:\.[A-Za-z][A-Za-z0-9_]{0,63})?")
"""The part before a dot names a component of the twin's model."""

_LABEL = r"[A-Za-z0-9](?:[A-Za-z0-9-]{0,61}[A-Za-z0-9])?"
"""A label of a host name (RFC 1123, section 2.1). Some resolvers raise on anything else."""
_ADDRESS = re.compile(rf"({_LABEL}(?:\.{_LABEL})*|\[[0-9A-Fa-f:.]{{2,45}}\]):([1-9][0-9]{{0,4}})")
_MAX_HOST = 253
_MAX_PORT = 65_535


class Section(StrEnum):
    """A twin's groups of properties."""

    REPORTED = "reported"
    DESIRED = "desired"


def twin_id(text: str) -> TwinId:
    """Checks a twin's id, or raises BAD_TWIN_ID."""
    if not _TWIN_ID.fullmatch(text):
        raise LedgerError(Code.BAD_TWIN_ID, excerpt(text))
    return TwinId(text)


def twin_id_prefix(text: str) -> str:
    """Checks that a twin's id can begin with this text, or raises BAD_TWIN_ID."""
    if text and not _TWIN_ID.fullmatch(text):
        detail = f"no id begins with {excerpt(text)}; a prefix has no wildcards"
        raise LedgerError(Code.BAD_TWIN_ID, detail)
    return text


def model(text: str) -> str:
    """Checks a twin's model, or raises BAD_MODEL."""
    if not _MODEL.fullmatch(text):
        raise LedgerError(Code.BAD_MODEL, excerpt(text))
    return text


def is_name(text: str) -> bool:
    """Returns whether a text may name a member, an identity within its member, or a node."""
    return _NAME.fullmatch(text) is not None


def is_node_of(node_id: str, member: str) -> bool:
    """Returns whether a node's id is this member's name, ``-``, and a suffix without ``-``.

    So only one member may use an id, and no member can occupy an id that another needs.
    """
    return owner_of(node_id) == member and not node_id.endswith("-")


def owner_of(node_id: str) -> str:
    """Returns the name of the member whose node has this id."""
    return node_id.rpartition("-")[0]


def member(text: str) -> MemberName:
    """Checks a member's name, or raises BAD_MEMBER."""
    if not is_name(text):
        raise LedgerError(Code.BAD_MEMBER, excerpt(text))
    return MemberName(text)


def identity(text: str) -> IdentityName:
    """Checks an identity's full name, or raises BAD_IDENTITY."""
    if not _IDENTITY.fullmatch(text):
        raise LedgerError(Code.BAD_IDENTITY, excerpt(text))
    return IdentityName(text)


def is_rule_version(text: str) -> bool:
    """Returns whether a text names a version of a rule, like ``acme/service@2``."""
    return _RULE_VERSION.fullmatch(text) is not None


def member_of(identity_name: IdentityName) -> MemberName:
    """Returns the member that an identity belongs to."""
    return MemberName(identity_name.partition("/")[0])


def path(text: str, max_depth: int) -> PropertyPath:
    """Checks a property path, or raises BAD_PATH or PATH_TOO_DEEP."""
    if not _PATH.fullmatch(text):
        raise LedgerError(Code.BAD_PATH, excerpt(text))
    if text.count("/") >= max_depth:
        raise LedgerError(Code.PATH_TOO_DEEP, f"{excerpt(text)}, at most {max_depth} segments")
    return PropertyPath(text)


def is_within(path: str, top: str) -> bool:
    """Returns whether a path is `top` or lies below it."""
    return f"{path}/".startswith(f"{top}/")


def overlap(path: str, other: str) -> bool:
    """Returns whether one path lies at, above or below the other."""
    return is_within(path, other) or is_within(other, path)


def relationship(text: str) -> RelationshipName:
    """Checks a relationship's name, or raises BAD_RELATIONSHIP."""
    if not _RELATIONSHIP.fullmatch(text):
        raise LedgerError(Code.BAD_RELATIONSHIP, excerpt(text))
    return RelationshipName(text)


def host_and_port(address: str) -> tuple[str, int]:
    """Splits an address; an IPv6 host loses its brackets."""
    host, _, port = address.rpartition(":")
    return host.strip("[]"), int(port)


def is_address(text: str) -> bool:
    """Returns whether a text is a host:port that could be dialled."""
    match = _ADDRESS.fullmatch(text)
    return match is not None and len(match[1]) <= _MAX_HOST and int(match[2]) <= _MAX_PORT
