"""The connector and a real broker. The ledger is down throughout, which must stop nothing."""

import asyncio
import shutil
import ssl
import subprocess
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, closing, suppress
from datetime import UTC, datetime, timedelta
from pathlib import Path

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import ec

from tests.support.connectors.in_process import (
    BARE,
    connector,
    outbox_of,
    publish,
    receive,
    until,
)
from tests.support.connectors.plant import settings_file
from tests.support.servers.mosquitto import DEADLINE_S, Mosquitto
from twinledger.client import Code, LedgerError
from twinledger.devnet.layout import Layout
from twinledger.plugins.mqtt import intake
from twinledger.plugins.mqtt.intake import Intake
from twinledger.plugins.mqtt.session import WINDOW, open_session
from twinledger.plugins.mqtt.settings import BrokerSection, Settings, load
from twinledger.system.rpc import cancel_and_wait


@pytest.mark.parametrize("version", ["5", "3.1.1"])
def test_equal_values_that_were_stored_but_not_acknowledged_count_once_each(
    layout: Layout, tmp_path: Path, version: str
) -> None:
    async def crash_and_return(broker: Mosquitto, settings: Settings) -> None:
        async with outbox_of(settings, layout) as outbox, open_session(settings.broker) as session:
            await session.subscribe("plant/+")
            await publish(broker, "plant/a", *"77777")
            await Intake(settings, outbox).store((await receive(session, 5))[:3])
        broker.stop()
        broker.start()
        async with outbox_of(settings, layout) as outbox, open_session(settings.broker) as session:
            second = Intake(settings, outbox)
            await second.store(await receive(session, 5))
            assert (second.counts["redelivered"], outbox.status().accepted) == (3, 5)

    with Mosquitto(tmp_path) as broker:
        settings = load(settings_file(tmp_path, layout, broker, f'version = "{version}"{BARE}'))
        asyncio.run(crash_and_return(broker, settings))


def test_a_flood_waits_at_the_broker_while_the_outbox_is_slow(layout, tmp_path, monkeypatch):
    monkeypatch.setattr(intake, "_FLOOD_SECONDS", 0)
    count = 2 * WINDOW + 10

    async def flood(broker: Mosquitto, settings: Settings) -> None:
        async with outbox_of(settings, layout) as outbox, open_session(settings.broker) as session:
            await session.subscribe("plant/+")
            await publish(broker, "plant/loud", *["1"] * count)
            await until(lambda: session.is_full)
            assert len(session._inbox) == WINDOW
            with monkeypatch.context() as patch:  # the answer to a ping waits behind the flood
                patch.setattr("twinledger.plugins.mqtt.session._ANSWER_SECONDS", 0)
                ping = asyncio.create_task(session.round_trip())
                for _ in range(10):
                    await asyncio.sleep(0)
            codes = []
            outbox.problems._on_problem = lambda problem: codes.append(problem.code)
            task = asyncio.create_task(Intake(settings, outbox).run(session))
            await until(lambda: outbox.status().accepted == count)
            await ping
            await cancel_and_wait(task)
            assert Code.MESSAGE_FLOOD in codes

    with Mosquitto(tmp_path, "max_inflight_messages 0") as broker:
        settings = load(settings_file(tmp_path, layout, broker, f'version = "3.1.1"{BARE}'))
        asyncio.run(flood(broker, settings))


def test_a_broker_that_forgets_is_reported_and_retained_messages_are_skipped(layout, tmp_path):
    async def forget(broker: Mosquitto, settings: Settings) -> None:
        await publish(broker, "plant/a", "0", retain=True)
        async with connector(settings, layout) as run:
            await until(lambda: run.subscribed)
            await publish(broker, "plant/b", "1", qos=0)
            await until(lambda: run.reports(Code.QOS_TOO_LOW) and run.accepted)
            assert run.accepted == 1
            broker.stop()
            (tmp_path / "mosquitto.db").unlink()
            broker.start()
            await until(lambda: run.reports(Code.BROKER_FORGOT))

    with Mosquitto(tmp_path) as broker:
        asyncio.run(forget(broker, load(settings_file(tmp_path, layout, broker, BARE))))


def test_a_topic_that_was_taken_out_of_the_settings_is_unsubscribed(layout, tmp_path) -> None:
    async def change(broker: Mosquitto) -> None:
        for mapping in (BARE.replace("plant/", "old/"), BARE):
            settings = load(settings_file(tmp_path, layout, broker, mapping))
            async with connector(settings, layout) as run:
                await until(lambda: run.subscribed)
        await publish(broker, "old/a", "1")
        await publish(broker, "plant/a", "2")
        async with open_session(settings.broker) as session:
            assert (await session.receive())[0].topic == "plant/a"

    with Mosquitto(tmp_path) as broker:
        asyncio.run(change(broker))


def write_certificate(path: Path, days_left: int) -> Path:
    """Writes a self-signed certificate for localhost, followed by its key."""
    key, now = ec.generate_private_key(ec.SECP256R1()), datetime.now(UTC)
    name = x509.Name.from_rfc4514_string(f"CN={path.stem}")
    span = now - timedelta(30), now + timedelta(days_left)
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, *span)
    builder = builder.add_extension(x509.SubjectAlternativeName([x509.DNSName("localhost")]), False)
    pem = serialization.Encoding.PEM
    private = key.private_bytes(
        pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    path.write_bytes(builder.sign(key, hashes.SHA256()).public_bytes(pem) + private)
    return path


@pytest.mark.parametrize("expired", ["broker", "connector"])
def test_an_expired_certificate_is_reported_once_and_its_renewal_needs_no_restart(
    layout: Layout, tmp_path: Path, expired: str
) -> None:
    theirs, own = (
        write_certificate(tmp_path / f"{name}.pem", -1 if name == expired else 1)
        for name in ("broker", "connector")
    )

    async def renew(broker: Mosquitto, settings: Settings) -> None:
        async with connector(settings, layout) as run:
            await until(lambda: run.reports(Code.BROKER_TLS_FAILED))
            broker.stop()
            write_certificate(tmp_path / f"{expired}.pem", 1)
            broker.start()
            await until(lambda: run.subscribed)
            (report,) = [each for each in run.reports(Code.BROKER_TLS_FAILED) if not each.ended]
            assert "expired" in report.message

    tls = (f"certfile {theirs}", f"keyfile {theirs}", f"cafile {own}", "require_certificate true")
    with Mosquitto(tmp_path, *tls) as broker:
        config = settings_file(tmp_path, layout, broker, BARE)
        files = 'ca_file = "broker.pem"\ncertificate = "connector.pem"'
        text = config.read_text().replace("tls = false", files).replace("127.0.0.1", "localhost")
        config.write_text(text)
        asyncio.run(renew(broker, load(config)))


def test_an_authority_made_as_in_mosquittos_manual_is_trusted_by_every_python(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    create_default_context = ssl.create_default_context

    def as_in_python_3_13(**options) -> ssl.SSLContext:
        context = create_default_context(**options)
        context.verify_flags |= ssl.VERIFY_X509_STRICT
        return context

    async def log_in(broker: Mosquitto, ca_file: Path) -> None:
        address = f"localhost:{broker.port}"
        async with open_session(BrokerSection(address=address, client_id="a", ca_file=ca_file)):
            pass

    if not shutil.which("openssl"):
        pytest.skip("openssl is not installed")
    key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    for command in (
        f"req -new -x509 {key} -extensions v3_ca -keyout ca.key -out ca.crt -subj /CN=plant",
        f"req -new {key} -keyout broker.key -out broker.csr -subj /CN=localhost",
        "x509 -req -in broker.csr -CA ca.crt -CAkey ca.key -CAcreateserial -out broker.crt",
    ):
        subprocess.run(["openssl", *command.split()], cwd=tmp_path, check=True)
    monkeypatch.setattr(ssl, "create_default_context", as_in_python_3_13)
    tls = f"certfile {tmp_path}/broker.crt", f"keyfile {tmp_path}/broker.key"
    with Mosquitto(tmp_path, *tls) as broker:
        asyncio.run(log_in(broker, tmp_path / "ca.crt"))
        with pytest.raises(LedgerError, match="BROKER_TLS_FAILED"):
            asyncio.run(log_in(broker, write_certificate(tmp_path / "stranger.pem", 1)))


@pytest.mark.parametrize("version", ["5", "3.1.1"])
def test_only_the_right_password_logs_in(tmp_path: Path, version) -> None:
    broker = Mosquitto(tmp_path, f"password_file {tmp_path}/users")
    subprocess.run(
        ["mosquitto_passwd", "-c", "-b", tmp_path / "users", "line", "right"], check=True
    )

    async def log_in(password: str) -> None:
        (file := tmp_path / "password").write_text(f"{password}\n")
        login = {"username": "line", "password_file": file, "version": version}
        async with open_session(
            BrokerSection(address=broker.address, client_id="a", tls=False, **login)
        ):
            pass

    with broker:
        asyncio.run(log_in("right"))
        with pytest.raises(LedgerError, match=r"BROKER_REFUSED.*logging in"):
            asyncio.run(log_in("wrong"))


def test_a_message_with_properties_that_paho_refuses_stops_nothing(layout, tmp_path) -> None:
    async def poison(broker: Mosquitto, settings: Settings) -> None:
        async with open_session(settings.broker) as session:
            await session.subscribe("plant/+")
            command = ["mosquitto_pub", "-p", str(broker.port), "-q", "1", "-t", "plant/a"]
            for odd in (["payload-format-indicator", "2"], ["user-property", "a", "\ufeff" * 99]):
                await asyncio.to_thread(
                    subprocess.run, [*command, "-m", "7", "-D", "publish", *odd], check=True
                )
            assert [each.payload for each in await receive(session, 2)] == [b"7", b"7"]

    if not shutil.which("mosquitto_pub"):
        pytest.skip("Mosquitto's clients are not installed: sudo apt-get install mosquitto-clients")
    with Mosquitto(tmp_path) as broker:
        asyncio.run(poison(broker, load(settings_file(tmp_path, layout, broker, BARE))))


@asynccontextmanager
async def scripted_broker(*replies: bytes) -> AsyncIterator[BrokerSection]:
    """Speaks MQTT 3.1.1: accepts the login, and answers each further packet with the next reply."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(EOFError, OSError, asyncio.CancelledError):
            for reply in (b"\x20\x02\0\0", *replies):
                await reader.readexactly((await reader.readexactly(2))[1])
                writer.write(reply)
            await reader.read()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        address = f"127.0.0.1:{server.sockets[0].getsockname()[1]}"
        yield BrokerSection(address=address, client_id="a", tls=False, version="3.1.1")


def subscribed(packet_id: int, code: int) -> bytes:
    return b"\x90\x03\0" + bytes([packet_id, code])


@pytest.mark.parametrize("refusal", [0x80, 0], ids=["forbidden", "only QoS 0"])
def test_a_refused_subscription_is_reported_and_the_other_works(layout, tmp_path, refusal):
    message = b"\x32\x0c\0\x07plant/a\0\x017"

    async def refuse() -> None:
        async with scripted_broker(subscribed(1, refusal), subscribed(2, 1) + message) as broker:
            rest = f'version = "3.1.1"{BARE}{BARE.replace("plant/", "closed/")}'
            settings = load(settings_file(tmp_path, layout, broker, rest))
            async with connector(settings, layout) as run:
                await until(lambda: run.subscribed and run.accepted)
        assert run.subscribed == [["plant/+"]]
        assert [each.subject for each in run.reports(Code.BROKER_REFUSED)] == ["filter closed/+"]

    asyncio.run(refuse())


@pytest.mark.parametrize("packet", [b"\x30\x03\xff\xffa", b"\x34\x06\0\x01a\0\x017"])
def test_replies_that_nobody_awaits_are_not_kept_and_a_bad_packet_ends_the_connection(packet):
    async def misbehave() -> None:
        unasked = b"".join(subscribed(number, 1) for number in range(2, 99))
        async with (
            scripted_broker(unasked + subscribed(1, 1) + packet) as broker,
            open_session(broker) as session,
        ):
            await session.subscribe("a")
            assert not session._replies
            with pytest.raises(LedgerError, match="BROKER_UNREACHABLE"):
                await asyncio.wait_for(session.receive(), DEADLINE_S)

    asyncio.run(misbehave())
