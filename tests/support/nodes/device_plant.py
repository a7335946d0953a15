"""A ledger of one node inside the test process, and a device that writes to it."""

import asyncio
import itertools
from contextlib import AbstractAsyncContextManager
from pathlib import Path

from tests.support.nodes.single_node import SingleNode
from twinledger.client import Identity, Ledger, Profile, Role, connect
from twinledger.connectors import Outbox, Problem, Reading
from twinledger.core.ledger.errors import Code, suppress_codes

START_US = 1_700_000_000_000_000


class Plant:
    def __init__(self, node: SingleNode) -> None:
        self.node = node
        self.profile = Profile.of_genesis(node.genesis)
        self.admin = Identity(node.admin.identity, node.key)
        self.device = Identity.generate("utility/gateway")
        self.problems: list[Problem] = []
        self._numbers = itertools.count(100)  # pump-7 belongs to the example of the guide
        asyncio.run(self._admit())

    async def _admit(self) -> None:
        async with self.connect() as ledger:
            await ledger.identities.admit(self.device.name, self.device.public_key, Role.DEVICE)

    def connect(self) -> AbstractAsyncContextManager[Ledger]:
        return connect(profile=self.profile, identity=self.admin)

    def outbox(self, folder: Path, **options) -> Outbox:
        """Returns an outbox that sends when it is flushed; `problems` gets its reports."""
        self.problems = []
        options = {"max_age_seconds": 3600, "on_problem": self.problems.append, **options}
        path = folder / "outbox.db"
        return Outbox(path, profile=self.profile, identity=self.device, **options)

    def new_id(self) -> str:
        return f"pump-{next(self._numbers)}"

    async def new_twin(self, ledger: Ledger, model: str = "") -> str:
        twin = self.new_id()
        await ledger.twins.create(twin, model=model)
        return twin


async def values(ledger: Ledger, twin: str, series: str = "flow") -> list[object]:
    """Returns a series' values in the order of their recording."""
    await ledger.linearize()
    with suppress_codes(Code.SERIES_NOT_FOUND):  # the series need not exist yet
        return [*(await ledger.twins.samples(twin, series)).values]
    return []


async def rejected_since(ledger: Ledger, height: int) -> int:
    """Returns how many transactions were rejected in the blocks after a height."""
    blocks = ledger.blocks(height + 1, await ledger.linearize())
    return sum([not each.committed async for block in blocks for each in block.receipts])


def flow(twin: str, numbers) -> list[Reading]:
    return [Reading(twin, "flow", START_US + each, each) for each in numbers]
