"""A chain that lost blocks from its middle is never used: it is executed again."""

import shutil
from pathlib import Path

import plyvel
import pytest

from scripts.benchmark.chain import Chain
from tests.support.storage.power import newest
from twinledger.consensus import Index
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.storage.chain import holes, store
from twinledger.server.storage.chain.records import header_key
from twinledger.server.storage.chain.store import ChainStore
from twinledger.server.storage.log.store import LogStore

HEIGHT = 30


def cut_power_in_a_flush(data: Path, lost: int) -> dict[bytes, bytes]:
    """Leaves two logs of LevelDB, of which the older lacks its last blocks.

    Returns the state that the chain had.
    """
    Chain.create(data).close()
    chain = Chain.open(data)
    chain.grow(20 - lost)
    shutil.copytree(data / "chain", data.with_name("image"))
    chain.grow(lost)
    chain.stores.chain.reclaim()  # starts a new log
    chain.grow(HEIGHT - 20)
    state = dict(chain.stores.chain.scan(b""))
    chain.close()
    shutil.copy(newest(data / "chain", "*.log"), data.with_name("image"))
    for journal in ("replaced", "changed"):
        shutil.copytree(
            data / "chain" / journal, data.with_name("image") / journal, dirs_exist_ok=True
        )
    shutil.rmtree(data / "chain")
    data.with_name("image").rename(data / "chain")
    return state


@pytest.mark.slow
@pytest.mark.parametrize("lost", [1, 7, 20])
def test_a_chain_with_a_hole_is_executed_again_to_the_same_state(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, lost: int
) -> None:
    state = cut_power_in_a_flush(tmp_path / "data", lost)
    chain = Chain.open(tmp_path / "data")
    assert chain.stores.chain.applied_height is None
    assert [vars(record)["missing_height"] for record in caplog.records] == [21 - lost]
    chain.begin()
    for index in range(1, HEIGHT + 1):
        chain.execute(chain.stores.log.entry(Index(index)))
    assert dict(chain.stores.chain.scan(b"")) == state
    chain.close()
    assert [path.name for path in (tmp_path / "data").glob("chain*")] == ["chain"]


def test_two_whole_logs_are_no_hole(tmp_path: Path) -> None:
    state = cut_power_in_a_flush(tmp_path / "data", lost=0)
    chain = Chain.open(tmp_path / "data")
    assert (chain.height, dict(chain.stores.chain.scan(b""))) == (HEIGHT, state)
    chain.close()


def test_a_crash_while_the_chain_is_deleted_leaves_nothing_behind(tmp_path: Path) -> None:
    data = tmp_path / "data"
    cut_power_in_a_flush(data, lost=1)
    (data / "chain").rename(data / "chain.old")
    (data / "chain.old" / "CURRENT").unlink()
    Chain.open(data).close()
    assert [path.name for path in data.glob("chain*")] == ["chain"]


def test_it_is_kept_and_refused_if_the_log_cannot_replace_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    data = tmp_path / "data"
    cut_power_in_a_flush(data, lost=1)
    monkeypatch.setattr(LogStore, "oldest", 7)
    with pytest.raises(LedgerError) as raised:
        Chain.open(data)
    assert raised.value.code is Code.DATA_DAMAGED
    assert ChainStore.height_in(data / "chain") is None
    with plyvel.DB(str(data / "chain")) as database:
        assert database.get(header_key(HEIGHT))


def test_the_check_reaches_further_back_than_a_write_buffer(tmp_path: Path) -> None:
    chain = Chain.create(tmp_path / "data")
    log = newest(tmp_path / "data" / "chain", "*.log")
    before = log.stat().st_size
    chain.configuration()
    smallest_block = log.stat().st_size - before
    chain.close()
    assert smallest_block * holes.CHECKED_HEIGHTS > store.WRITE_BUFFER_BYTES
