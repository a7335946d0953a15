"""A node may never report less progress than before; losing the memory makes nothing unsafe."""

import time
from unittest.mock import patch

import pytest

from twinledger.consensus import NodeId
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.storage.folder.peer_memory import OVERTAKEN_S, PeerMemory, PeerProgress

PEER = NodeId("other-1")


@pytest.fixture
def memory(tmp_path):
    return PeerMemory.open(tmp_path / "peers.json")


def refused(memory: PeerMemory, progress: PeerProgress) -> bool:
    """Whether a greeting some seconds from now counts as that of a node that lost something."""
    try:
        with patch.object(time, "monotonic", return_value=time.monotonic() + OVERTAKEN_S):
            memory.check(PEER, progress)
    except LedgerError as error:
        return error.code is Code.PEER_REGRESSED
    return False


def test_a_node_never_seen_is_accepted(memory):
    assert not refused(memory, PeerProgress(1, 0))


def test_the_same_start_may_greet_again_and_a_later_one_too(memory):
    memory.check(PEER, PeerProgress(3, 10))
    assert not refused(memory, PeerProgress(3, 10))
    assert not refused(memory, PeerProgress(4, 10))


def test_an_earlier_start_is_refused_after_a_restart_of_ours_too(memory, tmp_path):
    memory.check(PEER, PeerProgress(3, 10))
    assert refused(PeerMemory.open(tmp_path / "peers.json"), PeerProgress(2, 10))


def test_a_log_shorter_than_what_was_acknowledged_is_refused(memory, tmp_path):
    memory.check(PEER, PeerProgress(1, 0))
    memory.acknowledged(PEER, 50)
    assert refused(memory, PeerProgress(2, 49))
    memory.save()
    assert refused(PeerMemory.open(tmp_path / "peers.json"), PeerProgress(2, 49))
    assert not refused(PeerMemory.open(tmp_path / "peers.json"), PeerProgress(2, 50))


def test_a_log_that_was_truncated_above_what_is_committed_is_accepted(memory):
    memory.check(PEER, PeerProgress(1, 80))
    memory.acknowledged(PEER, 50)
    assert not refused(memory, PeerProgress(2, 60))


def test_a_refused_greeting_records_nothing(memory):
    memory.check(PEER, PeerProgress(3, 10))
    memory.acknowledged(PEER, 10)
    assert refused(memory, PeerProgress(9, 0))
    assert not refused(memory, PeerProgress(4, 10))


@pytest.mark.parametrize("content", [b"", b"[]", b"{", b'{"format": 9}', b'{"format": 1}'])
def test_an_unreadable_memory_counts_as_empty(tmp_path, content):
    path = tmp_path / "peers.json"
    path.write_bytes(content)
    assert not refused(PeerMemory.open(path), PeerProgress(1, 0))


def signed(size: int | None, root: str = "aa", boot: int = 1) -> PeerProgress:
    return PeerProgress(boot, 0, size, root)


@pytest.mark.parametrize(("later", "refusal"), [(6, True), (7, False), (8, False), (None, False)])
def test_a_node_that_forgot_what_it_signed_is_refused(
    memory, tmp_path, later: int | None, refusal: bool
) -> None:
    memory.check(PEER, signed(7))
    memory.save()
    assert refused(PeerMemory.open(tmp_path / "peers.json"), signed(later)) == refusal
    assert refused(memory, signed(later)) == refusal


def test_a_node_that_presents_another_head_of_the_size_it_signed_is_refused(
    memory: PeerMemory,
) -> None:
    memory.check(PEER, signed(7, "aa"))
    assert refused(memory, signed(7, "bb"))


def test_a_node_that_may_not_sign_for_a_while_forgets_nothing(memory: PeerMemory) -> None:
    memory.check(PEER, signed(7))
    memory.check(PEER, signed(None, "", boot=2))
    assert refused(memory, signed(6, boot=3))


def test_a_greeting_that_may_have_been_overtaken_is_refused_without_an_alarm(memory) -> None:
    with patch.object(time, "monotonic", return_value=100.0):
        memory.check(PEER, signed(7))
        with pytest.raises(LedgerError, match="CONNECTION_LOST"):
            memory.check(PEER, signed(6))
        assert refused(memory, signed(6))
