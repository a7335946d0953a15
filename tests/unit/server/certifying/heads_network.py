"""Nodes that certify heads together, joined by lines that count messages, and lose some."""

import asyncio
import itertools
from collections import Counter
from collections.abc import AsyncIterator, Callable, Sequence
from concurrent.futures import Executor, Future
from contextlib import asynccontextmanager
from functools import partial
from types import SimpleNamespace
from typing import Any

from tests.support.consortium.witnesses import Honest, header, key_of, name_of, witnesses
from twinledger.consensus import NodeId
from twinledger.server.certifying.heads import HeadNetwork, Heads, HeadThreads, OwnWitness, Pauses
from twinledger.server.ordering.commit_notifier import CommitNotifier
from twinledger.v1.peer_service_pb2 import CosignatureBatch, HeadCosignature


class AtOnce(Executor):
    """Does what it is given before anything else goes on."""

    def submit(self, work: Callable[..., Any], /, *args: Any, **kwargs: Any) -> "Future[Any]":
        done: Future[Any] = Future()
        done.set_result(work(*args, **kwargs))
        return done


class Alone:
    """Asks for what was missed, and has no answer."""

    async def missed(self, _: object) -> AsyncIterator[Any]:
        return
        yield

    answers = missed


def node_id(number: int) -> NodeId:
    return NodeId(name_of(number).partition("/")[2])


class Network:
    """As many witnesses as wanted. The first one leads."""

    def __init__(self, count: int, *, late_s: float = 3_600, sign_again_s: float = 3_600) -> None:
        self.sent: Counter[int] = Counter()
        """Messages by their senders."""
        self.lost: Callable[[int, int], bool] = lambda _sender, _to: False
        self.leader = node_id(0)
        everybody = witnesses(*range(count))
        self.honest = [Honest.start(number, "a", everybody) for number in range(count)]
        self.nodes = [self._node(number, late_s, sign_again_s) for number in range(count)]

    def _node(self, number: int, late_s: float, sign_again_s: float) -> Heads:
        unused: Any = None
        book: Any = SimpleNamespace(
            note_newest=lambda _: None,
            note_seen=lambda _: None,
            note_evidence=lambda _key, _raw: None,
            note_change=lambda _size, _raw: None,
        )
        mark: Any = SimpleNamespace(
            mark=SimpleNamespace(size=0, timestamp_s=0), advance=lambda _: None
        )
        log: Any = SimpleNamespace(last_index=lambda: 1 << 40, note_signed=lambda _: None)
        transport: Any = SimpleNamespace(
            clock=SimpleNamespace(real_us=itertools.count(10**15, 10**6).__next__),
            announce_at_once=lambda: None,
            peers={
                node_id(to): SimpleNamespace(
                    cosign=self._line(number, to), hurry=partial(self._hurry, number, to)
                )
                for to in range(len(self.honest))
                if to != number
            },
        )
        queries: Any = Alone()
        return Heads(
            keeper=self.honest[number].keeper,
            stores=SimpleNamespace(heads=book, log=log),  # type: ignore[arg-type]
            witness=OwnWitness(name=name_of(number), signer=key_of(number), mark=mark),
            threads=HeadThreads(signing=AtOnce(), checks=AtOnce()),
            network=HeadNetwork(transport=transport, queries=queries, leader=lambda: self.leader),
            notifier=CommitNotifier(0),
            pauses=Pauses(0),
            sign_again_s=sign_again_s,
            set_number=0,
            diverged=unused,
            late_s=late_s,
        )

    def _line(self, sender: int, to: int) -> Callable[..., None]:
        def cosign(cosignatures: Sequence[HeadCosignature], *, asks: bool = False) -> None:
            self.sent[sender] += 1
            if not self.lost(sender, to):
                batch = CosignatureBatch(cosignatures=cosignatures, asks=asks)
                self.nodes[to].received(node_id(sender), batch)

        return cosign

    def _hurry(self, sender: int, to: int) -> None:
        self.nodes[to].received(node_id(sender), CosignatureBatch(hurries=True))

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Have all nodes certify the head they begin with, and go on."""
        async with asyncio.TaskGroup() as group:
            running = [group.create_task(node.run()) for node in self.nodes]
            await self.certified(1)
            yield
            for each in running:
                each.cancel()

    def execute(self) -> int:
        """Have all execute a block; return the size that they come to."""
        for honest, node in zip(self.honest, self.nodes, strict=True):
            height = honest.branch.size
            honest.branch.grow(height + 1)
            block: Any = SimpleNamespace(writes={}, header_bytes=header("a", height))
            node.executed(block)
        return self.honest[0].branch.size

    async def certified(self, size: int, but: int | None = None) -> None:
        """Return when all but one have a certificate of this size, and nothing goes on any more."""
        nodes = [honest for honest in self.honest if honest.number != but]
        while any(honest.certified_size < size for honest in nodes):  # noqa: ASYNC110
            await asyncio.sleep(0)
        for _ in range(100):
            await asyncio.sleep(0)
