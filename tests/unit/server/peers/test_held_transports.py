"""The transport keys in a node's folder, and how a running node takes up a new one."""

import asyncio
from pathlib import Path

import pytest

from tests.support.ledger.refusals import refused
from twinledger.consensus import NodeId
from twinledger.core.consortium.nodes import Node, NodeCertificate
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.server.keys_in_use import HeldTransports
from twinledger.system.credentials.certificates import check
from twinledger.system.credentials.node_keys import (
    NodeKeys,
    add_transport,
    forget_transports,
    public_transports,
)

NAME = "utility/utility-1"
NODE_ID = NodeId("utility-1")


def unsealed(_: Path) -> bytes:
    raise AssertionError("nothing is sealed")


@pytest.fixture
def keys(tmp_path) -> NodeKeys:
    return NodeKeys.create(tmp_path, NAME)


def record(*certificates: bytes) -> Node:
    presented = tuple(NodeCertificate(each, 1) for each in certificates)
    return Node(NODE_ID, "a:1", "a:2", True, b"", b"", presented)


def load(folder: Path, keys: NodeKeys, presented: bytes | None = None) -> NodeKeys:
    """Reads the folder for a record with these keys."""
    certificates = (NodeCertificate(presented or keys.transports[0].certificate, 1),)
    witness, log = keys.witness.public_key, keys.log.public_key
    return NodeKeys.load(folder, Node(NODE_ID, "a:1", "a:2", True, witness, log, certificates))


def test_an_added_key_is_held_beside_the_first(tmp_path, keys):
    added = add_transport(tmp_path, NAME)
    check(added, NODE_ID)
    first = keys.transports[0].certificate
    assert set(public_transports(tmp_path)) == {first, added}
    assert {each.certificate for each in load(tmp_path, keys).transports} == {first, added}
    assert all(path.stat().st_mode & 0o077 == 0 for path in tmp_path.glob("transport*"))


def test_a_node_starts_with_any_key_that_its_record_names(tmp_path, keys):
    added = add_transport(tmp_path, NAME)
    loaded = load(tmp_path, keys)
    witness, log = keys.witness.public_key, keys.log.public_key
    for presented in (keys.transports[0].certificate, added):
        certificates = (NodeCertificate(presented, 1),)
        loaded.check(Node(NODE_ID, "a:1", "a:2", True, witness, log, certificates))
    certificates = (NodeCertificate(b"another", 1),)
    with refused(Code.KEY_MISMATCH):
        loaded.check(Node(NODE_ID, "a:1", "a:2", True, witness, log, certificates))


def test_obsolete_keys_are_deleted_and_the_node_still_starts(tmp_path, keys):
    added = add_transport(tmp_path, NAME)
    forget_transports(tmp_path, [added])
    assert public_transports(tmp_path) == [added]
    assert [each.certificate for each in load(tmp_path, keys, added).transports] == [added]


def test_a_node_whose_certificates_were_all_changed_while_it_was_away_starts_with_the_new_one(
    tmp_path, keys
):
    first = keys.transports[0].certificate
    added = add_transport(tmp_path, NAME)
    forget_transports(tmp_path, [added])
    # Its own ledger still names the first one, whose key is gone.
    assert [each.certificate for each in load(tmp_path, keys, first).transports] == [added]


def test_certificates_that_were_made_later_for_another_node_are_refused(tmp_path, keys):
    first = keys.transports[0].certificate
    forget_transports(tmp_path, [add_transport(tmp_path, "maker/maker-1")])
    with refused(Code.KEY_MISMATCH):
        load(tmp_path, keys, first)


def test_a_folder_without_any_key_says_which_is_missing(tmp_path, keys):
    forget_transports(tmp_path, [])
    with pytest.raises(LedgerError) as refused:
        load(tmp_path, keys)
    assert "transport.key" in refused.value.detail


def test_the_keys_that_are_held_are_those_of_the_folder(tmp_path, keys):
    held = HeldTransports(tmp_path, unsealed, keys.transports)
    assert not asyncio.run(held.look())
    added = add_transport(tmp_path, NAME)
    assert asyncio.run(held.look())
    assert {each.certificate for each in held.held} == {keys.transports[0].certificate, added}
    assert not asyncio.run(held.look())
    forget_transports(tmp_path, [added])
    assert asyncio.run(held.look())
    assert [each.certificate for each in held.held] == [added]


def test_a_folder_without_keys_is_reported_once_and_the_loaded_keys_stay(tmp_path, keys):
    held = HeldTransports(tmp_path, unsealed, keys.transports)
    forget_transports(tmp_path, [])
    with pytest.raises(LedgerError, match="No such file"):
        asyncio.run(held.look())
    assert not asyncio.run(held.look())
    assert held.held == keys.transports


def test_an_unreadable_key_leaves_the_loaded_keys_unchanged(tmp_path, keys):
    held = HeldTransports(tmp_path, unsealed, keys.transports)
    (tmp_path / "transport.bad.key").write_text("{}")
    (tmp_path / "transport.bad.key").chmod(0o600)
    with pytest.raises(LedgerError):
        asyncio.run(held.look())
    assert not asyncio.run(held.look())
    assert held.held == keys.transports
