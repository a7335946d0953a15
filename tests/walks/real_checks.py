"""What the users of a walked consortium do after every step, and what they expect of it."""

import asyncio
import shutil
import time
from collections.abc import Callable, Collection, Sequence
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import Final

from twinledger.client import Ledger, LedgerError, NodeStatus, connect, proofs
from twinledger.client import operations as op
from twinledger.client.operations import put_rule, rule
from twinledger.devnet.layout import Layout, NodeEntry, profile_path
from twinledger.devnet.process import NodeProcess
from twinledger.devnet.status import NodeView, agreed_leader, view_nodes
from twinledger.proofs.verify import verify
from twinledger.twins.access_rules import Permission

WITHIN_S: Final = 240
"""By then a busy machine has done what an idle one does at once. Nothing waits for this to pass."""
POLL_S: Final = 0.2
TWIN: Final = "pump"


class Users:
    """Clients who write, read, and have their old transactions proven."""

    def __init__(self, folder: Path) -> None:
        """`folder` is where the client that comes back keeps its profile and its head."""
        self._returning = folder / "returning.toml"
        self._first_head = folder / "first.head"
        self._written = 0
        self._transactions: list[bytes] = []

    def check(self, up: Layout, recorded: Sequence[NodeEntry], wrong: Collection[str]) -> None:
        """Raise AssertionError unless the nodes that are up serve everybody.

        `recorded` are all nodes that the ledger must name, `wrong` those of them that are up and
        whose clocks are wrong.
        """
        try:
            asyncio.run(self._check(up, {node.name for node in recorded}))
            asyncio.run(_clocks_named(up, wrong))
        except LedgerError as error:
            raise AssertionError(str(error)) from error

    async def _check(self, up: Layout, recorded: set[str]) -> None:
        await _settled(up)
        await _voting(up, recorded)
        if not self._written:
            async with _client(up) as ledger:
                created = op.create_twin(TWIN, [op.set_property("count", 0)])
                allowed = put_rule(TWIN, rule("everyone", [Permission.READ, Permission.WRITE]))
                await ledger.submit(created, allowed, certified=True, timeout_seconds=WITHIN_S)
        kept = await asyncio.gather(*(self._write(up, node) for node in up.nodes))
        self._written += len(up.nodes)
        self._transactions += kept
        await _settled(up)
        await asyncio.gather(*(self._read(up, node) for node in up.nodes))
        await self._come_back(up)

    async def _write(self, up: Layout, node: NodeEntry) -> bytes:
        """Write through one node as a new client; return the transaction's id."""
        async with _client(up, node) as ledger:
            change = op.update_twin(TWIN, [op.increment_property("count", 1)])
            receipt = await ledger.submit(change, certified=True, timeout_seconds=WITHIN_S)
            return receipt.transaction_id

    async def _read(self, up: Layout, node: NodeEntry) -> None:
        async with _client(up, node) as ledger:
            await self._expect_all(ledger, node.name)
            for each in (self._transactions[0], self._transactions[-1]):
                verify((await ledger.prove(proofs.transaction(each))).raw, up.chain_id)

    async def _expect_all(self, ledger: Ledger, where: str) -> None:
        (count,) = (each.value for each in (await ledger.twins.get(TWIN)).properties)
        assert count == self._written, f"{count!r}, not {self._written}, at {where}"
        assert not ledger.uncertified_height, f"{where} says that what it proves is old"

    async def _come_back(self, up: Layout) -> None:
        """Read as a client that was away since the beginning and has got a fresh profile."""
        shutil.copy(profile_path(up.path), self._returning)
        head = self._returning.with_name(f"{self._returning.name}.head")
        if self._first_head.exists():
            shutil.copy(self._first_head, head)
        async with connect(
            profile=self._returning, identity=up.identity(), timeout_seconds=WITHIN_S
        ) as ledger:
            await self._expect_all(ledger, "the client that comes back")
        if not self._first_head.exists():
            shutil.copy(head, self._first_head)


def wait_until_out(up: Layout) -> None:
    """Wait until none orders that the ledger does not name."""

    def out(statuses: Sequence[NodeStatus]) -> bool:
        return not any("still ordering" in said for each in statuses for said in each.warnings)

    asyncio.run(_until(up, out, "a node that was removed goes on ordering"))


async def _settled(up: Layout) -> None:
    """Wait until all nodes that are up have executed and certified the same."""

    def same(statuses: Sequence[NodeStatus]) -> bool:
        heights = {height for s in statuses for height in (s.applied_height, s.certified_height)}
        return len(heights) == 1 and len({status.head for status in statuses}) == 1

    await _until(up, same, "the nodes do not come to have the same head, certified")


async def _clocks_named(up: Layout, wrong: Collection[str]) -> None:
    """Wait until every node warns of the clocks that are wrong, and of no other."""

    def exactly(statuses: Sequence[NodeStatus]) -> bool:
        return all(_warns_of(each, name) == (name in wrong) for each in statuses for name in names)

    names = [node.name for node in up.nodes]
    await _until(up, exactly, f"it is not the clocks of {wrong or 'nobody'} that all warn of")


def _warns_of(status: NodeStatus, name: str) -> bool:
    begins = "This machine's clock is" if status.node_id == name else f"The clock of {name} is"
    return any(said.startswith(begins) for said in status.warnings)


async def _until(up: Layout, holds: Callable[[Sequence[NodeStatus]], bool], what: str) -> None:
    """Wait until all nodes that are up answer, follow one leader, and something holds of them."""
    deadline = time.monotonic() + WITHIN_S
    while True:
        views = await view_nodes(up)
        for view in views:
            process = NodeProcess(up.node_folder(view.entry))
            assert view.pid is not None, f"{view.entry.name} has ended: {process.log_tail()}"
        statuses = [view.status for view in views if view.status is not None]
        if len(statuses) == len(views) and agreed_leader(views) and holds(statuses):
            return
        assert time.monotonic() < deadline, f"{what}:\n{_described(up, views)}"
        await asyncio.sleep(POLL_S)


def _described(up: Layout, views: Sequence[NodeView]) -> str:
    """How each node is, or the end of its log when it does not answer."""
    return "\n".join(
        f"{view.entry.name}: {view.status or NodeProcess(up.node_folder(view.entry)).log_tail()}"
        for view in views
    )


async def _voting(up: Layout, recorded: set[str]) -> None:
    """Wait until the ledger names exactly these nodes, and those that are up vote."""
    deadline = time.monotonic() + WITHIN_S
    async with _client(up) as ledger:
        while True:
            found = await ledger.consortium(timeout_seconds=WITHIN_S)
            votes = {str(node.node_id): node.voter for _, node in found.consortium.nodes}
            if set(votes) == recorded and all(votes[node.name] for node in up.nodes):
                return
            assert time.monotonic() < deadline, f"{votes}, not all of {recorded}"
            await asyncio.sleep(POLL_S)


def _client(up: Layout, node: NodeEntry | None = None) -> AbstractAsyncContextManager[Ledger]:
    """A client that has kept nothing, of one node alone when it is named."""
    return connect(
        [node.client_address] if node else [],
        profile=up.profile,
        identity=up.identity(),
        timeout_seconds=WITHIN_S,
        discover=node is None,
    )
