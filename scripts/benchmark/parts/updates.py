"""Times the execution of small blocks on a real chain, without their signatures."""

import time
from collections.abc import Iterable, Sequence
from typing import Final

import click

from scripts.benchmark.chain import BLOCK_US, TIME_US, Chain
from twinledger.client import operations as op
from twinledger.consensus import EntryKind
from twinledger.core.consortium.governance import plan, protocol
from twinledger.core.consortium.governance.changes import ChangeProtocol
from twinledger.core.consortium.governance.protocol import load_protocol
from twinledger.core.consortium.members import load_consortium
from twinledger.core.execution.prepare import prepare
from twinledger.core.execution.results import Block, Execution, Parent
from twinledger.core.execution.step import limits_of, step
from twinledger.core.ledger.block import encode_body
from twinledger.core.ledger.receipt import Receipt
from twinledger.v1.operation_pb2 import Operation

_terms_hash: Final = vars(plan).get("ground_of") or plan.agreed_terms_hash  # its name up to 1.2.0
_PROTOCOL: Final = getattr(protocol, "STABLE_VERSION", max(protocol.KNOWN_VERSIONS))
"""The version of new ledgers. A commit that is compared may have a newer one as a preview."""
TWINS: Final = 10
"""The twins of a group, whose ids are GROUP-NUMBER."""
_ROUNDS: Final = 1_500


def _body(chain: Chain, operations: Iterable[Operation]) -> bytes:
    height = chain.height + 1
    signed = [chain.sign(height, each, salt=salt) for salt, each in enumerate(operations)]
    return encode_body(TIME_US + height * BLOCK_US, signed)


def _require_committed(done: Execution) -> None:
    if not all(Receipt.decode(raw).committed for raw in done.receipts):
        raise click.ClickException(f"a transaction was refused: {done.refusals[:1]}")


def append(chain: Chain, operations: Iterable[Operation]) -> None:
    """Adds a block with one transaction for each operation. All must take effect."""
    (done,) = chain.extend([(EntryKind.BLOCK, _body(chain, operations))])
    _require_committed(done)


def use_newest_protocol(chain: Chain) -> None:
    """Has the chain's only member vote for the protocol of new ledgers."""
    state = chain.stores.chain
    if (version := _PROTOCOL) > 1:
        ground = _terms_hash(load_consortium(state), load_protocol(state))
        append(chain, [op.propose(ground, ChangeProtocol(version, chain.height + 2))])
        if load_protocol(state).version != version:
            raise click.ClickException(f"the vote for protocol {version} did not pass")


class NextBlock:
    """A block of one transaction for each operation, which is executed but never stored."""

    def __init__(self, chain: Chain, operations: Iterable[Operation]) -> None:
        self._chain_id, self._store = chain.genesis.chain_id, chain.stores.chain
        self._parent = Parent.of(self._store.header(chain.height))
        self._block = Block.decode(1, EntryKind.BLOCK, _body(chain, operations))
        transactions = self._block.body.transactions
        limits = limits_of(self._store.parent_state)  # under others, `step` would prepare again
        self._prepared = [prepare(raw, limits, self._chain_id) for raw in transactions]

    def execute(self) -> tuple[float, Execution]:
        """Returns the thread's seconds for it, and the result."""
        state, started = self._store.parent_state, time.thread_time()
        done = step(self._parent, state, self._block, self._chain_id, prepared=self._prepared)
        return time.thread_time() - started, done


def update_us(chain: Chain, groups: Iterable[int], rounds: int = _ROUNDS) -> Sequence[float]:
    """Returns the least time of an update of `flow`, for each group of twins, taking turns."""
    blocks = [
        NextBlock(
            chain, [op.update_twin(f"{group}-{n}", set={"flow": n / 2}) for n in range(TWINS)]
        )
        for group in groups
    ]
    least_s = [float("inf")] * len(blocks)
    for _ in range(rounds):
        for number, block in enumerate(blocks):
            seconds, done = block.execute()
            least_s[number] = min(least_s[number], seconds)
            _require_committed(done)
    return [seconds / TWINS * 1e6 for seconds in least_s]
