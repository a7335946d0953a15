"""A signer whose private key is held by another program or by a device."""

import threading
import time
from collections.abc import Callable
from typing import Final

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.keys import verify

PAUSE_SECONDS: Final = 5.0
"""How long a failure is repeated without asking again. Several calls may need a signature at once,
and a person who has declined one prompt must not get the next."""


class ExternalKey:
    """Asks for one signature at a time, and checks each. It blocks the calling thread meanwhile.

    Attributes:
        public_key: The 32 public bytes.
        location: Where the key is, as its key file says.
        waited_seconds: The time that all signatures have taken so far.
        turn: Held while it signs.
    """

    def __init__(self, public_key: bytes, location: str, sign: Callable[[bytes], bytes]) -> None:
        """`sign` returns the holder's signature of a message, or raises a LedgerError."""
        self.public_key = public_key
        self.location = location
        self.waited_seconds = 0.0
        self.turn = threading.RLock()
        self._sign = sign
        self._failure: LedgerError | None = None
        self._failed_at = 0.0

    def __repr__(self) -> str:
        return f"ExternalKey({self.location}, public_key={self.public_key.hex()})"

    def sign(self, message: bytes) -> bytes:
        """Returns the 64-byte signature of a message.

        Raises:
            LedgerError: KEY_UNAVAILABLE, KEY_UNSUITABLE, PIN_REFUSED; TOO_LARGE for ssh-agent.
        """
        with self.turn:
            started_at = time.monotonic()
            if self._failure and started_at - self._failed_at < PAUSE_SECONDS:
                raise LedgerError(self._failure.code, self._failure.detail)
            try:
                return self._checked(message, self._sign(message))
            except LedgerError as error:
                if error.code is not Code.TOO_LARGE:  # the next message may be smaller
                    self._failure, self._failed_at = error, time.monotonic()
                raise
            finally:
                self.waited_seconds += time.monotonic() - started_at

    def _checked(self, message: bytes, signature: bytes) -> bytes:
        """Refuses a wrong signature here; a node would only say that it knows no such signer."""
        try:
            verify(self.public_key, message, signature)
        except LedgerError:
            detail = f"{self.location} signs with another key than {self.public_key.hex()}"
            raise LedgerError(Code.KEY_UNSUITABLE, detail) from None
        return signature
