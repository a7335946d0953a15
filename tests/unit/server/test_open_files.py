"""How the limit of open files is shared out."""

import resource

import pytest

from tests.support.ledger.refusals import refused
from twinledger.core.ledger.errors import Code
from twinledger.server.configuration import ConnectionsSection
from twinledger.server.open_files import shares_of, when_files_open
from twinledger.server.storage.disk.failure import OutOfFiles

WANTED = ConnectionsSection()


@pytest.fixture
def limited(monkeypatch):
    """Lets a test say how many files may be open."""

    def limit(files: int) -> None:
        monkeypatch.setattr(resource, "getrlimit", lambda _: (files, files))

    return limit


def test_ports_get_the_wanted_connections_when_the_limit_allows_it(limited):
    limited(20_000)
    assert shares_of(WANTED) == WANTED


@pytest.mark.parametrize("files", [240, 1_024, 4_096])
def test_under_a_low_limit_each_port_has_a_share_and_a_reserve_is_left(limited, files):
    limited(files)
    shares = shares_of(WANTED)
    assert shares.clients > shares.peers > 0
    assert shares.clients + shares.peers < files - files // 5 - 100


def test_a_limit_too_low_for_any_node_is_named(limited):
    limited(200)
    with refused(Code.CONFIG_INVALID, "ulimit -n"):
        shares_of(WANTED)


def test_an_operation_that_runs_out_of_file_descriptors_is_retried(monkeypatch):
    monkeypatch.setattr("twinledger.server.open_files.time.sleep", lambda _: None)
    failures = [OutOfFiles("Could not write."), OutOfFiles("Could not write.")]

    def work(answer: str) -> str:
        if failures:
            raise failures.pop()
        return answer

    assert when_files_open(work, "done") == "done"


def test_an_operation_that_never_gets_a_file_descriptor_fails_in_the_end(monkeypatch):
    monkeypatch.setattr("twinledger.server.open_files.time.sleep", lambda _: None)

    def work() -> None:
        raise OutOfFiles("Could not write.")

    with pytest.raises(OutOfFiles):
        when_files_open(work)
