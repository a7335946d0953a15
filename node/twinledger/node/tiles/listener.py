"""A listening socket with a limit on its open connections.

Further connections are closed at once. The HTTP server has no such limit, and idle connections must
not use up the node's file descriptors.
"""

import socket
from typing import Any, Final

from twinledger.ledger.errors import Code, LedgerError

_BACKLOG: Final = 64


class Listener(socket.socket):
    """A listening socket that counts its open connections."""

    def __init__(self, family: int, most: int) -> None:
        """Allows `most` connections to be open at once."""
        super().__init__(family, socket.SOCK_STREAM)
        self.most = most
        self.open_connections = 0

    def accept(self) -> tuple[socket.socket, Any]:
        """Accepts a connection. Beyond the limit, closes it and raises BlockingIOError."""
        connection, address = super().accept()
        if self.open_connections >= self.most:
            connection.close()
            raise BlockingIOError
        self.open_connections += 1
        return _Counted(connection, self), address


class _Counted(socket.socket):
    """A connection that notifies its listener when it is closed."""

    def __init__(self, accepted: socket.socket, listener: Listener) -> None:
        super().__init__(accepted.family, accepted.type, accepted.proto, fileno=accepted.detach())
        self._listener: Listener | None = listener

    def close(self) -> None:
        """Closes the connection. Closing twice is harmless."""
        super().close()
        listener, self._listener = self._listener, None
        if listener is not None:
            listener.open_connections -= 1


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
