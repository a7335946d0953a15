"""Stores a client's newest verified head on disk, beside its profile.

The file is the proof of that head, in the form that `twinledger verify --trusted-head` accepts. A
new process starts from it, so a node cannot present an older ledger after a restart either.
"""

from pathlib import Path

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.frozen import frozen
from twinledger.core.proofs.checking.trust import TrustState
from twinledger.core.proofs.verify import trusted_head
from twinledger.system.files import durable, platform
from twinledger.system.files.user_files import errors_naming, replace_file

_SUFFIX = ".head"


@frozen
class HeadFile:
    """The file that holds one client's newest verified head."""

    path: Path

    @classmethod
    def beside(cls, profile: Path) -> "HeadFile":
        """Returns the head file that belongs to a profile file."""
        return cls(profile.with_name(profile.name + _SUFFIX))

    def load(self, chain_id: bytes) -> TrustState | None:
        """Returns the head that an earlier process saved, or None if there is no file.

        Raises:
            LedgerError: CONFIG_INVALID if the file is damaged or unreadable; WRONG_CHAIN.
        """
        try:
            raw = platform.when_free(self.path.read_bytes)
        except FileNotFoundError:
            return None
        except OSError as error:
            raise LedgerError(Code.CONFIG_INVALID, f"{self.path}: {error.strerror}") from error
        try:
            trust = trusted_head(raw)
        except LedgerError as error:
            detail = f"{self.path}, which records what you have verified, is not valid"
            detail += f" ({error.detail or error.message}); move it"
            raise LedgerError(Code.CONFIG_INVALID, f"{detail} away only if you know why") from error
        if trust.chain_id != chain_id:
            raise LedgerError(Code.WRONG_CHAIN, f"{self.path} is for chain {trust.chain_id.hex()}")
        return trust

    def save(self, raw: bytes, trust: TrustState) -> None:
        """Writes the proof of a head, unless another process has already saved a newer one.

        Raises:
            LedgerError: CONFIG_INVALID if it cannot be written; the errors of `load`.
        """
        with errors_naming(self.path), durable.locked(self.path.parent):
            saved = self.load(trust.chain_id)
            if saved is None or saved.size < trust.size:
                replace_file(self.path, raw)
