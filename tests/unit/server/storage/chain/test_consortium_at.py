"""The consortium is known exactly after every height, however much of the state is pruned."""

from pathlib import Path

from scripts.benchmark.chain import Chain
from tests.support.ledger.refusals import refused
from twinledger.consensus import Configuration, EntryKind, NodeId
from twinledger.core.consortium.members import Consortium
from twinledger.core.ledger.errors import Code


def test_the_consortium_of_every_height_is_found(tmp_path: Path) -> None:
    chain = Chain.create(tmp_path / "data")
    chain.grow(5)
    nobody = Configuration((NodeId("nobody"),)).encode()
    chain.extend([(EntryKind.CONFIGURATION, nobody)])
    chain.grow(5)
    chain.configuration()

    consortiums = [
        Consortium.decode(chain.stores.chain.consortium_at(height)) for height in range(13)
    ]
    assert [consortium.set_number for consortium in consortiums] == [0] * 6 + [1] * 6 + [2]
    with refused(Code.BLOCK_NOT_FOUND):
        chain.stores.chain.consortium_at(13)
    chain.close()
