"""Twins as they were, from a real node that keeps few states, honest or lying."""

import asyncio
import json
from collections.abc import Awaitable, Callable, Iterator
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result
from google.protobuf.message import Message

from tests.support.client.fake_node import Refusal
from tests.support.ledger.refusals import refused
from tests.support.nodes.lying_node import LyingNode, honest, nothing, trusting
from tests.support.nodes.rpcs import CLIENT_FILES, methods_of
from tests.support.nodes.single_node import SingleNode
from twinledger.cli.root import root
from twinledger.client import (
    Code,
    Effect,
    Identity,
    Ledger,
    LedgerWarning,
    Permission,
    Role,
    Timestamp,
    Twin,
    allow_implausible,
    connect,
    proofs,
)
from twinledger.client import operations as op
from twinledger.core.ledger.json_form import to_json
from twinledger.core.proofs.wording.phrases import time_text
from twinledger.v1 import ledger_service_pb2, model_pb2, twin_service_pb2

KEPT = 6
PUMP = "pump-7"
TANK = "dtmi:utility:Tank;1"
BOTH = pytest.mark.parametrize("verify", [True, False], ids=["proven", "plain"])


def hiding(name: str, path: str) -> op.Operation:
    rule = op.rule(f"identity:utility/{name}", [Permission.READ], path=path, effect=Effect.REVOKE)
    return op.put_rule(PUMP, rule)


@dataclass
class World:
    """A node, and the pump as it was read after each of its updates."""

    node: LyingNode
    people: dict[str, Identity]
    states: list[Twin] = field(default_factory=list)
    times: dict[int, int] = field(default_factory=dict)

    def ask[Answer](
        self, read: Callable[[Ledger], Awaitable[Answer]], who: str = "admin", verify: bool = True
    ) -> Answer:
        async def connected() -> Answer:
            profile, identity = trusting(self.node), self.people[who]
            async with connect(
                profile=profile, identity=identity, discover=False, verify=verify
            ) as ledger:
                return await read(ledger)

        return asyncio.run(connected())

    def get(self, at: Any, who: str = "admin", verify: bool = True, **more: Any) -> Twin:
        return self.ask(lambda ledger: ledger.twins.get(PUMP, at=at, **more), who, verify)

    async def fill(self, ledger: Ledger) -> None:
        for name in ("some", "former"):
            who = self.people[name]
            await ledger.identities.admit(who.name, who.public_key, Role.OPERATOR)
        level: Any = {"name": "level", "property": {"quantity": {"schema": {"standard": "double"}}}}
        await ledger.submit(
            op.register_model(model_pb2.Model(id=TANK, dtdl_version=3, contents=[level])),
            op.create_twin("tank-1", model=TANK, set={"level": 5}),
        )
        for operation in (
            op.create_twin(PUMP, set={"flow": 1.5, "secret": "a"}, observed_at=10),
            op.update_twin(PUMP, set={"flow": 3}, increment={"starts": 1}, observed_at=30),
            op.relate(PUMP, "feeds", "tank-1"),
            op.update_twin(PUMP, set={"flow": 2, "secret": "b"}, observed_at=20),
            *(op.update_twin(PUMP, increment={"starts": 1}) for _ in range(2)),
            op.record(PUMP, {"heat": [(15, 70.5), (25, 71.0)]}),
            op.send_command(PUMP, "stop", deadline=datetime.now(UTC) + timedelta(hours=1)),
            op.update_twin(PUMP, delete=["starts"], desired={"flow": 4.0}),
            hiding("some", "reported/secret"),
            hiding("former", ""),
        ):
            with allow_implausible():  # small times are easy to compare
                await ledger.submit(operation, certified=True)
            self.states.append(await ledger.twins.get(PUMP))
        await ledger.submit(op.create_twin("young"), certified=True)
        self.times = {
            block.header.height: block.header.time_us
            async for block in ledger.blocks(0, self.states[-1].height + 1)
        }

    @property
    def pruned(self) -> Twin:
        return self.states[3]

    @property
    def kept(self) -> Twin:
        """A state from before the rights were revoked."""
        return self.states[-4]


@pytest.fixture(scope="module")
def filled(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    with (
        SingleNode(tmp_path_factory.mktemp("past"), kept_heights=KEPT) as node,
        LyingNode(node, methods_of(CLIENT_FILES)) as proxy,
    ):
        people = {name: Identity.generate(f"utility/{name}") for name in ("some", "former")}
        world = World(proxy, people | {"admin": Identity(node.admin.identity, node.key)})
        with pytest.warns(LedgerWarning, match="in place of a newer value"):
            world.ask(world.fill)
        yield world


@pytest.fixture
def world(filled: World) -> Iterator[World]:
    yield filled
    filled.node.lie, filled.node.refuse = honest, nothing


@BOTH
def test_every_height_gives_the_twin_as_it_was_read_then(world: World, verify: bool) -> None:
    async def read(ledger: Ledger) -> list[Twin]:
        with refused(Code.PRUNED, "kept_heights"):
            await ledger.prove(proofs.twin(PUMP, at=world.pruned.height))
        await ledger.prove(proofs.twin(PUMP, at=world.kept.height))
        return [await ledger.twins.get(PUMP, at=each.height) for each in world.states]

    assert repr(world.ask(read, verify=verify)) == repr(world.states)


@BOTH
def test_a_rebuilt_twin_has_the_values_that_its_model_made(world: World, verify: bool) -> None:
    height = world.pruned.height
    tank = world.ask(lambda ledger: ledger.twins.get("tank-1", at=height), verify=verify)
    assert repr(tank.reported) == "{'level': 5.0}"


@BOTH
def test_a_time_means_the_last_block_at_or_before_it(world: World, verify: bool) -> None:
    async def read(ledger: Ledger) -> None:
        for time_us in {each + offset for each in world.times.values() for offset in (0, 1)}:
            last = max(height for height, each in world.times.items() if each <= time_us)
            assert await ledger.height_at(Timestamp(time_us)) == last
        time = Timestamp(world.times[world.pruned.height]).to_datetime()
        assert await ledger.twins.get(PUMP, at=time) == world.pruned

    world.ask(read, verify=verify)


@BOTH
def test_a_moment_outside_the_twins_life_is_explained(world: World, verify: bool) -> None:
    born, newest = world.states[0].height, max(world.times)
    for at, code, words in (
        (born - 1, Code.TWIN_NOT_YET_CREATED, f"created at height {born}, 20"),
        (Timestamp(world.times[0] - 1), Code.OUTSIDE_LEDGER, "before the ledger began, at 20"),
        (newest + 1, Code.OUTSIDE_LEDGER, f"in the future; the newest block is {newest}"),
        (datetime.now(UTC) + timedelta(days=1), Code.OUTSIDE_LEDGER, "in the future"),
    ):
        with refused(code, words):
            world.get(at, verify=verify)
    with refused(Code.TWIN_NOT_YET_CREATED, f"created at height {newest}"):
        world.ask(lambda ledger: ledger.twins.get("young", at=newest - 1), verify=verify)
    with refused(Code.TWIN_NOT_FOUND):
        world.ask(lambda ledger: ledger.twins.diff("none", 1), verify=verify)


def test_by_device_time_a_late_report_lands_where_it_belongs(world: World) -> None:
    flows = [world.get(Timestamp(time), device_time=True).reported["flow"] for time in (19, 20, 30)]
    assert repr(flows) == "[1.5, 2.0, 3.0]"
    assert (world.states[-1].reported["flow"], world.get(None, device_time=True).reported) == (
        2.0,
        {"flow": 3.0, "secret": "b"},
    )
    with refused(Code.TWIN_NOT_YET_CREATED, "dated after 1970"):
        world.get(Timestamp(9), device_time=True)
    with refused(Code.BAD_REQUEST, "is a height"):
        world.get(5, device_time=True)


@BOTH
def test_the_past_is_seen_only_as_far_as_todays_policy_allows(world: World, verify: bool) -> None:
    twin = world.get(world.kept.height, "some", verify)
    assert (twin.partial, twin.version, set(twin.reported)) == (
        True,
        world.kept.version,
        {"flow", "starts"},
    )
    for at in (world.kept.height, world.pruned.height):
        with refused(Code.TWIN_NOT_FOUND):
            world.get(at, "former", verify)


def test_a_withheld_update_stops_a_proven_rebuild_and_marks_a_plain_one(world: World) -> None:
    oldest = max(world.times) - KEPT
    for words in ("version 1 of pump-7 is withheld", f"oldest height it keeps is {oldest}, of 20"):
        with refused(Code.HISTORY_INCOMPLETE, words):
            world.get(world.pruned.height, "some")
    twin = world.get(world.pruned.height, "some", verify=False)
    readable = tuple(each for each in world.pruned.properties if each.path != "secret")
    assert twin == replace(world.pruned, properties=readable, partial=True, history_head=b"")
    assert world.get(None, "some", verify=False, device_time=True).version == len(world.states)


def test_without_the_old_blocks_nothing_is_guessed(world: World) -> None:
    world.node.refuse = lambda name, _: Refusal("PRUNED") if "GetHistory" in name else None
    with refused(Code.HISTORY_INCOMPLETE, "version 1 of pump-7 is in a block that no node"):
        world.get(world.pruned.height)


@pytest.mark.parametrize("shift", [-1, 1, 10**9])
def test_a_node_cannot_name_another_block_for_a_time(world: World, shift: int) -> None:
    other = ledger_service_pb2.GetHeightAtResponse(height=world.kept.height + shift)
    world.node.lie = lambda name, answer: other if "GetHeightAt" in name else answer
    with refused(Code.ANSWER_UNPROVEN, "not the last of that time"):
        world.get(Timestamp(world.times[world.kept.height]))


@pytest.mark.parametrize("who", ["admin", "some"])
def test_a_node_cannot_pass_off_the_twin_of_another_height(world: World, who: str) -> None:
    claims: list[bytes] = []

    def record(_name: str, answer: Any) -> Any:
        claims.append(getattr(answer, "claim", b""))
        return answer

    world.node.lie = record
    world.get(world.kept.height + 1, who)
    other = claims[-1]

    def replay(_name: str, answer: Message) -> Message:
        if isinstance(answer, ledger_service_pb2.ProveResponse) and b"flow" in answer.claim:
            answer.claim = other
        return answer

    world.node.lie = replay
    with refused(Code.PROOF_INVALID, "something else than was asked"):
        world.get(world.kept.height, who)


def test_a_node_cannot_end_a_rebuild_early_by_dating_an_update_later(world: World) -> None:
    def postpone(_name: str, answer: Message) -> Message:
        if isinstance(answer, twin_service_pb2.GetHistoryResponse):
            origin = answer.updates[2].origin
            origin.transaction_id, origin.cursor.height = b"", max(world.times)
            answer.updates[2].withheld = True
        return answer

    world.node.lie = postpone
    with refused(Code.HISTORY_INCOMPLETE, "version 3"):
        world.get(world.pruned.height)


def run(world: World, folder: Path, *words: object) -> Result:
    profile = folder / "profile.toml"
    if not profile.exists():
        world.people["admin"].save(folder / "key")
        replace(trusting(world.node), key=folder / "key").save(profile)
    return CliRunner().invoke(root, ["twin", *map(str, words), "--profile", str(profile)])


def test_the_command_line_shows_a_difference_as_a_table_or_json(
    world: World, tmp_path: Path
) -> None:
    first, second = world.states[0].height, world.states[2].height
    printed = run(world, tmp_path, "diff", PUMP, first, second).stdout
    assert [" ".join(line.split()) for line in printed.splitlines()] == [
        f"pump-7 from version 1 (height {first}) to version 3 (height {second})",
        "PART CHANGE BEFORE AFTER",
        "relationship/feeds/tank-1 added - true",
        "reported/flow changed 1.5 3.0",
        "reported/starts added - 1",
    ]
    assert "No differences." in run(world, tmp_path, "diff", PUMP, "now").stdout
    whole = json.loads(run(world, tmp_path, "diff", PUMP, 0, first, "--json").stdout)
    assert (whole["before"], whole["after"]) == (None, to_json(world.states[0]))
    assert {each["kind"] for each in whole["differences"]} == {"added"}


def test_get_and_prove_take_a_time_in_one_spelling(world: World, tmp_path: Path) -> None:
    time_us = world.times[world.kept.height]
    time = time_text(time_us)  # as the commands print it, without microseconds
    height = max(number for number, each in world.times.items() if each // 1000 <= time_us // 1000)
    for command in (["get"], ["prove", "--out", tmp_path / "proof"]):
        printed = run(world, tmp_path, *command, PUMP, "--at", time, "--json").stdout
        assert json.loads(printed)["height"] == height
    assert "before the ledger began" in run(world, tmp_path, "get", PUMP, "--at", "now-2h").stderr
    assert "they begin at 0" in run(world, tmp_path, "get", PUMP, "--at", "-1").stderr
