"""A short chain with something of everything, and the means to store and compare it."""

import sqlite3
from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass, replace
from functools import cache
from typing import Any

import psycopg
import pytest
from sqlalchemy import select

from tests.support.execution.chain import (
    MAKER,
    SECOND_US,
    START_US,
    UTILITY,
    Chain,
    key_proof,
    signer,
)
from tests.support.mirror.mirrored import certified
from tests.support.twins.build import model, prop
from twinledger.client import operations as op
from twinledger.core.consortium.governance.changes import ChangeRules
from twinledger.core.consortium.governance.plan import agreed_terms_hash
from twinledger.core.consortium.governance.protocol import load_protocol
from twinledger.core.consortium.members import load_consortium
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.roles import Role
from twinledger.core.twins.access_rules import Permission
from twinledger.mirror.database import schema
from twinledger.mirror.database.blocks import CertifiedBlock
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.versions.derivation import Derivation
from twinledger.mirror.database.versions.lookups import covered_ranges
from twinledger.mirror.database.versions.passing import Passing
from twinledger.mirror.database.versions.summaries import summaries
from twinledger.mirror.database.writing import Writer
from twinledger.v1.operation_pb2 import MigrateTwin, Operation

TANK = "dtmi:utility:Tank;1"
GARBAGE = (b"", b"\0\xff no transaction")
METERS = 60
"""Enough rows for PostgreSQL's staged upsert."""

postgresql_in_the_long_suite = pytest.mark.parametrize(
    "shared", ["sqlite", pytest.param("postgresql", marks=pytest.mark.full)], indirect=True
)
"""For a test whose SQL the short suite runs on PostgreSQL in another test."""


@dataclass(frozen=True)
class Story:
    """The blocks from genesis, and the records after each."""

    chain_id: bytes
    blocks: tuple[CertifiedBlock, ...]
    states: tuple[list[tuple[bytes, bytes]], ...]

    @property
    def height(self) -> int:
        return len(self.blocks) - 1


def count(twin_id: str, amount: float) -> Operation:
    return op.update_twin(twin_id, [op.increment_property("starts", amount)])


def _transactions(chain: Chain) -> Iterator[list[bytes]]:
    """Yields the transactions of blocks 1 to 7."""
    sign, gateway = chain.sign, signer("utility/gateway").key.public_key
    proof = key_proof(gateway, "utility/gateway")
    tank = model(TANK, prop("level", "double"), prop("volume", "double"))
    yield [
        sign(op.admit_identity("utility/gateway", gateway, Role.DEVICE, key_proof=proof)),
        sign(op.register_model(tank)),
        sign(op.create_twin("pump", model='a "pump" \\', set={"starts": 1, "state": "off"})),
        sign(op.create_twin("tank", set={"level": 2, "volume": 9}, observed_at=START_US - 5)),
        sign(*[op.create_twin(f"meter-{n}", set={"flow": 0.5}) for n in range(METERS)]),
    ]
    yield [
        sign(op.relate("pump", "feeds", "meter-0"), op.relate("pump", "feeds", "tank")),
        sign(op.put_rule("pump", op.rule("member:maker", [Permission.READ, Permission.WRITE]))),
        sign(op.record("pump", {"flow": [(START_US - 2, 1.5), (START_US - 2, 2.5)]})),
    ]
    yield [
        sign(count("pump", 2)),
        sign(count("pump", 3), op.update_twin("pump", set={"speed": 1.5}, desired={"state": "on"})),
        *GARBAGE,
        sign(count("nobody", 1)),
        sign(op.update_twin("pump", set={"speed": 2}), op.update_twin("pump", set={"speed": 3})),
    ]
    yield []
    migration = MigrateTwin(
        twin_id="tank", model=TANK, properties=["reported/level", "reported/volume"], value_bytes=99
    )
    yield [
        sign(Operation(migrate_twin=migration)),
        sign(op.unrelate("pump", "feeds", "meter-0"), op.update_twin("pump", delete=["state"])),
        sign(op.retire_twin("meter-1", successor="meter-2")),
        sign(op.transfer_twin("meter-3", "maker"), by=(UTILITY, MAKER)),
    ]
    ground = agreed_terms_hash(load_consortium(chain.state), load_protocol(chain.state))
    yield [
        sign(op.propose(ground, ChangeRules((), (("max_authors", 9),)))),
        sign(op.update_twin("tank", set={"level": 3}), op.update_twin("tank", set={"level": 4})),
        sign(op.record("pump", {"flow": [(START_US - 9, 4)], "mode": [(START_US, "auto")]})),
        sign(count("pump", 4), count("pump", 5)),
    ]
    yield [sign(*[op.update_twin(f"meter-{n}", set={"flow": n / 2}) for n in range(4, METERS)])]


@cache
def story() -> Story:
    chain = Chain()
    blocks, states = [certified(chain.newest)], [list(chain.state.scan(b""))]
    for transactions in _transactions(chain):
        results = chain.append(*transactions, time_us=chain.now_us + SECOND_US)
        refused = sum(not result.committed for result in results)
        assert refused == (3 if GARBAGE[1] in transactions else 0), chain.newest.refusals
        blocks.append(certified(chain.newest))
        states.append(list(chain.state.scan(b"")))
    return Story(chain.genesis.chain_id, tuple(blocks), tuple(states))


def without_writes(*blocks: CertifiedBlock) -> list[CertifiedBlock]:
    return [replace(block, writes=None) for block in blocks]


def pruned(*blocks: CertifiedBlock) -> list[CertifiedBlock]:
    return [replace(block, body=None, writes=None) for block in blocks]


@contextmanager
def opened(url: str) -> Iterator[tuple[Database, Writer]]:
    with closing(Database.open(url)) as database, closing(Writer(database, story().chain_id)) as w:
        yield database, w


@contextmanager
def refused(code: Code) -> Iterator[pytest.ExceptionInfo[LedgerError]]:
    with pytest.raises(LedgerError) as caught:
        yield caught
    assert caught.value.code is code, caught.value


def execute(url: str, statement: str, **values: bytes) -> int:
    """Runs a statement beside the mirror, as anybody with the password could. Counts its rows."""
    if url.startswith("sqlite"):
        with closing(sqlite3.connect(url.removeprefix("sqlite:///"))) as connection, connection:
            return connection.execute(statement, values).rowcount
    for name in values:
        statement = statement.replace(f":{name}", f"%({name})s")
    with psycopg.connect(url) as server:
        return server.execute(statement, values or None).rowcount


def content(database: Database) -> dict[str, list[tuple[Any, ...]]]:
    """Returns the rows of every table, but all versions of records for those that store them.

    Which versions have rows depends on where the checkpoints are.
    """
    with database.reading(None) as connection:
        tables = {
            name: list(map(tuple, connection.execute(select(table).order_by(*table.primary_key))))
            for name, table in schema.metadata.tables.items()
            if table not in schema.VERSION_TABLES
        }
        versions = set(map(tuple, connection.execute(select(schema.record_versions))))
        for covered in covered_ranges(connection):
            derivation = Derivation(connection, covered, Passing(covered.start))
            for each in summaries(connection, covered):
                keys = derivation.add_block(each)
                versions |= {(key, each.height, derivation.value(key)) for key in keys}
    return tables | {"record_versions": sorted(versions, key=lambda row: row[:2])}


def rows(database: Database, query: str) -> list[tuple[Any, ...]]:
    with database.reading(None) as connection:
        return list(map(tuple, connection.exec_driver_sql(query)))


def values(database: Database, twin_id: str, key: str) -> list[str | None]:
    """Returns the JSON of every value that a part had; "removed" for a removal."""
    query = f"SELECT json, removed FROM changes WHERE twin_id = '{twin_id}' AND key = '{key}'"
    changes = rows(database, f"{query} ORDER BY version")
    return ["removed" if removed else text for text, removed in changes]
