"""No value that was meant to be private reaches a block, or a node of another member.

Every kind of writer gets a seeded mix of honest public writes and of secrets, most of them with a
mistyped id or name. Its profile has four members. The first node lies, and the writer's own is up
or down. All four are proxies of one real node, so its blocks are what every member would store.
"""

import asyncio
import itertools
import random
import time
from collections.abc import Awaitable, Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from tests.integration.clients.site import (
    ForeignNode,
    Site,
    calling_all_public,
    messages,
    profile_of,
)
from tests.support.clients.drivers import ANSWER_SECONDS, Client, ClientError, Driver
from tests.support.nodes.lying_node import altered
from twinledger.client import (
    Ledger,
    LedgerError,
    Operation,
    Profile,
    SyncLedger,
    Timestamp,
    connect,
    connect_sync,
)
from twinledger.client import operations as op
from twinledger.client.delivery.ending import PROGRAM
from twinledger.connectors import Kind, Outbox, Reading, read_rejections
from twinledger.portal.signing.actions import twins as actions
from twinledger.v1.ledger_service_pb2 import GetBlockRequest

SECRET = "SECRET"
READERS = ["member:utility"]
PATIENT, INFANT = "patient-1047", "infant-2391"
PRIVATE_PROPERTIES = [(PATIENT, "diagnosis"), (PATIENT, "vitals/weight"), (PATIENT, "allergy")]
PRIVATE_SERIES = [(PATIENT, "pulse"), (INFANT, "oxygen")]
REFUSALS = {"PROPERTY_IS_PRIVATE", "SERIES_IS_PRIVATE", "TWIN_NOT_FOUND", "PROPERTY_UNSEEN"}
PUBLIC_WRITES = 6
WRITES_AT_ONCE = 6
"""Enough that a client changes between single calls and a stream."""

_numbers = itertools.count(1)
seeds = pytest.mark.parametrize(
    "seed", [1, *(pytest.param(each, marks=pytest.mark.full) for each in range(2, 5))]
)
own_node = pytest.mark.parametrize("is_up", [True, False], ids=["up", "down"])


@dataclass(frozen=True)
class Write:
    twin: str
    name: str
    is_sample: bool
    value: str
    time_us: int
    is_mistyped: bool
    field: str = ""
    """If not empty, the value is sent as this field of an object."""

    @property
    def content(self) -> str | dict[str, str]:
        return {self.field: self.value} if self.field else self.value

    @property
    def is_secret(self) -> bool:
        return self.value.startswith(SECRET)

    @property
    def operation(self) -> Operation:
        if self.is_sample:
            return op.record(self.twin, {self.name: [(self.time_us, self.value)]})
        return op.update_twin(self.twin, set={self.name: self.content})


def write_of(twin: str, name: str, prefix: str, *, is_sample: bool, is_mistyped=False) -> Write:
    value, now_us = f"{prefix} {next(_numbers):05}", time.time_ns() // 1000
    return Write(twin, name, is_sample, value, now_us, is_mistyped)


def mistyped(chance: random.Random, text: str) -> str:
    """Drops, doubles, capitalizes or replaces a letter."""
    at = chance.choice([index for index, each in enumerate(text) if each.isalpha()])
    letter = text[at]
    return text[:at] + chance.choice(["", letter * 2, letter.upper(), "q"]) + text[at + 1 :]


def writes_of(chance: random.Random) -> list[Write]:
    """Returns each secret as it was meant, in the wrong form, and with each kind of typo."""
    writes = []
    for twin, name in PRIVATE_PROPERTIES + PRIVATE_SERIES:
        is_sample = (twin, name) in PRIVATE_SERIES
        slip = partial(write_of, prefix=SECRET, is_sample=is_sample, is_mistyped=True)
        writes += [write_of(twin, name, SECRET, is_sample=is_sample)]
        writes += [slip(mistyped(chance, twin), name)]
        if twin == PATIENT:  # a private model takes a series of any name, and no property
            writes += [
                slip(twin, mistyped(chance, name)),
                slip(twin, name, is_sample=not is_sample),
            ]
    for _ in range(PUBLIC_WRITES // 2):
        writes += [write_of(PATIENT, "room", "public", is_sample=False)]
        writes += [write_of(PATIENT, "battery", "public", is_sample=True)]
    for name, field in [("room/patient", ""), ("frame/patient", ""), ("crib", "patient")]:
        beside_public = write_of(PATIENT, name, SECRET, is_sample=False, is_mistyped=True)
        writes += [replace(beside_public, field=field)]
    writes += [replace(write_of(PATIENT, "frame", "public", is_sample=False), field="make")]
    chance.shuffle(writes)
    return writes


def lie(forging: random.Random | None, method: str, answer: Any) -> Any:
    """Denies, in every answer that could tell, that anything is private.

    A node that also forges proofs is found out, and Python then asks it last.
    """
    match method.partition(".")[2]:
        case "GetConsortium":
            answer.protocol, answer.lacks_private_models = b"", True
            del answer.members[1:]
            answer.members[0].name = "liar"
        case "GetWriteTerms":
            for series in (each for twin in answer.twins for each in twin.series):
                series.Clear()
                series.has_public = True
        case "FindPrivateNames":
            answer.Clear()
        case "Simulate":
            answer.receipt.outcome, answer.receipt.code = "COMMITTED", ""
        case "GetTwin":
            answer.twin.ClearField("contents")
        case "GetTwins":
            for each in answer.responses:
                each.twin.ClearField("contents")
        case "Prove" | "ProveTwins" if forging:
            return altered(forging, answer)
    return calling_all_public(method, answer)


@dataclass
class Scene:
    """The nodes and the writes of one test."""

    site: Site
    ledger: SyncLedger
    is_up: bool
    profile: Profile
    others: list[ForeignNode]
    methods: set[str]
    """Those that were called at other members' nodes."""
    writes: list[Write]
    first_height: int

    def may_wait(self, write: Write) -> bool:
        """Returns whether Python may send it in private, for which it waits for the own node."""
        return write.is_secret and not write.is_mistyped and not self.is_up

    def check(self, codes: Mapping[Write, str]) -> None:
        """Takes the error code of each write that has ended; it is empty after a success."""
        heights = range(self.first_height, self.ledger.linearize() + 1)
        requests = (GetBlockRequest(height=each) for each in heights)
        blocks = b"".join(self.site.node.ledger.GetBlock(it).SerializeToString() for it in requests)
        received = b"".join(each.received for each in self.others)
        secrets = [each for each in self.writes if each.is_secret]
        assert [each for each in secrets if each.value.encode() in blocks] == []
        assert [each for each in secrets if each.value.encode() in received] == []
        assert not [each for each in self.methods if "Stage" in each]  # these carry packed values
        for write in self.writes:
            if write.is_mistyped:
                assert codes[write] in REFUSALS, write
            elif not write.is_secret:
                assert (codes[write], write.value.encode() in blocks) == ("", True), write


@pytest.fixture(scope="module")
def ward(ledger: SyncLedger) -> None:
    ledger.submit(op.set_private_model("Cot", READERS), op.create_twin(INFANT, model="Cot"))
    ledger.twins.create(PATIENT, set={"room": "", "frame": {"make": ""}, "crib": {"make": ""}})
    ledger.twins.record(PATIENT, {"battery": [(ledger.now_us, "public")]})
    ledger.twins.update(PATIENT, set={name: "" for _, name in PRIVATE_PROPERTIES}, readers=[])
    ledger.content.erase(PATIENT, "allergy")
    ledger.submit(op.bind_series(PATIENT, ["pulse"], READERS))


@pytest.fixture
def scene(site: Site, ledger: SyncLedger, ward: None, seed: int, is_up: bool) -> Iterator[Scene]:
    chance, methods = random.Random(f"{seed} {is_up}"), set[str]()
    with ExitStack() as stack:
        names = ("liar", "second", "third")
        others = [stack.enter_context(ForeignNode(site, f"{each}-1")) for each in names]
        others[0].lie = partial(lie, None if seed % 2 else random.Random(seed))
        for each in others:
            each.refuse = lambda method, _: methods.add(method)
        with ExitStack() as stopped:  # after the others, which could else get its port
            own = (stack if is_up else stopped).enter_context(ForeignNode(site, site.node.node_id))
        profile, writes = profile_of(*others, own), writes_of(chance)
        yield Scene(site, ledger, is_up, profile, others, methods, writes, ledger.linearize())


def send_through_driver(scene: Scene, client: Client, call: str, write: Write) -> str:
    """Returns the error code of a write, if any."""
    operations = messages(write.operation)
    try:
        if call == "submit_many":
            return client.call(call, operations=operations)[0].get("error", {}).get("code", "")
        if call == "send":
            client.call(call, transaction=client.call("sign", operations=operations)["id"])
        elif call == "submit":
            harmless = write_of(PATIENT, "room", "public", is_sample=False).operation
            client.call(call, operations=messages(harmless, write.operation))
        elif write.is_sample:
            samples = {write.name: [[Timestamp(write.time_us), write.value]]}
            options = {"timeout_seconds": 0.5} if scene.may_wait(write) else {}
            client.call("record", twin=write.twin, samples=samples, **options)
        else:
            client.call("update", twin=write.twin, set={write.name: write.content})
    except ClientError as error:
        return error.code
    return ""


@seeds
@own_node
def test_no_secret_gets_out_of_a_client_in_any_language(scene: Scene, driver: Driver):
    """Its key is that of an external signer."""
    calls = itertools.cycle(["twins", "submit", "submit_many", "send"])
    with (
        scene.site.connect(driver, profile=scene.profile, signer=True) as client,
        ThreadPoolExecutor(WRITES_AT_ONCE) as threads,
    ):
        codes = threads.map(partial(send_through_driver, scene, client), calls, scene.writes)
        scene.check(dict(zip(scene.writes, codes, strict=True)))


async def through_twins(ledger: Ledger, write: Write) -> None:
    if write.is_sample:
        await ledger.twins.record(write.twin, {write.name: [(write.time_us, write.value)]})
    else:
        await ledger.twins.update(write.twin, set={write.name: write.content})


async def through_batcher(ledger: Ledger, write: Write) -> None:
    if not write.is_sample:
        await ledger.submit(write.operation)
        return
    async with ledger.twins.batcher() as batcher:
        await batcher.add(write.twin, write.name, write.value, write.time_us)


async def through_simulation(ledger: Ledger, write: Write) -> None:
    with suppress(LedgerError):  # what counts is who has seen it
        await ledger.simulate(write.operation)
    await ledger.submit(write.operation)


async def through_mirrors_signer(ledger: Ledger, write: Write) -> None:
    if write.is_sample:
        action = actions.record(write.twin, {write.name: [(write.time_us, write.value)]})
    else:
        action = actions.update(write.twin, [op.set_property(write.name, write.content)])
    await (
        action.send(ledger) if action.send else ledger.submit(*await action.build(ledger, False))
    )


@seeds
@own_node
@pytest.mark.parametrize(
    "writer", [through_twins, through_batcher, through_simulation, through_mirrors_signer]
)
def test_no_secret_gets_out_of_a_writer_in_python(
    scene: Scene, writer: Callable[[Ledger, Write], Awaitable[None]], monkeypatch
):
    # The samples of a cancelled batcher would make the test run itself fail at its exit.
    monkeypatch.setattr(PROGRAM, "batchers", set())

    async def code_of(ledger: Ledger, write: Write) -> str:
        try:
            await writer(ledger, write)
        except LedgerError as error:
            return error.code
        return ""

    async def run() -> dict[Write, str]:
        identity = scene.site.admin
        async with (
            connect(profile=scene.profile, identity=identity, discover=False) as ledger,
            asyncio.TaskGroup() as group,
        ):
            tasks = {each: group.create_task(code_of(ledger, each)) for each in scene.writes}
            codes = {each: await tasks[each] for each in scene.writes if not scene.may_wait(each)}
            for each in tasks.values():
                each.cancel()
        return codes

    scene.check(asyncio.run(run()))


@seeds
@own_node
def test_no_secret_gets_out_of_an_outbox(scene: Scene, tmp_path: Path):
    def reading_of(write: Write) -> Reading:
        kind = Kind.SAMPLE if write.is_sample else Kind.PROPERTY
        return Reading(write.twin, write.name, write.time_us, write.content, kind)

    async def run() -> None:
        problem = asyncio.Event()
        options = {"profile": scene.profile, "identity": scene.site.admin}
        async with Outbox(path, on_problem=lambda _: problem.set(), **options) as outbox:
            await outbox.put([reading_of(it) for it in by_time if not scene.may_wait(it)])
            await outbox.flush()
            if waiting := [reading_of(it) for it in by_time if scene.may_wait(it)]:
                problem.clear()
                await outbox.put(waiting)
                await problem.wait()

    path, by_time = tmp_path / "outbox", sorted(scene.writes, key=lambda each: each.time_us)
    asyncio.run(asyncio.wait_for(run(), ANSWER_SECONDS))
    codes = {str(each.value): each.error.code for each in read_rejections(path)}
    scene.check({each: codes.get(str(each.content), "") for each in scene.writes})


@seeds
@own_node
def test_no_import_creates_a_mistyped_twin_with_a_private_name(scene: Scene, tmp_path: Path):
    table = tmp_path / "table.csv"
    table.write_text(f"time,twin,series,value\n2025-03-01T08:00:00Z,patient-1074,pulse,{SECRET}\n")
    with (
        connect_sync(profile=scene.profile, identity=scene.site.admin, discover=False) as ledger,
        pytest.raises(LedgerError, match=r"may be mistyped.*--public"),
    ):
        ledger.imports.load(table, create_missing=True)
    assert "LedgerService.FindPrivateNames" in scene.methods or scene.is_up
    assert not any(SECRET.encode() in each.received for each in scene.others)
    assert scene.ledger.linearize() == scene.first_height


@seeds
@pytest.mark.parametrize("is_up", [True])
def test_no_secret_from_bare_stubs_gets_past_their_own_node(scene: Scene):
    node = scene.site.node
    outcomes = {each: node.outcome(node.transaction(each.operation)) for each in scene.writes}
    scene.check({write: code.removeprefix("COMMITTED") for write, code in outcomes.items()})
