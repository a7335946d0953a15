"""A node knows whether its peers reach it, and is ready only when it hears and has caught up."""

from types import SimpleNamespace

import pytest

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.monitoring.reachability import PATIENCE_S, Reachability
from twinledger.server.monitoring.readiness import LAG_MAX, Readiness

BOTH, OUT, IN, NONE = (True, True), (True, False), (False, True), (False, False)


class Node:
    """A follower of `a`, with the links to its peers `a`, `b` and `c`."""

    def __init__(self, *links: tuple[bool, bool]) -> None:
        self.now_s, self.refusal = 0.0, None
        self.peers = {
            name: SimpleNamespace(
                node_id=name, connected=out, reaches_node=back, says_node_regressed=False
            )
            for name, (out, back) in zip("abc", links, strict=False)
        }
        self.transport = SimpleNamespace(peers=self.peers)
        self.reachability = Reachability(self.transport, lambda: "me.test:7201", lambda: self.now_s)
        self.core = SimpleNamespace(leader="a", term=2, commit=100, pending_snapshot=None)
        contact = SimpleNamespace(silence_s=0.2, quiet_s=lambda _: 0.0)
        self.contact = contact
        self.replica = SimpleNamespace(
            core=self.core,
            contact=contact,
            leads=False,
            leader_commit=100,
            transport=self.transport,
        )
        self.header = SimpleNamespace(term=2, height=100)
        self.reachability.look()

    def after(self, seconds: float) -> list[str]:
        self.now_s += seconds
        self.reachability.look()
        return self.reachability.warnings()

    def obstacles(self, known_height: int = 0) -> str:
        chain = SimpleNamespace(applied_height=0, header=lambda _: self.header)
        monitors = SimpleNamespace(refusal=lambda: self.refusal, reachability=self.reachability)
        return " ".join(Readiness(self.replica, chain, monitors, known_height).obstacles())


@pytest.mark.parametrize(
    ("links", "start"),
    [
        ((OUT, OUT), "No peer has reached me at me.test:7201, although I reach a, b. Check"),
        ((OUT, NONE), "No peer has reached me at me.test:7201, although I reach a. Check"),
        ((NONE, NONE), "No peer has reached me at me.test:7201. They are down"),
        ((BOTH, OUT), "I reach b, but get nothing from there at me.test:7201."),
    ],
)
def test_peers_that_do_not_reach_the_node_are_named_after_a_while_and_logged_once(
    links, start, caplog
):
    node = Node(*links)
    assert node.after(PATIENCE_S - 0.5) == []
    (warning,) = node.after(0.5)
    assert warning.startswith(start)
    assert (node.after(60), caplog.messages) == ([warning], ["peers do not reach this node"])
    for peer in node.peers.values():
        peer.reaches_node = True
    assert node.after(0) == []


@pytest.mark.parametrize("links", [(), (BOTH, BOTH), (BOTH, NONE), (IN, NONE)])
def test_a_node_that_is_reached_or_has_no_peers_does_not_blame_its_address(links):
    assert Node(*links).after(60) == []


def test_a_follower_is_ready_while_it_hears_its_leader_and_lags_by_few_blocks():
    node = Node(BOTH, NONE)
    node.replica.leader_commit += LAG_MAX
    assert node.obstacles() == ""
    assert "catching up, and has executed block 100" in node.obstacles(known_height=101)


@pytest.mark.parametrize(
    ("part", "name", "value", "reason"),
    [
        ("replica", "leader_commit", 101 + LAG_MAX, "catching up"),
        ("core", "commit", 101 + LAG_MAX, "catching up"),
        ("core", "term", 3, "catching up"),
        ("core", "pending_snapshot", object(), "catching up"),
        ("core", "leader", None, "No leader is known"),
        ("core", "leader", "b", "The leader b is silent, or cannot be reached"),
        ("contact", "quiet_s", lambda _: 3.0, "The leader a is silent"),
    ],
)
def test_a_node_that_is_not_ready_says_why(part, name, value, reason):
    node = Node(BOTH, IN)
    setattr(getattr(node, part), name, value)
    assert reason in node.obstacles()


def test_a_node_that_lost_data_says_so_unless_a_peer_accepts_it():
    node = Node(NONE, NONE)
    node.core.leader, node.peers["b"].says_node_regressed = None, True
    (warning,) = node.after(PATIENCE_S)
    assert warning.startswith("This node is refused by b for having lost data.")
    assert node.obstacles() == warning
    node.peers["a"].connected = node.peers["a"].reaches_node = True
    assert node.after(0) == []


def test_one_of_four_members_cannot_tell_a_node_that_it_lost_data():
    node = Node(NONE, NONE, NONE)
    node.peers["b"].says_node_regressed = True
    assert node.after(PATIENCE_S)[0].startswith("No peer has reached me")
    node.peers["c"].says_node_regressed = True
    assert node.after(0)[0].startswith("This node is refused by b, c")


def test_an_unreachable_node_names_that_cause_and_not_the_missing_leader():
    node = Node(OUT, OUT)
    node.core.leader, node.refusal = None, LedgerError(Code.DRAINING)
    (warning,) = node.after(PATIENCE_S)
    assert node.obstacles() == f"{node.refusal.message} {warning}"
