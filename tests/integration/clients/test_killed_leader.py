"""The leader is killed while clients in all languages write through it and watch at it."""

import asyncio
import itertools
from collections import Counter
from collections.abc import Callable
from contextlib import ExitStack
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

from tests.integration.clients.site import messages
from tests.support.clients.drivers import LANGUAGES, Client, Driver
from tests.support.lengths import by_length
from tests.support.nodes.accounts import one_leader
from tests.support.nodes.devnets import running_devnet
from twinledger.client import connect_sync
from twinledger.client import operations as op
from twinledger.devnet.control import Devnet

CALLERS = 3
CALLS = by_length(10, 60)
STREAMED = 5
END = "end"


async def call(client: Client, name: str, **arguments: Any) -> Any:
    return await asyncio.wrap_future(client.begin(name, **arguments))


@dataclass
class Caller:
    """Writes without a pause. Each write sets a text of its own, and counts itself."""

    client: Client
    name: str
    streams: bool
    acknowledged: dict[str, str] = field(default_factory=dict)
    """The transaction of each text."""

    async def run(self, calls: int, answers: asyncio.Semaphore) -> None:
        for _ in range(calls):
            first, count = len(self.acknowledged), STREAMED if self.streams else 1
            texts = [f"{self.name}-{first + each}" for each in range(count)]
            for text, receipt in zip(texts, await self._write(texts), strict=True):
                assert "error" not in receipt, f"{text}: {receipt}"
                self.acknowledged[text] = receipt["transaction"]
            answers.release()

    async def _write(self, texts: list[str]) -> list[Any]:
        twin = f"load-{self.client.driver.language}"
        changes = [{"set": {"text": each}, "increment": {"count": 1}} for each in texts]
        if not self.streams:
            return [await call(self.client, "update", twin=twin, **changes[0])]
        operations = messages(*(op.update_twin(twin, **each) for each in changes))
        return await call(self.client, "submit_many", operations=operations)


def text_of(update: dict[str, Any]) -> str:
    return next(value for _, _, path, value in update["changes"] if path == "text")


async def watch_to_the_end(client: Client, updates: list[Any]) -> None:
    while text_of(updates[-1]) != END:
        updates += await call(client, "watched", count=1)


async def kill_under_load(
    devnet: Devnet, clients: list[Client], after: str
) -> tuple[dict[str, str], dict[str, list[Any]]]:
    """Returns the transaction of each acknowledged text, and the updates of each watch."""
    callers = [
        Caller(client, f"{client.driver.language}-{number}", streams=number == 0)
        for client in clients
        for number in range(CALLERS)
    ]
    await asyncio.gather(*(each.run(1, asyncio.Semaphore(0)) for each in callers))
    answers, seen = asyncio.Semaphore(0), {}
    async with asyncio.TaskGroup() as tasks:
        for client in clients:
            await call(client, "watch", prefix="load-", after=after)
            seen[client.driver.language] = await call(client, "watched", count=1)
            tasks.create_task(watch_to_the_end(client, seen[client.driver.language]))
        leader = devnet.process(await devnet.resolve("leader"))
        writing = [tasks.create_task(each.run(CALLS, answers)) for each in callers]
        for _ in range(CALLS - 3):  # so few that every caller has calls left
            await answers.acquire()
        leader.kill()
        await asyncio.gather(*writing)
        last = await call(clients[0], "update", twin="load-python", set={"text": END})
    acknowledged = {text: it for each in callers for text, it in each.acknowledged.items()}
    return acknowledged | {END: last["transaction"]}, seen


def test_nothing_is_lost_or_doubled_and_each_watch_sees_each_change_once(
    driver_of: Callable[[str], Driver], tmp_path: Path
):
    drivers = [driver_of(each) for each in LANGUAGES]
    with running_devnet(tmp_path / "D", 4) as devnet, ExitStack() as stack:
        layout, profile = devnet.layout, tmp_path / "profile.toml"
        leader = layout.node(asyncio.run(one_leader(layout)))
        replace(layout.profile, first_node=leader.name).save(profile)
        admin = f"{leader.member}/admin"
        ledger = stack.enter_context(connect_sync(profile=profile, identity=layout.identity(admin)))
        created = ledger.submit(*(op.create_twin(f"load-{each}") for each in LANGUAGES))
        clients = [
            stack.enter_context(each.connect(profile, layout.key_file(admin), timeout_seconds=120))
            for each in drivers
        ]

        acknowledged, seen = asyncio.run(kill_under_load(devnet, clients, str(created.cursor)))

        ledger.linearize()
        histories = (ledger.twins.history(f"load-{each}", after_version=1) for each in LANGUAGES)
        updates = sorted(itertools.chain(*histories), key=lambda each: each.cursor)
        counts = {each: ledger.twins.get(f"load-{each}").reported["count"] for each in LANGUAGES}
    stored = [(each.changes[0].value, each.origin.transaction_id.hex()) for each in updates]
    assert Counter(stored) == Counter(acknowledged.items())
    assert counts == Counter(text.partition("-")[0] for text in acknowledged if text != END)
    for language, watched in seen.items():
        assert [(text_of(each), each["transaction"]) for each in watched] == stored, language
