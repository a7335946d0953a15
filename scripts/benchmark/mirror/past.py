"""Times the proof of an old value and the evidence for a case, and measures the archive's disk.

One chain of four members is executed, and its blocks go to the mirror's own writer. It grows to
1,000, 10,000 and 20,000 twins. At each size one twin gets updates, each in a block of its own:
100,000 among 10,000 twins, and 200 at the other sizes, which show how the time grows. Then its
value from before those updates is proven, and evidence is made for their period. Among 10,000 twins
it is also made for a period in which every twin changes between any two of its states.
"""

import time
from collections.abc import Callable, Iterable, Iterator
from contextlib import closing
from functools import partial
from itertools import islice
from typing import Final

from scripts.benchmark.chain import ADMIN, BLOCK_US, TIME_US, Chain
from scripts.benchmark.parts.proofs import NAMES, PER_TRANSACTION, certified_builder, four_members
from twinledger.client import operations as op
from twinledger.client import proofs
from twinledger.client.proofs import Proof
from twinledger.consensus import EntryKind
from twinledger.core.execution.results import Execution
from twinledger.core.execution.step import genesis_block
from twinledger.core.ledger.block import encode_body
from twinledger.mirror.cases.assembling import assemble
from twinledger.mirror.cases.request import CaseRequest
from twinledger.mirror.database.blocks import Body, CertifiedBlock
from twinledger.mirror.database.connecting import Database, is_sqlite
from twinledger.mirror.database.schema import VERSION_TABLES
from twinledger.mirror.database.writing import Writer
from twinledger.mirror.past.progress import no_progress
from twinledger.mirror.past.questions import PermittedProver
from twinledger.mirror.reading.view import View
from twinledger.v1.operation_pb2 import Operation

from .parts import Figure, Setting

UPDATES_AMONG: Final = {1_000: 200, 10_000: 100_000, 20_000: 200}
_TWIN: Final = "pack-0"
_ROUNDS: Final = 12
_BLOCKS_AT_ONCE: Final = 500
_SIZES: Final = {
    True: "SELECT tbl_name, sum(pgsize) FROM dbstat JOIN sqlite_schema USING (name) GROUP BY 1",
    False: "SELECT relname, pg_total_relation_size(oid) FROM pg_class"
    " WHERE relkind = 'r' AND relnamespace = current_schema()::regnamespace",
}
"""The bytes of each table with its indexes, by whether the database is SQLite."""


def measure(setting: Setting) -> Iterator[Figure]:
    """Yields the figures of each size."""
    chain = Chain.create(setting.folder / "chain", members=four_members(), kept_changes_bytes=0)
    chain.checks_signatures = False
    with (
        closing(chain),
        closing(Database.open(setting.database)) as database,
        closing(Writer(database, chain.genesis.chain_id)) as writer,
    ):
        writer.append([certified(genesis_block(chain.genesis))])
        created = 0
        for full_twins, full_updates in UPDATES_AMONG.items():
            twins, updates = setting.scaled(full_twins), setting.scaled(full_updates)
            extend(chain, writer, batches(map(_new_twin, range(created, twins)), PER_TRANSACTION))
            created, height, before = twins, chain.height, table_bytes(database)
            changes = (op.update_twin(_TWIN, set={"soh": 100 - n / 1e4}) for n in range(updates))
            extend(chain, writer, batches(changes, 1))
            setup = f"among {twins:,} twins, {updates:,} updates"
            for name, prove in (("an old value", _old_value), ("a case", _case)):
                yield from _timed(database, f"{name} {setup}", partial(prove, height, chain.height))
            if full_updates == max(UPDATES_AMONG.values()):
                growth = {name: size - before[name] for name, size in table_bytes(database).items()}
                name = "the mirror's disk for an update in a block of its own"
                yield Figure(name, sum(growth.values()) / updates, "bytes")
                of_states = sum(growth[table.name] for table in VERSION_TABLES)
                yield Figure("of that for old states", of_states / updates, "bytes")
                yield from _busy_case(database, chain, writer, twins)


def _busy_case(database: Database, chain: Chain, writer: Writer, twins: int) -> Iterator[Figure]:
    height = chain.height
    changes = (
        op.update_twin(f"pack-{number}", set={"soh": 80.0 - turn})
        for turn in range(_ROUNDS)
        for number in range(twins)
    )
    extend(chain, writer, batches(changes, min(twins, PER_TRANSACTION)))
    name = f"a case while all {twins:,} twins change {_ROUNDS} times"
    yield from _timed(database, name, partial(_case, height, chain.height))


def _new_twin(number: int) -> Operation:
    return op.create_twin(f"pack-{number}", set={"co2": 4107, "soh": 100.0, "serial": f"S{number}"})


def _old_value(height: int, _newest: int, view: View) -> Proof:
    return PermittedProver(view, no_progress).prove(
        proofs.twin_property(_TWIN, "reported/soh", at=height)
    )


def _case(height: int, newest: int, view: View) -> Proof:
    request = CaseRequest(_TWIN, _time_us(height), _time_us(newest) + 1, ("soh", "co2"))
    return assemble(view, no_progress, request).proof


def _timed(database: Database, name: str, prove: Callable[[View], Proof]) -> Iterator[Figure]:
    begun = time.perf_counter()
    with database.reading(None) as connection:
        proof = prove(View.open(connection, ADMIN.identity, TIME_US))
    yield Figure(name, time.perf_counter() - begun, "s", "under 15 s among 10,000 twins")
    yield Figure("its file", len(proof.raw), "bytes", "under 100,000")


def extend(
    chain: Chain, writer: Writer, blocks: Iterable[list[Operation]], at_once: int = _BLOCKS_AT_ONCE
) -> None:
    """Executes and stores blocks of one transaction each, and the proof of the last."""
    for batch in batches(blocks, at_once):
        bodies = [
            encode_body(_time_us(height), [chain.sign(height, *operations)])
            for height, operations in enumerate(batch, chain.height + 1)
        ]
        executed = chain.extend([(EntryKind.BLOCK, body) for body in bodies])
        if refusals := [each.refusals for each in executed if each.refusals]:
            raise RuntimeError(f"a transaction was refused: {refusals[0]}")
        writer.append(list(map(certified, executed)))
    writer.store_trees(no_progress)
    with chain.stores.chain.snapshot() as reader:
        builder = certified_builder(chain, reader)
        writer.append([], proof=builder.bundle(builder.head_claim()))


def certified(done: Execution) -> CertifiedBlock:
    """Returns an executed block as the mirror takes it."""
    return CertifiedBlock(done.header, NAMES, Body(done.transactions, done.receipts), done.writes)


def table_bytes(database: Database) -> dict[str, int]:
    """Returns the size of each table with its indexes."""
    with database.reading(None) as connection:
        rows = connection.exec_driver_sql(_SIZES[is_sqlite(connection)])
        return {name: int(size) for name, size in rows}


def _time_us(height: int) -> int:
    return TIME_US + height * BLOCK_US


def batches[Item](items: Iterable[Item], size: int) -> Iterator[list[Item]]:
    """Yields the items in lists of a size."""
    rest = iter(items)
    return iter(lambda: list(islice(rest, size)), [])
