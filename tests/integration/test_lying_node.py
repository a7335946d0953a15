"""A client of a lying node never returns anything untrue, whichever call the node lies in.

The calls come from the services' descriptors. A call that is in none of the tables below fails the
first test, so a new one cannot be forgotten: record there what a client does with its answer.
"""

import asyncio
import os
import random
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import aclosing, suppress
from dataclasses import dataclass, replace
from typing import Any, cast

import pytest
from google.protobuf.message import Message

from tests.support.client.fake_node import Refusal
from tests.support.ledger.refusals import refused
from tests.support.ledger.wire import batch, record
from tests.support.lengths import endurance
from tests.support.nodes.lying_node import (
    METHODS,
    Lie,
    LyingNode,
    altered,
    honest,
    nothing,
    trusting,
)
from tests.support.nodes.single_node import SingleNode
from tests.support.twins.build import model, prop
from twinledger.client import (
    Code,
    Cursor,
    Identity,
    Ledger,
    LedgerError,
    Permission,
    Timestamp,
    Wait,
    connect,
)
from twinledger.client import operations as op
from twinledger.client import proofs as ask
from twinledger.core.ledger.limits import HOUR_US
from twinledger.core.proofs.bundle import decode_claim, encode_claim
from twinledger.core.queries.trace import Direction
from twinledger.core.twins.rules.records import ACCEPTANCES, RULES
from twinledger.core.twins.state_keys import TWINS
from twinledger.v1 import ledger_service_pb2

START_US = 20_089 * 24 * HOUR_US
TRIES = 4
Read = Callable[[Ledger], Awaitable[Any]]


async def listed[Item](items: AsyncIterator[Item]) -> list[Item]:
    return [each async for each in items]


async def watched(ledger: Ledger) -> list[Any]:
    """Returns three updates, or fewer if the node withholds them, which it can."""
    collected: list[Any] = []
    async with aclosing(ledger.watch("pump-7", after=Cursor(0, 0))) as updates:
        with suppress(TimeoutError):
            async with asyncio.timeout(2):
                while len(collected) < 3:
                    collected.append(replace(await anext(updates), cursor=Cursor(0, 0)))
    return collected


async def submitted(ledger: Ledger) -> list[Any]:
    """Returns the content of a certified receipt, for a transaction whose effects are known."""
    name = f"new-{os.urandom(8).hex()}"
    receipt = await ledger.submit(op.create_twin(name), certified=True)
    (event,) = receipt.events
    return [receipt.outcome, event.kind, event.subject == name, event.version]


async def submitted_many(ledger: Ledger) -> list[Any]:
    names = [f"many-{os.urandom(8).hex()}" for _ in range(2)]
    items = [op.create_twin(name) for name in names]
    collected = await listed(ledger.submit_many(items, wait=Wait.CERTIFIED))
    receipts = [each.receipt for each in collected]
    return [(each.outcome, each.events[0].subject in names) for each in receipts]


async def known(ledger: Ledger) -> Any:
    """Returns a transaction's receipt, or None if the node denies knowing it, which it can."""
    block = await ledger.block(2)
    status = await ledger.transaction(block.receipts[0].transaction_id)
    return status.receipt


async def proven(ledger: Ledger) -> Any:
    return (await ledger.prove(ask.twin("pump-7", at=2))).proven.claim.facts


async def _head(ledger: Ledger) -> Any:
    head = await ledger.head()
    return (await ledger.block(head.height)).header_hash == head.header_hash


async def _height_at(ledger: Ledger) -> int:
    return await ledger.height_at(Timestamp((await ledger.block(3)).header.time_us))


async def _without_height(read: Awaitable[Any]) -> Any:
    return replace(await read, height=0)


async def _without_heights(items: AsyncIterator[Any]) -> list[Any]:
    return [replace(each, height=0) for each in await listed(items)]


async def _together(ledger: Ledger) -> list[Any]:
    ids = ("pump-7", "tank-1") * 3
    return await asyncio.gather(*(_without_height(ledger.twins.get(each)) for each in ids))


async def _traced(ledger: Ledger) -> list[Any]:
    collected = await ledger.twins.trace("pump-7", Direction.DOWNSTREAM)
    return [*collected.twins, *collected.relationships]


async def _holding(ledger: Ledger) -> Any:
    """Returns what the holder stated. A node can withhold that, but the SDK then says so."""
    ((holder,),) = [each.holders for each in await ledger.content.status("safe-1", "price")]
    if holder.error is not None:
        raise holder.error
    return holder.member, holder.state, holder.statement and holder.statement.holds


PROVEN: dict[str, Read] = {
    "LedgerService.Submit": submitted,
    "LedgerService.SubmitStream": submitted_many,
    "LedgerService.GetTransaction": known,
    "LedgerService.GetBlock": lambda ledger: ledger.block(2),
    "LedgerService.StreamBlocks": lambda ledger: listed(ledger.blocks(0, 4)),
    "LedgerService.GetHead": _head,
    "LedgerService.GetHeightAt": _height_at,
    "LedgerService.ListEvidence": lambda ledger: ledger.evidence(),
    "LedgerService.Prove": proven,
    "TwinService.GetTwin": lambda ledger: _without_height(ledger.twins.get("pump-7")),
    "LedgerService.ProveTwins": _together,
    "TwinService.ListTwins": lambda ledger: _without_heights(
        ledger.twins.list(prefix="pump", owner="utility")
    ),
    "TwinService.GetHistory": lambda ledger: listed(ledger.twins.history("pump-7")),
    "TwinService.GetTotals": lambda ledger: ledger.twins.totals(
        "tank-1", "level", START_US, START_US + 26 * HOUR_US
    ),
    "TwinService.Trace": _traced,
    "TwinService.Watch": watched,
    "TwinService.GetAccess": lambda ledger: _without_height(ledger.access.policy("pump-7")),
    "TwinService.ExplainAccess": lambda ledger: _without_height(
        ledger.access.explain("pump-7", "reported/flow")
    ),
    "ContentService.ReadHeaders": lambda ledger: ledger.content.get("safe-1", "price"),
    "ContentService.ReadContent": lambda ledger: listed(ledger.content.stream("safe-1", "plan")),
    "ContentService.GetContentStatus": _holding,
    "ConsortiumService.GetConsortium": lambda ledger: _without_height(ledger.consortium()),
    "ConsortiumService.ListProposals": lambda ledger: ledger.proposals(),
    "ConsortiumService.ListIdentities": lambda ledger: listed(ledger.identities.list()),
    "ConsortiumService.GetModel": lambda ledger: ledger.models.get("dtmi:utility:Pump;1"),
    "ConsortiumService.ListModels": lambda ledger: listed(ledger.models.list()),
    "ConsortiumService.ListRules": lambda ledger: listed(ledger.rules.list()),
}
"""For each call, the SDK read that returns its answer and verifies it."""

UNPROVEN: dict[str, str] = {
    "LedgerService.Simulate": "what would happen is on no ledger; the SDK says it is unproven",
    "LedgerService.CheckPaths": "a trusted node or enough members: clients/test_secrets.py",
    "LedgerService.FindPrivateNames": "a trusted node or enough members: imports/test_new_twins.py",
    "ConsortiumService.ListApprovals": "each record is then proven: approvals/test_lies.py",
    "ConsortiumService.PreviewApproval": "its record is proven too; the rest is like Simulate",
    "LedgerService.GetReadHeight": "a height to wait for; a lie delays a read, or makes it older",
    "TwinService.GetTwins": "only a client that trusts its node asks; others use ProveTwins",
    "TwinService.GetTwinStream": "only a client that trusts its node asks",
    "LedgerService.ProveStream": "its claims are checked as those of Prove: test_read_streams.py",
    "TwinService.GetFleetRules": "for warnings, and if a proof of none may be denied to the caller",
    "TwinService.GetTwinRules": "for warnings and triggers, and if proofs are denied to the caller",
    "ContentService.StageContent": "what the author's own node stored; statements confirm it later",
    "ContentService.ListHeld": "a list for a warning; the SDK says it is unproven",
    "SegmentService.GetWriteTerms": "a node's word; the ledger and the readers judge the segment",
    "SegmentService.FindBlindRules": "a list for a question before sending",
    "SegmentService.FindOpenLegs": "the own node's word, or the strictest of several members'",
    "SegmentService.FindSegment": "a holder's word on a transaction whose block is pruned",
    "SegmentService.StageSegment": "what a holder's node stored; statements confirm it later",
    "SegmentService.ListSegments": "the entries must lead to the digest in the day's record",
    "SegmentService.ReadExcerpt": "checked against a proven root: segments/test_reading.py",
    "SegmentService.FindLatest": "likewise; that no sample is later is the holder's word",
    "SegmentService.ReadSegment": "a mirror checks the file against its root",
    "SegmentService.ConfirmErasures": "the own node's time",
    "SegmentService.GetCollectionStatus": "signed statements: segments/test_holders.py",
    "OperatorService.GetStatus": "how the node itself is, which only it knows",
    "OperatorService.TransferLeadership": "what the node itself did",
    "OperatorService.Drain": "what the node itself did",
    "OperatorService.ShutOut": "what the node itself did",
    "OperatorService.Backup": "a copy for the node's own operator, which its restore checks",
    "MirrorService.StreamCertifiedBlocks": "a mirror checks them: mirror/test_lied_to.py",
    "MirrorService.StreamState": "a mirror compares its root with a certified one",
    "MirrorService.ConfirmArchived": "whether the node itself waits for this mirror",
}
"""For each call, why its answer is not ledger data, or not data that a client accepts."""

MAY_BE_LESS = {
    "TwinService.ListTwins",
    "TwinService.Watch",
    "TwinService.GetHistory",
    "TwinService.Trace",
    "ConsortiumService.ListIdentities",
    "ConsortiumService.ListModels",
    "ConsortiumService.ListRules",
    "LedgerService.GetTransaction",
    "LedgerService.ListEvidence",
}
"""The calls in which a node can withhold list items, the content of updates, or everything."""


@dataclass(frozen=True)
class World:
    liar: LyingNode
    honest: LyingNode
    identity: Identity
    truths: dict[str, Any]

    def connected(self, *nodes: LyingNode, timeout_seconds: float = 30.0) -> Any:
        """Returns a client that knows these nodes, and asks the first one first."""
        return connect(
            profile=trusting(*nodes),
            identity=self.identity,
            discover=False,
            timeout_seconds=timeout_seconds,
        )


async def fill(ledger: Ledger) -> None:
    await ledger.submit(
        op.create_twin("tank-1"),
        op.create_twin("pump-7", set={"flow": 1.0, "on": True}, model="m:1"),
        op.relate("pump-7", "feeds", "tank-1"),
        record(
            "tank-1",
            batch("level", [START_US], [1.5]),
            batch("level", [START_US + 24 * HOUR_US], [2.5]),
        ),
        op.register_model(model("dtmi:utility:Pump;1", prop("flow", "double"))),
        op.register_model(model("dtmi:utility:Tank;1")),
    )
    for flow in range(3):
        await ledger.twins.update("pump-7", set={"flow": float(flow)})
    rule = (Permission.READ,)
    await ledger.access.grant("pump-7", "everyone", rule, path="reported/flow")
    await ledger.rules.add('rule slow for model "Valve" require reported.flow < 9', accept=True)
    await ledger.twins.create("safe-1", set={"price": 4200}, readers=[])
    await ledger.content.attach("safe-1", b"a drawing", name="plan")
    await ledger.submit(op.create_twin("last"), certified=True)


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    folder = tmp_path_factory.mktemp("lying")
    with (
        SingleNode(folder) as node,
        LyingNode(node, METHODS) as liar,
        LyingNode(node, METHODS) as other,
    ):
        world = World(liar, other, Identity(node.admin.identity, node.key), {})

        async def learn() -> None:
            async with world.connected(world.liar) as ledger:
                await fill(ledger)
                for name, read in PROVEN.items():
                    world.truths[name] = await read(ledger)

        asyncio.run(learn())
        yield world


def test_every_call_says_what_a_client_does_with_its_answer():
    assert {f"{m.containing_service.name}.{m.name}" for m in METHODS} == {*PROVEN, *UNPROVEN}


def is_true(name: str, returned: Any, truth: Any) -> bool:
    """Returns whether the result has nothing untrue; it may be partial if a node can withhold."""
    if name not in MAY_BE_LESS or not isinstance(returned, list):
        return returned == truth or (name in MAY_BE_LESS and returned is None)
    return all(getattr(each, "withheld", False) or each in truth for each in returned)


async def lied_to(world: World, name: str, lie: Callable[[str, Message], Message]) -> str:
    """Returns the outcome of a read from the lying node: "true", or the error code."""
    try:
        # There is no other node, so any call that it does not answer ends with the timeout.
        async with world.connected(world.liar, timeout_seconds=1.5) as ledger:
            world.liar.lie = lie
            returned = await PROVEN[name](ledger)
    except LedgerError as error:
        return str(error.code)
    finally:
        world.liar.lie = honest
    assert is_true(name, returned, world.truths[name]), f"{name}: {returned}"
    return "true"


def alters(chance: random.Random, lies: list[str], only: str) -> Callable[[str, Message], Message]:
    """Returns a lie that alters one answer: of the given call, or of the call that proves."""

    def lie(method: str, answer: Message) -> Message:
        if method != only or lies:
            return answer
        lies.append(method)
        return altered(chance, answer)

    return lie


def alter_answers(world: World, name: str, tries: int) -> None:
    chance, caught, lie_count = random.Random(name), 0, 0
    for number in range(tries):
        lies: list[str] = []
        only = name if number % 2 else "LedgerService.Prove"
        outcome = asyncio.run(lied_to(world, name, alters(chance, lies, only)))
        lie_count += len(lies)
        caught += bool(lies) and outcome != "true"
    print(name, "lies", lie_count, "refused", caught)
    assert caught or name == "LedgerService.ListEvidence", f"{lie_count} lies, and none was noticed"


@pytest.mark.parametrize("name", PROVEN)
def test_an_altered_answer_is_refused_or_changes_nothing(world: World, name: str):
    alter_answers(world, name, TRIES)


@pytest.mark.full
@pytest.mark.parametrize("name", PROVEN)
def test_many_altered_answers_are_refused_or_change_nothing(world: World, name: str):
    alter_answers(world, name, endurance(full=15, soak=60))


def altering(name: str) -> Lie:
    """Alters every answer."""
    chance = random.Random(name)
    return lambda _, answer: altered(chance, answer)


def emptying(_name: str) -> Lie:
    """Answers everything with nothing."""
    return lambda _, answer: type(answer)()


@pytest.mark.parametrize("lying", [altering, emptying, None])
@pytest.mark.parametrize("name", PROVEN)
def test_whatever_one_node_answers_the_truth_comes_from_the_next(
    world: World, name: str, lying: Callable[[str], Lie] | None
):
    """It alters or empties every answer; or refuses everything, as if we had no right to it."""

    async def read() -> Any:
        async with world.connected(world.liar, world.honest) as ledger:
            if lying is None:
                world.liar.refuse = lambda *_: Refusal("ACCESS_DENIED")
            else:
                world.liar.lie = lying(name)
            return await PROVEN[name](ledger)

    try:
        returned = asyncio.run(read())
    finally:
        world.liar.lie, world.liar.refuse = honest, nothing
    assert is_true(name, returned, world.truths[name]), f"{name}: {returned}"


def hiding(method: str, request: bytes) -> Refusal | None:
    """Says that there is no twin, and that the caller may not have that proven."""
    if method != "LedgerService.Prove":
        return None
    asked = ledger_service_pb2.ProveRequest.FromString(request)
    if asked.HasField("twin"):
        return Refusal("TWIN_NOT_FOUND")
    state: Any = asked.state  # the stub takes it for another claim
    hidden = any(key.startswith(TWINS) for key in state.keys)
    return Refusal("ACCESS_DENIED") if hidden else None


def test_the_only_node_cannot_hide_a_twin_from_a_reader_with_full_access(world: World):
    async def read() -> None:
        async with world.connected(world.liar) as ledger:
            world.liar.refuse = hiding
            with refused(Code.ANSWER_UNPROVEN, "may read everything"):
                await ledger.twins.get("pump-7")

    try:
        asyncio.run(read())
    finally:
        world.liar.refuse = nothing


@pytest.mark.parametrize("hidden", [ACCEPTANCES, RULES])
def test_a_node_cannot_hide_a_named_rule_or_who_accepted_it(world: World, hidden: bytes):
    def lie(method: str, answer: Any) -> Message:
        if method.endswith("ListRules"):
            kept = [each for each in answer.records if not each.key.startswith(hidden)]
            assert len(kept) < len(answer.records)
            answer = type(answer)(records=kept, height=answer.height)
        return cast("Message", answer)

    async def read() -> None:
        async with world.connected(world.liar) as ledger:
            world.liar.lie = lie
            assert (await ledger.rules.get("slow")).accepted_by == ("utility",)

    try:
        asyncio.run(read())
    finally:
        world.liar.lie = honest


@pytest.mark.parametrize("kept", [slice(1, None), slice(0, 2), slice(0, None, 2)])
def test_a_node_cannot_leave_a_period_out_of_totals(world: World, kept: slice):
    """Each value that remains has a valid proof."""

    def fewer(claim: Any) -> Any:
        return replace(claim, values=claim.values[kept]) if claim.kind == "state" else claim

    def lie(method: str, answer: Any) -> Message:
        if method == "LedgerService.Prove" and answer.claim:
            answer.claim = encode_claim(fewer(decode_claim(answer.claim)))
        return cast("Message", answer)

    assert world.truths["TwinService.GetTotals"].sum == 4.0
    outcome = asyncio.run(lied_to(world, "TwinService.GetTotals", lie))
    assert outcome in ("PROOF_INVALID", "PROOF_STATE", "ANSWER_UNPROVEN")


def test_a_node_cannot_make_a_property_seem_added_or_removed(world: World):
    """It answers with the valid proof of a part, as if the rest were hidden from the caller."""

    async def read() -> None:
        async with world.connected(world.honest) as ledger:
            truth = await ledger.twins.diff("pump-7", 3)
            wanted = {"pump-7": ["reported/flow"]}
            parts = [
                (await ledger.prove(ask.parts(wanted, at=height))).proven.disclosed
                for height in (3, None)
            ]
        for part in parts:

            def lie(method: str, answer: Any, part: Any = part) -> Message:
                claim: Any = (
                    method.endswith("Prove") and answer.claim and decode_claim(answer.claim)
                )
                if claim and claim.kind == "twin" and claim.twin.block.header == part.block.header:
                    answer.claim = encode_claim(part)
                    lies.append(part)
                return cast("Message", answer)

            world.liar.lie = lie
            async with world.connected(world.liar, world.honest) as ledger:
                assert (await ledger.twins.diff("pump-7", 3)).differences == truth.differences
            assert part in lies

    lies: list[Any] = []
    try:
        asyncio.run(read())
    finally:
        world.liar.lie = honest
