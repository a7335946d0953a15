"""A chain in memory whose blocks go into a real database.

`database_url` (tests/support/servers/postgres.py) gives a test an empty database of each kind.
For a wider scope:

    @pytest.fixture(scope="module", params=DATABASES)
    def mirrored(request):
        with Mirrored(empty_database(request, request.param)) as mirrored:
            yield mirrored
"""

from collections.abc import Sequence
from contextlib import closing
from functools import cache
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Self

from tests.support.execution.chain import MAKER, SECOND_US, UTILITY, Chain, Judged
from tests.support.execution.transactions import proposal_of, proposing
from twinledger.client.operations import vote
from twinledger.core.consortium.governance import proposals
from twinledger.core.consortium.governance.changes import ChangeProtocol
from twinledger.core.execution.results import Execution
from twinledger.core.ledger.transaction import Signer
from twinledger.mirror.database.blocks import Body, CertifiedBlock
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.writing import Writer
from twinledger.v1.operation_pb2 import Operation


def certified(execution: Execution) -> CertifiedBlock:
    """Returns an executed block as the mirror would get it."""
    body = Body(execution.transactions, execution.receipts, execution.refusals)
    return CertifiedBlock(execution.header, ("maker", "utility"), body, execution.writes)


@cache
def _empty_sqlite(chain_id: bytes) -> bytes:
    """Returns a new database's file. Creating its tables would be a large part of many a test."""
    with TemporaryDirectory() as folder:
        path = Path(folder, "mirror.sqlite")
        with closing(Database.open(path)) as database:
            Writer(database, chain_id).close()
        return path.read_bytes()


class Mirrored:
    """A chain at genesis and its mirror's database. Close it, or use it in a `with`.

    Attributes:
        blocks: All blocks so far, from genesis.
    """

    def __init__(self, url: str | Path, chain: Chain | None = None) -> None:
        self.chain = chain or Chain()
        self.database = Database.open(url)
        if (path := self.database.path) and path.parent.is_dir() and not path.exists():
            path.touch(mode=0o600)
            path.write_bytes(_empty_sqlite(self.chain.genesis.chain_id))
        self.writer = Writer(self.database, self.chain.genesis.chain_id)
        self.blocks: list[CertifiedBlock] = []
        self.store_newest()

    def run(
        self, *operations: Operation, by: Sequence[Signer] = (UTILITY,), time_us: int | None = None
    ) -> Judged:
        """Stores a block of one transaction, which must take effect. `append` takes any."""
        lifetime_us = SECOND_US + max(0, (time_us or 0) - self.chain.now_us)
        signed = self.chain.sign(*operations, by=by, expires_in_us=lifetime_us)
        (result,) = self.append(signed, time_us=time_us)
        assert result.committed, self.chain.newest.refusals
        return result

    def append(self, *transactions: bytes, time_us: int | None = None) -> list[Judged]:
        """Executes and stores a block of these transactions."""
        results = self.chain.append(*transactions, time_us=time_us)
        self.store_newest()
        return results

    def upgrade(self, version: int = 2) -> None:
        """Stores the two blocks in which the members vote for a protocol, from the next one on."""
        chain = self.chain
        self.append(proposing(chain, ChangeProtocol(version, chain.newest.header.height + 3)))
        number = proposals.count(chain.state)
        self.run(vote(number, proposal_of(chain, number).plan, approve=True), by=[MAKER])

    def store_newest(self) -> None:
        """Stores the block that `chain` executed last."""
        self.blocks.append(certified(self.chain.newest))
        self.writer.append(self.blocks[-1:])

    def rows(self, query: str) -> list[tuple[Any, ...]]:
        """Returns the answer to an SQL query."""
        with self.database.reading(None) as connection:
            return list(map(tuple, connection.exec_driver_sql(query.replace("%", self._percent))))

    @property
    def _percent(self) -> str:
        return "%" if self.database.path else "%%"

    def close(self) -> None:
        self.writer.close()
        self.database.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_error: object) -> None:
        self.close()
