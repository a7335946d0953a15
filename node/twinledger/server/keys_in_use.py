"""Tracks the keys of a running node while they are rotated."""

import asyncio
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from twinledger.core.consortium.nodes import Node
from twinledger.system.credentials.channels import Credential
from twinledger.system.credentials.key_files import (
    AskPassphrase,
    unusable,
)
from twinledger.system.credentials.node_keys import (
    NodeKeys,
    public_transports,
    read_transports,
    transport_files,
)


class HeldTransports:
    """The transport keys of a running node: all those in its folder, as after a restart.

    The node cannot wait until its own ledger names a new key. The other nodes may execute that
    block first, and refuse the old certificate before they have sent the block to this node.
    """

    def __init__(self, folder: Path, ask: AskPassphrase, held: Iterable[Credential]) -> None:
        """Starts with the keys `held` at start-up; `ask` unseals keys that are added later."""
        self._folder, self._ask = folder, ask
        self._read: list[tuple[Path, int, int]] | None = None
        self.held = tuple(held)

    async def look(self) -> bool:
        """Rereads the folder if its files have changed; returns whether the keys have changed.

        Raises:
            LedgerError: a file is unusable; the current keys stay until the files change again.
        """
        previous = self.held
        # In a thread, because unsealing a key is slow by design.
        self.held = await asyncio.to_thread(self._current)
        return self.held != previous

    def _current(self) -> tuple[Credential, ...]:
        try:
            stats = [(path, path.stat()) for path in transport_files(self._folder)]
        except OSError as error:
            reported = self._read == []
            self._read = []
            if reported:
                return self.held
            raise unusable(self._folder, error.strerror or str(error)) from error
        files = [(path, stat.st_size, stat.st_ctime_ns) for path, stat in stats]
        unchanged = files == self._read
        self._read = files
        if unchanged or public_transports(self._folder) == [e.certificate for e in self.held]:
            return self.held
        return read_transports(self._folder, self._ask)


@dataclass(slots=True)
class KeysLeft:
    """The height at which a node's record stopped naming the keys that the node signs with.

    Attributes:
        keys: The keys that the node signs with.
        height: The block that replaced them in the record; -1 until then.
    """

    keys: NodeKeys
    height: int = -1

    def executed(self, height: int, previous: Node | None, current: Node | None) -> None:
        """Called with the node's record before and after each block.

        Later changes of the record are ignored: heads from then on may already need the next key.
        """
        if self.keys.are_of(previous) and not self.keys.are_of(current):
            self.height = height
