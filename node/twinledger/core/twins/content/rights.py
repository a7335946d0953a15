"""Decides who may hold and who may read the bytes of content, in a node and in a mirror alike."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from itertools import pairwise

from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.ledger.content.reference import READERS_MAX
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import MemberName, member_of
from twinledger.core.twins.access import READ_ALL, Access
from twinledger.core.twins.access_rules import Permission, Subject, subjects_of
from twinledger.core.twins.content.records import Content


def may_hold(content: Content, member: str, number: int) -> bool:
    """Returns whether a member's nodes may have the bytes of a version.

    The record still lists a member that left the consortium; its nodes can no longer connect.
    """
    holder = content.holder(member)
    return holder is not None and 0 < holder.since <= number


def may_read(access: Access, content: Content, caller: IdentityRecord, number: int) -> bool:
    """Returns whether an identity gets the bytes of a version, given the twin's access rules.

    A holder's admins and auditors need not be readers, since their own node stores the bytes.
    """
    return (
        may_hold(content, caller.member, number)
        and (caller.role in READ_ALL or is_reader(content.readers, caller))
        and access.decide(caller, Permission.READ, content.path).allowed
    )


def is_reader(readers: Iterable[str], caller: IdentityRecord) -> bool:
    """Returns whether one of the readers matches an identity."""
    return not set(readers).isdisjoint(subjects_of(caller.identity, caller.role))


def member_of_reader(reader: str) -> MemberName:
    """Returns the member whose nodes hold content for a reader.

    Raises:
        LedgerError: BAD_SUBJECT, or BAD_READERS for a subject that spans all members.
    """
    subject = Subject.parse(reader)
    if subject.identity is not None:
        return member_of(subject.identity)
    if subject.of_custodian:
        step = "Name the member, and share it with the next one after a hand-over."
        detail = f"only a series can have the reader {reader}, and no value or file"
        raise LedgerError(Code.BAD_READERS, detail, next_step=step)
    if subject.member is None:
        raise LedgerError(Code.BAD_READERS, f"{reader} is neither a member nor an identity")
    return subject.member


def holders_of(readers: Iterable[str]) -> frozenset[MemberName]:
    """Returns the members of readers, or raises as `member_of_reader` does."""
    return frozenset([member_of_reader(reader) for reader in readers])


def read_readers(texts: Sequence[str]) -> tuple[str, ...]:
    """Makes the checks of a list of readers that need no state. It may be empty.

    Raises:
        LedgerError: BAD_SUBJECT or BAD_READERS.
    """
    if len(texts) > READERS_MAX:
        raise LedgerError(Code.BAD_READERS, f"{len(texts):,} are named; the limit is {READERS_MAX}")
    holders_of(texts)
    if any(first >= second for first, second in pairwise(texts)):
        raise LedgerError(Code.BAD_READERS, "a list of readers is strictly ascending")
    return tuple(texts)
