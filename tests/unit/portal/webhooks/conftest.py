"""A chain in memory, its database, a receiver, and webhooks that a test moves step by step."""

import asyncio
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from dataclasses import replace

import pytest

from tests.support.cli.commands import answer
from tests.support.execution.chain import signer
from tests.support.lengths import only_full
from tests.support.mirror.mirrored import Mirrored
from tests.support.mirror.receiving import Receiving, write_webhooks
from tests.support.servers.postgres import empty_database
from twinledger.client import operations as op
from twinledger.core.ledger.roles import Role
from twinledger.mirror.following.progress import Phase, Progress
from twinledger.portal.webhooks.delivery import Courier
from twinledger.portal.webhooks.runner import Surroundings
from twinledger.portal.webhooks.settings import read_hooks


class Scene:
    """A ledger of protocol 2 with the device maker/meter. Time passes only when a test says so."""

    def __init__(self, stack, folder, url):
        self._stack, self.folder, self.clock_s = stack, folder, 0.0
        self.mirrored = stack.enter_context(Mirrored(url))
        self.receiver = stack.enter_context(Receiving())
        self.runner = stack.enter_context(asyncio.Runner())
        self.chain = self.mirrored.chain
        self.mirrored.upgrade()
        key = signer("maker/meter").key.public_key
        self.run(op.admit_identity("maker/meter", key, Role.DEVICE), by=[signer("maker/admin")])
        self.surroundings = Surroundings(
            *(self.mirrored.database, self.chain.genesis.chain_id, self.progress, self.now_us),
            *(folder / "webhooks", stack.enter_context(ThreadPoolExecutor(1))),
            clock_s=lambda: self.clock_s,
        )

    @property
    def height(self):
        return self.chain.newest.header.height

    def run(self, *operations, **options):
        return self.mirrored.run(*operations, time_us=self.now_us() + 1, **options)

    def progress(self):
        return Progress(Phase.FOLLOWING, self.height, self.height, self.height, caught_up=True)

    def now_us(self):
        return self.chain.newest.header.time_us

    def courier(self, *, mirror=None, **entry):
        """Returns a webhook that was added just now."""
        file = write_webhooks(self.folder / "webhooks.toml", {"url": self.receiver.url} | entry)
        (hook,) = read_hooks(file).values()
        courier = Courier(hook, replace(self.surroundings, **mirror or {}), self.now_us())
        self._stack.callback(self.stop, courier)
        return courier

    def stop(self, courier):
        self.runner.run(courier.aclose())

    def deliver(self, courier):
        """Delivers until the webhook waits; returns its pause, or None if nothing is left."""
        while (pause_s := self.runner.run(courier.step())) == 0:
            pass
        return pause_s

    def insist(self, courier, rounds=8):
        """Delivers without the pauses, until nothing is left or for so many rounds."""
        for _ in range(rounds):
            if (pause_s := self.deliver(courier)) is None:
                break
        return pause_s

    def command(self, *arguments):
        return answer("mirror", "webhook", *arguments, "--dir", self.folder)

    def create(self, *twin_ids):
        for each in twin_ids:
            self.run(op.create_twin(each))

    def twins(self):
        """Returns the twin of each update that was posted."""
        events = (it.event for it in self.receiver.posted if it.event["type"] == "twins.updated")
        return [update["twin"] for each in events for update in each["data"]["updates"]]


@pytest.fixture
def scene(tmp_path):
    with ExitStack() as stack:
        yield Scene(stack, tmp_path, tmp_path / "mirror.sqlite")


@pytest.fixture(params=["sqlite", *only_full(["postgresql"])])
def either(request, tmp_path):
    """A scene on each kind of database."""
    with ExitStack() as stack:
        yield Scene(stack, tmp_path, empty_database(request, request.param))
