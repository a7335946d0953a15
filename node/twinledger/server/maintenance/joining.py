"""Creates a new member's keys and its join file, and reads the join files of others."""

import time
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from twinledger.client import Identity
from twinledger.consensus import NodeId
from twinledger.core.consortium.files.join_file import LOG_LINE, WITNESS_LINE, JoinFile, build_join
from twinledger.core.consortium.members import Admin, Member
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.names import MemberName
from twinledger.system.credentials.certificates import check as check_certificate
from twinledger.system.credentials.node_keys import CERTIFICATE_VALIDITY_US, NodeKeys
from twinledger.system.files import paths
from twinledger.system.files.signed_files import load_join
from twinledger.system.files.user_files import write_new_file

JOIN_FILE: Final = "join.json"


@dataclass(frozen=True, slots=True)
class NewMember:
    """The names and addresses with which a company applies to become a member."""

    member: str
    node_id: str
    admin: str
    peer_address: str
    client_address: str
    valid_days: int = CERTIFICATE_VALIDITY_US // DAY_US

    def check(self) -> None:
        """Raises BAD_REQUEST for values that no join file can hold; call it before making keys."""
        for name in (self.member, self.node_id, self.admin):
            if not names.is_name(name):
                raise LedgerError(Code.BAD_REQUEST, f"{name!r} is not 1 to 64 of A-Z a-z 0-9 . _ -")
        if not names.is_node_of(self.node_id, self.member):
            detail = f"{self.node_id!r} is not {self.member}-SUFFIX, the suffix without '-'"
            raise LedgerError(Code.BAD_REQUEST, detail)
        for address in (self.peer_address, self.client_address):
            if not names.is_address(address):
                raise LedgerError(Code.BAD_REQUEST, f"{address!r} is not host:port")
        if self.peer_address == self.client_address:
            detail = f"other nodes and clients reach it at two addresses, not both at {address}"
            raise LedgerError(Code.BAD_REQUEST, detail)


def create_member(
    keys_folder: Path, new: NewMember, admin: Identity, passphrase: bytes | None
) -> tuple[Member, NodeKeys]:
    """Creates and stores the keys of a new member's node; returns the member's record and the keys.

    Raises:
        LedgerError: CONFIG_INVALID if a key file exists or cannot be written.
    """
    keys = NodeKeys.create(keys_folder, f"{new.member}/{new.node_id}", passphrase)
    record = keys.record(
        NodeId(new.node_id),
        new.peer_address,
        new.client_address,
        valid_until_us=time.time_ns() // 1000 + new.valid_days * DAY_US,
    )
    admins = (Admin(admin.name.partition("/")[2], admin.public_key),)
    return Member(MemberName(new.member), admins, (record,)), keys


def make_join(
    folder: Path, new: NewMember, passphrase: bytes | None, admin: Identity | None = None
) -> JoinFile:
    """Writes the node's keys, and join.json signed by those keys and by the admin.

    Without `admin`, a key for the admin that `new` names is created and written too.

    Raises:
        LedgerError: BAD_REQUEST; CONFIG_INVALID if the folder already holds a join file or keys.
    """
    new.check()
    if paths.exists(folder / JOIN_FILE):
        raise LedgerError(Code.CONFIG_INVALID, f"{folder / JOIN_FILE} exists")
    if any((folder / "keys").glob("*.key")):
        detail = f"{folder} holds keys without a join file: name another folder"
        raise LedgerError(Code.CONFIG_INVALID, detail)
    if admin is None:
        admin = Identity.generate(f"{new.member}/{new.admin}")
        admin.save(folder / f"{new.member}.{new.admin}.key", passphrase)
    elif admin.member != new.member:
        raise LedgerError(Code.BAD_REQUEST, f"{admin.name} is no admin of {new.member}")
    member, keys = create_member(folder / "keys", new, admin, passphrase)
    signers = {admin.name: admin.key, LOG_LINE: keys.log, WITNESS_LINE: keys.witness}
    raw = build_join(member, signers)
    write_new_file(folder / JOIN_FILE, raw)
    return JoinFile.parse(raw)


def read_join_file(path: Path) -> JoinFile:
    """Reads a join file and checks that its node's certificates are usable.

    The ledger accepts any bytes as a certificate, so only this check catches a mistake in time.

    Raises:
        LedgerError: JOIN_INVALID, BAD_CERTIFICATE.
    """
    join = load_join(path)
    for node in join.member.nodes:
        for certificate in node.certificates:
            check_certificate(certificate.der, node.node_id)
    return join
