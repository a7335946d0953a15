"""Finds the mirror's node, connects to it, and keeps the profile up to date.

Blocks come from one node only, because the records that they changed are that node's word. Other
members' nodes are asked for just one thing: a certified head, when the mirror's own node is silent.
That is how it learns of a new certificate, address or node that it has missed.
"""

import asyncio
import logging
from collections.abc import Callable
from contextlib import AbstractAsyncContextManager
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from twinledger.client import Ledger, connect
from twinledger.core.ledger import names
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.system.credentials.identity import Identity
from twinledger.system.credentials.profile import Profile

CALL_SECONDS: Final = 10.0
"""The time limit of a call. A node that exceeds it counts as silent."""

_logger = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class Source:
    """The ledger that a mirror follows, and the identity as which it does so.

    Attributes:
        profile: Returns the profile. It is called before every connection, so an operator can put
            a new one in place while the mirror runs, as after a recovery.
        identity: The mirror's identity, an auditor or an admin.
        node: The id or client address of the node to follow; None for that of its own member.
        profile_file: The file to update when a certified head names other nodes.
        timeout_seconds: The time limit of a call; None for `CALL_SECONDS`.
    """

    profile: Callable[[], Profile]
    identity: Identity
    node: str | None = None
    profile_file: Path | None = None
    timeout_seconds: float | None = None


class Link:
    """Opens clients of the mirror's node.

    They get the profile itself and not its file, so they keep no head beside it. The mirror's own
    blocks protect it against a rollback, and a saved head would bar it from following a recovery.

    Attributes:
        profile: The nodes that it trusts now.
    """

    def __init__(self, source: Source) -> None:
        """Raises NO_SUCH_NODE if the profile lacks the node to follow."""
        self._source = source
        self._loaded = self.profile = source.profile()
        self._attempts = 0
        self._node_ids()

    def open(self) -> AbstractAsyncContextManager[Ledger]:
        """Returns a client of one node. If the member has several, they take turns.

        Raises:
            LedgerError: CONFIG_INVALID, WRONG_CHAIN or NO_SUCH_NODE; on entry, as `connect` does.
        """
        self._reload()
        node_ids = self._node_ids()
        self._attempts += 1
        return connect(
            node_ids[(self._attempts - 1) % len(node_ids)],
            profile=self.profile,
            identity=self._source.identity,
            timeout_seconds=self._source.timeout_seconds or CALL_SECONDS,
            discover=False,
        )

    async def learn(self, ledger: Ledger) -> None:
        """Adopts the nodes that a client has found under a certified head."""
        profile, file = ledger.profile, self._source.profile_file
        if profile is None or profile.nodes == self.profile.nodes:
            return
        self.profile = profile
        if file is not None:
            try:
                await asyncio.to_thread(profile.save, file)
            except LedgerError as error:
                _logger.warning("cannot save the ledger's new nodes: %s", error.summary)

    async def ask_others(self) -> None:
        """Updates the profile from any other node that answers."""
        own = self._candidates()
        others = [node.node_id for node in self.profile.nodes if node.node_id not in own]
        if not others:
            return
        try:
            async with connect(
                others,
                profile=self.profile,
                identity=self._source.identity,
                timeout_seconds=(self._source.timeout_seconds or CALL_SECONDS) / 2,
                discover=False,
            ) as ledger:
                await self.learn(ledger)
        except LedgerError as error:
            # They may be closed to this machine, and the error that matters is the own node's.
            _logger.debug("no other node answers either: %s", error.summary)

    def _reload(self) -> None:
        loaded = self._source.profile()
        if loaded.chain_id != self.profile.chain_id:
            detail = f"the profile is now for chain {loaded.chain_id.hex()}"
            raise LedgerError(Code.WRONG_CHAIN, detail)
        if loaded != self._loaded:
            self._loaded = self.profile = loaded

    def _candidates(self) -> list[str]:
        named, member = self._source.node, self._source.identity.member
        return [
            node.node_id
            for node in self.profile.nodes
            if named in (node.node_id, node.client_address)
            or (named is None and names.owner_of(node.node_id) == member)
        ]

    def _node_ids(self) -> list[str]:
        if node_ids := self._candidates():
            return node_ids
        wanted = self._source.node or f"one of {self._source.identity.member}"
        known = ", ".join(node.node_id for node in self.profile.nodes)
        raise LedgerError(Code.NO_SUCH_NODE, f"{wanted}; known are {known}")
