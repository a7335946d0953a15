"""Crashes of one node at a time, among the writes of writers that go on throughout."""

import asyncio
import random
from collections import defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from tests.support.cli.user import until
from tests.support.nodes.accounts import one_leader
from tests.support.releases.programs import Program
from twinledger.devnet.control import LEADER, Devnet

FOLLOWER = "follower"
_WRITES_BEFORE_MAX = 3
_WRITES_WITHOUT = 2


@dataclass(frozen=True)
class Crash:
    node: str
    led: bool
    release: Program


class Crashes:
    """Kills nodes, and restarts each with the release that it had.

    Attributes:
        releases: A program of each node's release. The story must not use it during a crash.
        writers: Those of `writers.py` that are at work, by the twin that they write.
    """

    def __init__(self, devnet: Path, first_release: Program, seed: int) -> None:
        self.releases = defaultdict[str, Program](lambda: first_release)
        self.writers: dict[str, Any] = {}
        self.history: list[Crash] = []
        self._devnet = devnet
        self._random = random.Random(seed)

    def stop_writers(self) -> dict[str, int]:
        """Returns the number of acknowledged writes, by twin."""
        return {twin: writer.stop() for twin, writer in self.writers.items()}

    def await_writes(self, count: int) -> None:
        goals = [(writer, writer.acknowledged() + count) for writer in self.writers.values()]
        until(lambda: all(it.acknowledged() >= goal for it, goal in goals), f"{count} more writes")

    @contextmanager
    def meanwhile(self, victim: str) -> Iterator[None]:
        """Crashes a node after a seeded number of writes; a short step may have ended by then."""

        def crash_later() -> None:
            self.await_writes(self._random.randint(0, _WRITES_BEFORE_MAX))
            self.crash(victim)

        with ThreadPoolExecutor(1) as thread:
            crashing = thread.submit(crash_later)
            yield
            crashing.result()

    def crash(self, victim: str) -> None:
        with self.down(victim):
            pass

    @contextmanager
    def down(self, victim: str) -> Iterator[None]:
        """Kills a node, LEADER or a FOLLOWER, and restarts it once writes go on without it."""
        layout = Devnet.open(self._devnet).layout
        leader = asyncio.run(one_leader(layout))
        followers = [each.name for each in layout.nodes if each.name != leader]
        node = {LEADER: leader, FOLLOWER: self._random.choice(followers)}.get(victim, victim)
        self.kill(node, led=node == leader)
        yield
        self.await_writes(_WRITES_WITHOUT)
        self.restart(node)
        asyncio.run(one_leader(layout))

    def kill(self, node: str, *, led: bool) -> None:
        devnet = Devnet.open(self._devnet)
        devnet.process(devnet.layout.node(node)).kill()
        self.history.append(Crash(node, led, self.releases[node]))

    def restart(self, node: str) -> None:
        self.releases[node].run(f"devnet restart {node} --dir D")
