"""Lets a later process continue an upload, by giving the file the same salt and commitment.

The salt must not follow from anything that lasts, such as the author's key: after an erasure it
would tie the commitment to the bytes again. So it follows from a random seed in a file, which is
destroyed before the commitment can reach the ledger.
"""

import hmac
import os
import secrets
from contextlib import suppress
from dataclasses import replace
from hashlib import sha256
from pathlib import Path

from twinledger.files import durable
from twinledger.ledger.content.header import SALT_BYTES, Header
from twinledger.ledger.errors import Code, LedgerError


class Seed:
    """The seed of one unfinished upload. Its methods block."""

    def __init__(self, folder: Path, *circumstances: object) -> None:
        """`circumstances` are all that is public about the upload, its readers included."""
        self._file = folder / sha256(repr(circumstances).encode()).hexdigest()

    def salted(self, header: Header) -> Header:
        """Returns the header with a salt that repeats only for the same seed and bytes.

        If the seed cannot be kept, the header stays as it is, and a later upload starts over.
        """
        try:
            self._file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
            with suppress(FileExistsError):
                durable.create(self._file, secrets.token_bytes(SALT_BYTES), 0o600)
            seed = self._file.read_bytes()
        except OSError:
            return header
        if len(seed) != SALT_BYTES or not any(seed):  # left by a crash
            return header
        unsalted = replace(header, salt=bytes(SALT_BYTES)).encode()
        return replace(header, salt=hmac.digest(seed, unsalted, "sha256"))

    def destroy(self) -> None:
        """Overwrites and removes the seed, if there is one; BAD_REQUEST if it stays."""
        try:
            with self._file.open("r+b") as file:
                file.write(bytes(SALT_BYTES))
                file.flush()
                os.fsync(file.fileno())
            self._file.unlink()
        except OSError as error:
            if os.path.lexists(self._file):
                detail = f"cannot remove {self._file}: {error.strerror}"
                raise LedgerError(Code.BAD_REQUEST, detail) from error
