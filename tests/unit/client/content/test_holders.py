"""Which member's node the client asks about content, and what it makes of the answers."""

import re
from dataclasses import dataclass, field, replace
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from tests.support.client.looped import looped
from tests.support.ledger.refusals import refused
from twinledger.client import (
    Code,
    Consortium,
    ConsortiumState,
    Content,
    Cursor,
    Holder,
    HolderState,
    Identity,
    Ledger,
    LedgerError,
    Member,
    Origin,
    Role,
    Statement,
    Twin,
    TwinUpdate,
    operations,
)
from twinledger.client.connection.nodes import Endpoint, RemoteNode
from twinledger.client.connection.session import Session
from twinledger.client.content.private_paths import private_paths_of
from twinledger.client.plans.writer import Writer
from twinledger.core.consortium.identities import IdentityRecord
from twinledger.core.ledger import canonical
from twinledger.core.ledger.content.header import Header, commitment
from twinledger.core.ledger.keys import SigningKey
from twinledger.core.ledger.limits import DEFAULT_LIMITS
from twinledger.core.ledger.transaction import TransactionId
from twinledger.core.twins.content.records import PATHS_MAX
from twinledger.server.services.rendering import content_message
from twinledger.v1 import content_service_pb2 as pb
from twinledger.v1.ledger_service_pb2 import Error
from twinledger.v1.twin_service_pb2 import GetTwinResponse

CHAIN = bytes(32)
PATH = "reported/price"
AUTHOR: Any = "maker/admin"
MEMBERS: Any = ("city", "maker", "utility")
KEYS = {member: SigningKey.generate() for member in MEMBERS}
VALUE = canonical.encode(4200)
DOWN = LedgerError(Code.CONNECTION_LOST)


def record(raw: bytes = VALUE, **changes: Any) -> tuple[Content, pb.HeldContent]:
    """Returns the record of a value that maker shares with utility, and a holder's true answer."""
    header = Header.describe([raw]).encode()
    fields: dict[str, Any] = {
        "twin_id": "pump-7",
        "path": PATH,
        "number": 2,
        "commitment": commitment(CHAIN, "pump-7", PATH, AUTHOR, header),
        "origin": Origin(TransactionId(bytes(32)), (AUTHOR,), None, 1, 1, 0),
        "readers": ("member:maker", "member:utility"),
        "provider": "maker",
        "holders": (Holder(MEMBERS[1], 2, 0), Holder(MEMBERS[2], 2, 0)),
        "erased_through": 0,
        "erasure": None,
    }
    return Content(**fields | changes), pb.HeldContent(header=header, value=raw)


@dataclass
class World:
    """A client of three members' nodes. Each gives its entry in `answers`, or else is down."""

    contents: tuple[Content, ...]
    answers: dict[str, Any]
    own: str = "utility"
    known: tuple[str, ...] = MEMBERS
    members: tuple[str, ...] = MEMBERS
    asked: list[str] = field(default_factory=list)
    reads: Any = field(default_factory=AsyncMock)

    def _node(self, member: str) -> RemoteNode:
        def answer() -> Any:
            self.asked.append(member)
            if member not in self.answers:
                raise DOWN
            return self.answers[member]

        async def headers(request: pb.ReadHeadersRequest, **_: Any) -> Any:
            return pb.ReadHeadersResponse(contents=[answer()] * len(request.references))

        async def status(_request: Any, **_: Any) -> Any:
            return pb.GetContentStatusResponse(holders=answer())

        def stage() -> Any:
            return Mock(write=AsyncMock(side_effect=lambda _: answer()))

        content = Mock(ReadHeaders=headers, GetContentStatus=status, StageContent=stage)
        ledger = Mock(GetReadHeight=AsyncMock(return_value=Mock(height=0)))
        return Mock(endpoint=Endpoint(member, b"", f"{member}-1"), content=content, ledger=ledger)

    @property
    def ledger(self) -> Ledger:
        nodes = [self._node(each) for each in self.known]
        known = Mock(endpoints=nodes, by_address=lambda: [[each] for each in nodes])
        known.first.return_value = nodes[0]
        known.member_of = lambda endpoint: endpoint.address
        twin = Twin("pump-7", "", "city", 2, b"", False, None, 1, (), (), contents=self.contents)
        self.reads.twin.return_value = self.reads.complete_twin.return_value = twin
        members: Any = [
            Member(name, (), (Mock(vouching_keys=[KEYS[name].public_key]),))
            for name in MEMBERS
            if name in self.members
        ]
        consortium = Consortium("water", tuple(members), DEFAULT_LIMITS)
        self.reads.consortium.return_value = ConsortiumState(consortium, None, 1)
        identity = Identity(f"{self.own}/admin", KEYS[self.own])
        return Ledger(Session(known, identity, CHAIN, timeout_seconds=0), self.reads)


@looped
async def test_a_value_comes_from_the_own_node_and_no_other_is_asked():
    content, held = record()
    world = World((content,), dict.fromkeys(MEMBERS, held))
    twin = await world.ledger.twins.get("pump-7")
    assert (twin.reported, twin.desired, world.asked) == ({"price": 4200}, {}, ["utility"])
    assert not re.search(r"\b4200\b", repr(twin.opened))


@pytest.mark.parametrize(("has_content", "own"), [(False, "utility"), (True, "city")])
@looped
async def test_a_twin_without_content_for_this_member_costs_no_call(has_content: bool, own: str):
    world = World((record()[0],) * has_content, {}, own)
    twin = await world.ledger.twins.get("pump-7")
    assert [each.error and each.error.code for each in twin.opened] == [
        Code.NOT_A_READER
    ] * has_content
    assert (twin.reported, world.asked) == ({}, [])


@pytest.mark.parametrize(
    ("members", "code"), [(MEMBERS, Code.NOT_A_READER), (("city",), Code.CONTENT_LOST)]
)
@looped
async def test_nobody_is_sent_to_ask_holders_that_have_all_left(members: Any, code: Code):
    with refused(code):
        await World((record()[0],), {}, "city", members=members).ledger.content.get(
            "pump-7", "price"
        )


@pytest.mark.parametrize("lie", [None, {"value": canonical.encode(1)}, {"header": b""}])
@looped
async def test_another_holder_is_asked_if_the_own_node_is_down_or_lies(lie: Any):
    content, held = record()
    world = World((content,), {"maker": held, "city": held})
    if lie is not None:
        world.answers["utility"] = pb.HeldContent(**{"header": held.header, "value": VALUE} | lie)
    assert (await world.ledger.twins.get("pump-7")).reported == {"price": 4200}
    assert world.asked == ["utility", "maker"]


@looped
async def test_a_twin_is_read_while_every_holder_is_down():
    ledger = World((record()[0],), {}).ledger
    (opened,) = (await ledger.twins.get("pump-7")).opened
    assert opened.to_json()["error"]["code"] == "CONTENT_UNAVAILABLE"
    with refused(Code.CONTENT_UNAVAILABLE):
        await ledger.content.get("pump-7", "price")


@looped
async def test_a_holder_that_lies_is_named():
    with pytest.raises(LedgerError, match="from maker-1") as raised:
        await World((record()[0],), {"maker": record()[1]}).ledger.content.get("pump-7", "price")
    assert raised.value.code is Code.CONTENT_MISMATCH


@looped
async def test_only_the_own_node_is_believed_that_the_caller_is_no_reader():
    refusal = pb.HeldContent(error=Error(code="NOT_A_READER"))
    world = World((record()[0],), {"utility": refusal})
    with refused(Code.NOT_A_READER):
        await world.ledger.content.get("pump-7", "price")
    assert world.asked == ["utility"]
    with refused(Code.CONTENT_UNAVAILABLE):
        await World((record()[0],), {"maker": refusal}).ledger.content.get("pump-7", "price")


@looped
async def test_bytes_that_are_no_value_are_marked_even_if_the_node_says_nothing():
    content, held = record(b"\xff")
    twin = await World((content,), {"utility": held}).ledger.twins.get("pump-7")
    assert twin.opened[0].mismatch
    assert twin.reported == {}


@looped
async def test_a_history_is_opened_in_one_call_and_keeps_the_updates_before_a_failure():
    content, held = record()
    put = operations.put_content("pump-7", PATH, content.commitment, content.readers)

    async def history(_request: Any) -> Any:
        for version, operation in enumerate([put, operations.retire_twin("pump-7"), put]):
            yield TwinUpdate("pump-7", version, operation, 0, content.origin, Cursor(version, 0))
        raise LedgerError(Code.PRUNED)

    world = World((), {"utility": held})
    world.reads.history = history
    updates = world.ledger.twins.history("pump-7")
    values = [[each.value for each in (await anext(updates)).changes] for _ in range(3)]
    with refused(Code.PRUNED):
        await anext(updates)
    assert (values, world.asked) == ([[4200], [], [4200]], ["utility"])


@pytest.mark.parametrize(
    ("known", "code"), [(MEMBERS, Code.CONNECTION_LOST), (MEMBERS[:2], Code.NO_SUCH_NODE)]
)
@looped
async def test_a_value_is_never_sent_to_another_members_node(known: tuple[str, ...], code: Code):
    world = World((), {}, known=known)
    with refused(code):
        await world.ledger.content.set("pump-7", {"price": 1}, readers=["member:maker"])
    assert set(world.asked) == {"utility"} & set(known)


@pytest.mark.parametrize(
    ("named", "readers"),
    [
        ([], ["member:utility"]),
        (["member:maker"], ["member:maker", "member:utility"]),
        (["identity:utility/admin"], ["identity:utility/admin"]),
        (["identity:utility/other"], ["identity:utility/other", "member:utility"]),
    ],
)
@looped
async def test_the_own_member_is_added_unless_the_author_is_a_reader(named: Any, readers: Any):
    world = World((), {})
    (put,) = await world.ledger.content.stage("pump-7", {"a": 1}, readers=named, dry_run=True)
    assert (put.put_content.readers, world.asked) == (readers, [])


@looped
async def test_a_new_version_keeps_the_readers_and_refuses_others():
    content = World((record()[0],), {}, "maker").ledger.content
    (put,) = await content.stage("pump-7", {"price": 1}, dry_run=True)
    assert put.put_content.readers == ["member:maker", "member:utility"]
    with refused(Code.READERS_DIFFER):
        await content.stage("pump-7", {"price": 1}, readers=["member:city"])


@pytest.mark.parametrize(
    ("last", "role", "kept"),
    [
        ("maker/admin", Role.ADMIN, False),
        ("utility/meter", Role.DEVICE, False),
        ("utility/anna", Role.OPERATOR, True),
    ],
)
@looped
async def test_readers_that_a_squatter_chose_must_be_named(last: Any, role: Role, kept: bool):
    content, _ = record()
    world = World((replace(content, origin=replace(content.origin, authors=(last,))),), {})
    world.reads.state_record.return_value = IdentityRecord(last, bytes(32), role).encode()
    with refused(Code.CONNECTION_LOST if kept else Code.READERS_DIFFER):
        await world.ledger.content.set("pump-7", {"price": 1})
    assert bool(world.asked) is kept
    await world.ledger.content.stage("pump-7", {"price": 1}, readers=["member:maker"], dry_run=True)


def stalled(world: World) -> Ledger:
    """Returns a client that can prove nothing. Only its own node admits to the private value."""
    ledger, (content,) = world.ledger, world.contents
    world.reads.complete_twin.side_effect = LedgerError(Code.NOT_CERTIFIED)
    for (node,) in ledger._session.nodes.by_address():
        answer = GetTwinResponse()
        answer.twin.twin_id = "pump-7"
        if node.endpoint.address == world.own:
            answer.twin.contents.append(content_message(content))
        node.twins.GetTwin = AsyncMock(return_value=answer)
    ledger._session.nodes.reached.return_value = 0  # type: ignore[attr-defined]
    return ledger


@looped
async def test_another_members_node_cannot_deny_that_a_path_is_private():
    assert await stalled(World((record()[0],), {})).content.private_paths("pump-7") == [PATH]


@looped
async def test_an_erasure_does_not_wait_for_certification(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(Writer, "commit_all", commit := AsyncMock())
    await stalled(World((record()[0],), {})).content.erase("pump-7", "price")
    assert commit.call_args.args[0] == [operations.erase_content("pump-7", PATH)]


@looped
async def test_a_full_twin_is_erased_in_transactions_that_fit(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(Writer, "commit_all", commit := AsyncMock())
    content, _ = record()
    every = tuple(replace(content, path=f"file/{n}") for n in range(PATHS_MAX))
    await World(every, {}).ledger.content.erase("pump-7", everything=True)
    batches = [call.args[0] for call in commit.call_args_list]
    assert [op.erase_content.path for each in batches for op in each] == [c.path for c in every]
    assert max(map(len, batches)) * 1_400 < DEFAULT_LIMITS.max_block_work


@pytest.mark.parametrize(
    ("own", "public", "private"),
    [("utility", False, True), ("utility", True, False), ("maker", True, True)],
)
def test_only_its_owner_stops_guarding_a_path_that_it_made_public(
    own: str, public: bool, private: bool
):
    properties = [Mock(section="reported", path="price")] * public
    twin = Mock(owner="utility", contents=[record(erased_through=3)[0]], properties=properties)
    assert private_paths_of(twin, own) == [PATH] * private


def stated(by: str = "maker", error: str = "", **changes: Any) -> pb.HolderAnswer:
    """Returns an answer about maker, signed by a member's key."""
    fields: dict[str, Any] = {"destroyed": 0, "holds": 2, "missing": 0, "path": PATH} | changes
    statement = Statement(
        chain_id=CHAIN, height=1, member="maker", problem="", time_us=1, twin_id="pump-7", **fields
    )
    failure = Error(code=error) if error else None
    return pb.HolderAnswer(member="maker", statement=statement.sign(KEYS[by]), error=failure)


@pytest.mark.parametrize(
    ("since", "asked", "answer", "state", "settled"),
    [
        (2, 0, stated(), HolderState.HOLDS, True),
        (2, 0, stated(holds=1), HolderState.FETCHING, False),
        (2, 0, stated(missing=1), HolderState.FETCHING, False),
        (2, 0, stated(error="CONNECTION_LOST"), HolderState.UNKNOWN, False),
        (2, 0, pb.HolderAnswer(member="city"), HolderState.UNKNOWN, False),
        (2, 3, stated(), HolderState.HOLDS, False),
        (0, 5, stated(destroyed=5), HolderState.DESTROYED, True),
        (0, 5, stated(destroyed=5, error="CONNECTION_LOST"), HolderState.DESTROYED, True),
        (0, 5, stated(destroyed=4), HolderState.ASKED, False),
        (0, 5, stated(destroyed=5, by="utility"), HolderState.ASKED, False),
        (0, 5, stated(destroyed=5, path="reported/other"), HolderState.ASKED, False),
    ],
)
@looped
async def test_a_holders_state_rests_on_its_own_signature(
    since: int, asked: int, answer: pb.HolderAnswer, state: HolderState, settled: bool
):
    content, _ = record(holders=(Holder(MEMBERS[1], since, asked),))
    (status,) = await World((content,), {"utility": [answer]}).ledger.content.wait("pump-7")
    assert ([each.state for each in status.holders], status.settled) == ([state], settled)
    assert status.to_json()["holders"][0]["state"] == state


@looped
async def test_a_confirmation_that_the_own_node_lacks_comes_from_the_owners_node():
    content, _ = record(holders=(Holder(MEMBERS[1], 0, 5),))
    world = World((content,), {"utility": [], "city": [stated(destroyed=5)]})
    (status,) = await world.ledger.content.status("pump-7", "price")
    assert status.holders[0].state is HolderState.DESTROYED


@pytest.mark.parametrize("by", [None, "city", "maker"])
@looped
async def test_a_member_that_left_owes_its_deletion_unless_it_had_confirmed(by: str | None):
    content, _ = record(holders=(Holder(MEMBERS[1], 0, 5),))
    kept = [stated(by, destroyed=5)] if by else []
    world = World((content,), {"utility": kept}, members=("city", "utility"))
    dead: Any = {"height": 9, "witness_keys": [KEYS["maker"].public_key]}
    world.reads.state_record.side_effect = {b"dead-member/maker": canonical.encode(dead)}.get
    (holder,) = (await world.ledger.content.status("pump-7"))[0].holders
    expected = (HolderState.DESTROYED, False) if by == "maker" else (HolderState.LEFT, True)
    assert (holder.state, holder.owes_deletion) == expected


@pytest.mark.parametrize(
    ("name", "paths"),
    [
        ("vitals", ["desired/vitals", "file/vitals/ecg.png", "reported/vitals/pulse"]),
        ("reported/vitals", ["reported/vitals/pulse"]),
        ("vitals/pulse", ["reported/vitals/pulse"]),
        ("vital", []),
        ("file", ["file/vitals/ecg.png"]),
    ],
)
@looped
async def test_a_name_stands_for_everything_at_or_below_it(name: str, paths: list[str]):
    every = ["desired/vitals", "file/vitals/ecg.png", "reported/vitals/pulse", "reported/vitals2"]
    ledger = World(tuple(record(path=each)[0] for each in every), {}).ledger
    assert [each.path for each in await ledger.content.find("pump-7", name)] == paths


@looped
async def test_a_slip_never_erases_everything_or_passes_for_a_removal():
    content = World((record()[0],), {}).ledger.content
    with refused(Code.BAD_REQUEST):
        await content.erase("pump-7", "")
    with refused(Code.BAD_REQUEST):
        await content.share("pump-7", "", ["member:city"])
    with refused(Code.BAD_READERS):
        await content.unshare("pump-7", "price", ["member:maker", "member:citty"])
