"""Tracks the keys of a running node while they are rotated."""

import asyncio
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from twinledger.consortium.nodes import Node
from twinledger.credentials.channels import Credential
from twinledger.credentials.key_files import (
    AskPassphrase,
    unusable,
)
from twinledger.credentials.node_keys import (
    NodeKeys,
    public_transports,
    read_transports,
    transport_files,
)


class HeldTransports:
    """The transport keys that a running node holds: those in its folder, as after a restart.

    It cannot wait for its record to name a new one. The others may execute that block first, and
    refuse the old certificate before they have told this node of it.
    """

    def __init__(self, folder: Path, ask: AskPassphrase, held: Iterable[Credential]) -> None:
        """`held` were read at start; `ask` opens those that come later."""
        self._folder, self._ask = folder, ask
        self._read: list[tuple[Path, int, int]] | None = None
        self.held = tuple(held)

    async def look(self) -> bool:
        """Reads the folder again if its files have changed; returns whether the keys have.

        Raises:
            LedgerError: a file cannot be used; what is held stays until the files change again.
        """
        before = self.held
        # In a thread: to open a sealed key takes as long as it should.
        self.held = await asyncio.to_thread(self._current)
        return self.held != before

    def _current(self) -> tuple[Credential, ...]:
        try:
            stats = [(path, path.stat()) for path in transport_files(self._folder)]
        except OSError as error:
            reported, self._read = self._read == [], []
            if reported:
                return self.held
            raise unusable(self._folder, error.strerror or str(error)) from error
        files = [(path, stat.st_size, stat.st_ctime_ns) for path, stat in stats]
        unchanged, self._read = files == self._read, files
        if unchanged or public_transports(self._folder) == [e.certificate for e in self.held]:
            return self.held
        return read_transports(self._folder, self._ask)


@dataclass(slots=True)
class KeysLeft:
    """Since when a node's record has named other keys than those that the node signs with.

    Attributes:
        keys: Those that it signs with.
        height: The block with which the record left them; -1 while it has not.
    """

    keys: NodeKeys
    height: int = -1

    def executed(self, height: int, before: Node | None, after: Node | None) -> None:
        """Takes the node's record before and after a block.

        What changes later does not count: the heads from there on may need the next key already.
        """
        if self.keys.are_of(before) and not self.keys.are_of(after):
            self.height = height
