"""Reads the signed files that members pass around, however they were saved or mailed.

The `raw` of each result has the bytes that were signed. Only those may be stored or sent on.
A file that cannot be read raises `code`; the other errors are those of the kind's `parse`.
"""

from pathlib import Path

from twinledger.consortium.files.genesis import Genesis
from twinledger.consortium.files.join_file import JoinFile
from twinledger.consortium.recovery.file import RecoveryFile
from twinledger.consortium.recovery.statement import SignedStatement
from twinledger.files.text import as_signed
from twinledger.files.user_files import read_file
from twinledger.ledger.errors import Code


def genesis_bytes(path: Path, code: Code = Code.GENESIS_INVALID) -> bytes:
    """Returns the bytes of a genesis file, which may be a draft without members."""
    return as_signed(read_file(path, code), Genesis.parse)


def load_genesis(path: Path) -> Genesis:
    """Reads a genesis file."""
    return Genesis.parse(genesis_bytes(path))


def load_join(path: Path, code: Code = Code.JOIN_INVALID) -> JoinFile:
    """Reads a join file."""
    return JoinFile.parse(as_signed(read_file(path, code), JoinFile.parse))


def load_statement(path: Path) -> SignedStatement:
    """Reads a survivor's statement."""
    raw = read_file(path, Code.STATEMENT_INVALID)
    return SignedStatement.parse(as_signed(raw, SignedStatement.parse))


def load_recovery(path: Path, code: Code = Code.RECOVERY_INVALID) -> RecoveryFile:
    """Reads a recovery file; its signatures are not checked."""
    return RecoveryFile.parse(as_signed(read_file(path, code), RecoveryFile.parse))
