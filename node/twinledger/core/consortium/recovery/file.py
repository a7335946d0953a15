"""The recovery file, which a certificate quorum of the members signs, one admin for each.

One member drafts it, and every survivor and every member that brings a node adds to it. Then it is
passed around for signing, like a genesis file. It is complete when exactly a quorum has signed, so
that every node applies the same bytes. ``judging`` checks the signatures against the admins' keys.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Sequence
from typing import Any, Final

from twinledger.core.consortium.distinct import first_duplicate
from twinledger.core.consortium.files.join_file import JoinFile
from twinledger.core.consortium.files.signed_file import SignatureLine, SignedFile
from twinledger.core.consortium.files.strict_json import StrictJson
from twinledger.core.consortium.recovery.statement import SignedStatement, StatedHead
from twinledger.core.ledger import domains
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.names import IdentityName
from twinledger.core.ledger.transaction import Signer
from twinledger.core.ledger.untrusted import excerpt

FORMAT: Final = 1
MAX_BYTES: Final = 4 << 20
"""The largest recovery file. It contains a proof, which contains the previous recovery.

Together with the ids of all removed nodes it must fit into one message between nodes.
"""
_JSON: Final = StrictJson(Code.RECOVERY_INVALID)
_FIELDS: Final = ("format", "chain_id", "epoch", "fork", "may_be_lost", "statements", "members")


@frozen
class Fork:
    """The block from which the new epoch continues.

    Attributes:
        height: Its height; the new epoch's first block is the next one.
        header_hash: The hash of its header, 32 bytes.
        root: The root of the history tree up to it, 32 bytes.
        proof: The proof bundle of the certified head that ends at it.
    """

    height: int
    header_hash: bytes
    root: bytes
    proof: bytes

    @property
    def size(self) -> int:
        """The size of the head that ends at this block."""
        return self.height + 1


@frozen
class RecoveryFile:
    """A parsed recovery file. Its parts are consistent, but its signatures are not checked.

    Attributes:
        raw: The file's bytes.
        body: The signed part: the bytes without the signatures.
        signatures: The signature lines, ordered by name.
        chain_id: The chain that is recovered, 32 bytes.
        epoch: The new epoch, at least 1.
        fork: The block from which the new epoch continues.
        statements: The survivors' statements, ordered by node id.
        members: The join files of the members that bring a new node, ordered by member.
    """

    raw: bytes
    body: bytes
    signatures: tuple[SignatureLine, ...]
    chain_id: bytes
    epoch: int
    fork: Fork
    statements: tuple[SignedStatement, ...]
    members: tuple[JoinFile, ...]

    @property
    def id(self) -> bytes:
        """The hash of the body, 32 bytes. Admins compare it before they sign."""
        return domains.domain_hash(domains.RECOVERY, self.body)

    @property
    def may_be_lost(self) -> range:
        """The heights above the fork that may have been acknowledged."""
        return lost_heights(self.fork.height, self.statements)

    @property
    def signed_by(self) -> tuple[IdentityName, ...]:
        """The admins who signed."""
        return tuple(IdentityName(line.name) for line in self.signatures)

    def with_signature(self, signer: Signer) -> RecoveryFile:
        """Returns the file with an admin's signature added; ``judging`` decides if it counts."""
        line = SignatureLine(signer.identity, signer.key.sign(signed_bytes(self.id)))
        return RecoveryFile.parse(SignedFile(self.body, self.signatures).with_line(line).encode())

    @classmethod
    def parse(cls, raw: bytes) -> RecoveryFile:
        """Parses a recovery file.

        Raises:
            LedgerError: RECOVERY_INVALID, saying what is wrong and where; STATEMENT_INVALID or
                JOIN_INVALID for an embedded file.
        """
        file = SignedFile.parse(raw, Code.RECOVERY_INVALID, MAX_BYTES)
        twice = first_duplicate([line.name for line in file.lines])
        if twice is not None:
            raise _JSON.refusal(f"{excerpt(twice)} has signed it twice")
        content = _JSON.fields(_JSON.load(file.body), "the file", _FIELDS)
        if _JSON.integer(content["format"], "format", 0, INT_MAX) != FORMAT:
            raise _JSON.refusal(f"this version reads format {FORMAT}")
        recovery = cls(
            raw=raw,
            body=file.body,
            signatures=file.lines,
            chain_id=_JSON.hex_key(content["chain_id"], "chain_id"),
            epoch=_JSON.integer(content["epoch"], "epoch", 1, INT_MAX),
            fork=_read_fork(content["fork"]),
            statements=_read_statements(content["statements"]),
            members=_read_members(content["members"]),
        )
        _check_consistent(recovery, content["may_be_lost"])
        return recovery


def draft(
    chain_id: bytes,
    epoch: int,
    fork: Fork,
    statements: Sequence[SignedStatement],
    members: Sequence[JoinFile],
) -> RecoveryFile:
    """Returns an unsigned recovery file.

    Raises:
        LedgerError: RECOVERY_INVALID if the parts are inconsistent.
    """
    ordered = sorted(statements, key=lambda signed: signed.statement.node_id)
    lost = lost_heights(fork.height, ordered)
    content = {
        "format": FORMAT,
        "chain_id": chain_id.hex(),
        "epoch": epoch,
        "fork": {
            "height": fork.height,
            "header_hash": fork.header_hash.hex(),
            "root": fork.root.hex(),
            "proof": base64.b64encode(fork.proof).decode(),
        },
        "may_be_lost": _lost_content(lost),
        "statements": [signed.raw.decode() for signed in ordered],
        "members": [
            join_file.raw.decode()
            for join_file in sorted(members, key=lambda joining: joining.member.name)
        ],
    }
    return RecoveryFile.parse((json.dumps(content, indent=2) + "\n").encode())


def lost_heights(fork: int, statements: Sequence[SignedStatement]) -> range:
    """Returns the heights above the fork that any survivor knows to be committed or signed."""
    return range(
        fork + 1, max((signed.statement.reaches for signed in statements), default=fork) + 1
    )


def newest_certified(statements: Sequence[SignedStatement]) -> StatedHead | None:
    """Returns the newest head for which any survivor has a certificate."""
    heads = [head for signed in statements if (head := signed.statement.certified) is not None]
    return max(heads, key=lambda head: head.size, default=None)


def signed_bytes(recovery_id: bytes) -> bytes:
    """Returns the message that the admins sign."""
    return domains.SIGN_RECOVERY + recovery_id


def _check_consistent(recovery: RecoveryFile, lost: Any) -> None:
    """Checks that chain, epoch, fork and lost heights all agree with the statements."""
    for signed in recovery.statements:
        statement = signed.statement
        if (statement.chain_id, statement.epoch) != (recovery.chain_id, recovery.epoch - 1):
            raise _JSON.refusal(
                f"the statement of {statement.node_id} is of another chain or epoch: its epoch is"
                f" {statement.epoch}, and this recovery ends epoch {recovery.epoch - 1}"
            )
    newest = newest_certified(recovery.statements)
    if newest is None or (newest.size, newest.root) != (recovery.fork.size, recovery.fork.root):
        raise _JSON.refusal("it does not continue from the newest certified head of its survivors")
    if lost != _lost_content(recovery.may_be_lost):
        raise _JSON.refusal("may_be_lost is not what follows from the statements")


def _lost_content(lost: range) -> dict[str, int] | None:
    return {"first": lost[0], "last": lost[-1]} if lost else None


def _read_fork(value: Any) -> Fork:
    content = _JSON.fields(value, "fork", ("height", "header_hash", "root", "proof"))
    return Fork(
        _JSON.integer(content["height"], "fork.height", 0, INT_MAX),
        _JSON.hex_key(content["header_hash"], "fork.header_hash"),
        _JSON.hex_key(content["root"], "fork.root"),
        _JSON.base64(content["proof"], "fork.proof"),
    )


def _read_statements(value: Any) -> tuple[SignedStatement, ...]:
    statements = tuple(
        SignedStatement.parse(_text(item, f"statements[{i}]"))
        for i, item in enumerate(_JSON.items(value, "statements"))
    )
    _check_ascending([signed.statement.node_id for signed in statements], "statements")
    return statements


def _read_members(value: Any) -> tuple[JoinFile, ...]:
    members = tuple(
        JoinFile.parse(_text(item, f"members[{i}]"))
        for i, item in enumerate(_JSON.items(value, "members"))
    )
    _check_ascending([join_file.member.name for join_file in members], "members")
    return members


def _text(value: Any, where: str) -> bytes:
    if not isinstance(value, str):
        raise _JSON.refusal(f"{where} is no text")
    return value.encode()


def _check_ascending(values: Sequence[str], where: str) -> None:
    if list(values) != sorted(set(values)):
        raise LedgerError(Code.RECOVERY_INVALID, f"{where} are not ascending, each once")
