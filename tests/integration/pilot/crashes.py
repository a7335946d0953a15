"""Two writers that never pause, and crashes of one node at a time among their writes."""

import asyncio
import random
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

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
    upgraded: bool


class Crashes:
    """A client of 1.0.0 records the samples 1, 2, 3..., and one of this checkout increments.

    Each reads what it wrote with a proof. Their programs also restart the nodes, so that a node
    comes back with the release that it had.
    """

    def __init__(self, devnet: Path, old: Program, new: Program, seed: int) -> None:
        self.old, self.new = old, new
        self.upgraded: set[str] = set()
        """The nodes that run this checkout."""
        self.history: list[Crash] = []
        self._devnet = devnet
        self._writers = {"record": old, "count": new}
        self._random = random.Random(seed)

    def start_writers(self) -> None:
        for twin, writer in self._writers.items():
            writer.call("start_load", [twin])
        self.await_writes(1)

    def stop_writers(self) -> dict[str, int]:
        """Returns the number of acknowledged writes, by twin."""
        return self._ask_writers("stop_load")

    def await_writes(self, count: int) -> None:
        before = self._ask_writers("load_progress")

        def have_written() -> bool:
            now = self._ask_writers("load_progress")
            return all(now[twin] >= before[twin] + count for twin in now)

        until(have_written, f"{count} more writes")

    def _ask_writers(self, call: str) -> dict[str, int]:
        acknowledged = {}
        for twin, writer in self._writers.items():
            done, errors = writer.call(call)
            assert not errors, self.history
            acknowledged[twin] = done.get(twin, 0)
        return acknowledged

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

    def crash(self, victim: str, *, upgrade: bool = False) -> None:
        """Kills a node, LEADER or a FOLLOWER, and restarts it once writes go on without it."""
        devnet = Devnet.open(self._devnet)
        leader = asyncio.run(one_leader(devnet.layout))
        followers = [each.name for each in devnet.layout.nodes if each.name != leader]
        node = {LEADER: leader, FOLLOWER: self._random.choice(followers)}.get(victim, victim)
        devnet.process(devnet.layout.node(node)).kill()
        self.history.append(Crash(node, node == leader, node in self.upgraded))
        self.await_writes(_WRITES_WITHOUT)
        if upgrade:
            self.upgraded.add(node)
        (self.new if node in self.upgraded else self.old).run(f"devnet restart {node} --dir D")
        asyncio.run(one_leader(devnet.layout))
