"""The checks that clients run after every step of a walk on real processes.

PYTEST_DONT_REWRITE: the messages of its asserts are reports, which tests match.
"""

import asyncio
import shutil
import time
from collections.abc import Callable, Collection, Sequence
from contextlib import AbstractAsyncContextManager
from pathlib import Path
from typing import Final

from tests.support.nodes.devnets import trusting_all
from twinledger.client import Ledger, LedgerError, NodeStatus, connect, proofs
from twinledger.client import operations as op
from twinledger.client.operations import put_rule, rule
from twinledger.core.proofs.verify import verify
from twinledger.core.twins.access_rules import Permission
from twinledger.devnet.layout import Layout, NodeEntry, profile_path
from twinledger.devnet.process import NodeProcess
from twinledger.devnet.status import NodeView, agreed_leader, view_nodes

WITHIN_S: Final = 240
"""A timeout that is generous even for a busy machine. No passing test waits this long."""
POLL_S: Final = 0.2
TWIN: Final = "pump"


class Users:
    """Clients that write, read, and request proofs of their old transactions."""

    def __init__(self, folder: Path) -> None:
        """Uses `folder` for the profile and the head of the returning client."""
        self._returning = folder / "returning.toml"
        self._first_head = folder / "first.head"
        self._written = 0
        self._transactions: list[bytes] = []

    def check(self, up: Layout, recorded: Sequence[NodeEntry], wrong: Collection[str]) -> None:
        """Raises AssertionError unless the running nodes serve all clients.

        `recorded` are all nodes that must be on the ledger; `wrong` names those that are running
        with a wrong clock.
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
        transaction_ids = await asyncio.gather(*(self._write(up, node) for node in up.nodes))
        self._written += len(up.nodes)
        self._transactions += transaction_ids
        await _settled(up)
        await asyncio.gather(*(self._read(up, node) for node in up.nodes))
        await self._come_back(up)

    async def _write(self, up: Layout, node: NodeEntry) -> bytes:
        """Writes through one node as a new client, and returns the transaction's id."""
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
        """Reads as a client that has been away since the beginning and has a fresh profile."""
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
    """Waits until no removed node is still ordering."""

    def out(statuses: Sequence[NodeStatus]) -> bool:
        return not any(
            "still ordering" in warning for each in statuses for warning in each.warnings
        )

    asyncio.run(_until(up, out, "a node that was removed goes on ordering"))


async def _settled(up: Layout) -> None:
    """Waits until all running nodes have executed and certified the same head."""

    def same(statuses: Sequence[NodeStatus]) -> bool:
        heights = {height for s in statuses for height in (s.applied_height, s.certified_height)}
        return len(heights) == 1 and len({status.head for status in statuses}) == 1

    await _until(up, same, "the nodes do not come to have the same head, certified")


async def _clocks_named(up: Layout, wrong: Collection[str]) -> None:
    """Waits until every node warns of exactly the wrong clocks."""

    def exactly(statuses: Sequence[NodeStatus]) -> bool:
        return all(_warns_of(each, name) == (name in wrong) for each in statuses for name in names)

    names = [node.name for node in up.nodes]
    await _until(up, exactly, f"it is not the clocks of {wrong or 'nobody'} that all warn of")


def _warns_of(status: NodeStatus, name: str) -> bool:
    begins = "This machine's clock is" if status.node_id == name else f"The clock of {name} is"
    return any(warning.startswith(begins) for warning in status.warnings)


async def _until(
    up: Layout, condition: Callable[[Sequence[NodeStatus]], bool], failure: str
) -> None:
    """Waits until all running nodes answer, follow one leader, and satisfy a condition."""
    deadline = time.monotonic() + WITHIN_S
    while True:
        views = await view_nodes(up)
        for view in views:
            process = NodeProcess(up.node_folder(view.entry))
            assert view.pid is not None, f"{view.entry.name} has ended: {process.log_tail()}"
        statuses = [view.status for view in views if view.status is not None]
        if len(statuses) == len(views) and agreed_leader(views) and condition(statuses):
            return
        assert time.monotonic() < deadline, f"{failure}:\n{_described(up, views)}"
        await asyncio.sleep(POLL_S)


def _described(up: Layout, views: Sequence[NodeView]) -> str:
    """Returns each node's status, or the end of its log if it does not answer."""
    return "\n".join(
        f"{view.entry.name}: {view.status or NodeProcess(up.node_folder(view.entry)).log_tail()}"
        for view in views
    )


async def _voting(up: Layout, recorded: set[str]) -> None:
    """Waits until the ledger lists exactly these nodes, and the running ones vote."""
    deadline = time.monotonic() + WITHIN_S
    async with _client(up) as ledger:
        while True:
            current = await ledger.consortium(timeout_seconds=WITHIN_S)
            votes = {str(node.node_id): node.voter for _, node in current.consortium.nodes}
            if set(votes) == recorded and all(votes[node.name] for node in up.nodes):
                return
            assert time.monotonic() < deadline, f"{votes}, not all of {recorded}"
            await asyncio.sleep(POLL_S)


def _client(up: Layout, node: NodeEntry | None = None) -> AbstractAsyncContextManager[Ledger]:
    """Returns a client without saved state, restricted to `node` if one is given."""
    return connect(
        [node.client_address] if node else [],
        profile=trusting_all(up.profile) if node else up.profile,
        identity=up.identity(),
        timeout_seconds=WITHIN_S,
        discover=node is None,
    )
