"""A plain value for a private path reaches no block, no disk, and no other member's node.

The nodes talk in plaintext here, so that the tests can search everything that crosses a link.
"""

import asyncio
import json
import os
from collections import defaultdict
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import grpc
import pytest

from scripts.benchmark.links import Link, Links
from scripts.benchmark.systems.ledger import stubs_at
from tests.integration.content.holders import AUTHOR, MEMBERS, THIRD, Holders, until
from tests.support.cli.commands import refusal, run
from tests.support.nodes.accounts import WITHIN_S
from tests.support.nodes.devnets import new_devnet
from tests.support.storage.disks import on_disk
from twinledger.client import (
    Code,
    Effect,
    Identity,
    LedgerError,
    Operation,
    Permission,
    Rejected,
    Role,
    SignedTransaction,
    Stage,
    connect,
    connect_sync,
)
from twinledger.client import operations as op
from twinledger.server.peers.transport import PROTOCOL_VERSION
from twinledger.system.rpc import from_rpc
from twinledger.v1 import ledger_service_pb2 as pb
from twinledger.v1.operation_pb2 import MigrateTwin
from twinledger.v1.peer_service_pb2 import ForwardTransactionsRequest, PeerHello
from twinledger.v1.peer_service_pb2_grpc import PeerServiceStub

CARRIED = defaultdict[Link, bytearray](bytearray)
PRIVATE = Code.PROPERTY_IS_PRIVATE
OTHERS = MEMBERS[1:]
NOON_US = 1_735_732_800_000_000


@contextmanager
def tapped_devnet(folder: Path, **options: Any) -> Iterator[Holders]:
    """Yields four nodes that the caller starts."""
    carry = Link._carry

    async def tapped(link: Link, source: asyncio.StreamReader, sink: Any) -> None:
        async def read(count: int) -> bytes:
            data = await source.read(count)
            CARRIED[link] += data
            return data

        await carry(link, SimpleNamespace(read=read), sink)  # type: ignore[arg-type]

    settings = {"storage": {"min_free_mib": 1}, "content": {"margin_mib": 0}}
    settings["transport"] = {"private_without_tls": True}
    with (
        pytest.MonkeyPatch.context() as patch,
        new_devnet(folder, 4, settings=settings, insecure=True, **options) as devnet,
    ):
        patch.setattr(Link, "_carry", tapped)
        with Links(devnet.layout, clients=True) as links:
            yield Holders(devnet, links)


@pytest.fixture(scope="module")
def holders(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Holders]:
    with tapped_devnet(tmp_path_factory.mktemp("exposure") / "devnet") as made:
        asyncio.run(made.devnet.up())
        yield made
    CARRIED.clear()


@dataclass
class Patient:
    """A twin whose `vitals/pulse` is private, reported and desired, and a text to keep secret."""

    holders: Holders
    id: str
    secret: str

    def plain(self, path: str = "vitals/pulse", **options: Any) -> Operation:
        return op.update_twin(self.id, set={path: self.secret}, **options)

    def signed(self, *operations: Operation, by: Identity | None = None) -> SignedTransaction:
        with self.holders.client(AUTHOR) as ledger:
            return ledger.sign(*operations, authors=[by] if by else [])  # type: ignore[no-any-return]

    def at(self, *members: str, identity: Identity | None = None, **options: Any) -> Any:
        """Returns a new client of the author's member that asks these members' nodes first."""
        layout = self.holders.devnet.layout
        return connect_sync(
            [f"{member}-1" for member in members],
            profile=layout.profile,
            identity=identity or layout.identity(f"{AUTHOR}/admin"),
            timeout_seconds=WITHIN_S,
            **options,
        )

    def device(self, *allowed: Permission) -> Identity:
        """Returns a new identity of the author's member with only these rights on the twin."""
        device = Identity.generate(f"{AUTHOR}/d{os.urandom(4).hex()}")
        denied = [each for each in (Permission.READ, Permission.WRITE) if each not in allowed]
        rule = op.rule(f"identity:{device.name}", denied, effect=Effect.REVOKE)
        with self.holders.client(AUTHOR) as ledger:
            ledger.identities.admit(device.name, device.public_key, Role.DEVICE)
            self.await_everywhere(ledger.submit(op.put_rule(self.id, rule)).height)
        return device

    def await_everywhere(self, height: int) -> None:
        for member in MEMBERS:
            self.call(member, "GetHead", pb.GetHeadRequest(min_height=height))

    def call(self, member: str, method: str, request: Any) -> Any:
        """Calls a node by bare gRPC."""

        async def call() -> Any:
            devnet = self.holders.devnet
            async with stubs_at(devnet, devnet.layout.node(f"{member}-1")) as node:
                answer = getattr(node.ledger, method)(request, timeout=WITHIN_S)
                try:
                    return [each async for each in answer] if "Stream" in method else await answer
                except grpc.aio.AioRpcError as error:
                    return from_rpc(error, member)

        return asyncio.run(call())

    def submit(self, member: str, transaction: SignedTransaction) -> Any:
        return self.call(member, "Submit", pb.SubmitRequest(transaction=transaction.raw))

    def links_with_it(self) -> set[tuple[str, str]]:
        """Returns the ends of the links that carried the secret. Clients are called ""."""
        links = self.holders.links._links.items()
        return {ends for ends, link in links if self.secret.encode() in CARRIED[link]}

    def require_unpublished(self) -> None:
        """Requires that no node has the secret in a block or in any file, its log included."""
        marker = os.urandom(16).hex()
        with self.holders.client(AUTHOR) as ledger:
            height = ledger.twins.create(f"marker-{marker}").height
        for member in MEMBERS:
            request = pb.StreamBlocksRequest(from_height=1, to_height=height)
            blocks = self.call(member, "StreamBlocks", request)
            chain = b"".join(each.SerializeToString() for each in blocks)
            for stored in (chain, on_disk(self.holders.folder(member))):
                assert marker.encode() in stored, "the search would not find it"
                assert self.secret.encode() not in stored

    def require_kept(self, *by_clients_to: str) -> None:
        """Requires also that no node passed it on, and that clients sent it only to these."""
        self.require_unpublished()
        assert self.links_with_it() <= {("", f"{member}-1") for member in by_clients_to}


@pytest.fixture
def patient(holders: Holders) -> Patient:
    return new_patient(holders)


def new_patient(holders: Holders) -> Patient:
    twin_id, values = holders.new_twin(), {"vitals/pulse": 72}
    with holders.client(AUTHOR) as ledger:
        ledger.twins.update(twin_id, set={"note": 0})
        ledger.content.set(twin_id, values, desired=values)
    return Patient(holders, twin_id, os.urandom(16).hex())


def leader_of(holders: Holders) -> str:
    with holders.client(AUTHOR) as ledger:
        return str(until(lambda: ledger.status().leader_id)).removesuffix("-1")


def test_every_node_refuses_it_in_every_operation_with_the_code_of_execution(patient: Patient):
    twin_id, secret = patient.id, patient.secret
    changes = [op.set_property("vitals/pulse", secret)]
    migration = Operation(migrate_twin=MigrateTwin(twin_id=twin_id, model="x", changes=changes))
    put = op.put_content(twin_id, "reported/new", bytes(range(32)), [f"member:{AUTHOR}"])
    erasure = op.erase_content(twin_id, "reported/vitals/pulse")
    cases: list[tuple[Code, Sequence[Operation]]] = [
        (PRIVATE, [patient.plain()]),
        (PRIVATE, [patient.plain("vitals")]),
        (PRIVATE, [patient.plain("vitals/pulse/low")]),
        (PRIVATE, [op.update_twin(twin_id, desired={"vitals/pulse": secret})]),
        (PRIVATE, [op.update_twin(twin_id, set={"a": secret}, increment={"vitals/pulse": 1})]),
        (PRIVATE, [put, patient.plain("new")]),
        (PRIVATE, [patient.plain("vitals/puls")]),
        (Code.TWIN_NOT_FOUND, [op.update_twin(f"{twin_id}x", changes)]),
        (PRIVATE, [op.record(twin_id, {"vitals/pulse": [(NOON_US, secret)]})]),
        (Code.PROPERTY_IS_PUBLIC, [patient.plain("new"), put]),
        (Code.TWIN_EXISTS, [op.create_twin(twin_id, changes)]),
        (Code.MODEL_NOT_FOUND, [migration]),
        (Code.VERSION_MISMATCH, [patient.plain(expected_version=1)]),
        (Code.TWIN_NOT_FOUND, [op.retire_twin("nobody"), patient.plain()]),
        (Code.TWIN_NOT_FOUND, [erasure, patient.plain(), op.retire_twin("nobody")]),
    ]
    with patient.at(AUTHOR) as ledger:
        group = ledger.sign_many([operations for _, operations in cases])
        patient.await_everywhere(ledger.linearize())
    for member in MEMBERS:
        request = pb.SubmitStreamRequest(transactions=[each.raw for each in group])
        answers = patient.call(member, "SubmitStream", iter([request]))
        codes = {each.sequence: each.error.code for one in answers for each in one.results}
        assert codes == dict(enumerate(code for code, _ in cases))
        assert secret not in repr(answers)
        assert patient.submit(member, group[0]).code is PRIVATE
    patient.require_kept(*MEMBERS)
    assert patient.links_with_it(), "the search would not find it"


def test_a_caller_without_rights_is_told_nothing_of_the_twin(patient: Patient):
    error = patient.submit(THIRD, patient.signed(patient.plain(), by=patient.device()))
    assert error.code is Code.ACCESS_DENIED
    assert not any(word in error.message for word in ("private", "vitals", patient.id))
    patient.require_kept(THIRD)


def test_only_an_administrator_makes_a_path_public_and_other_paths_stay_plain(patient: Patient):
    device, erase = patient.device(Permission.WRITE), op.erase_content
    with patient.at(AUTHOR) as ledger:
        ledger.twins.update(patient.id, set={"vitals/pulses": 1}, public=True)
        ledger.twins.update(patient.id, set={"vitals/pulses": 2, "note": 2})
        ledger.submit(
            erase(patient.id, "desired/vitals/pulse"),
            op.update_twin(patient.id, desired={"vitals/pulse": 3}),
        )
        ledger.submit(erase(patient.id, "reported/vitals/pulse"))
        assert patient.submit(THIRD, patient.signed(patient.plain(), by=device)).code is PRIVATE
        assert patient.submit(THIRD, patient.signed(patient.plain())).code is PRIVATE
        ledger.submit(op.update_twin(patient.id, set={"vitals/pulse": 4}), public=True)
        ledger.submit(op.update_twin(patient.id, set={"vitals/pulse": 5}), authors=[device])
        assert ledger.twins.get(patient.id).reported["vitals/pulse"] == 5
    patient.require_kept(THIRD)


@pytest.mark.parametrize("is_erased", [False, True])
def test_no_other_members_node_is_handed_a_sample_or_an_erased_path(patient: Patient, is_erased):
    writes = [op.record(patient.id, {"vitals/pulse": [(NOON_US, patient.secret)]})]
    if is_erased:
        with patient.at(AUTHOR) as ledger:
            ledger.content.erase(patient.id, "vitals")
        writes.append(patient.plain())
    with patient.at(THIRD) as ledger:
        for each in writes:
            with pytest.raises(Rejected) as caught:
                ledger.submit(each)
            assert caught.value.code is PRIVATE
        assert {each.error.code for each in ledger.submit_many(writes)} == {PRIVATE}
    patient.require_kept(AUTHOR)
    with patient.at(THIRD, discover=False) as ledger:  # its own member's node is not known
        ledger.submit(op.record(patient.id, {"vitals/pulse": [(NOON_US, 1)]}), public=True)
        if is_erased:
            ledger.twins.update(patient.id, set={"vitals/pulse": 1}, public=True)


def test_a_transaction_from_before_its_path_was_private_keeps_its_receipt(patient: Patient):
    with patient.at(AUTHOR) as ledger:
        ledger.twins.update(patient.id, set={"name": "none"}, public=True)
        early = ledger.sign(op.update_twin(patient.id, set={"name": "public then"}))
        receipt = ledger.send(early)
        ledger.twins.update(patient.id, delete=["name"])
        ledger.content.set(patient.id, {"name": "private now"})
    for members in ([AUTHOR], OTHERS):
        with patient.at(*members, discover=False) as ledger:
            assert ledger.send(early) == receipt
            assert [each.receipt for each in ledger.submit_many([early])] == [receipt]


def test_the_leader_refuses_what_a_follower_forwards_unchecked(patient: Patient):
    layout, leader = patient.holders.devnet.layout, leader_of(patient.holders)
    follower = next(each for each in MEMBERS if each != leader)
    hello = PeerHello(
        node_id=f"{follower}-1", chain_id=layout.chain_id, protocol_version=PROTOCOL_VERSION
    )
    raws = [
        patient.signed(op.create_twin(f"{patient.id}-b")).raw,
        patient.signed(patient.plain()).raw,
    ]
    with grpc.insecure_channel(layout.node(f"{leader}-1").peer_address) as channel:
        request = ForwardTransactionsRequest(hello=hello, transactions=raws)
        (refused,) = PeerServiceStub(channel).ForwardTransactions(request).refusals
    assert (refused.position, refused.error.code) == (1, PRIVATE)
    patient.require_kept()


def test_a_follower_that_missed_the_private_write_neither_forwards_nor_blames(patient: Patient):
    holders, leader = patient.holders, leader_of(patient.holders)
    behind = next(each for each in OTHERS if each != leader)
    patient.id = holders.new_twin()
    late = patient.signed(patient.plain("diagnosis"))
    with holders.client(behind) as watcher, holders.client(AUTHOR) as author:
        watcher.twins.create(f"{patient.id}-b", set={"n": 1})
        holders.links.isolate(f"{behind}-1")
        try:
            author.content.set(patient.id, {"diagnosis": "none"})
            until(lambda: not watcher.status().leader_id)
            request = pb.SubmitRequest(transaction=late.raw, wait_for=pb.WAIT_FOR_NONE)
            assert patient.call(behind, "Submit", request).status.stage == pb.STAGE_PENDING
        finally:
            holders.links.heal()
        assert patient.submit(behind, late).code is PRIVATE
        watcher.twins.update(f"{patient.id}-b", set={"n": 2})
        assert "has not ordered" not in " ".join(watcher.status().warnings)
    patient.require_kept(behind)


def ways_of_sending(ledger: Any, patient: Patient) -> dict[str, Callable[[], object]]:
    signed = ledger.sign(patient.plain())
    stored = SignedTransaction(signed.id, signed.raw, signed.expires_at_us)

    def among_many() -> None:
        sound = op.update_twin(patient.id, set={"note": 1})
        results = sorted(
            ledger.submit_many([sound, patient.plain(), sound]), key=lambda each: each.position
        )
        assert [each.status.stage for each in results] == [
            Stage.COMMITTED,
            Stage.REJECTED,
            Stage.COMMITTED,
        ]
        raise results[1].error

    return {
        "update": partial(ledger.twins.update, patient.id, set={"vitals/pulse": patient.secret}),
        "submit": partial(ledger.submit, patient.plain("vitals"), certified=True),
        "send": partial(ledger.send, stored),
        "post": partial(ledger.post, signed),
        "submit_many": among_many,
        "simulate": partial(ledger.simulate, patient.plain()),
    }


@pytest.mark.parametrize(
    ("named", "discover"), [([AUTHOR], True), ([THIRD], True), (OTHERS, False)], ids=str
)
def test_a_new_client_hands_it_to_no_other_member(patient: Patient, named, discover: bool):
    with patient.at(*named, discover=discover) as ledger:
        for name, send in ways_of_sending(ledger, patient).items():
            with pytest.raises(Rejected) as raised:
                send()
            error = raised.value
            assert (name, error.code, error.receipt.failed_operation) == (name, PRIVATE, 0)
            assert error.receipt.height == 0 or name == "simulate"
    patient.require_kept(*[AUTHOR] * discover)


def test_a_busy_client_of_an_identity_that_may_only_write_hands_it_to_no_other(patient: Patient):
    layout, device = patient.holders.devnet.layout, patient.device(Permission.WRITE)

    async def write() -> list[Any]:
        others = [f"{member}-1" for member in OTHERS]
        async with connect(
            others, profile=layout.profile, identity=device, discover=False
        ) as ledger:
            sound = [ledger.twins.update(patient.id, set={"note": n}) for n in range(8)]
            wrong = [ledger.submit(patient.plain()) for _ in range(8)]
            return await asyncio.gather(*sound, *wrong, return_exceptions=True)

    codes = [each.code if isinstance(each, LedgerError) else None for each in asyncio.run(write())]
    assert codes == [None] * 8 + [PRIVATE] * 8
    patient.require_kept()


def test_the_command_line_hands_it_to_no_other_member(patient: Patient):
    where = "--devnet", patient.holders.devnet.layout.path, "--node", f"{THIRD}-1"
    value = f"vitals/pulse={patient.secret}"
    assert refusal("twin", "set", patient.id, value, "--public", *where) == PRIVATE
    assert refusal("twin", "create", patient.id, value, *where) == Code.TWIN_EXISTS
    line = json.dumps(
        {"operation": "create", "twin": patient.id, "set": {"vitals": patient.secret}}
    )
    for options in ((), ("--dry-run",)):
        assert run("tx", "submit", "-", *options, *where, text=line).exit_code == 1
    patient.require_kept(AUTHOR)


def test_a_client_whose_own_node_dies_goes_on_writing_and_keeps_it(patient: Patient):
    with patient.at(AUTHOR) as ledger:
        patient.holders.kill(AUTHOR)
        try:
            ledger.twins.update(patient.id, set={"note": 1})
            for send in ways_of_sending(ledger, patient).values():
                with pytest.raises(Rejected, match=PRIVATE):
                    send()
        finally:
            asyncio.run(patient.holders.devnet.up())
    patient.require_kept()
