"""The parts that take a transaction from submission to a block, assembled without ports."""

import time
from collections.abc import Callable, Iterator
from concurrent.futures import Executor, Future, ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import Any

from scripts.benchmark.chain import ADMIN, Chain
from tests.support.node_parts.led import BEFORE, Led
from twinledger.client import operations as op
from twinledger.core.execution.step import limits_of
from twinledger.core.execution.transaction import parse
from twinledger.core.ledger.transaction import Signer, sign
from twinledger.server.ordering.default_allowance import DefaultAllowance
from twinledger.server.ordering.fair_queue import Account
from twinledger.server.ordering.preparation import Preparation
from twinledger.server.ordering.reads import ReadHeights
from twinledger.server.ordering.screening.screen import Screening
from twinledger.server.ordering.submission import Submission
from twinledger.v1.peer_service_pb2 import ForwardRefusal

CALLER = Account("a", "a/device")


class Waiting(Executor):
    """Does what it is given when it is told to."""

    def __init__(self) -> None:
        self.given: list[Callable[[], object]] = []

    def submit(self, function, /, *given, **named):
        self.given.append(partial(function, *given, **named))
        return Future()

    def work(self) -> None:
        while self.given:
            self.given.pop(0)()


class Leader:
    """The other node; it answers each batch with what `refuse` makes of it."""

    def __init__(self, node: Led, refuse: Callable[[list[bytes]], list[ForwardRefusal]]) -> None:
        self.batches: list[list[bytes]] = []
        self._refuse = refuse
        node.pool.max_transactions = node.pool.max_bytes = 20_000
        node.pool.now_s = lambda: self.now_s
        self.now_s = 1.0
        node.take_block(b"one")
        node.replica.transport.peers[BEFORE] = self  # type: ignore[assignment]

    async def forward(self, raws: list[bytes]) -> list[ForwardRefusal]:
        self.batches.append(raws)
        return self._refuse(raws)


@dataclass
class World:
    chain: Chain
    node: Led
    submission: Submission

    def transaction(self, twin: str, by: Signer = ADMIN, lifetime_s: int = 60) -> bytes:
        expires_at_us = time.time_ns() // 1000 + lifetime_s * 1_000_000
        salt = twin.encode().ljust(16, b"\0")
        return sign(self.chain.genesis.chain_id, [by], [op.create_twin(twin)], expires_at_us, salt)

    def parties(self, *raws: bytes) -> set[Any]:
        """Whom transactions that wait are counted for."""
        limits = self.chain.genesis.limits
        waiting = [self.node.pool.get(parse(raw, limits).id) for raw in raws]
        return {pending.account.party for pending in waiting if pending is not None}


@contextmanager
def world(folder: Path) -> Iterator[World]:
    chain, node = Chain.create(folder / "data"), Led()
    store = chain.stores.chain
    with ThreadPoolExecutor(1) as thread:
        preparation = Preparation(thread, lambda: limits_of(store), chain.genesis.chain_id)
        screening = Screening(
            chain=store,
            pool=node.pool,
            preparation=preparation,
            notifier=node.notifier,
            replica=node.replica,
            reads=ReadHeights(node.replica),
        )
        submission = Submission(
            chain=store,
            pool=node.pool,
            preparation=preparation,
            notifier=node.notifier,
            proposer=node.proposer,
            screening=screening,
            limits=lambda: limits_of(store),
            block_time_us=0,
            current_refusal=lambda: None,
            allowance=DefaultAllowance(0),
        )
        yield World(chain, node, submission)
    chain.close()
