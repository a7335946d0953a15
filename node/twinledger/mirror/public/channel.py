"""The connection between a mirror and its public server: one JSON object a line, on a socket pair.

To the server:

* first ``{"folder", "database", "identity", "chain_id"}``. A password must not be an argument.
* ``{"confirmed": [HEIGHT, TIME_US]}``: that height was the newest at that time.
* ``{"proof": HEX}`` or ``{"error": CODE, "detail"}``: the answer to the oldest open question.

To the mirror:

* ``{"url", "problem"}``: where it serves, or why it does not.
* ``{"height", "keys": {TWIN: [KEY]}}``: the question for a proof.
"""

import asyncio
import json
import socket
from typing import Any, Final, Self

from twinledger.proofs.bundle import MAX_BYTES

_LINE_BYTES_MAX: Final = 2 * MAX_BYTES + 100


class Channel:
    """One end of the connection."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Use `open`."""
        self._reader, self._writer = reader, writer

    @classmethod
    async def open(cls, end: socket.socket) -> Self:
        """Takes a socket over."""
        return cls(*await asyncio.open_unix_connection(sock=end, limit=_LINE_BYTES_MAX))

    async def send(self, **message: Any) -> None:
        """Sends a message. If the other end is gone, `receive` says so."""
        if not self._writer.is_closing():
            self._writer.write(json.dumps(message).encode() + b"\n")
            try:
                await self._writer.drain()
            except ConnectionError:
                self.close()

    async def receive(self) -> dict[str, Any] | None:
        """Returns the next message; None once the other process has ended, however it did."""
        try:
            message: dict[str, Any] = json.loads(await self._reader.readuntil())
        except (asyncio.IncompleteReadError, ConnectionError):
            return None
        return message

    def close(self) -> None:
        """Ends the connection."""
        self._writer.transport.abort()
