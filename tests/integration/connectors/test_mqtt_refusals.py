"""A state that the broker refuses stops no other state and no command."""

import asyncio
import json
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.connectors.in_process import Run, connector, until
from tests.support.connectors.plant import SIGNER, settings_file
from tests.support.nodes.devnets import running_devnet
from tests.support.servers.mosquitto import DEADLINE_S, Broker, Device, Mosquitto, find_program
from twinledger.client import Code, connect, connect_sync
from twinledger.devnet.layout import Layout
from twinledger.plugins.mqtt import publishing
from twinledger.plugins.mqtt.settings import Settings, load

PUBLISH = """
    [[publish]]
    prefix = ""
    state = "ledger/{twin}/state"
    commands = "ledger/{twin}/command"
    answers = "plant/{twin}/answer"
"""
LARGE = "b-forbidden"
EVERYTHING = {"ledger/a/state", f"ledger/{LARGE}/state", "ledger/c/state", "ledger/c/command"}
OTHERS = EVERYTHING - {f"ledger/{LARGE}/state"}


@pytest.fixture(scope="module")
def layout(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Layout]:
    """A running ledger with three twins. The second is large, and the third has a request."""
    find_program()
    with running_devnet(tmp_path_factory.mktemp("refusals") / "D") as devnet:
        layout = devnet.layout
        with connect_sync(profile=layout.profile, identity=layout.identity(SIGNER)) as ledger:
            ledger.twins.create("a")
            ledger.twins.create(LARGE, set={"text": "x" * 3000})
            ledger.twins.create("c")
            ledger.twins.command("c", "start", within_seconds=3000, wait=False)
        yield layout


def settings_of(broker: Broker, layout: Layout, more: str) -> Settings:
    return load(settings_file(broker.folder, layout, broker, more + PUBLISH))


async def topics_until_command(device: Device) -> set[str]:
    topics: set[str] = set()
    async with asyncio.timeout(DEADLINE_S):
        while "ledger/c/command" not in topics:
            topics.add((await asyncio.to_thread(device.receive)).topic)
    return topics


def published(broker: Broker, layout: Layout, more: str = "") -> tuple[set[str], Run]:
    async def listen(device: Device) -> tuple[set[str], Run]:
        async with connector(settings_of(broker, layout, more), layout) as run:
            return await topics_until_command(device), run

    with Device(broker, "ledger/#") as device:
        return asyncio.run(listen(device))


@pytest.mark.parametrize(
    ("limit", "version", "connections"),
    [
        ("max_packet_size 2000", "5", 1),
        ("max_packet_size 2000", "3.1.1", 3),
        ("message_size_limit 2000", "5", 3),
    ],
)
def test_a_state_that_is_too_large_is_named_and_the_others_go_out(
    layout: Layout, tmp_path: Path, limit: str, version: str, connections: int
) -> None:
    with Mosquitto(tmp_path, limit) as broker:
        topics, run = published(broker, layout, f'version = "{version}"')
    assert topics == OTHERS
    assert [each.subject for each in run.reports(Code.PUBLISH_REFUSED)] == [f"state of {LARGE}"]
    assert broker.log.count(" as line-1 ") == connections


def test_a_topic_for_which_aedes_ends_the_connection_stops_no_other(layout, aedes) -> None:
    topics, run = published(aedes, layout, 'version = "3.1.1"')
    assert topics == OTHERS
    assert [each.subject for each in run.reports(Code.PUBLISH_REFUSED)] == [f"state of {LARGE}"]


@pytest.mark.parametrize(
    ("limit", "more"),
    [
        ("retain_available false", ""),
        ("max_qos 0", ""),
        ("retain_available false", 'version = "3.1.1"\nretain_available = false'),
        ("max_qos 0", 'version = "3.1.1"\nmax_qos = 0'),
    ],
)
def test_a_broker_without_retain_or_qos_1_gets_everything(layout, tmp_path, limit, more) -> None:
    with Mosquitto(tmp_path, limit) as broker:
        topics, run = published(broker, layout, more)
    assert topics == EVERYTHING
    assert broker.log.count(" as line-1 ") == 1
    assert len(run.reports(Code.BROKER_LIMITED)) == (0 if more else 1)


def test_a_refused_state_goes_out_when_the_broker_takes_it_at_last(layout, tmp_path, monkeypatch):
    monkeypatch.setattr(publishing, "_RETRY_SECONDS_MIN", 0.1)
    (rules := tmp_path / "rules").write_text("topic readwrite ledger/c/#\ntopic read #\n")

    async def allow(broker: Mosquitto, device: Device) -> None:
        async with connector(settings_of(broker, layout, ""), layout) as run:
            await topics_until_command(device)
            rules.write_text("topic readwrite #\n")
            broker.reload()
            await until(lambda: sum(each.ended for each in run.reports(Code.BROKER_REFUSED)) == 2)
        subjects = {each.subject for each in run.reports(Code.BROKER_REFUSED)}
        assert subjects == {"state of a", f"state of {LARGE}"}

    with Mosquitto(tmp_path, f"acl_file {rules}") as broker, Device(broker, "ledger/#") as device:
        asyncio.run(allow(broker, device))


def test_a_refused_state_goes_out_as_soon_as_it_has_shrunk(layout, tmp_path) -> None:
    """Comes last, because it changes the large twin."""

    async def shrink(broker: Mosquitto, device: Device) -> None:
        async with (
            connect(profile=layout.profile, identity=layout.identity(SIGNER)) as ledger,
            connector(settings_of(broker, layout, ""), layout) as run,
        ):
            await until(lambda: run.reports(Code.PUBLISH_REFUSED))
            await ledger.twins.update(LARGE, set={"text": "x"})
            message = await asyncio.to_thread(device.receive)
            assert json.loads(message.payload)["reported"] == {"text": "x"}
            await until(lambda: run.reports(Code.PUBLISH_REFUSED)[-1].ended)

    broker = Mosquitto(tmp_path, "message_size_limit 2000")
    with broker, Device(broker, f"ledger/{LARGE}/state") as device:
        asyncio.run(shrink(broker, device))
