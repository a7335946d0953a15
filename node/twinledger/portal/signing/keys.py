"""The folder of keys, and which of them the mirror may use."""

from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError, suppress_codes
from twinledger.core.ledger.roles import Role
from twinledger.system.credentials.external.reference import KeyReference
from twinledger.system.credentials.identity import Identity
from twinledger.system.credentials.key_files import KeyFile

DEFAULT_FOLDER: Final = "keys"
"""The name of the folder of keys, in the mirror's folder."""


def file_name(identity: str) -> str:
    """Returns the name that `keygen` gives an identity's key file."""
    return f"{names.identity(identity).replace('/', '.')}.key"


@dataclass(frozen=True, slots=True)
class Keys:
    """The key files of a folder. A change counts at once.

    Attributes:
        folder: Their folder.
        member: The member whose identities may sign.
        admins: The admins whose keys the operator has allowed.
        is_trial: Whether they are a devnet's, all of which may sign.
    """

    folder: Path
    member: str
    admins: frozenset[str] = frozenset()
    is_trial: bool = False

    def file_of(self, identity: str) -> Path:
        """Returns the file of an identity's key, whether or not it exists."""
        return self.folder / file_name(identity)

    def identities(self) -> list[str]:
        """Returns the names of the identities that have a file."""
        identities: list[str] = []
        for file in sorted(self.folder.glob("*.key")):
            with suppress_codes(Code.BAD_IDENTITY):
                identities.append(names.identity(file.stem.replace(".", "/", 1)))
        return identities

    def stamp(self, identity: str) -> tuple[int, ...]:
        """Returns numbers that change with an identity's file, or raises NO_SIGNING_KEY."""
        if not self.is_trial and identity.partition("/")[0] != self.member:
            detail = f"this mirror signs only for {self.member}, not for {identity}"
            raise LedgerError(Code.NO_SIGNING_KEY, detail)
        file = self.file_of(identity)
        try:
            status = file.stat()
        except OSError as error:
            detail = f"{file.name} in its folder of keys: {error.strerror}"
            raise LedgerError(Code.NO_SIGNING_KEY, detail) from None
        return status.st_ino, status.st_ctime_ns, status.st_size

    def is_external(self, identity: str) -> bool:
        """Returns whether an identity's file refers to a key in an agent or a token."""
        with suppress(LedgerError):  # `load` reports it
            return KeyReference.of(KeyFile.read(self.file_of(identity))) is not None
        return False

    def load(self, record: IdentityRecord) -> Identity:
        """Returns an identity with its key. It blocks, since a sealed file is slow to open.

        Raises:
            LedgerError: ADMIN_KEY_REFUSED or NO_SIGNING_KEY.
        """
        name = record.identity
        file = self.file_of(record.identity)
        if record.role is Role.ADMIN and not (self.is_trial or name in self.admins):
            raise LedgerError(Code.ADMIN_KEY_REFUSED, name)
        try:
            identity = Identity.load(file)
        except LedgerError as error:
            detail = error.summary.replace(str(file), file.name)
            raise LedgerError(Code.NO_SIGNING_KEY, detail) from error
        if (identity.name, identity.public_key) != (name, record.public_key):
            detail = f"{file.name} is not the key that the ledger has for {name}"
            raise LedgerError(Code.NO_SIGNING_KEY, detail)
        return identity
