"""The names in the chain of `blocks`, and how a block of one kind is filled and timed."""

import gc
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Any, Final

import click

from scripts.benchmark.chain import ADMIN, BLOCK_US, TIME_US, Chain, admin_of
from twinledger.client import operations as op
from twinledger.consensus import EntryKind
from twinledger.core.consortium.governance.plan import agreed_terms_hash
from twinledger.core.consortium.governance.protocol import load_protocol
from twinledger.core.consortium.members import load_consortium
from twinledger.core.consortium.rules import MEMBERS_MAX
from twinledger.core.execution.prepare import prepare
from twinledger.core.execution.results import Block, Execution, Parent
from twinledger.core.execution.step import step
from twinledger.core.execution.transaction import parse
from twinledger.core.ledger.block import encode_body
from twinledger.core.ledger.limits import DEFAULT_LIMITS, HOUR_US
from twinledger.core.ledger.receipt import Receipt
from twinledger.core.ledger.transaction import Signer, sign
from twinledger.v1.model_pb2 import Model
from twinledger.v1.operation_pb2 import Operation
from twinledger.v1.telemetry_pb2 import Batch, Record

TWIN_COUNT: Final = 2_500
LARGEST: Final = "dtmi:utility:Largest;1"
NAMES: Final = ["utility", *[f"m{number:02}" for number in range(1, MEMBERS_MAX)]]
OTHER_ADMINS: Final = [admin_of(name) for name in NAMES[1 : DEFAULT_LIMITS.max_authors]]

Authors = Callable[[int], Sequence[Signer]]


def _alone(_number: int) -> Sequence[Signer]:
    return [ADMIN]


def with_other_admins(_number: int) -> Sequence[Signer]:
    """Returns the maximum number of authors, of whom only the last has permission."""
    return [*OTHER_ADMINS, ADMIN]


def each_member(number: int) -> Sequence[Signer]:
    """Returns the admins of the members in turn."""
    return [admin_of(NAMES[number % MEMBERS_MAX])]


@dataclass(frozen=True, slots=True)
class Attack:
    """An endless series of transactions of one kind."""

    name: str
    operations: Callable[[int], Sequence[Operation]]
    """Returns the operations of the n-th transaction."""
    authors: Authors = _alone
    refused: bool = False
    at_most: int = DEFAULT_LIMITS.max_block_transactions
    """The transactions that the state is prepared for."""
    kept: bool = True
    """Whether the block is appended, if it is not refused."""


def plain_twin(number: int) -> str:
    """Returns a twin without a model."""
    return f"t{number % TWIN_COUNT}"


def many(
    operation: Callable[[int], Operation], size: int = 100
) -> Callable[[int], list[Operation]]:
    """Puts so many operations into each transaction."""
    return lambda number: [operation(number * size + each) for each in range(size)]


def recording(twin_id: str, hour: int, series: str = "s", **column: Any) -> Operation:
    """Returns a batch with the shortest times there are, or one in an hour of its own."""
    (values,) = column.values()
    batch = Batch(series=series, times_us=[hour * HOUR_US] * len(values), **column)
    return Operation(record=Record(twin_id=twin_id, batches=[batch]))


def typed_twin(number: int) -> str:
    """Returns a twin with a largest model of its own. Together these fit no cache of the store."""
    return f"m{number % TWIN_COUNT}"


def own_model(number: int) -> str:
    """Returns the model of a `typed_twin`."""
    return f"dtmi:utility:M{number % TWIN_COUNT};1"


def extending(model_id: str, *parents: str) -> Operation:
    """Registers a model that only extends others."""
    return op.register_model(Model(id=model_id, dtdl_version=3, extends=parents))


def ground_now(chain: Chain) -> bytes:
    """Returns the ground of a new proposal."""
    return agreed_terms_hash(load_consortium(chain.stores.chain), load_protocol(chain.stores.chain))


def signed(
    chain: Chain, operations: Sequence[Operation], authors: Sequence[Signer], number: int
) -> bytes:
    """Returns a transaction for the next block."""
    height = chain.height + 1
    expires_us, salt = TIME_US + height * BLOCK_US + 10_000_000, height << 32 | number
    chain_id = chain.genesis.chain_id
    return sign(chain_id, authors, operations, expires_us, salt.to_bytes(16, "big"))


def full_block(chain: Chain, attack: Attack) -> list[bytes]:
    """Returns as many transactions as fit one block, if execution charges no more work."""
    limits = DEFAULT_LIMITS
    transactions, size, work = list[bytes](), 0, 0
    for number in range(attack.at_most):
        operations, authors = attack.operations(number), attack.authors(number)
        raw = signed(chain, operations, authors, number)
        size, work = size + len(raw), work + parse(raw, limits).work
        if size > limits.max_block_bytes or work > limits.max_block_work:
            break
        transactions.append(raw)
    return transactions


def append(chain: Chain, transactions: Sequence[bytes]) -> Execution:
    """Appends a block in which nothing is refused."""
    (done,) = chain.extend([(EntryKind.BLOCK, _body(chain, transactions))])
    check(done)
    return done


def check(done: Execution) -> None:
    """Fails if a transaction was refused. Those that the block had no room for were not."""
    executed = done.receipts[: len(done.receipts) - len(done.left_over)]
    failed = [each for each in map(Receipt.decode, executed) if not each.committed]
    if failed:
        raise click.ClickException(f"{len(failed)} refused, the first with {done.refusals[0]}")


def _body(chain: Chain, transactions: Sequence[bytes]) -> bytes:
    return encode_body(TIME_US + (chain.height + 1) * BLOCK_US, transactions)


def timed(
    chain: Chain, transactions: Sequence[bytes], *, cached: bool = False
) -> tuple[float, Execution]:
    """Executes a block twice. Returns the better thread time, without signature checks."""
    limits, chain_id, store = DEFAULT_LIMITS, chain.genesis.chain_id, chain.stores.chain
    prepared = [prepare(raw, limits, chain_id) for raw in transactions]
    block = Block.decode(1, EntryKind.BLOCK, _body(chain, transactions))
    parent, durations = Parent.of(store.header(chain.height)), list[float]()
    state = store.parent_state if cached else store
    for _ in range(2):
        gc.collect()
        started = time.thread_time()
        done = step(parent, state, block, chain_id, prepared=prepared)
        durations.append(time.thread_time() - started)
    return min(durations), done
