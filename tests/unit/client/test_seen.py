"""A height that a node claimed is kept until enough members refute it."""

from twinledger.client.connection.nodes import Endpoint
from twinledger.client.connection.session import SeenHeight

TELLER, ONE, OTHER = "maker", "plant", "utility"


def claimed(height: int) -> SeenHeight:
    seen = SeenHeight()
    seen.claim(height, Endpoint("127.0.0.1:1"))
    return seen


def test_a_height_that_two_others_do_not_know_of_is_given_up() -> None:
    seen = claimed(1_000_000)
    seen.doubt(ONE, 812, needed=2)
    seen.doubt(ONE, 815, needed=2)
    assert seen.height == 1_000_000
    seen.doubt(OTHER, 816, needed=2)
    assert seen.height == 816


def test_a_height_that_a_majority_has_reached_is_kept() -> None:
    seen = claimed(1_000)
    for node in (ONE, OTHER):
        seen.doubt(node, 1_000, needed=2)
    assert seen.height == 1_000


def test_of_two_nodes_the_other_one_is_enough() -> None:
    seen = claimed(1_000)
    seen.doubt(ONE, 812, needed=1)
    assert seen.height == 812


def test_the_only_node_is_not_checked_against_itself() -> None:
    seen = claimed(1_000)
    seen.doubt(TELLER, 812, needed=0)
    assert seen.height == 1_000


def test_a_proven_height_is_never_given_up() -> None:
    seen = claimed(1_000)
    seen.prove(900)
    for node in (ONE, OTHER, ONE, OTHER):
        seen.doubt(node, 812, needed=2)
    assert seen.height == 900


def test_a_receipt_below_a_false_height_is_not_given_up_with_it() -> None:
    seen = claimed(1_000_000)
    seen.doubt(ONE, 10, needed=2)
    seen.claim(11, Endpoint("127.0.0.1:2"))
    seen.doubt(TELLER, 0, needed=2)
    assert seen.height == 11
