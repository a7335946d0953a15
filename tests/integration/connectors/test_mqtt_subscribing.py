"""Subscribing, reconnecting and checking lose no reading and repeat none, with two brokers."""

import asyncio
import subprocess
import threading
from collections.abc import Iterator
from contextlib import aclosing, contextmanager
from pathlib import Path

import pytest

from tests.support.connectors.in_process import (
    BARE,
    connector,
    outbox_of,
    publish,
    receive,
    until,
)
from tests.support.connectors.plant import SIGNER, settings_file
from tests.support.servers.mosquitto import Broker, Device, Mosquitto
from twinledger.client import Code
from twinledger.devnet.layout import Layout
from twinledger.plugins.mqtt import session as session_module
from twinledger.plugins.mqtt import subscriptions
from twinledger.plugins.mqtt.checking import check
from twinledger.plugins.mqtt.intake import Intake
from twinledger.plugins.mqtt.session import open_session
from twinledger.plugins.mqtt.settings import Settings, load
from twinledger.system.rpc import cancel_and_wait

VERSIONS = pytest.mark.parametrize("version", ["5", "3.1.1"])
CALM_TICKS = session_module._CALM_TICKS
WIDE = 'subscribe = ["plant/#"]'


@pytest.fixture(autouse=True)
def short_calm(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(session_module, "_CALM_TICKS", 5)


def catch_up_after(count: int, monkeypatch: pytest.MonkeyPatch) -> None:
    """Keeps a broker that a busy machine holds up from passing for one without a backlog."""
    until_caught_up = session_module.Session.until_caught_up

    async def patiently(session: session_module.Session) -> None:
        await until(lambda: session.received >= count)
        await until_caught_up(session)

    monkeypatch.setattr(session_module.Session, "until_caught_up", patiently)


def settings_of(broker: Broker, layout: Layout, version: str, more: str = "") -> Settings:
    return load(
        settings_file(broker.folder, layout, broker, f'version = "{version}"\n{more}{BARE}')
    )


async def subscribe_and_leave(settings: Settings, layout: Layout) -> None:
    async with connector(settings, layout) as run:
        await until(lambda: run.subscribed)


async def accepted_until_now(
    broker: Broker, settings: Settings, layout: Layout, at_least: int = 0
) -> int:
    """Runs the connector up to a last message, which is reported and holds no reading.

    With aedes that message can overtake the queue, so it is sent after `at_least` readings.
    """
    async with connector(settings, layout) as run:
        await until(lambda: run.subscribed and run.accepted >= at_least)
        return await run.accepted_until_now(broker)


@VERSIONS
def test_coming_back_replays_no_retained_message(layout, tmp_path, version) -> None:
    async def come_back(broker: Mosquitto) -> None:
        settings = settings_of(broker, layout, version)
        await publish(broker, "plant/old", "1", retain=True)
        assert await accepted_until_now(broker, settings, layout) == 0
        await publish(broker, "plant/a", *"777")
        earlier = len(broker.log)
        assert await accepted_until_now(broker, settings, layout) == 3
        assert "Sending PUBLISH to line-1 (d0, q1, r0" in broker.log[earlier:]
        assert "'plant/old'" not in broker.log[earlier:]

    with Mosquitto(tmp_path, "log_type all") as broker:
        asyncio.run(come_back(broker))


def test_the_rest_of_a_replay_that_was_cut_off_is_not_recorded(layout, tmp_path) -> None:
    async def cut_off(broker: Mosquitto) -> None:
        settings = settings_of(broker, layout, "3.1.1")
        with Device(broker) as device:
            for number in range(50):  # more than Mosquitto sends at once
                device.publish(f"plant/old-{number}", "1", retain=True)
        async with open_session(settings.broker) as session:
            await session.subscribe("plant/+")
            await session.receive()
        assert await accepted_until_now(broker, settings, layout) == 0

    with Mosquitto(tmp_path) as broker:
        asyncio.run(cut_off(broker))


def test_a_session_that_turns_out_empty_is_subscribed_again(layout, tmp_path, monkeypatch) -> None:
    monkeypatch.setattr(subscriptions, "_SILENT_SECONDS", 1)

    async def lose(broker: Mosquitto) -> None:
        settings = settings_of(broker, layout, "3.1.1")
        await subscribe_and_leave(settings, layout)
        async with open_session(settings.broker) as session:
            await session.unsubscribe("plant/+")
        async with connector(settings, layout) as run:
            await until(lambda: broker.log.count("Sending SUBACK to line-1") == 2)
            await publish(broker, "plant/a", "7")
            await until(lambda: run.accepted == 1)

    with Mosquitto(tmp_path, "log_type all") as broker:
        asyncio.run(lose(broker))


@VERSIONS
def test_an_old_filter_ends_only_after_its_backlog_and_after_the_new_one_began(
    layout, tmp_path, version, monkeypatch
) -> None:
    async def widen(broker: Mosquitto) -> None:
        await subscribe_and_leave(settings_of(broker, layout, version), layout)
        await publish(broker, "plant/a", *"7" * 600)
        monkeypatch.setattr(session_module, "_CALM_TICKS", CALM_TICKS)
        earlier, wide = len(broker.log), settings_of(broker, layout, version, WIDE)
        assert await accepted_until_now(broker, wide, layout) == 600
        before, _ = broker.log[earlier:].split("Received UNSUBSCRIBE from line-1")
        assert before.count("Received PUBACK from line-1") == 600
        assert "Sending SUBACK to line-1" in before

    with Mosquitto(tmp_path, "log_type all") as broker:
        asyncio.run(widen(broker))


@contextmanager
def publishing_sevens(broker: Broker) -> Iterator[list[str]]:
    """Publishes equal values, one at a time, and lists them."""
    sent, done = list[str](), threading.Event()

    def publish_until_done() -> None:
        with Device(broker) as device:
            while not done.wait(0.01):
                device.publish("plant/a", "7")
                sent.append("7")

    thread = threading.Thread(target=publish_until_done)
    thread.start()
    try:
        yield sent
    finally:
        done.set()
        thread.join()


@VERSIONS
def test_equal_values_count_once_each_while_a_filter_is_widened(
    layout, tmp_path, version, monkeypatch
) -> None:
    unsubscribe = session_module.Session.unsubscribe

    async def unsubscribe_late(session: session_module.Session, topic_filter: str) -> None:
        overlapping = session.received + 10
        await until(lambda: session.received >= overlapping)
        await unsubscribe(session, topic_filter)

    monkeypatch.setattr(session_module.Session, "unsubscribe", unsubscribe_late)
    monkeypatch.setattr(session_module, "_BUSY_TICKS", 10)

    async def widen(broker: Mosquitto) -> None:
        await subscribe_and_leave(settings_of(broker, layout, version), layout)
        async with connector(settings_of(broker, layout, version, WIDE), layout) as run:
            with publishing_sevens(broker) as sent:
                await until(lambda: run.subscribed)
                afterwards = len(sent) + 10
                await until(lambda: len(sent) >= afterwards)
            assert await run.accepted_until_now(broker) == len(sent)
        assert bool(run.reports(Code.MESSAGES_DOUBLED)) == (version != "5")
        assert bool(run.reports(Code.FILTER_REPLACED)) == (version != "5")

    with Mosquitto(tmp_path) as broker:
        asyncio.run(widen(broker))


def test_equal_values_from_aedes_count_once_each_around_the_widening_of_a_filter(
    layout, aedes, monkeypatch
) -> None:
    """None is sent during a login or a change itself, which aedes may double or drop."""

    def after_ten_sevens(change):
        async def changing(session: session_module.Session, topic_filter: str) -> None:
            await session.round_trip()
            for count in range(session.received + 1, session.received + 11):
                await publish(aedes, "plant/a", "7")
                await until(lambda: session.received >= count)  # noqa: B023
            await change(session, topic_filter)

        return changing

    async def widen() -> None:
        await subscribe_and_leave(settings_of(aedes, layout, "3.1.1"), layout)
        for name in ("subscribe", "unsubscribe"):
            change = getattr(session_module.Session, name)
            monkeypatch.setattr(session_module.Session, name, after_ten_sevens(change))
        async with connector(settings_of(aedes, layout, "3.1.1", WIDE), layout) as run:
            await until(lambda: run.subscribed)
            for _ in range(10):
                await publish(aedes, "plant/a", "7")
            await until(lambda: run.accepted >= 30)
            assert await run.accepted_until_now(aedes) == 30
        assert run.reports(Code.MESSAGES_DOUBLED)
        assert [each.subject for each in run.reports(Code.FILTER_REPLACED)] == ["filter plant/#"]

    asyncio.run(widen())


@pytest.mark.parametrize("more", ["", WIDE], ids=["same filter", "wider filter"])
def test_readings_that_aedes_kept_with_retain_are_recorded(
    layout, aedes, more, monkeypatch
) -> None:
    async def stay_away() -> None:
        await publish(aedes, "plant/old", "1", retain=True)
        assert await accepted_until_now(aedes, settings_of(aedes, layout, "3.1.1"), layout) == 0
        await publish(aedes, "plant/a", *map(str, range(50)), retain=True)
        catch_up_after(50, monkeypatch)
        settings = settings_of(aedes, layout, "3.1.1", more)
        assert await accepted_until_now(aedes, settings, layout, at_least=50) == 50

    asyncio.run(stay_away())


def test_what_aedes_sends_again_without_dup_counts_once(layout, aedes) -> None:
    settings = settings_of(aedes, layout, "3.1.1")

    async def lose_acknowledgements() -> None:
        async with outbox_of(settings, layout) as outbox, open_session(settings.broker) as session:
            await session.subscribe("plant/+")
            await publish(aedes, "plant/a", *"7" * 15)
            await Intake(settings, outbox).store((await receive(session, 15))[:10])
        assert await accepted_until_now(aedes, settings, layout, at_least=15) == 15

    asyncio.run(lose_acknowledgements())


def test_acknowledgements_are_confirmed_by_a_ping(layout, aedes) -> None:
    settings = settings_of(aedes, layout, "3.1.1")

    async def confirm() -> None:
        async with outbox_of(settings, layout) as outbox, open_session(settings.broker) as session:
            await session.subscribe("plant/+")
            intake = Intake(settings, outbox)
            tasks = [asyncio.create_task(each(session)) for each in (intake.run, intake.confirm)]
            await publish(aedes, "plant/a", *"777")
            await until(lambda: outbox.status().accepted == 3)
            await until(lambda: outbox.mark("mqtt/confirmed") == outbox.mark("mqtt/count"))
            await cancel_and_wait(*tasks)

    asyncio.run(confirm())


async def broker_lines(settings: Settings, layout: Layout, count: int) -> list[object]:
    """Returns the first results of a check, which come before it waits for the ledger."""
    lines = check(settings, layout.identity(SIGNER))
    results = [await anext(lines) for _ in range(count)]
    await lines.aclose()
    return [result for _, result in results]


@VERSIONS
def test_a_check_leaves_the_queue_of_a_broker_that_names_sessions_by_user(
    layout, tmp_path, version
) -> None:
    async def check_meanwhile(broker: Mosquitto) -> None:
        settings = settings_of(broker, layout, version, 'username = "line"\npassword_file = "pw"')
        assert "and the subscriptions" in str(await broker_lines(settings, layout, 1))
        async with open_session(settings.broker) as session:
            assert not session.resumed, "the check has left a session behind"
        await subscribe_and_leave(settings, layout)
        await publish(broker, "plant/a", *"7" * 50)
        remark = await broker_lines(settings, layout, 1)
        assert await accepted_until_now(broker, settings, layout) == 50
        assert "no subscription was tried" in str(remark)

    broker = Mosquitto(tmp_path, f"password_file {tmp_path}/users", "use_username_as_clientid true")
    broker.login = ("device", "x")
    (tmp_path / "pw").write_text("x")
    (tmp_path / "users").write_text("line:x\ndevice:x\n")
    subprocess.run(["mosquitto_passwd", "-U", tmp_path / "users"], check=True)
    with broker:
        asyncio.run(check_meanwhile(broker))


@VERSIONS
@pytest.mark.parametrize(
    ("limit", "setting"),
    [("retain_available false", "retain_available = false"), ("max_qos 0", "max_qos = 0")],
)
def test_a_check_finds_that_retain_or_qos_is_missing(layout, tmp_path, version, limit, setting):
    def result(broker: Mosquitto, more: str) -> str:
        rest = f'version = "{version}"\n{more}\n[[publish]]\nprefix = ""\nstate = "state/{{twin}}"'
        settings = load(settings_file(tmp_path, layout, broker, rest))
        return str(asyncio.run(broker_lines(settings, layout, 2))[1])

    with Mosquitto(tmp_path, limit) as broker:
        assert result(broker, "").startswith("BROKER_LIMITED")
        assert result(broker, setting).startswith("the broker takes")


def test_a_filter_that_the_broker_grants_and_withholds_is_reported_until_it_delivers(
    layout: Layout, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(subscriptions, "_SILENT_SECONDS", 1)
    (rules := tmp_path / "rules").write_text("topic write #\ntopic read other/#\n")

    async def withhold(broker: Mosquitto) -> None:
        settings = settings_of(broker, layout, "5")
        async with connector(settings, layout) as run:
            await until(lambda: run.subscribed)
            await publish(broker, "plant/a", "7")
            await until(lambda: run.reports(Code.FILTER_SILENT))
            rules.write_text("topic readwrite #\n")
            broker.reload()
            await until(lambda: "Reloading config" in broker.log)
            await publish(broker, "plant/a", "7")
            await until(lambda: len(run.reports(Code.FILTER_SILENT)) == 2)
        reports = [(each.subject, each.ended) for each in run.reports(Code.FILTER_SILENT)]
        assert reports == [("filter plant/+", False), ("filter plant/+", True)]

    with Mosquitto(tmp_path, f"acl_file {rules}") as broker:
        asyncio.run(withhold(broker))


YARD = BARE.replace("plant/", "yard/")


@VERSIONS
def test_a_new_mapping_does_not_wait_until_the_others_are_calm(
    layout, tmp_path, version, monkeypatch
) -> None:
    async def never(_: session_module.Session) -> None:
        await asyncio.Event().wait()

    async def add(broker: Mosquitto) -> None:
        await subscribe_and_leave(settings_of(broker, layout, version), layout)
        monkeypatch.setattr(session_module.Session, "until_caught_up", never)
        monkeypatch.setattr(subscriptions, "_FRESH_SECONDS", 0)
        async with connector(settings_of(broker, layout, version, YARD), layout) as run:
            await until(lambda: run.subscribed)
            await publish(broker, "yard/a", "7")
            await until(lambda: run.accepted == 1)
        assert not run.reports(Code.FILTER_REPLACED)

    with Mosquitto(tmp_path) as broker:
        asyncio.run(add(broker))


def test_a_filter_that_the_broker_lost_is_subscribed_again_while_others_deliver(
    layout, tmp_path, monkeypatch
) -> None:
    monkeypatch.setattr(subscriptions, "_SILENT_SECONDS", 1)

    async def lose(broker: Mosquitto) -> None:
        settings = settings_of(broker, layout, "3.1.1", YARD)
        await subscribe_and_leave(settings, layout)
        async with open_session(settings.broker) as session:
            await session.unsubscribe("yard/+")
        await publish(broker, "plant/a", "7")
        earlier = len(broker.log)
        async with connector(settings, layout) as run:
            await until(lambda: "line-1 1 yard/+" in broker.log[earlier:])
            await publish(broker, "yard/a", "8")
            await until(lambda: run.accepted == 2)

    with Mosquitto(tmp_path, "log_type all") as broker:
        asyncio.run(lose(broker))


def test_a_change_of_filters_that_was_interrupted_is_reported(layout, tmp_path, monkeypatch):
    unsubscribing = []

    async def stall(_: session_module.Session, topic_filter: str) -> None:
        unsubscribing.append(topic_filter)
        await asyncio.Event().wait()

    async def interrupt(broker: Mosquitto) -> None:
        await subscribe_and_leave(settings_of(broker, layout, "3.1.1"), layout)
        wide = settings_of(broker, layout, "3.1.1", WIDE)
        with monkeypatch.context() as patch:
            patch.setattr(session_module.Session, "unsubscribe", stall)
            async with connector(wide, layout):
                await until(lambda: unsubscribing)
        async with connector(wide, layout) as run:
            await until(lambda: run.subscribed)
        assert "was interrupted" in run.reports(Code.MESSAGES_DOUBLED)[0].message

    with Mosquitto(tmp_path) as broker:
        asyncio.run(interrupt(broker))


def test_a_broker_that_is_known_to_have_only_qos_0_passes_the_check(layout, tmp_path) -> None:
    async def subscribe(broker: Mosquitto) -> None:
        settings = settings_of(broker, layout, "3.1.1", "max_qos = 0")
        async with aclosing(check(settings, layout.identity(SIGNER))) as results:
            assert "accepts the login and the subscriptions" in str((await anext(results))[1])

    with Mosquitto(tmp_path, "max_qos 0") as broker:
        asyncio.run(subscribe(broker))
