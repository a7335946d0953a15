"""Remembers which transactions of an import are in flight, for the run after a crash.

A second run compares the files with the ledger. That is only right once no transaction of the first
run can still take effect, so it waits for each one's receipt or expiry. A lock keeps two imports of
one user from doing the same work at the same time. Transactions are never sent again from here: the
first run may have been stopped because its data was wrong.

A ledger's folder holds an empty file ``ID-EXPIRY`` for each such transaction, and ``lock``.
"""

import asyncio
import re
import secrets
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, suppress
from pathlib import Path
from typing import Final

from twinledger.client.connection.session import Session
from twinledger.client.delivery.journal import Ending
from twinledger.client.delivery.outcomes import wait_out
from twinledger.client.sending.transactions import SignedTransaction
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.files import platform
from twinledger.system.files.user_files import errors_naming

_ENTRY: Final = re.compile(r"([0-9a-f]{64})-([0-9]{1,19})")
_RUNNING: Final = "running".ljust(64)
"""As long as a token, so that one write replaces the other whole."""
_POLL_SECONDS: Final = 0.2


class Journal:
    """The journal of one user's imports into one ledger."""

    def __init__(self, chain_id: bytes) -> None:
        self._folder = platform.state_folder() / "imports" / chain_id.hex()

    def change_token(self) -> str:
        """Returns a token that stays the same only as long as no import writes."""
        text = ""
        with suppress(OSError):  # there has been no import yet, or `locked` will report it
            text = (self._folder / "lock").read_text("utf-8", errors="replace")
        return secrets.token_hex() if text == _RUNNING else text

    @asynccontextmanager
    async def locked(self, waiting: Callable[[], object]) -> AsyncIterator[str]:
        """Waits until no other import runs, and yields the `change_token` of that moment."""
        try:
            self._folder.mkdir(parents=True, exist_ok=True)
            (self._folder / "lock").touch()
            lock = (self._folder / "lock").open("r+b", buffering=0)
        except OSError as error:
            detail = (
                f"an import keeps notes in {self._folder}: {error.strerror}. XDG_STATE_HOME chooses"
                " another folder"
            )
            raise LedgerError(Code.CONFIG_INVALID, detail) from error

        def write(text: str) -> None:
            with errors_naming(self._folder):
                lock.seek(0)
                lock.write(text.encode())

        with lock:
            while not platform.try_lock(lock.fileno()):
                waiting()
                await asyncio.sleep(_POLL_SECONDS)
            change_token = self.change_token()
            write(_RUNNING)
            try:
                yield change_token
            finally:
                if not self._entries():
                    write(secrets.token_hex(32))

    async def begin(self, transaction: SignedTransaction) -> None:
        """Notes a transaction before it is sent."""
        with errors_naming(self._folder):
            self._file(transaction).touch()

    async def end(self, transaction: SignedTransaction, _ending: Ending) -> None:
        """Forgets a transaction that has its outcome, or that no node has."""
        with errors_naming(self._folder):
            platform.when_free(lambda: self._file(transaction).unlink(missing_ok=True))

    async def settle(self, session: Session, waiting: Callable[[], object]) -> None:
        """Waits until each transaction that an earlier run left is in a block or has expired."""
        for entry in self._entries():
            transaction_id, expires_at_us = entry.groups()
            await wait_out(session, bytes.fromhex(transaction_id), int(expires_at_us), waiting)
            with errors_naming(self._folder):
                (self._folder / entry.string).unlink()

    def _entries(self) -> list[re.Match[str]]:
        with errors_naming(self._folder):
            return [*filter(None, (_ENTRY.fullmatch(path.name) for path in self._folder.iterdir()))]

    def _file(self, transaction: SignedTransaction) -> Path:
        return self._folder / f"{transaction.id.hex()}-{transaction.expires_at_us}"
