"""A survivor whose journal a power cut has shortened can still prove the fork of a recovery."""

from contextlib import closing

import pytest

from scripts.benchmark.chain import Chain
from tests.support.storage.power import newest, shorten
from tests.support.storage.recoveries import certificate
from tests.support.storage.snapshots import pruned
from twinledger.server.maintenance.recovery import survivor


def grown(path):
    with closing(Chain.create(path)) as chain:
        chain.grow(140)
    return path


@pytest.mark.slow
@pytest.mark.parametrize("make", [grown, pruned])
def test_the_certified_state_is_built_again_from_the_log_or_a_snapshot(tmp_path, make):
    data = make(tmp_path / "data")
    with closing(Chain.open(data)) as chain:
        chain.stores.heads.note_newest(certificate(chain, 139))
    with survivor(data) as whole:
        fork, statement = whole.fork(), whole.statement()
    segment = newest(data / "chain/replaced", "*.data")
    shorten(segment, segment.stat().st_size - 1)
    with survivor(data) as cut:
        assert (cut.fork(), cut.statement()) == (fork, statement)
    assert (fork.height, statement.committed_height) == (138, 140)
