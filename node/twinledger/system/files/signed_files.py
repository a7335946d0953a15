"""Reads the signed files that members pass around, however they were saved or mailed.

The `raw` of each result has the bytes that were signed. Only those may be stored or sent on.
A file that cannot be read raises `code`; the other errors are those of the kind's `parse`.
"""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path

from twinledger.core.consortium.files.genesis import Genesis
from twinledger.core.consortium.files.join_file import JoinFile
from twinledger.core.consortium.files.signed_file import SignedFile, sorted_lines
from twinledger.core.consortium.recovery.file import RecoveryFile
from twinledger.core.consortium.recovery.statement import SignedStatement
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.files.text import as_signed
from twinledger.system.files.user_files import read_file


def genesis_bytes(path: Path, code: Code = Code.GENESIS_INVALID) -> bytes:
    """Returns the bytes of a genesis file, which may be a draft without members."""
    return as_signed(read_file(path, code), Genesis.parse)


def load_genesis(path: Path) -> Genesis:
    """Reads a genesis file."""
    return Genesis.parse(genesis_bytes(path))


def load_genesis_copies(paths: Sequence[Path]) -> Genesis:
    """Reads copies of one genesis file, and returns it with the signatures of them all.

    Raises:
        LedgerError: GENESIS_INVALID if they differ in more than their signatures.
    """
    copies = list[Genesis]()
    for path in paths:
        with naming_file(path):
            copies.append(load_genesis(path))
    first = copies[0]
    for path, copy in zip(paths, copies, strict=True):
        if copy.chain_id != first.chain_id:
            detail = f"{path} is another draft than {paths[0]}, and all must sign the same one"
            raise LedgerError(Code.GENESIS_INVALID, detail)
    lines = {line.name: line for copy in copies for line in copy.signatures}
    return Genesis.parse(SignedFile(first.body, sorted_lines(lines.values())).encode())


@contextmanager
def naming_file(path: Path) -> Iterator[None]:
    """Puts a file's name into the errors about it, for a command that reads several."""
    try:
        yield
    except LedgerError as error:
        if isinstance(error.__cause__, OSError):  # `errors_naming` has named it
            raise
        raise LedgerError(error.code, f"{path}: {error.detail}") from error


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
