"""A devnet's list of nodes follows what the nodes say of the ledger."""

from dataclasses import replace
from pathlib import Path

import pytest

from tests.support.ledger.refusals import refused
from twinledger.client import Code, LedgerError
from twinledger.client.records.consortium import ConsortiumState
from twinledger.core.consortium.files.genesis import Genesis
from twinledger.core.consortium.members import Consortium
from twinledger.devnet.control import Devnet
from twinledger.devnet.creation import create
from twinledger.devnet.following import as_on_ledger, with_node
from twinledger.devnet.layout import Layout, profile_path
from twinledger.devnet.status import NodeView
from twinledger.devnet.updating import update_folder


@pytest.fixture(scope="module")
def layout(tmp_path_factory: pytest.TempPathFactory) -> Layout:
    return create(tmp_path_factory.mktemp("following") / "D", 3)


@pytest.fixture(scope="module")
def founded(layout: Layout) -> Consortium:
    return Genesis.parse(layout.genesis.read_bytes()).consortium


def without(consortium: Consortium, name: str, *, leaving: bool = False) -> Consortium:
    members = tuple(each for each in consortium.members if each.name != name)
    nodes = tuple(each for each in consortium.nodes if leaving and each[0] == name)
    return replace(consortium, members=members, leaving=nodes)


def followed(layout: Layout, *reports: tuple[Consortium, int]) -> Layout:
    states = [ConsortiumState(consortium, None, height) for consortium, height in reports]
    views = [NodeView(layout.nodes[0], Path(), 1, None, state=state) for state in states]
    return as_on_ledger(layout, views)


def test_a_removed_node_is_retired_although_it_does_not_know_that_itself(layout, founded):
    after = followed(layout, (founded, 3), (without(founded, "sensors"), 9))
    assert (after.nodes, after.retired) == (layout.nodes[:2], layout.nodes[2:])
    assert followed(after, (founded, 3)) == after
    with pytest.raises(LedgerError, match="sensors-1 is retired"):
        after.node("sensors-1")


def test_a_node_whose_vote_may_still_be_needed_is_not_retired(layout, founded):
    assert followed(layout, (without(founded, "sensors", leaving=True), 9)) == layout


def test_a_new_node_is_not_retired_by_nodes_that_have_not_seen_its_admission(layout, founded):
    *old, new = layout.nodes
    before = without(founded, "sensors")
    waiting = replace(layout, nodes=(*old, replace(new, seen_height=None)))
    assert followed(waiting, (before, 5)) == waiting
    admitted = followed(waiting, (founded, 7))
    assert followed(admitted, (before, 5)).retired == ()
    assert [node.name for node in followed(admitted, (before, 9)).retired] == [new.name]


def test_the_next_member_signs_once_the_first_is_removed(layout, founded):
    after = followed(layout, (without(founded, "utility", leaving=True), 9))
    assert after.identity().name == "maintenance/admin"


def test_a_profile_that_knows_only_former_nodes_gets_the_current_ones(layout, founded):
    former = replace(layout.profile.nodes[0], node_id="utility-0")
    replace(layout.profile, nodes=(former,), first_node="utility-0").save(profile_path(layout.path))
    state = ConsortiumState(founded, None, 9)
    views = [NodeView(node, Path(), 1, None, state=state) for node in layout.nodes]
    update_folder(layout.path, views)
    assert layout.profile.nodes == state.trusted_nodes
    assert layout.profile.first_node in [node.name for node in layout.nodes]


def test_following_the_ledger_writes_nothing_until_the_folder_is_updated(tmp_path):
    layout = create(tmp_path / "D", 2)
    founded = Genesis.parse(layout.genesis.read_bytes()).consortium
    state = ConsortiumState(without(founded, "maintenance"), None, 9)
    views = [NodeView(node, Path(), 1, None, state=state) for node in layout.nodes]
    net, _ = Devnet.open(layout.path).follow(views)
    assert Layout.load(layout.path) == layout != net.layout
    update_folder(layout.path, views)
    assert Layout.load(layout.path) == net.layout


def test_a_node_of_another_chain_is_not_added(layout):
    with refused(Code.WRONG_CHAIN):
        with_node(replace(layout, chain_id=bytes(32)), layout.node_folder(layout.nodes[0]))
