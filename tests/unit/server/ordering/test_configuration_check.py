"""A node judges configurations by its own ledger, exactly after the height that warrants them."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from scripts.benchmark.chain import NODE, Chain
from tests.support.consortium.drafting import recovery
from tests.support.ledger.refusals import refused
from twinledger.consensus import Configuration, Index, NodeId, Verdict
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.ordering.reconfiguration import ConfigurationCheck
from twinledger.server.storage.chain.reader import ChainReader

STRANGER = NodeId("stranger")
NOW = Configuration((NODE,))


@pytest.fixture
def chain(tmp_path: Path) -> Iterator[Chain]:
    made = Chain.create(tmp_path / "data")
    made.grow(3)
    yield made
    made.close()


def test_a_node_nobody_agreed_on_is_refused(chain: Chain) -> None:
    check = ConfigurationCheck(chain.stores.chain, b"")
    for target in (
        Configuration((NODE,), learners=(STRANGER,)),
        Configuration((NODE, STRANGER)),
        Configuration((STRANGER,), removed=(NODE,)),
    ):
        assert check(NOW, target) is Verdict.REFUSE


def test_a_configuration_that_the_ledger_decided_is_accepted(chain: Chain) -> None:
    check = ConfigurationCheck(chain.stores.chain, b"")
    left = Configuration((NODE,), removed=(STRANGER,))
    assert check(Configuration((NODE, STRANGER)), left) is Verdict.ACCEPT


def test_a_warrant_that_is_not_executed_here_yet_waits(chain: Chain) -> None:
    check = ConfigurationCheck(chain.stores.chain, b"")
    target = Configuration((NODE,), warrant=Index(chain.height + 1))
    assert check(NOW, target) is Verdict.WAIT


def test_the_height_of_the_last_change_is_known(chain: Chain) -> None:
    assert chain.stores.chain.consortium_changed_at == 0


def recovering(chain: Chain, record: bytes) -> Configuration:
    return Configuration((NODE,), warrant=Index(chain.height), record=record)


@pytest.mark.parametrize(
    "record",
    [
        b"no recovery",
        recovery().raw,
        recovery().raw.replace(b'"proof": "', b'"proof": "\\ud800'),
        b"[" * 100_000,
        b'{"format": ' + b"9" * 5_000 + b"}",
    ],
    ids=["garbage", "another chain's", "half a character", "endless nesting", "an endless number"],
)
def test_a_recovery_is_refused_whatever_its_leader_put_into_it(chain: Chain, record: bytes) -> None:
    check = ConfigurationCheck(chain.stores.chain, chain.genesis.chain_id)
    assert check(NOW, recovering(chain, record)) is Verdict.REFUSE


def test_a_recovery_is_not_refused_because_this_nodes_disk_fails(
    chain: Chain, monkeypatch: pytest.MonkeyPatch
) -> None:
    def broken(_reader: ChainReader, _key: bytes) -> bytes:
        raise LedgerError(Code.DISK_FAILED)

    check = ConfigurationCheck(chain.stores.chain, chain.genesis.chain_id)
    monkeypatch.setattr(ChainReader, "get", broken)
    with refused(Code.DISK_FAILED):
        check(NOW, recovering(chain, recovery().raw))
