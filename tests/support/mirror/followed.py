"""A follower and its node inside the test's process, which costs a tenth of real processes."""

import asyncio
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Self

from tests.support.cli.user import WITHIN_S, until
from tests.support.nodes.single_node import SingleNode
from twinledger.client import Code, Identity, Profile, connect
from twinledger.client import operations as op
from twinledger.mirror.database.checking import check
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.following.follower import Follower
from twinledger.mirror.following.link import Source
from twinledger.mirror.following.progress import Phase, Progress
from twinledger.system.rpc import cancel_and_wait


def node_in(folder: Path, *, protocol: int = 1, **storage: object) -> SingleNode:
    """Returns a node with these settings of [storage], and with profile.toml in its folder."""
    folder.mkdir(exist_ok=True)
    node = SingleNode(folder, protocol=protocol)
    with (folder / "node.toml").open("a") as settings:
        settings.writelines(f"{name} = {value!r}\n" for name, value in storage.items())
    Identity(node.admin.identity, node.key).save(folder / "admin.key")
    profile = replace(Profile.of_genesis(node.genesis), key=folder / "admin.key")
    profile.save(folder / "profile.toml")
    return node


def write(node: SingleNode, *operations: op.Operation) -> int:
    """Makes a block of one transaction, and returns its height once it is certified."""
    profile = Profile.load(node.folder / "profile.toml")
    identity = Identity(node.admin.identity, node.key)

    async def submit() -> int:
        async with connect(profile=profile, identity=identity) as ledger:
            return (await ledger.submit(*operations, certified=True)).height

    return asyncio.run(submit())


def create(node: SingleNode, *twin_ids: str) -> int:
    """Makes a block for each twin, and returns the last height."""
    return max(write(node, op.create_twin(each, set={"flow": 1.5})) for each in twin_ids)


class Followed:
    """A follower in a thread of its own. `with` starts and stops it, as often as a test likes.

    Attributes:
        where: The options that name it in `mirror check`.
        url: None makes it copy the state when it is behind.
    """

    def __init__(self, profile: Path, folder: Path, database: str | None = None) -> None:
        url = database or str(folder / "mirror.sqlite")
        self.folder, self.database = folder, Database.open(url)
        self.url: str | None = url
        self.where = ["--profile", profile, "--dir", folder, "--database", url]
        key = Profile.load(profile).key
        assert key is not None
        self.source = Source(partial(Profile.load, profile), Identity.load(key), None, profile)

    def __enter__(self) -> Self:
        with ExitStack() as stack:
            stack.enter_context(closing(self.database))
            self.run = stack.enter_context(_loop_in_thread())
            self.follower = Follower(self.database, self.source, self.folder, self.url)
            stack.callback(lambda: self.run(self.follower.close()))
            self.run(self.follower.open())
            self.task = self.run(self._start())
            stack.callback(lambda: self.run(cancel_and_wait(self.task)))
            self._stack = stack.pop_all()
        return self

    def __exit__(self, *_error: object) -> None:
        self._stack.close()

    async def _start(self) -> "asyncio.Task[Any]":
        return asyncio.create_task(self.follower.run())

    def until(self, holds: Callable[[Progress], object]) -> Progress:
        """Waits for a progress that fulfils a condition, and returns it."""
        seen: list[Progress] = []

        def is_reached() -> object:
            seen[:] = [self.follower.progress]
            assert not self.task.done(), self.task.exception()
            return holds(seen[0])

        try:
            until(is_reached, "a progress")
        except AssertionError as error:
            raise AssertionError(f"{error}; the last was {seen}") from None
        return seen[0]

    def reaches(self, height: int) -> Progress:
        """Waits until it serves exactly this height, and nothing holds it up."""
        return self.until(lambda now: (now.height, now.phase) == (height, Phase.FOLLOWING))

    def waits_with(self, code: Code) -> Progress:
        return self.until(lambda now: now.error is not None and now.error.code is code)

    def column(self, query: str) -> list[Any]:
        with self.database.reading(None) as connection:
            return list(connection.exec_driver_sql(query).scalars())

    def twins(self) -> list[str]:
        """Returns the ids of its twins, after checking all its tables."""
        assert check(self.database).findings == ()
        return self.column("SELECT twin_id FROM twins ORDER BY twin_id")


@contextmanager
def _loop_in_thread() -> Iterator[Callable[[Any], Any]]:
    """Yields a function that runs a coroutine in another thread and returns its result."""
    loop = asyncio.new_event_loop()
    thread = threading.Thread(target=loop.run_forever, daemon=True)
    thread.start()

    def run(coroutine: Any) -> Any:
        return asyncio.run_coroutine_threadsafe(coroutine, loop).result(WITHIN_S)

    try:
        yield run
    finally:
        run(loop.shutdown_asyncgens())
        run(loop.shutdown_default_executor())
        loop.call_soon_threadsafe(loop.stop)
        thread.join()
        loop.close()
