"""A `World`, which proves as a node does, beside a mirror with its blocks and a stored proof."""

from collections.abc import Iterator
from contextlib import closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.support.mirror.mirrored import certified
from tests.support.proofs.world import World
from twinledger.core.proofs.building.reads import block_transactions_claim
from twinledger.mirror.database.connecting import Database
from twinledger.mirror.database.writing import Writer
from twinledger.mirror.reading.view import View


@dataclass(frozen=True)
class Archived:
    world: World
    database: Database
    writer: Writer

    def follow(self, until: int | None = None) -> None:
        """Stores the blocks up to a height, with its proof under the world's newest head."""
        height, builder = self.world.size - 1 if until is None else until, self.world.builder()
        proof = builder.bundle(block_transactions_claim(builder, height, (), lambda *_: False))
        blocks = self.world.blocks[self.writer.position().next_height : height + 1]
        self.writer.append([certified(each) for each in blocks], None, proof)

    @contextmanager
    def view(self, identity: str = "utility/admin") -> Iterator[View]:
        with self.database.reading(None) as connection:
            yield View.open(connection, identity, 0)


@contextmanager
def archived(url: str | Path, world: World) -> Iterator[Archived]:
    """Yields a mirror of a world that has no block yet."""
    with (
        closing(Database.open(url)) as database,
        closing(Writer(database, world.genesis.chain_id)) as writer,
    ):
        yield Archived(world, database, writer)
