"""The history tree is served at the paths of c2sp.org/tlog-tiles, and nothing else is."""

from collections.abc import Callable, Iterator
from dataclasses import replace
from itertools import pairwise

import pytest
from sqlalchemy import Connection, create_engine, delete, insert, update

from tests.support.ledger.refusals import refused
from tests.support.ledger.trees import MemoryHistory
from tests.support.mirror.mirrored import Mirrored, certified
from tests.support.reference.tlog_client import TlogClient, leaf_hash, root_of, tile_path
from twinledger.core.ledger.errors import Code
from twinledger.core.ledger.heads.checkpoint import Checkpoint
from twinledger.core.ledger.heads.cosignature import log_line
from twinledger.core.ledger.heads.note import encode_note
from twinledger.core.ledger.keys import SigningKey
from twinledger.core.ledger.trees.history_tree import root
from twinledger.mirror.database import schema, subtrees
from twinledger.portal.tiles import Tile, answer, number_path

ORIGIN = f"twinledger/{'ab' * 32}"
LOG = SigningKey.load(b"log".ljust(32, b"."))
SIZE = 66_000
LEAVES = [b"header %d" % number for number in range(SIZE)]


@pytest.fixture(scope="module")
def history() -> MemoryHistory:
    return MemoryHistory.of(LEAVES)


def checkpoint_of(history: MemoryHistory, size: int) -> bytes:
    head = Checkpoint(ORIGIN, size, root(history, size))
    return encode_note(head.encode(), [log_line(LOG, head)])


@pytest.fixture(scope="module")
def stored() -> Iterator[Connection]:
    """A database with all leaves as headers, which came in batches of uneven sizes."""
    engine = create_engine("sqlite://")
    with engine.connect() as connection:
        schema.metadata.create_all(connection)
        columns = "height, header, time_us, hash, certified_by"
        rows = list(enumerate(LEAVES))
        connection.exec_driver_sql(f"INSERT INTO blocks({columns}) VALUES (?, ?, 0, '', '')", rows)
        for sizes in pairwise((0, 1, 255, 256, 257, 1000, 65_535, SIZE)):
            subtrees.grow(connection, *sizes)
        required = {each.name: 0 for each in schema.mirror.c if not each.nullable}
        connection.execute(insert(schema.mirror).values(required))
        connection.commit()
        yield connection
    engine.dispose()


Tiles = Callable[[int], Connection]


@pytest.fixture
def tiles(stored: Connection, history: MemoryHistory) -> Iterator[Tiles]:
    """Gives the database a checkpoint of so many blocks."""

    def certify(size: int) -> Connection:
        stored.execute(update(schema.mirror).values(checkpoint=checkpoint_of(history, size)))
        return stored

    yield certify
    stored.rollback()


def client(served: Connection) -> TlogClient:
    return TlogClient(lambda path: answer(served, path).content, ORIGIN, LOG.public_key)


@pytest.mark.slow
@pytest.mark.parametrize("size", [1, 2, 255, 256, 257, 512, 1000, 65_536, SIZE])
def test_a_client_finds_the_root_of_the_checkpoint_in_the_tiles(tiles: Tiles, size: int) -> None:
    log = client(tiles(size))
    served, expected = log.checkpoint()
    assert served == size
    assert log.root(size) == expected


def test_the_entries_are_the_headers_whose_hashes_the_tiles_have(tiles: Tiles) -> None:
    log = client(tiles(700))
    assert log.entries(700) == LEAVES[:700]
    assert [leaf_hash(entry) for entry in log.entries(700)] == log.hashes(0, 700)


def test_a_tile_is_the_same_whatever_was_certified_when_it_was_asked_for(
    tiles: Tiles,
) -> None:
    for path in ("tile/0/000.p/7", "tile/1/000.p/2", "tile/entries/001", "tile/entries/001.p/9"):
        answers = [answer(tiles(size), path) for size in (700, 5000, SIZE)]
        assert answers[0].immutable
        assert answers.count(answers[0]) == 3


def test_nothing_is_served_beyond_what_is_certified(tiles: Tiles) -> None:
    served = tiles(600)
    assert len(answer(served, "tile/0/002.p/88").content) == 88 * 32
    for path in ("tile/0/002.p/89", "tile/0/002", "tile/0/003.p/1", "tile/1/000.p/3", "tile/2/000"):
        with refused(Code.TILE_NOT_FOUND):
            answer(served, path)
    with refused(Code.TILE_NOT_FOUND):
        answer(served, "tile/entries/002.p/89")


@pytest.mark.parametrize(
    "path",
    [
        "",
        "tile",
        "Checkpoint",
        "checkpoint/",
        "tile/0/0",
        "tile/0/0000",
        "tile/00/000",
        "tile/64/000",
        "tile/-1/000",
        "tile/0/000.p/0",
        "tile/0/000.p/01",
        "tile/0/000.p/256",
        "tile/0/000.p/",
        "tile/0/x000/000",
        "tile/0/x001",
        "tile/0/001/002",
        "tile/0/x001/x002",
        "tile/0/" + "x999/" * 40 + "999",
        "tile/entries/../checkpoint",
        "tile/0/\u0660\u0660\u0660",
    ],
)
def test_a_path_that_is_not_exactly_a_tiles_path_is_not_served(tiles: Tiles, path: str) -> None:
    with refused(Code.TILE_NOT_FOUND):
        answer(tiles(SIZE), path)


def test_before_the_first_checkpoint_there_is_no_log(stored: Connection) -> None:
    with refused(Code.MIRROR_NOT_READY):
        answer(stored, "checkpoint")


def test_a_tile_that_has_lost_a_row_is_not_served(tiles: Tiles) -> None:
    served = tiles(600)
    served.execute(delete(schema.blocks).where(schema.blocks.c.height == 7))
    with refused(Code.INTERNAL, "missing"):
        answer(served, "tile/0/000")


def test_after_a_cut_the_tiles_are_those_of_the_new_history(database_url: str) -> None:
    with Mirrored(database_url) as mirrored:
        chain, blocks = mirrored.chain, mirrored.blocks
        for _ in range(260):
            chain.append()
            blocks.append(certified(chain.newest))
        mirrored.writer.append(blocks[1:])
        mirrored.writer.cut(254)
        other = replace(blocks[255].header, time_us=blocks[255].header.time_us + 1)
        headers = [*(block.header.encode() for block in blocks[:255]), other.encode()]
        checkpoint = checkpoint_of(MemoryHistory.of(headers), 256)
        mirrored.writer.append([replace(blocks[255], header=other)], checkpoint)
        with mirrored.database.reading(None) as connection:
            log = client(connection)
            assert log.checkpoint() == (256, log.root(256))
            assert log.entries(256) == headers


@pytest.mark.parametrize("number", [0, 7, 999, 1000, 67_000, 1_234_067, 999_999_999, 10**15])
def test_a_number_is_written_in_groups_of_three_digits(number: int) -> None:
    assert tile_path("0", number, 256) == f"tile/0/{number_path(number)}"
    assert Tile.parse(f"tile/0/{number_path(number)}") == Tile(0, number, 256)
    assert number_path(1_234_067) == "x001/x234/067"


def test_the_client_of_these_tests_hashes_as_the_ledger_does(history: MemoryHistory) -> None:
    assert root_of([leaf_hash(leaf) for leaf in LEAVES[:300]]) == root(history, 300)
