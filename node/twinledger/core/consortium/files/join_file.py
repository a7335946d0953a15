"""The join file, which a company hands over to become a member, as a founder or later.

It contains the member's entry, in the same form as a genesis file. Every admin and the node's
witness key and log key sign it, each under its own name. So nobody can submit somebody else's key,
and a file that was altered by one byte is refused. The transport certificate is self-signed, which
proves that the member has its private key too.
"""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping
from typing import Final

from twinledger.core.consortium.files.member_json import member_content, read_member
from twinledger.core.consortium.files.signed_file import SignatureLine, SignedFile, sorted_lines
from twinledger.core.consortium.files.strict_json import StrictJson
from twinledger.core.consortium.members import Member
from twinledger.core.ledger import domains, keys
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.keys import MessageSigner

FORMAT: Final = 1
LOG_LINE: Final = "log_key"
WITNESS_LINE: Final = "witness_key"
_JSON: Final = StrictJson(Code.JOIN_INVALID)


@frozen
class JoinFile:
    """A parsed join file. All its signatures are present and valid.

    Attributes:
        raw: The file's bytes.
        member: The member's entry, with one node that has one certificate.
    """

    raw: bytes
    member: Member

    @classmethod
    def parse(cls, raw: bytes) -> JoinFile:
        """Reads a join file.

        Raises:
            LedgerError: JOIN_INVALID, saying what is wrong and where.
        """
        file = SignedFile.parse(raw, Code.JOIN_INVALID)
        member = _read_body(file.body)
        signers = dict(_signers(member))
        if [line.name for line in file.lines] != sorted(signers):
            raise _JSON.refusal(f"it must be signed by exactly {', '.join(sorted(signers))}")
        for line in file.lines:
            try:
                keys.verify(signers[line.name], signed_bytes(file.body), line.signature)
            except LedgerError:
                raise _JSON.refusal(f"the signature of {line.name} does not verify") from None
        return cls(raw, member)


def build_join(member: Member, signers: Mapping[str, MessageSigner]) -> bytes:
    """Returns a signed join file.

    Args:
        member: The entry, with one node that has one certificate.
        signers: The keys, by line name: an admin's full name, LOG_LINE or WITNESS_LINE.

    Raises:
        LedgerError: JOIN_INVALID if the parts do not make a valid file.
    """
    content = {"format": FORMAT, **member_content(member)}
    body = (json.dumps(content, indent=2) + "\n").encode()
    lines = (
        SignatureLine(name, signer.sign(signed_bytes(body))) for name, signer in signers.items()
    )
    raw = SignedFile(body, sorted_lines(lines)).encode()
    JoinFile.parse(raw)
    return raw


def signed_bytes(body: bytes) -> bytes:
    """Returns the message that every key of a join file signs."""
    return domains.SIGN_JOIN + body


def _read_body(body: bytes) -> Member:
    content = _JSON.load(body)
    if not isinstance(content, dict) or "format" not in content:
        raise _JSON.refusal("the file lacks format")
    version = _JSON.integer(content.pop("format"), "format", 0, INT_MAX)
    if version != FORMAT:
        raise _JSON.refusal(f"format {version} is unknown, this version reads {FORMAT}")
    return read_member(_JSON, content, "the file")


def _signers(member: Member) -> Iterator[tuple[str, bytes]]:
    (node,) = member.nodes
    for admin in member.admins:
        yield member.identity(admin), admin.public_key
    yield LOG_LINE, node.log_key
    yield WITNESS_LINE, node.witness_key
