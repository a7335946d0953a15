"""Keeps a client of the ledger for each identity that signs, connected to its member's nodes.

A node thus applies that identity's own rights and limits, and no other member's node sees a value
before the own one has accepted it.
"""

import asyncio
import time
from collections.abc import AsyncIterator
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from typing import Final

from twinledger.client import Ledger, connect
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import IdentityName
from twinledger.mirror.reading.mirror import Mirror
from twinledger.portal.signing.keys import Keys

CLIENTS_MAX: Final = 256
USERS_OF_A_CLIENT_MAX: Final = 256
IDLE_S: Final = 300.0


@dataclass(slots=True, eq=False)
class _Client:
    stamp: object
    opening: "asyncio.Task[Ledger]"
    stack: AsyncExitStack
    users: int = 0
    used_s: float = field(default_factory=time.monotonic)

    @property
    def has_failed(self) -> bool:
        opening = self.opening
        return opening.done() and (opening.cancelled() or opening.exception() is not None)


class Clients:
    """The clients of one mirror. Used by the event loop only."""

    def __init__(self, mirror: Mirror, keys: Keys) -> None:
        self._mirror, self._keys = mirror, keys
        self._current: dict[str, _Client] = {}
        self._replaced: list[_Client] = []
        self._loading = asyncio.Lock()  # a sealed key takes much memory to open
        self._asking = asyncio.Lock()  # an agent that does not answer takes only one thread

    @asynccontextmanager
    async def of(self, identity: IdentityName) -> AsyncIterator[Ledger]:
        """Yields an identity's client.

        Raises:
            LedgerError: as `Keys.load`, `Mirror.ask` and `connect`; OVERLOADED.
        """
        stamp = self._keys.stamp(identity), self._mirror.follower.profile.nodes
        client = self._current.get(identity)
        if client is None or client.stamp != stamp or client.has_failed:
            client = self._start(identity, stamp)
        if client.users >= USERS_OF_A_CLIENT_MAX:
            raise LedgerError(Code.OVERLOADED, f"{identity} has too many writes in its mirror")
        client.users += 1
        try:
            opening = client.opening
            yield opening.result() if opening.done() else await asyncio.shield(opening)
        finally:
            client.users -= 1
            client.used_s = time.monotonic()

    async def close_idle(self, idle_s: float = IDLE_S) -> None:
        """Closes the clients that nobody has used for a while, and those that were replaced."""
        for identity, client in list(self._current.items()):
            if not client.users and time.monotonic() - client.used_s >= idle_s:
                self._replaced.append(self._current.pop(identity))
        for client in [client for client in self._replaced if not client.users]:
            self._replaced.remove(client)
            await _close(client)

    async def close(self) -> None:
        """Closes all clients."""
        clients = [*self._current.values(), *self._replaced]
        self._current = {}
        self._replaced = []
        for client in clients:
            await _close(client)

    def _start(self, identity: IdentityName, stamp: object) -> _Client:
        if identity not in self._current and len(self._current) >= CLIENTS_MAX:
            idle = [name for name, client in self._current.items() if not client.users]
            if not idle:
                raise LedgerError(Code.OVERLOADED, "too many identities write through its mirror")
            oldest = min(idle, key=lambda name: self._current[name].used_s)
            self._replaced.append(self._current.pop(oldest))
        previous = self._current.pop(identity, None)
        if previous and not previous.has_failed:
            self._replaced.append(previous)
        stack = AsyncExitStack()
        opening = asyncio.create_task(self._open(identity, stack))
        client = self._current[identity] = _Client(stamp, opening, stack)
        return client

    async def _open(self, name: IdentityName, stack: AsyncExitStack) -> Ledger:
        record = await self._mirror.ask(name, lambda view: view.reader)
        async with self._asking if self._keys.is_external(name) else self._loading:
            identity = await asyncio.to_thread(self._keys.load, record)
        profile = self._mirror.follower.profile
        own = [
            node.node_id
            for node in profile.nodes
            if names.owner_of(node.node_id) == identity.member
        ]
        if not own:
            raise LedgerError(Code.NO_SUCH_NODE, f"the ledger has no node of {identity.member}")
        opener = connect(own, profile=profile, identity=identity, discover=False)
        return await stack.enter_async_context(opener)


async def _close(client: _Client) -> None:
    client.opening.cancel()
    await asyncio.gather(client.opening, return_exceptions=True)  # its users have had its error
    await client.stack.aclose()
