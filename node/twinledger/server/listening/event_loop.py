"""The node's event loop, which keeps gRPC from going deaf while the loop is never idle.

gRPC's polling thread writes one byte to a socket for each event. At each turn the loop handles all
events but reads only one byte, so on a busy node the socket fills up. The thread then blocks until
some two hundred turns have emptied it, no message passes meanwhile, and a leader is replaced.
"""

import asyncio
import socket
from collections.abc import Callable
from typing import Any, Final

DRAIN_EVERY: Final = 4
"""The surplus is read only at some turns, because each read hands over the interpreter."""
_BYTES_MAX: Final = 4096


class Draining:
    """gRPC's reader, after which the surplus bytes of its socket do not pile up."""

    def __init__(self, wake_ups: socket.socket, handle_events: Callable[[], object]) -> None:
        """`handle_events` reads one byte, and handles the events of all bytes written so far."""
        self._wake_ups = wake_ups
        self._handle_events = handle_events
        self._turns = 0

    def __call__(self) -> None:
        """Reads all bytes but the one that gRPC expects, and lets it handle its events."""
        self._turns += 1
        if self._turns % DRAIN_EVERY == 0:
            surplus = len(self._wake_ups.recv(_BYTES_MAX, socket.MSG_PEEK)) - 1
            if surplus > 0:
                self._wake_ups.recv(surplus)
        self._handle_events()


class EventLoop(asyncio.SelectorEventLoop):
    """asyncio's loop, for a process in which no other loop uses gRPC."""

    def add_reader(self, fd: Any, callback: Any, *args: Any) -> None:  # type: ignore[override]
        """Registers a reader as asyncio does; that of gRPC is wrapped in `Draining`."""
        name = getattr(getattr(callback, "func", None), "__name__", "")
        if name == "_handle_events" and isinstance(fd, socket.socket) and not args:
            callback = Draining(fd, callback)
        super().add_reader(fd, callback, *args)
