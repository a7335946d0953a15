"""The connection between a mirror and its public server: one JSON object a line, on a socket pair.

To the server:

* first ``{"folder", "database", "identity", "chain_id"}``.
* ``{"confirmed": [HEIGHT, TIME_US]}``: that height was the newest at that time.
* ``{"proof": HEX}`` or ``{"error": CODE, "detail"}``: the answer to the oldest open question.

To the mirror:

* ``{"url", "problem"}``: where it serves, or why it does not.
* ``{"height", "keys": {TWIN: [KEY]}}``: the question for a proof.
"""

import asyncio
import json
from typing import Any, Final

from twinledger.core.proofs.bundle import MAX_BYTES

LINE_BYTES_MAX: Final = 2 * MAX_BYTES + 100


class Channel:
    """One end of the connection."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """The limit of `reader` must be `LINE_BYTES_MAX`."""
        self._reader, self._writer = reader, writer

    async def send(self, **message: Any) -> None:
        """Sends a message. If the other end is gone, `receive` says so."""
        if not self._writer.is_closing():
            self._writer.write(json.dumps(message).encode() + b"\n")
            try:
                await self._writer.drain()
            except ConnectionError:
                self._writer.transport.abort()

    async def receive(self) -> dict[str, Any] | None:
        """Returns the next message; None once the other process has ended, however it did."""
        try:
            message: dict[str, Any] = json.loads(await self._reader.readuntil())
        except asyncio.IncompleteReadError, ConnectionError:
            return None
        return message
