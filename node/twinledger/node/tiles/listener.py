"""A listening socket with a limit on its open connections.

Further connections are closed at once. The HTTP server has no such limit, and idle connections must
not use up the node's file descriptors.
"""

import socket
from contextlib import suppress
from typing import Any, Final

from twinledger.ledger.errors import Code, LedgerError

_BACKLOG: Final = 64


class Listener(socket.socket):
    """A listening socket that knows its open connections."""

    def __init__(self, family: int, most: int) -> None:
        """Allows `most` connections to be open at once."""
        super().__init__(family, socket.SOCK_STREAM)
        self.most = most
        self.connections: set[socket.socket] = set()

    def accept(self) -> tuple[socket.socket, Any]:
        """Accepts a connection. Beyond the limit, closes it and raises BlockingIOError."""
        connection, address = super().accept()
        if len(self.connections) >= self.most:
            connection.close()
            raise BlockingIOError
        counted = _Counted(connection, self)
        self.connections.add(counted)
        return counted, address

    def disconnect_all(self) -> None:
        """Ends every connection, so that whoever reads or writes it notices and closes it."""
        for connection in self.connections:
            with suppress(OSError):  # the client has disconnected already
                connection.shutdown(socket.SHUT_RDWR)


class _Counted(socket.socket):
    """A connection that notifies its listener when it is closed."""

    def __init__(self, accepted: socket.socket, listener: Listener) -> None:
        super().__init__(accepted.family, accepted.type, accepted.proto, fileno=accepted.detach())
        self._listener = listener

    def close(self) -> None:
        """Closes the connection. Closing twice is harmless."""
        super().close()
        self._listener.connections.discard(self)


def listen(address: str, most: int) -> Listener:
    """Opens a port at host:port for at most `most` connections.

    Raises:
        LedgerError: ADDRESS_IN_USE.
    """
    host, _, port = address.rpartition(":")
    host = host.strip("[]")
    listener = Listener(socket.AF_INET6 if ":" in host else socket.AF_INET, most)
    try:
        listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        listener.setblocking(False)
        listener.bind((host, int(port)))
        listener.listen(_BACKLOG)
    except (OSError, OverflowError, UnicodeError) as error:
        listener.close()
        raise LedgerError(Code.ADDRESS_IN_USE, f"{address}: {error}") from error
    return listener
