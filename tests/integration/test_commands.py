"""Commands on a real node, through the SDK and the command line, also behind a lying proxy."""

import asyncio
import json
import time
from collections.abc import Awaitable, Callable, Iterator
from contextlib import AbstractAsyncContextManager, ExitStack, aclosing, nullcontext
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest
from click.testing import CliRunner, Result
from google.protobuf.message import Message

from tests.support.ledger.refusals import refused
from tests.support.nodes.lying_node import LyingNode, trusting
from tests.support.nodes.rpcs import CLIENT_FILES, methods_of
from tests.support.nodes.single_node import SingleNode
from twinledger.cli.root import root
from twinledger.client import (
    Code,
    CommandOutcome,
    CommandStatus,
    Expired,
    Identity,
    Ledger,
    Permission,
    Profile,
    Rejected,
    Role,
    SyncLedger,
    commands,
    connect,
    connect_sync,
    proofs,
)
from twinledger.client import operations as op
from twinledger.client.connection.ledger_time import LedgerTime
from twinledger.client.internal.connection import session_of
from twinledger.v1.ledger_service_pb2 import ProveRequest
from twinledger.v1.twin_service_pb2 import WatchResponse

DEVICE, OTHER = "utility/device", "utility/other"
METHODS = methods_of(CLIENT_FILES)


@dataclass(frozen=True)
class World:
    """One node with an admin and two devices, each with a profile in the node's folder."""

    node: SingleNode
    folder: Path
    admin: SyncLedger
    device: SyncLedger

    def connected(self, name: str, **options: Any) -> AbstractAsyncContextManager[Ledger]:
        options = {"profile": Profile.of_genesis(self.node.genesis)} | options
        return connect(identity=Identity.load(self.folder / f"{name}.key"), **options)

    def run(self, name: str, command: str) -> Result:
        words = [*command.split(), "--profile", str(self.folder / f"{name}.toml")]
        return CliRunner().invoke(root, words, catch_exceptions=False)

    def send(self, twin_id: str, name: str, **options: Any) -> int:
        """Sends a request and returns its number once every client can see it."""
        number = self.admin.twins.command(twin_id, name, wait=False, **options).number
        self.device.linearize()
        return number

    def open_requests(self, twin_id: str) -> list[int]:
        return [each.number for each in self.device.twins.commands(twin_id, follow=False)]

    def hide(self, twin_id: str, path: str) -> None:
        self.admin.access.revoke(twin_id, "everyone:device", [Permission.READ], path=path)


@pytest.fixture(scope="module")
def world(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    folder = tmp_path_factory.mktemp("commands")
    with SingleNode(folder) as node, ExitStack() as clients:
        profile, owner = Profile.of_genesis(node.genesis), Identity(node.admin.identity, node.key)
        device, other = Identity.generate(DEVICE), Identity.generate(OTHER)
        for name, identity in {"admin": owner, "device": device, "other": other}.items():
            identity.save(folder / f"{name}.key")
            (folder / f"{name}.toml").write_text(f'key = "{name}.key"\n{profile.to_toml()}')
        admin = clients.enter_context(connect_sync(profile=profile, identity=owner))
        for each in (device, other):
            admin.identities.admit(each.name, each.public_key, Role.DEVICE)
        as_device = clients.enter_context(connect_sync(profile=profile, identity=device))
        yield World(node, folder, admin, as_device)


def with_doubling_device(
    world: World, twin_id: str, work: Callable[[Ledger], Awaitable[Any]], **options: Any
) -> tuple[Any, list[int]]:
    """Returns the result of the admin's work, and the requests that a device saw meanwhile."""
    seen: list[int] = []

    async def serve(device: Ledger) -> None:
        async with aclosing(device.twins.commands(twin_id)) as requests:
            async for request in requests:
                seen.append(request.number)
                if isinstance(request.value, int):
                    await device.twins.answer(request, 2 * request.value)
                elif request.name != "ignore":
                    await device.twins.answer(request, error="no number")

    async def both() -> Any:
        async with (
            world.connected("admin", **options) as admin,
            world.connected("device", **options) as device,
            asyncio.TaskGroup() as tasks,
        ):
            serving = tasks.create_task(serve(device))
            result = await work(admin)
            serving.cancel()
            return result

    return asyncio.run(both()), seen


@pytest.mark.parametrize("verify", [True, False], ids=["proven", "plain"])
def test_a_device_that_starts_late_sees_each_request_once_and_the_sender_its_answer(
    world: World, verify: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(commands, "REREAD_SECONDS", 3_600.0)  # so only the watch can wake them
    twin_id = f"pump-1-{verify}"
    world.admin.twins.create(twin_id)
    world.send(twin_id, "ignore", within_seconds=3_600)
    world.send(twin_id, "reboot", device=OTHER)

    async def work(admin: Ledger) -> list[CommandOutcome]:
        send = admin.twins.command
        return [await send(twin_id, "double", each, within_seconds=3_600) for each in (21, "x")]

    outcomes, seen = with_doubling_device(world, twin_id, work, verify=verify)
    assert seen == [2, 4, 6]
    assert outcomes == [
        CommandOutcome(CommandStatus.ANSWERED, 4, 42, None, (DEVICE,)),
        CommandOutcome(CommandStatus.FAILED, 6, None, "no number", (DEVICE,)),
    ]


def soon_expired(ledger: SyncLedger, twin_id: str, seconds: float = 0.25) -> CommandOutcome:
    """Sends a request with about the shortest time in which this machine gets it into a block."""
    try:
        return ledger.twins.command(twin_id, "reboot", within_seconds=seconds)
    except Rejected as error:
        if error.code is not Code.DEADLINE_PASSED:
            raise
    return soon_expired(ledger, twin_id, 2 * seconds)


def test_expiry_is_proven_by_a_block_even_on_an_idle_ledger(world: World) -> None:
    world.admin.twins.create("pump-2")
    outcome = soon_expired(world.admin, "pump-2")
    twin = world.admin.twins.get("pump-2")
    assert (outcome, twin.version) == (CommandOutcome(CommandStatus.EXPIRED, 2), 2)
    assert world.admin.head().header.time_us >= twin.commands[0].deadline_us
    with refused(Code.COMMAND_EXPIRED):
        world.device.twins.answer(twin.commands[0])


@pytest.mark.parametrize("sleeps", [1, 2])
def test_a_sender_that_sleeps_while_it_proves_the_expiry_still_gets_the_answer(
    world: World, sleeps: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Only a second expiry in a row is reported, since a wrong clock would give one for ever."""
    world.admin.twins.create(twin_id := f"pump-sleeps-{sleeps}")
    number = world.send(twin_id, "reboot", within_seconds=3_600)
    slept: list[int] = []
    clients: list[Ledger] = []

    async def sleep(*_: object) -> int:
        slept.append(1)
        if len(slept) == sleeps:
            await asyncio.to_thread(world.device.send, answer)
            await session_of(clients[0]).linearize(None)
        raise Expired("transaction")

    async def story() -> CommandOutcome:
        async with world.connected("admin") as admin:
            clients.append(admin)
            session_of(admin).time.skipped_us = lambda: 7_200_000_000
            return await admin.twins.outcome(twin_id, number)

    answer = world.device.sign(op.answer_command(twin_id, "reboot", number, 1))
    monkeypatch.setattr(commands, "_cause_block", sleep)
    with refused(Code.EXPIRED) if sleeps > 1 else nullcontext():
        assert asyncio.run(story()).result == 1


def test_a_request_that_expires_or_is_answered_while_the_device_works_is_not_yielded(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    world.admin.twins.create("pump-3")
    first, _, _, last = (world.send("pump-3", "x", within_seconds=s) for s in (900, 900, 300, 900))
    requests = world.device.twins.commands("pump-3", follow=False)
    assert next(requests).number == first
    world.device.submit(op.answer_command("pump-3", "x", first + 1))
    monkeypatch.setattr(LedgerTime, "now_us", time.time_ns() // 1000 + 600_000_000)
    assert [each.number for each in requests] == [last]


def test_simulations_and_the_past_show_requests(world: World) -> None:
    created = world.admin.twins.create("pump-0")
    number = world.send("pump-0", "reboot", within_seconds=3_600)
    asked = world.admin.twins.get("pump-0")
    simulation = world.device.simulate(op.answer_command("pump-0", "reboot", number, 1))
    (difference,) = simulation.differences["pump-0"]
    assert (difference.key, difference.after) == ("command/reboot/#2", {"value": None, "result": 1})
    world.device.twins.answer(asked.commands[0])
    assert world.device.twins.get("pump-0", at=created.height).commands == ()
    assert world.device.twins.get("pump-0", at=asked.height).commands == asked.commands


def test_retiring_ends_the_wait_of_both_sides(world: World) -> None:
    world.admin.twins.create("pump-4")
    number = world.send("pump-4", "reboot", within_seconds=3_600)
    world.device.submit(op.answer_command("pump-4", "reboot", world.send("pump-4", "reboot")))
    world.admin.twins.retire("pump-4")
    assert world.admin.twins.outcome("pump-4", number + 1).status is CommandStatus.ANSWERED
    with refused(Code.TWIN_RETIRED):
        world.admin.twins.outcome("pump-4", number)
    with refused(Code.TWIN_RETIRED):
        next(world.admin.twins.commands("pump-4"))
    with refused(Code.COMMAND_NOT_FOUND, "request 99 of pump-4"):
        world.admin.twins.outcome("pump-4", 99)


def test_requests_and_answers_are_disclosed_by_read_at_their_name(world: World) -> None:
    world.admin.twins.create("pump-5")
    world.hide("pump-5", "command/unlock")
    secret, visible = world.send("pump-5", "unlock/door"), world.send("pump-5", "reboot")
    world.admin.submit(
        op.answer_command("pump-5", "unlock/door", secret, 1234),
        authors=[Identity.load(world.folder / "other.key")],
    )
    world.device.linearize()

    async def read(verify: bool) -> None:
        async with world.connected("device", verify=verify) as device:
            await device.linearize()
            twin = await device.twins.get("pump-5")
            assert ([each.number for each in twin.commands], twin.partial) == ([visible], True)
            kinds = [each.kind async for each in device.twins.history("pump-5", after_version=2)]
            assert kinds == [None, "send_command", None]
            with refused(Code.COMMAND_NOT_FOUND, "may not read"):
                await device.twins.outcome("pump-5", secret)

    for verify in (True, False):
        asyncio.run(read(verify))
    assert world.open_requests("pump-5") == [visible]
    with refused(Code.ACCESS_DENIED):
        world.device.prove(proofs.twin_property("pump-5", f"command/unlock/door/#{secret}"))


class Omitting(LyingNode):
    """Answers each question about a twin with a true proof of only its oldest request."""

    def _handler(self, method: Any) -> Any:
        handler = super()._handler(method)
        if method.name != "Prove":
            return handler

        def prove(raw: bytes, context: Any) -> Any:
            request = ProveRequest.FromString(raw)
            if request.HasField("twin"):
                wanted = {request.twin.twin_id: ["command/reboot/#2"]}
                request.parts.CopyFrom(proofs.parts(wanted).to_message(0).parts)
            return handler.unary_unary(request.SerializeToString(), context)

        return handler._replace(unary_unary=prove)


@pytest.mark.parametrize("partial", [False, True], ids=["reads all", "reads a part"])
def test_a_node_that_proves_only_some_requests_hides_none(world: World, partial: bool) -> None:
    twin_id = f"pump-6-{partial}"
    world.admin.twins.create(twin_id, set={"price": 1})
    numbers = [world.send(twin_id, "reboot", within_seconds=3_600) for _ in range(2)]
    if partial:
        world.hide(twin_id, "reported")

    async def read(*nodes: LyingNode) -> list[int]:
        async with world.connected("device", profile=trusting(*nodes), discover=False) as device:
            await device.linearize()
            return [each.number async for each in device.twins.commands(twin_id, follow=False)]

    with Omitting(world.node, METHODS) as liar, LyingNode(world.node, METHODS) as honest:
        assert asyncio.run(read(liar)) == numbers[:1]  # the lie works if nobody else can be asked
        assert asyncio.run(read(liar, honest)) == asyncio.run(read(honest, liar)) == numbers


def test_a_watch_that_omits_every_update_only_delays_both_sides(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    def omit(_method: str, answer: Message) -> Message:
        return WatchResponse(cursor=answer.cursor) if isinstance(answer, WatchResponse) else answer

    async def work(admin: Ledger) -> list[Any]:
        outcomes = [await admin.twins.command("pump-7", "double", each) for each in (1, 2)]
        return [each.result for each in outcomes]

    monkeypatch.setattr(commands, "REREAD_SECONDS", 0.1)
    world.admin.submit(op.create_twin("pump-7"), certified=True)
    with LyingNode(world.node, METHODS) as liar:
        liar.lie = omit
        options = {"profile": trusting(liar), "discover": False}
        assert with_doubling_device(world, "pump-7", work, **options) == ([2, 4], [2, 4])


def test_the_command_line_sends_lists_answers_and_shows_in_plain_words(world: World) -> None:
    world.admin.twins.create("pump-8")
    sent = world.run("admin", f"twin command pump-8 motor/start 1450 --within 1h --device {DEVICE}")
    assert sent.stdout == "Sent motor/start to pump-8 as request 2.\n"
    listed = world.run("device", "twin commands pump-8").stdout
    assert listed.startswith("request 2  motor/start 1450  from utility/admin  answer before 20")
    request = json.loads(world.run("device", "twin commands pump-8 --json").stdout)
    assert (request["twin"], request["number"], request["value"]) == ("pump-8", 2, 1450)
    assert world.run("other", "twin commands pump-8").stdout.startswith("No request to pump-8")

    wrong = world.run("other", "twin answer pump-8 motor/start 2")
    assert f"only {DEVICE} may answer request 2 (motor/start) of pump-8" in wrong.stderr
    assert world.run("device", "twin answer pump-8 motor/start 2 --error jammed").exit_code == 0
    world.admin.linearize()
    world.admin.twins.get("pump-8")
    assert 'failed, "jammed"' in world.run("admin", "twin get pump-8").stdout
    history = world.run("admin", "twin history pump-8").stdout
    assert "send the command motor/start with the value 1450 to pump-8 (to be answered" in history
    assert 'answer request 2 (motor/start) to pump-8 as failed, saying "jammed"' in history

    file = world.folder / "answer.proof"
    world.run("admin", f"twin prove pump-8 --property command/motor/start/#2 --out {file}")
    words = ["verify", str(file), "--chain-id", world.admin.chain_id.hex()]
    verified = " ".join(CliRunner().invoke(root, words).stdout.split())
    assert "request 2 (motor/start) to pump-8, sent by " in verified
    assert ', answered as failed, saying "jammed"' in verified


def test_the_command_line_exits_with_1_unless_the_device_succeeded(world: World) -> None:
    async def work(_admin: Ledger) -> list[tuple[int, str]]:
        lines = [f"twin command pump-9 double {each} --wait" for each in ("2", "x")]
        results = [await asyncio.to_thread(world.run, "admin", line) for line in lines]
        return [(each.exit_code, each.stdout.splitlines()[-1]) for each in results]

    world.admin.submit(op.create_twin("pump-9"), certified=True)
    assert with_doubling_device(world, "pump-9", work)[0] == [
        (0, f"{DEVICE} answered: done, 4"),
        (1, f'{DEVICE} answered: failed, "no number"'),
    ]
    assert world.run("admin", "twin command pump-9 double --within soon").exit_code == 2
