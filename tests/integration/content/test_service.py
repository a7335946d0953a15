"""ContentService of one real node, called through the bare stubs."""

import asyncio
import os
import queue
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from typing import Any, Self

import grpc
import pytest

from tests.support.certificates.transport_keys import channel
from tests.support.nodes.calling import calling_as
from tests.support.nodes.single_node import SingleNode, code_of
from twinledger.client import Identity
from twinledger.client import operations as op
from twinledger.core.ledger.canonical import encode
from twinledger.core.ledger.content.header import CHUNK_BYTES, Header, commitment, in_chunks
from twinledger.core.ledger.content.reference import Reference, Staged
from twinledger.core.ledger.content.statement import Statement
from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.limits import DAY_US
from twinledger.core.ledger.names import TwinId
from twinledger.server.replication import holdings, replicator
from twinledger.v1 import content_service_pb2 as pb
from twinledger.v1 import model_pb2, operator_service_pb2
from twinledger.v1.content_service_pb2_grpc import ContentServiceStub
from twinledger.v1.operator_service_pb2_grpc import OperatorServiceStub

PUMP, READERS = TwinId("pump"), ("member:utility",)
QUOTA_MIB = 64


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[SingleNode]:
    single = SingleNode(tmp_path_factory.mktemp("content"))
    with (single.folder / "node.toml").open("a") as file:
        file.write(f"[content]\nquota_mib = {QUOTA_MIB}\n")
    with single:
        assert single.outcome(single.transaction(op.create_twin(PUMP))) == "COMMITTED"
        yield single


@pytest.fixture
def unhurried(node: SingleNode) -> Iterator[Any]:
    """A stub that reads less than a chunk ahead, so that its streams wait for the test."""
    options = ("grpc.http2.bdp_probe", 0), ("grpc.http2.lookahead_bytes", 64 << 10)
    admin = Identity(node.admin.identity, node.admin.key)
    with channel(node.client_address, node.held[node.node_id].certificate, None, *options) as bare:
        yield ContentServiceStub(calling_as(admin, node.genesis.chain_id, node.node_id, bare))


@dataclass(frozen=True)
class Version:
    """Content, and the calls about it."""

    node: SingleNode
    staged: Staged
    header: bytes
    chunks: list[bytes]

    @classmethod
    def of(cls, node: SingleNode, path: str, raw: bytes | Header, twin_id: str = PUMP) -> Self:
        chunks = [] if isinstance(raw, Header) else list(in_chunks([raw]))
        header = (raw if isinstance(raw, Header) else Header.describe(chunks)).encode()
        author = node.admin.identity
        committed = commitment(node.genesis.chain_id, twin_id, path, author, header)
        reference = Reference(TwinId(twin_id), path, author, committed)
        staged = Staged(reference, READERS, 0, time.time_ns() // 1000 + DAY_US)
        return cls(node, staged, header, chunks)

    @property
    def stub(self) -> Any:
        return ContentServiceStub(self.node.channel)

    def start(self, copies: int = 0) -> pb.StageContentRequest:
        start = pb.StagingStart(content=self.staged.to_message(), header=self.header, copies=copies)
        return pb.StageContentRequest(start=start)

    def stage(self, chunks: list[bytes], copies: int = 0) -> list[pb.StageContentResponse]:
        requests = [self.start(copies), *(pb.StageContentRequest(chunk=each) for each in chunks)]
        return list(self.stub.StageContent(iter(requests), timeout=60))

    def put(self) -> Self:
        reference = self.staged.reference
        put = op.put_content(reference.twin_id, reference.path, reference.commitment, READERS)
        assert self.node.outcome(self.node.transaction(put)) == "COMMITTED"
        return self

    def store(self) -> Self:
        self.stage(self.chunks)
        return self.put()

    def erase(self) -> None:
        erase = op.erase_content(PUMP, self.staged.reference.path)
        assert self.node.outcome(self.node.transaction(erase)) == "COMMITTED"

    def read(self, first_chunk: int = 0, stub: Any = None) -> Iterator[bytes]:
        reference = self.staged.reference.to_message()
        request = pb.ReadContentRequest(reference=reference, first_chunk=first_chunk)
        parts = (stub or self.stub).ReadContent(request, timeout=60)
        return (part.header or part.chunk for part in parts)


def refusal(call: Callable[[], object]) -> str:
    with pytest.raises(grpc.RpcError) as caught:
        call()
    return code_of(caught.value)


def headers(*versions: Version) -> list[pb.HeldContent]:
    request = pb.ReadHeadersRequest(references=[v.staged.reference.to_message() for v in versions])
    return list(versions[0].stub.ReadHeaders(request, timeout=60).contents)


def test_a_staging_continues_after_a_wrong_chunk_and_is_served_only_once_it_is_put(node):
    version = Version.of(node, "file/resumed", os.urandom(CHUNK_BYTES + 5))
    first, last = version.chunks
    assert refusal(lambda: version.stage([first, b"wrong"])) == "CONTENT_MISMATCH"
    assert refusal(lambda: version.stage([])) == "BAD_REQUEST"
    progress = version.stage([last])
    assert (progress[0].chunks, progress[-1].chunks) == (1, 2)
    assert not progress[0].holders
    assert progress[-1].holders == ["utility"]
    assert refusal(lambda: list(version.read())) == "CONTENT_NOT_FOUND"
    version.put()
    assert list(version.read()) == [version.header, first, last]
    assert list(version.read(1)) == [version.header, last]
    assert refusal(lambda: list(version.read(3))) == "BAD_REQUEST"
    assert refusal(lambda: version.stage([])) == "CONTENT_REPEATED"


def test_nothing_is_stored_for_another_header_or_for_more_copies_than_holders(node):
    version = Version.of(node, "file/refused", b"")
    other = replace(version, header=Header.describe([]).encode())
    assert refusal(lambda: other.stage([])) == "CONTENT_MISMATCH"
    assert refusal(lambda: version.stage([], copies=2)) == "BAD_REQUEST"
    assert node.node.components.holdings.store.find(version.staged.reference) is None
    assert list(version.store().read()) == [version.header]


def test_each_private_value_has_its_own_answer_and_one_that_does_not_fit_is_marked(node):
    model = model_pb2.Model(id="dtmi:utility:Pump;1", dtdl_version=3)
    model.contents.add(name="price").property.quantity.schema.standard = "integer"
    creation = op.register_model(model), op.create_twin("typed", model=model.id)
    assert node.outcome(node.transaction(*creation)) == "COMMITTED"
    raws = encode(4200), encode("much"), b"\xff"
    versions = [Version.of(node, "reported/price", raw, "typed").store() for raw in raws]
    never_sent = Version.of(node, "reported/never", encode(1)).put()
    *held, lacking = headers(*versions, never_sent)
    assert tuple(each.value for each in held) == raws
    assert held[0].mismatch == ""
    assert "price" in held[1].mismatch
    assert held[2].mismatch == "its bytes are not a value"
    assert (lacking.header, lacking.error.code) == (b"", "CONTENT_LOST")


def test_an_erasure_ends_a_read_and_a_staging_that_are_under_way(node, unhurried):
    version = Version.of(node, "file/erased", bytes(4 * CHUNK_BYTES)).store()
    reading = version.read(stub=unhurried)
    assert next(reading) == version.header
    newer, requests = Version.of(node, "file/erased", b"newer"), queue.Queue[Any]()
    requests.put(newer.start())
    staging = newer.stub.StageContent(iter(requests.get, None), timeout=60)
    assert next(staging).chunks == 0

    version.erase()
    requests.put(pb.StageContentRequest(chunk=b"newer"))
    requests.put(None)
    assert refusal(lambda: list(staging)) == "CONTENT_ERASED"
    assert refusal(lambda: list(reading)) == "CONTENT_ERASED"
    assert headers(version)[0].error.code == "CONTENT_ERASED"


def test_a_caller_with_too_many_streams_is_refused(node, monkeypatch):
    version, requests = Version.of(node, "file/waiting", b"late"), queue.Queue[Any]()
    requests.put(version.start())
    waiting = version.stub.StageContent(iter(requests.get, None), timeout=60)
    next(waiting)
    monkeypatch.setattr(holdings, "STREAMS_EACH", 1)
    assert refusal(lambda: version.stage(version.chunks)) == "OVERLOADED"
    requests.put(pb.StageContentRequest(chunk=b"late"))
    requests.put(None)
    assert list(waiting)[-1].holders == ["utility"]
    assert version.stage([])[-1].holders == ["utility"]


def test_a_full_quota_is_an_alarm_in_the_status_and_stops_nothing_else(node):
    too_large = Header(bytes(32), QUOTA_MIB * CHUNK_BYTES, "", "", bytes(32 * QUOTA_MIB))
    assert refusal(lambda: Version.of(node, "file/large", too_large).stage([])) == "CONTENT_QUOTA"
    request = operator_service_pb2.GetStatusRequest()
    warnings = OperatorServiceStub(node.channel).GetStatus(request, timeout=60).warnings
    assert any("quota" in warning for warning in warnings)
    Version.of(node, "file/small", b"small").store()


def test_no_statement_confirms_an_erasure_while_the_disk_keeps_the_bytes(node, monkeypatch):
    version = Version.of(node, "file/stuck", b"secret").store()
    store, reference = node.node.components.holdings.store, version.staged.reference

    def destroyed() -> int:
        request = pb.GetContentStatusRequest(twin_id=PUMP, path=reference.path)
        [answer] = version.stub.GetContentStatus(request, timeout=60).holders
        return Statement.decode(answer.statement.body).destroyed

    def refuse(*_: object, **__: object) -> bool:
        raise LedgerError(Code.CONTENT_UNAVAILABLE)

    with monkeypatch.context() as patch:
        patch.setattr(store, "destroy", refuse)
        version.erase()
        assert destroyed() == 0
        assert store.has(reference)
    assert destroyed() > 0
    assert store.find(reference) is None


def test_the_scrub_finds_a_damaged_chunk_that_nobody_has_read(node, monkeypatch):
    version = Version.of(node, "file/rotting", bytes(4096)).store()
    components, reference = node.node.components, version.staged.reference
    path = components.holdings.store._files(reference).complete
    stored = path.read_bytes()
    path.write_bytes(stored[:-1] + bytes([stored[-1] ^ 1]))
    monkeypatch.setattr(replicator, "SCRUB_BYTES_PER_S", 1 << 40)
    scrub = components.transfers.policy.replicator.scrub()
    asyncio.run_coroutine_threadsafe(scrub, node.loop).result(60)
    assert components.transfers.held.damaged == {reference}
