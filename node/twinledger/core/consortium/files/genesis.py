"""The genesis file, with which a chain begins. The chain id is the hash of its anchor.

A draft begins without members and gets one from each join file. Then the members pass the file
around and sign it, so its body must not change by a byte. It is parsed strictly: unknown, missing
and duplicate keys are refused, and every error says where in the file it is.

A file's format is the protocol version with which its chain begins. So a release that would execute
the chain by other rules refuses the file.

A client executes nothing, and reads the body only for its first witnesses. So that a client of
release 1.1.0 can, a body of format 3 is hashed and put into proofs in another form, its *anchor*:
with format 2, behind a mark that JSON takes for white space. Any other body is its own anchor.
"""

from __future__ import annotations

import json
import re
from collections.abc import Sequence
from dataclasses import asdict
from typing import Any, Final

from twinledger.core.consortium.configuration import CONFIGURATION_KEY, configuration_leaf
from twinledger.core.consortium.distinct import describe_duplicate, first_duplicate
from twinledger.core.consortium.files.join_file import JoinFile
from twinledger.core.consortium.files.member_json import member_content, read_member
from twinledger.core.consortium.files.signed_file import SignatureLine, SignedFile
from twinledger.core.consortium.files.strict_json import StrictJson
from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.consortium.members import CONSORTIUM_KEY, Consortium, Member
from twinledger.core.consortium.nodes import Node
from twinledger.core.consortium.rules import DEFAULT_RULES, MEMBERS_MAX, RULE_RANGES, Rules
from twinledger.core.ledger import domains, keys, names
from twinledger.core.ledger.canonical import INT_MAX
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.ledger.limits import DEFAULT_LIMITS, RANGES, Limits, limits_fault
from twinledger.core.ledger.names import IdentityName, MemberName
from twinledger.core.ledger.roles import Role
from twinledger.core.ledger.transaction import Signer
from twinledger.core.ledger.untrusted import excerpt

_FORMATS_OF_ANCHORS: Final = (1, 2)
_MARKED: Final = 3
_FORMAT_3: Final = re.compile(rb'(\s*\{\s*"format"\s*:\s*)3(?=\s*,)')
_MARK: Final = b"\t\r\t\r\t\r"
"""White space that no editor or program puts before a file of format 2."""
_MARKED_2: Final = re.compile(_MARK + rb'(\s*\{\s*"format"\s*:\s*)2(?=\s*,)')
_JSON: Final = StrictJson(Code.GENESIS_INVALID)
_NAME: Final = re.compile(r"[ -~]{1,128}")
_FIELDS: Final = ("format", "name", "time_us", "limits", "members")


@frozen
class Genesis:
    """A parsed genesis file. Every signature that it has is valid, but some may be missing.

    Attributes:
        raw: The file's bytes.
        body: The signed part: the bytes without the signatures.
        signatures: The signature lines, ordered by name.
        chain_id: The hash of the anchor, 32 bytes. Every transaction names it.
        time_us: The block time of height 0.
        consortium: The founding members with their nodes and admins, the limits and the rules.
        protocol: The protocol version of the first blocks.
    """

    raw: bytes
    body: bytes
    signatures: tuple[SignatureLine, ...]
    chain_id: bytes
    time_us: int
    consortium: Consortium
    protocol: int

    @property
    def anchor(self) -> bytes:
        """The body as it is hashed, and as proofs begin with it."""
        return _anchor(self.body)

    @property
    def name(self) -> str:
        """The consortium's name."""
        return self.consortium.name

    @property
    def limits(self) -> Limits:
        """The limits."""
        return self.consortium.limits

    @property
    def members(self) -> tuple[Member, ...]:
        """The members, ordered by name, each with its admins and its nodes."""
        return self.consortium.members

    @property
    def nodes(self) -> tuple[tuple[MemberName, Node], ...]:
        """Every node with its member."""
        return self.consortium.nodes

    @property
    def admins(self) -> tuple[IdentityRecord, ...]:
        """Every admin's identity."""
        return tuple(
            IdentityRecord(member.identity(admin), admin.public_key, Role.ADMIN)
            for member in self.members
            for admin in member.admins
        )

    @property
    def unsigned(self) -> tuple[MemberName, ...]:
        """The members of which no admin has signed."""
        signed = {names.member_of(IdentityName(line.name)) for line in self.signatures}
        return tuple(member.name for member in self.members if member.name not in signed)

    def require_signed(self) -> None:
        """Raises GENESIS_NOT_SIGNED unless an admin of every member has signed."""
        if self.unsigned:
            raise LedgerError(Code.GENESIS_NOT_SIGNED, f"no admin of {', '.join(self.unsigned)}")

    def writes(self) -> dict[bytes, bytes]:
        """Returns the consortium's records, which genesis writes into the empty state."""
        return {
            CONSORTIUM_KEY: self.consortium.encode(),
            CONFIGURATION_KEY: configuration_leaf(self.consortium),
            **{admin.key: admin.encode() for admin in self.admins},
        }

    def signed_by(self, signer: Signer) -> Genesis:
        """Returns the file with an admin's signature added.

        Raises:
            LedgerError: GENESIS_UNKNOWN_SIGNER, GENESIS_SIGNED_TWICE.
        """
        line = SignatureLine(signer.identity, signer.key.sign(signed_bytes(self.chain_id)))
        return Genesis.parse(SignedFile(self.body, self.signatures).with_line(line).encode())

    @classmethod
    def parse(cls, raw: bytes) -> Genesis:
        """Reads a genesis file and checks the signatures that it has; some may be missing.

        Raises:
            LedgerError: GENESIS_INVALID or GENESIS_DOUBLED, saying what is wrong and where;
                GENESIS_UNKNOWN_SIGNER, GENESIS_SIGNED_TWICE, GENESIS_ALTERED.
        """
        file = SignedFile.parse(raw, Code.GENESIS_INVALID)
        content = read_genesis(_anchor(file.body))
        genesis = cls(raw, file.body, file.lines, chain_id(raw), *content)
        if genesis.protocol == _MARKED and genesis.body == genesis.anchor:
            # A node of 1.1.0 would take this file, and run protocol 2 under the same chain id.
            raise _JSON.refusal("only a proof has format 2 behind that white space; use format 3")
        genesis._check_signatures()
        return genesis

    @classmethod
    def of_anchor(cls, anchor: bytes) -> Genesis:
        """Returns the unsigned genesis that a proof begins with; raises as `parse` does."""
        start = _MARKED_2.match(anchor)
        return cls.parse(start[1] + b"3" + anchor[start.end() :] if start else anchor)

    def _check_signatures(self) -> None:
        twice = first_duplicate([line.name for line in self.signatures])
        if twice is not None:
            raise LedgerError(Code.GENESIS_SIGNED_TWICE, twice)
        admins = {str(admin.identity): admin.public_key for admin in self.admins}
        for line in self.signatures:
            if line.name not in admins:
                raise LedgerError(Code.GENESIS_UNKNOWN_SIGNER, excerpt(line.name))
            try:
                keys.verify(admins[line.name], signed_bytes(self.chain_id), line.signature)
            except LedgerError:
                raise LedgerError(Code.GENESIS_ALTERED, line.name) from None


def chain_id(raw: bytes) -> bytes:
    """Returns the id of the chain that begins with this genesis file, signed or not."""
    return chain_id_of_anchor(_anchor(SignedFile.parse(raw, Code.GENESIS_INVALID).body))


def chain_id_of_anchor(anchor: bytes) -> bytes:
    """Returns the id of the chain whose proofs begin with this anchor."""
    return domains.domain_hash(domains.GENESIS, anchor)


def _anchor(body: bytes) -> bytes:
    start = _FORMAT_3.match(body)
    return _MARK + start[1] + b"2" + body[start.end() :] if start else body


def signed_bytes(chain: bytes) -> bytes:
    """Returns the message that the founding members sign."""
    return domains.SIGN_GENESIS + chain


def build(
    name: str,
    time_us: int,
    members: Sequence[Member],
    limits: Limits = DEFAULT_LIMITS,
    rules: Rules = DEFAULT_RULES,
    protocol: int = 1,
) -> bytes:
    """Returns an unsigned genesis file.

    Raises:
        LedgerError: GENESIS_INVALID or GENESIS_DOUBLED when the parts do not make a valid one.
    """
    for member in members:
        if len(member.nodes) != 1:
            raise _JSON.refusal(f"member {excerpt(member.name)} needs exactly one node")
    raw = _draft_body(name, time_us, members, limits, rules, protocol)
    Genesis.parse(raw)
    return raw


def _draft_body(
    name: str, time_us: int, members: Sequence[Member], limits: Limits, rules: Rules, protocol: int
) -> bytes:
    """Returns the body of a genesis file with these parts, without validating it."""
    content = {
        "format": protocol,
        "name": name,
        "time_us": time_us,
        "limits": asdict(limits),
        "rules": asdict(rules),
        "members": [member_content(member) for member in members],
    }
    return (json.dumps(content, indent=2) + "\n").encode()


def begin_draft(
    name: str,
    time_us: int,
    limits: Limits = DEFAULT_LIMITS,
    rules: Rules = DEFAULT_RULES,
    protocol: int = 1,
) -> bytes:
    """Returns a genesis file without members.

    Raises:
        LedgerError: GENESIS_INVALID for an invalid name, limit or rule.
    """
    raw = _draft_body(name, time_us, (), limits, rules, protocol)
    _read_draft(_anchor(raw))
    return raw


def add_member(raw: bytes, join: JoinFile) -> bytes:
    """Returns the unsigned file with one more member. Members are ordered by name.

    Raises:
        LedgerError: GENESIS_SEALED after the first signature; GENESIS_INVALID, GENESIS_DOUBLED.
    """
    file = SignedFile.parse(raw, Code.GENESIS_INVALID)
    if file.lines:
        raise LedgerError(Code.GENESIS_SEALED, ", ".join(line.name for line in file.lines))
    time_us, consortium, protocol = _read_draft(_anchor(file.body))
    members = sorted((*consortium.members, join.member), key=lambda member: member.name)
    raw = build(consortium.name, time_us, members, consortium.limits, consortium.rules, protocol)
    return Genesis.parse(raw).raw


def read_genesis(anchor: bytes) -> tuple[int, Consortium, int]:
    """Parses an anchor and returns its time, its consortium and its protocol version.

    Raises:
        LedgerError: GENESIS_INVALID; GENESIS_DOUBLED if members share a name, an id or a key.
    """
    time_us, consortium, protocol = _read_draft(anchor)
    _JSON.items(list(consortium.members), "members")
    return time_us, consortium, protocol


def _read_draft(anchor: bytes) -> tuple[int, Consortium, int]:
    """Parses an anchor like ``read_genesis``, but allows it to have no members yet.

    Raises:
        LedgerError: GENESIS_INVALID, GENESIS_DOUBLED.
    """
    top = _JSON.fields(_JSON.load(anchor), "the file", _FIELDS, ("rules",))
    protocol = _JSON.integer(top["format"], "format", 0, INT_MAX)
    if protocol == _MARKED:
        raise _JSON.refusal("format 3 must be the first key of a file")
    if protocol not in _FORMATS_OF_ANCHORS:
        raise _JSON.refusal(f"format {protocol} is unknown, this version reads 1 to 3")
    if protocol > 1 and anchor.startswith(_MARK):
        protocol = _MARKED
    time_us = _JSON.integer(top["time_us"], "time_us", 0, INT_MAX)
    name = _JSON.text(top["name"], "name", _NAME, "1 to 128 printable ASCII characters")
    limits = _limits(top["limits"])
    if not anchor.endswith(b"\n"):
        raise _JSON.refusal("what is signed does not end in a newline")
    rules = Rules(**_JSON.numbers(top.get("rules", {}), "rules", RULE_RANGES))
    return time_us, Consortium(name, _members(top["members"]), limits, rules=rules), protocol


def _limits(value: Any) -> Limits:
    limits = Limits(**_JSON.numbers(value, "limits", RANGES))
    if fault := limits_fault(limits):
        raise _JSON.refusal(f"limits.{fault}")
    return limits


def _members(value: Any) -> tuple[Member, ...]:
    if not isinstance(value, list):
        raise _JSON.refusal("members is not a list")
    if len(value) > MEMBERS_MAX:
        raise _JSON.refusal(f"there are more than {MEMBERS_MAX} members")
    members = [read_member(_JSON, item, f"members[{i}]") for i, item in enumerate(value)]
    if fault := describe_duplicate(members):
        raise LedgerError(Code.GENESIS_DOUBLED, fault)
    return tuple(sorted(members, key=lambda member: member.name))
