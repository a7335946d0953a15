"""Measures what it costs a mirror to watch 100,000 twins under a rule of silence.

The blocks are really executed and stored, and the finder gets their times as its clock. All figures
are processor time, of which a running mirror gives its triggers at most a third.
"""

import time
import tracemalloc
from collections.abc import Callable, Iterator, Sequence
from contextlib import closing
from typing import Final

from scripts.benchmark.chain import ADMIN, TIME_US, Chain
from twinledger.client import operations as op
from twinledger.client.rule_text import parse_rule
from twinledger.consensus import EntryKind
from twinledger.core.consortium.governance.changes import ChangeProtocol
from twinledger.core.consortium.governance.plan import agreed_terms_hash
from twinledger.core.consortium.governance.protocol import load_protocol
from twinledger.core.consortium.members import load_consortium
from twinledger.core.execution.results import Execution
from twinledger.core.execution.step import genesis_block
from twinledger.core.ledger.block import encode_body
from twinledger.core.ledger.errors import invariant
from twinledger.core.ledger.limits import HOUR_US, MINUTE_US
from twinledger.core.ledger.transaction import sign
from twinledger.mirror.database.blocks import Body, CertifiedBlock
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.writing import Writer
from twinledger.mirror.triggers.finding import Finder

from .parts import Figure, Setting

_RULE: Final = 'rule quiet for model "Sensor" when silent(telemetry.t) for 30m then raise offline'
_IN_A_BLOCK: Final = 250
_TRACED_TWINS: Final = 10_000


class _Ledger:
    """A chain under protocol 2 whose blocks also go into a mirror's database."""

    def __init__(self, chain: Chain, writer: Writer) -> None:
        self.now_us, self.storing_s = TIME_US, 0.0
        self._chain, self._writer = chain, writer
        self._store(genesis_block(chain.genesis))
        state = chain.stores.chain
        ground = agreed_terms_hash(load_consortium(state), load_protocol(state))
        self.write([op.propose(ground, ChangeProtocol(2, chain.height + 2))])

    def write(self, operations: Sequence[op.Operation]) -> None:
        chain, expiry_us = self._chain, self.now_us + MINUTE_US
        salt = chain.height.to_bytes(16, "big")
        signed = sign(chain.genesis.chain_id, [ADMIN], operations, expiry_us, salt)
        (done,) = chain.extend([(EntryKind.BLOCK, encode_body(self.now_us, [signed]))])
        invariant(not done.refusals, f"a write was refused: {done.refusals}")
        self._store(done)

    def _store(self, done: Execution) -> None:
        body, started_s = Body(done.transactions, done.receipts, done.refusals), time.process_time()
        self._writer.append([CertifiedBlock(done.header, ("utility",), body, done.writes)])
        self.storing_s += time.process_time() - started_s


def measure(setting: Setting) -> Iterator[Figure]:
    """Yields the cost of the start, of each sample, and of each period of the rule."""
    with (
        closing(Chain.create(setting.folder / "chain")) as chain,
        closing(Database.open(setting.database)) as database,
        closing(Writer(database, chain.genesis.chain_id)) as writer,
    ):
        yield from _measure(_Ledger(chain, writer), database, setting.scaled(100_000))


def _measure(ledger: _Ledger, database: Database, size: int) -> Iterator[Figure]:
    ids = [f"sensor-{number:06}" for number in range(size)]
    blocks = [ids[start : start + _IN_A_BLOCK] for start in range(0, size, _IN_A_BLOCK)]
    ledger.write([op.add_rule(parse_rule(_RULE), 1), op.accept_rule("utility/quiet", 1)])
    for block in blocks:
        ledger.write([op.create_twin(each, model="Sensor") for each in block])
    finder = Finder(database, "utility")
    yield Figure(f"the start with {size:,} twins", _seconds(finder, ledger.now_us), "s")
    yield Figure("its memory", _bytes_each(database, ledger.now_us) * size / 1e6, "MB")

    ledger.now_us += 20 * MINUTE_US
    ledger.storing_s = finding_s = 0.0
    for block in blocks:
        ledger.write([op.record(each, {"t": [(ledger.now_us, 4.5)]}) for each in block])
        finding_s += _seconds(finder, ledger.now_us)
    yield Figure(f"a sample, in blocks of {_IN_A_BLOCK}", finding_s / size * 1e6, "us")
    yield Figure("storing that sample", ledger.storing_s / size * 1e6, "us")

    period_s = _seconds(finder, ledger.now_us + 15 * MINUTE_US)
    invariant(
        finder.checks == 2 * size, "each twin is checked at the start, and when its time came"
    )
    yield Figure("checking each twin again, once in the rule's duration", period_s, "s")
    share = 2 * period_s / (HOUR_US / 1e6)
    yield Figure("for a duration of 1h, with the hourly sweep", 100 * share, "% of a processor")


def _seconds(finder: Finder, now_us: int) -> float:
    """Returns the time until the finder has checked everything."""
    started_s = time.process_time()
    _work(finder, now_us, lambda: True)
    return time.process_time() - started_s


def _bytes_each(database: Database, now_us: int) -> float:
    finder = Finder(database, "utility")
    finder.step(now_us)
    before = len(finder.schedule)
    tracemalloc.start()
    try:
        _work(finder, now_us, lambda: len(finder.schedule) < _TRACED_TWINS)
        return tracemalloc.get_traced_memory()[0] / max(1, len(finder.schedule) - before)
    finally:
        tracemalloc.stop()


def _work(finder: Finder, now_us: int, goes_on: Callable[[], bool]) -> None:
    while True:
        invariant(not finder.step(now_us), "nothing is due")
        if not (finder.has_work and goes_on()):
            return
