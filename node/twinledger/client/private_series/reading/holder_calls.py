"""Asks the own member's node, and the other holders' only if that fails or lacks bytes."""

import math
import time
from collections.abc import Awaitable, Callable, Iterable, Sequence
from typing import Final

from twinledger.client.connection.nodes import RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.reading.holders import Holders, Patience
from twinledger.client.reading.verified_reads import Reads
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.twins.private.bindings import SeriesBinding
from twinledger.core.twins.private.collections import is_holder
from twinledger.system.rpc import NO_ANSWER

UNREADABLE: Final = (Code.SERIES_IS_PRIVATE, Code.SERIES_ERASED)
TOO_LARGE: Final = (Code.PROOF_TOO_LARGE, Code.ANSWER_TOO_LARGE)
_FINAL: Final = (*UNREADABLE, *TOO_LARGE, Code.ACCESS_DENIED, Code.TWIN_NOT_FOUND)
"""Refusals for which the own member's node is believed."""
_OWN: Final = "Ask your own member's node. If it is down, try again when it is up."
_BUSY_ROUNDS_MAX: Final = 3
"""How often a busy own node is asked again for what the other holders lack."""
_NODE_SECONDS: Final = 15.0
"""A node may wait for a certificate and for a file before it begins to read."""


class HolderCalls:
    """The calls of one read. `seconds` limits each of them, and not the read.

    `outage_seconds` is a shorter limit for holders that are all down, and not just slow. A caller
    that `may_read_later` gets its own node's PRUNED, rather than the part that others have.
    """

    def __init__(
        self,
        session: Session,
        reads: Reads,
        timeout_seconds: float | None = None,
        outage_seconds: float = math.inf,
        *,
        may_read_later: bool = False,
    ) -> None:
        self._outage_seconds, self._may_read_later = outage_seconds, may_read_later
        self.session: Session = session
        self.reads: Reads = reads
        self.seconds: float | None = timeout_seconds
        self._holders = Holders(session)
        self._failed: set[RemoteNode] = set()

    def is_own(self, node: RemoteNode) -> bool:
        """Returns whether a node belongs to the caller's member."""
        return self._holders.is_own(node)

    def lacks(self, node: RemoteNode, binding: SeriesBinding) -> bool:
        """Returns whether the caller's member holds a period, and a node's member does not."""
        own = self._holders.own
        other = self._holders.member(node)
        return bool(own) and binding.is_held_by(own) and not binding.is_held_by(other)

    async def best[Answer](
        self,
        readers: Iterable[str],
        call: Callable[[RemoteNode, float], Awaitable[tuple[Answer, int]]],
        wanted: Sequence[SeriesBinding] = (),
    ) -> Answer:
        """Returns the answer that lacks least. `call` also returns how much its answer lacks.

        `wanted` are the periods that it asks for, which tell why another member refuses.
        """
        patience = Patience(self.session, self.seconds)
        seconds = min(patience.seconds, _NODE_SECONDS)
        began_at = time.monotonic()
        busy_rounds = 0
        while True:
            asked_at = time.monotonic()
            answers, failures, own = await self._round([*readers], call, wanted, seconds)
            if answers:
                answer, lacking = min(answers, key=lambda pair: pair[1])
                if lacking and self._may_read_later and Code.PRUNED in own:
                    raise own[Code.PRUNED]
                if lacking and Code.OVERLOADED in own and busy_rounds < _BUSY_ROUNDS_MAX:
                    busy_rounds += 1
                    if await patience.pause(own.values()):
                        continue
                return answer
            now = time.monotonic()
            are_down = now - asked_at < seconds / 2 and all(
                failure.code in NO_ANSWER for failure in failures
            )
            if (are_down and now - began_at >= self._outage_seconds) or not await patience.pause(
                failures
            ):
                # Another member's refusal may only mean that it does not hold the period.
                raise min(failures, key=lambda error: error.code is Code.SERIES_IS_PRIVATE)

    async def _round[Answer](
        self,
        readers: list[str],
        call: Callable[[RemoteNode, float], Awaitable[tuple[Answer, int]]],
        wanted: Sequence[SeriesBinding],
        seconds: float,
    ) -> tuple[list[tuple[Answer, int]], list[LedgerError], dict[Code, LedgerError]]:
        """Asks holders until one lacks nothing; returns answers, failures, and the own nodes'."""
        answers = list[tuple[Answer, int]]()
        failures = list[LedgerError]()
        own = dict[Code, LedgerError]()
        for node in await self._nodes(readers):
            try:
                answers.append(await call(node, seconds))
            except Exception as error:  # noqa: BLE001 - a bad answer may raise anything
                failure = self._holders.failure(node, error)
                if failure.code is Code.SERIES_IS_PRIVATE and any(
                    self.lacks(node, binding) for binding in wanted
                ):
                    failure = LedgerError(
                        Code.CONTENT_UNAVAILABLE, f"{node.address} lacks it", next_step=_OWN
                    )
                failures.append(failure)
                if self.is_own(node):
                    if failure.code in _FINAL:
                        raise failure from None
                    own[failure.code] = failure
                self._failed.add(node)
            if answers and not answers[-1][1]:
                break
        return answers, failures, own

    async def _nodes(self, readers: list[str]) -> list[RemoteNode]:
        own = self._holders.nodes(())
        all_nodes = [node for group in self.session.nodes.by_address() for node in group]
        others = [
            remote_node
            for remote_node in all_nodes
            if is_holder(readers, self._holders.member(remote_node))
        ]
        if nodes := dict.fromkeys(own + others):
            return sorted(nodes, key=self._failed.__contains__)
        is_held = self._holders.own and is_holder(readers, self._holders.own)
        code = Code.CONTENT_UNAVAILABLE if is_held else Code.SERIES_IS_PRIVATE
        raise LedgerError(code, "this client knows no node of its readers")
