"""The MQTT connector within the test's own process."""

import asyncio
import uuid
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager

from tests.support.connectors.plant import SIGNER
from tests.support.servers.mosquitto import DEADLINE_S, Broker, Device
from twinledger.client import Code
from twinledger.connectors import Outbox, Problem, read_status
from twinledger.devnet.layout import Layout
from twinledger.plugins.mqtt import running
from twinledger.plugins.mqtt.session import Message, Session
from twinledger.plugins.mqtt.settings import Settings
from twinledger.system.rpc import cancel_and_wait

BARE = '\n[[readings]]\ntopic = "plant/{machine}"\ntwin = "{machine}"\nseries = "bare"'


def outbox_of(settings: Settings, layout: Layout) -> Outbox:
    return Outbox(settings.outbox.file, profile=layout.profile, identity=layout.identity(SIGNER))


async def until(condition: Callable[[], object]) -> None:
    async with asyncio.timeout(DEADLINE_S):
        while not condition():  # noqa: ASYNC110 - other processes announce nothing
            await asyncio.sleep(0.01)


async def publish(broker: Broker, topic: str, *payloads: str, **options) -> None:
    def blocking() -> None:
        with Device(broker) as device:
            device.publish(topic, *payloads, **options)

    await asyncio.to_thread(blocking)


async def receive(session: Session, count: int) -> list[Message]:
    messages: list[Message] = []
    while len(messages) < count:
        messages += await session.receive()
    return messages


class Run:
    """A connector in this process."""

    def __init__(self, settings: Settings) -> None:
        self.problems: list[Problem] = []
        self.subscribed: list[list[str]] = []
        self._file = settings.outbox.file

    @property
    def accepted(self) -> int:
        return read_status(self._file).accepted

    def reports(self, code: Code) -> list[Problem]:
        return [each for each in self.problems if each.code is code]

    async def accepted_until_now(self, broker: Broker) -> int:
        """Returns `accepted` once the broker's queue is stored. Two bad messages mark its end.

        The second is sent when the first is reported, and so is read after that one is stored.
        """
        for topic in (f"plant/{uuid.uuid4()}" for _ in range(2)):
            await publish(broker, topic, "{")
            await until(lambda: f"topic {topic}" in [each.subject for each in self.problems])  # noqa: B023
        return self.accepted


@asynccontextmanager
async def connector(settings: Settings, layout: Layout) -> AsyncIterator[Run]:
    run, identity = Run(settings), layout.identity(SIGNER)
    task = asyncio.create_task(
        running.run(settings, identity, run.problems.append, run.subscribed.append)
    )
    try:
        yield run
    finally:
        (result,) = await cancel_and_wait(task)
        assert isinstance(result, asyncio.CancelledError), result
