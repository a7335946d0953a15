"""A node serves a client by the protocol that it announces, whichever protocol the ledger has."""

from collections.abc import Iterator

import grpc
import pytest

from tests.support.nodes.single_node import SingleNode
from twinledger.client import Identity, LedgerError, Profile, connect_sync
from twinledger.core.ledger.read_token import PROTOCOL_METADATA_KEY
from twinledger.v1 import ledger_service_pb2, mirror_service_pb2, twin_service_pb2
from twinledger.v1.ledger_service_pb2_grpc import LedgerServiceStub
from twinledger.v1.mirror_service_pb2_grpc import MirrorServiceStub
from twinledger.v1.twin_service_pb2_grpc import TwinServiceStub

OF_RELEASE_1_2 = "3"
"""What the clients and mirrors announce that run beside this release during a rolling upgrade."""

CALLS = {
    "a read": lambda channel: LedgerServiceStub(channel).GetHead(
        ledger_service_pb2.GetHeadRequest()
    ),
    "a write": lambda channel: LedgerServiceStub(channel).Submit(
        ledger_service_pb2.SubmitRequest()
    ),
    "a stream of writes": lambda channel: next(
        LedgerServiceStub(channel).SubmitStream(iter([ledger_service_pb2.SubmitStreamRequest()]))
    ),
    "a watch": lambda channel: next(
        TwinServiceStub(channel).Watch(twin_service_pb2.WatchRequest())
    ),
    "a mirror's stream": lambda channel: next(
        MirrorServiceStub(channel).StreamCertifiedBlocks(
            mirror_service_pb2.StreamCertifiedBlocksRequest()
        )
    ),
}


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SingleNode]:
    with SingleNode(tmp_path_factory.mktemp("announced")) as node:
        yield node


def announce(monkeypatch: pytest.MonkeyPatch, version: str | None) -> None:
    header = ("unrelated", "1") if version is None else (PROTOCOL_METADATA_KEY, version)
    monkeypatch.setattr("twinledger.client.connection.read_tokens._PROTOCOL", header)


def connect_to(node: SingleNode):
    admin = Identity(node.admin.identity, node.key)
    return connect_sync(profile=Profile.of_genesis(node.genesis), identity=admin)


@pytest.mark.parametrize("call", CALLS)
@pytest.mark.parametrize("version", ["1", "2"])
def test_an_outdated_client_is_told_to_upgrade_on_every_call(node, monkeypatch, version, call):
    announce(monkeypatch, version)
    with pytest.raises(grpc.RpcError, match=f"knows protocol {version}.*upgrade this client"):
        CALLS[call](node.channel_as(node.admin))


def test_an_outdated_client_learns_it_when_it_connects(node, monkeypatch):
    announce(monkeypatch, "2")
    with pytest.raises(LedgerError, match=r"PROTOCOL_UNKNOWN.*upgrade this"), connect_to(node):
        pass


@pytest.mark.parametrize("version", [None, OF_RELEASE_1_2, "99"])
def test_any_other_client_writes_and_reads(node, monkeypatch, version):
    announce(monkeypatch, version)
    with connect_to(node) as ledger:
        ledger.twins.create(f"pump-{version}", set={"flow": 7})
        assert ledger.twins.get(f"pump-{version}").reported == {"flow": 7}


def test_a_version_that_is_no_number_is_refused(node, monkeypatch):
    announce(monkeypatch, "two")
    with pytest.raises(LedgerError, match=r"BAD_REQUEST.*a version's number"), connect_to(node):
        pass
