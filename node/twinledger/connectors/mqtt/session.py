"""One connection to the broker, with paho on the event loop.

Every connection has a client of its own. So an acknowledgement can never reach a later connection,
in which its packet id might belong to another message.
"""

import asyncio
import ssl
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, closing
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, Final

from cryptography import x509
from paho.mqtt import client as paho
from paho.mqtt.enums import CallbackAPIVersion, MQTTErrorCode
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.properties import Properties, VariableByteIntegers

from twinledger.connectors.mqtt.settings import BrokerSection
from twinledger.files.user_files import read_file
from twinledger.ledger.errors import Code, LedgerError
from twinledger.ledger.names import host_and_port

WINDOW: Final = 512
"""The most messages that are read and not yet stored. MQTT 5 tells the broker so."""

_INBOX_BYTES_MAX: Final = 8 << 20
_PACKET_BYTES_MAX: Final = 1 << 20
_KEEPALIVE_SECONDS: Final = 30
_ANSWER_SECONDS: Final = 30.0
_SESSION_FOR_EVER: Final = 0xFFFFFFFF


@dataclass(frozen=True, slots=True)
class Message:
    """A message from the broker.

    Attributes:
        topic: Its topic.
        payload: Its payload.
        packet_id: The number by which it is acknowledged; 0 if it came with QoS 0.
        redelivered: Whether the broker may have sent it before (the flag DUP).
        retained: Whether it is an old message, sent because of a subscription.
    """

    topic: str
    payload: bytes
    packet_id: int = 0
    redelivered: bool = False
    retained: bool = False


@asynccontextmanager
async def open_session(broker: BrokerSection, *, trial: bool = False) -> AsyncIterator["Session"]:
    """Connects. A trial has another client id, and leaves nothing behind at the broker.

    Raises:
        LedgerError: BROKER_UNREACHABLE, BROKER_REFUSED, BROKER_TLS_FAILED or CONFIG_INVALID.
    """
    with closing(Session(broker, trial=trial)) as session:
        await session.connect()
        yield session


class Session:
    """A connection. After it is lost, every call that waits raises the reason.

    Attributes:
        resumed: Whether the broker still had the subscriptions and messages of this client id.
    """

    def __init__(self, broker: BrokerSection, *, trial: bool) -> None:
        self.resumed = False
        self._broker, self._trial = broker, trial
        self._loop = asyncio.get_running_loop()
        self._client = _client(broker, trial=trial)
        self._inbox: list[Message] = []
        self._inbox_bytes = 0
        self._replies: dict[int | None, Sequence[Any] | None] = {0: None}
        """The awaited reason codes by packet id, None until they come. 0 stands for connecting."""
        self._changed = asyncio.Event()
        self._failure: LedgerError | None = None
        self._socket_error = ""
        self._descriptor: int | None = None
        self._timer: asyncio.TimerHandle | None = None

    @property
    def is_open(self) -> bool:
        """Whether the connection still stands."""
        return self._descriptor is not None

    @property
    def is_full(self) -> bool:
        """Whether so many messages wait that no more are read."""
        return len(self._inbox) >= WINDOW or self._inbox_bytes >= _INBOX_BYTES_MAX

    async def connect(self) -> None:
        """Connects and logs in."""
        client, address = self._client, self._broker.address
        options: dict[str, Any] = {}
        if self._broker.version == "5":
            expiry = 0 if self._trial else _SESSION_FOR_EVER
            limits = {"ReceiveMaximum": WINDOW, "MaximumPacketSize": _PACKET_BYTES_MAX}
            properties = _properties(PacketTypes.CONNECT, SessionExpiryInterval=expiry, **limits)
            options = {"clean_start": self._trial, "properties": properties}
        try:
            host, port = host_and_port(address)
            await asyncio.to_thread(client.connect, host, port, _KEEPALIVE_SECONDS, **options)
        except ssl.SSLError as error:
            reason = getattr(error, "verify_message", None) or error.reason or error.strerror
            raise LedgerError(Code.BROKER_TLS_FAILED, f"{address}: {reason}") from error
        except OSError as error:
            detail = f"{address}: {error.strerror or error}"
            raise LedgerError(Code.BROKER_UNREACHABLE, detail) from error
        self._attach()
        await self._reply(0, "logging in")

    async def subscribe(self, topic_filter: str) -> None:
        """Subscribes with QoS 1; BROKER_REFUSED if the broker grants less."""
        _, packet_id = self._client.subscribe(topic_filter, qos=1)
        action = f"subscribing to {topic_filter}"
        if (await self._reply(packet_id, action)) == 0:
            raise LedgerError(Code.BROKER_REFUSED, f"{action}: it grants only QoS 0")

    async def unsubscribe(self, topic_filter: str) -> None:
        """Ends a subscription."""
        _, packet_id = self._client.unsubscribe(topic_filter)
        await self._reply(packet_id, f"unsubscribing from {topic_filter}")

    async def publish(self, topic: str, payload: str, *, expiry_seconds: int | None = None) -> None:
        """Returns when the broker has a message. One that does not expire is retained."""
        properties = None
        if expiry_seconds is not None and self._broker.version == "5":
            properties = _properties(PacketTypes.PUBLISH, MessageExpiryInterval=expiry_seconds)
        sent = self._client.publish(topic, payload, 1, expiry_seconds is None, properties)
        await self._reply(sent.mid, f"publishing to {topic}")

    async def receive(self) -> list[Message]:
        """Returns the messages that have arrived, at least one, in order."""
        await self._until(lambda: bool(self._inbox))
        messages, self._inbox, self._inbox_bytes = self._inbox, [], 0
        self._loop.call_soon(self._read)  # TLS may hold bytes that the socket no longer announces
        return messages

    def acknowledge(self, messages: Sequence[Message]) -> None:
        """Lets the broker forget messages. If the connection is lost, it sends them again."""
        for each in messages:
            if each.packet_id and self._descriptor is not None:
                self._client.ack(each.packet_id, 1)
        self._watch_socket()

    def abandon(self, reason: LedgerError) -> None:
        """Reads no more. `receive` still returns the messages that have arrived."""
        self._failure = self._failure or reason
        self._detach()
        self._changed.set()

    def close(self) -> None:
        """Disconnects."""
        if self._descriptor is not None:
            self._client.disconnect()
        self._detach()
        if (socket := self._client.socket()) is not None:
            socket.close()

    def _attach(self) -> None:
        client = self._client
        client.on_connect = self._on_connect
        client.on_message = self._on_message
        client.on_log = self._on_log
        client.on_subscribe = lambda _c, _u, number, codes, _p: self._on_reply(number, codes)
        client.on_unsubscribe = lambda _c, _u, number, codes, _p: self._on_reply(number, codes)
        client.on_publish = lambda _c, _u, number, code, _p: self._on_reply(number, [code])
        client.on_disconnect = lambda _c, _u, _f, code, _p: self._on_lost(str(code))
        client.on_socket_close = lambda *_: self._detach()
        if (socket := client.socket()) is None:
            self._on_lost("it closed the connection")
            return
        self._descriptor = socket.fileno()
        self._keep_alive()

    def _detach(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        if self._descriptor is not None:
            self._loop.remove_reader(self._descriptor)
            self._loop.remove_writer(self._descriptor)
            self._descriptor = None

    def _watch_socket(self) -> None:
        if self._descriptor is None:
            return
        # The broker's replies queue up behind its messages, so a full inbox delays them too.
        if self.is_full:
            self._loop.remove_reader(self._descriptor)
        else:
            self._loop.add_reader(self._descriptor, self._read)
        if self._client.want_write():
            self._loop.add_writer(self._descriptor, self._write)
        else:
            self._loop.remove_writer(self._descriptor)

    def _read(self) -> None:
        while self._descriptor is not None and not self.is_full:
            count = len(self._inbox)
            try:
                self._client.loop_read()
            except Exception as error:  # noqa: BLE001 - paho lets anything escape from a bad packet
                self._on_lost(f"it sent a malformed packet ({type(error).__name__})")
            socket = self._client.socket()
            is_pending = isinstance(socket, ssl.SSLSocket) and socket.pending()
            if len(self._inbox) == count and not is_pending:
                break
        self._watch_socket()

    def _write(self) -> None:
        self._client.loop_write()
        self._watch_socket()

    def _keep_alive(self) -> None:
        self._timer = self._loop.call_later(1.0, self._keep_alive)
        self._client.loop_misc()
        self._watch_socket()

    def _on_connect(self, _client: Any, _user: Any, flags: Any, code: Any, _more: Any) -> None:
        self.resumed = flags.session_present
        self._on_reply(0, [code])

    def _on_message(self, _client: Any, _user: Any, message: paho.MQTTMessage) -> None:
        try:
            topic = message.topic
        except UnicodeDecodeError:
            topic = ""  # brokers must refuse it; it matches no mapping of a named topic
        packet_id = message.mid if message.qos else 0
        flags = bool(message.dup), bool(message.retain)
        self._inbox.append(Message(topic, bytes(message.payload), packet_id, *flags))
        self._inbox_bytes += len(topic) + len(message.payload)
        self._changed.set()

    def _on_reply(self, packet_id: int, codes: Sequence[Any]) -> None:
        if packet_id in self._replies:
            self._replies[packet_id] = codes
            self._changed.set()

    def _on_log(self, _client: Any, _user: Any, level: int, text: str) -> None:
        if level == paho.MQTT_LOG_ERR:  # paho reports the error of a socket nowhere else
            self._socket_error = text

    def _on_lost(self, reason: str) -> None:
        code = Code.BROKER_TLS_FAILED if "ALERT" in self._socket_error else Code.BROKER_UNREACHABLE
        reason = self._socket_error or reason.replace("Unspecified error", "the connection ended")
        self.abandon(LedgerError(code, f"{self._broker.address}: {reason}"))

    async def _reply(self, packet_id: int | None, action: str) -> int:
        """Returns the broker's reason code for a packet; BROKER_REFUSED if it is a refusal."""
        self._replies.setdefault(packet_id, None)
        self._watch_socket()
        try:
            async with asyncio.timeout(_ANSWER_SECONDS):
                await self._until(lambda: self._replies[packet_id] is not None)
        except TimeoutError:
            detail = f"{self._broker.address}: no answer to {action}"
            raise LedgerError(Code.BROKER_UNREACHABLE, detail) from None
        code = next(iter(self._replies.pop(packet_id) or ()), None)
        if code is not None and code.is_failure:
            raise LedgerError(Code.BROKER_REFUSED, f"{action}: {code}")
        return 0 if code is None else int(code.value)

    async def _until(self, condition: Callable[[], bool]) -> None:
        while not condition():
            if self._failure is not None:
                raise LedgerError(self._failure.code, self._failure.detail)
            self._changed.clear()
            await self._changed.wait()


class _Client(paho.Client):
    def _handle_publish(self) -> MQTTErrorCode:
        """Removes a message's MQTT 5 properties, which the connector does not use, unread.

        Brokers pass on some that paho refuses by disconnecting. The message would come first in
        every later connection too, so any publisher could stop all readings for good.
        """
        packet, qos = self._in_packet["packet"], self._in_packet["command"] >> 1 & 3
        if qos > 1:  # more than was subscribed to; paho would keep such messages in memory
            return MQTTErrorCode.MQTT_ERR_PROTOCOL
        if self.protocol == paho.MQTTv5:
            start = 2 + int.from_bytes(packet[:2]) + 2 * qos  # after the topic and the packet id
            length, width = VariableByteIntegers.decode(packet[start : start + 4])  # type: ignore[no-untyped-call]
            packet[start : start + width + length] = b"\0"
        return super()._handle_publish()


def _client(broker: BrokerSection, *, trial: bool) -> paho.Client:
    """Reads the files anew, so that a renewed certificate or password needs no restart."""
    is_5 = broker.version == "5"
    client = _Client(
        CallbackAPIVersion.VERSION2,
        f"{broker.client_id}-check" if trial else broker.client_id,
        clean_session=None if is_5 else trial,
        protocol=paho.MQTTv5 if is_5 else paho.MQTTv311,
        reconnect_on_failure=False,
        manual_ack=True,
    )
    if broker.username:
        file = broker.password_file
        password = read_file(file, Code.CONFIG_INVALID).decode(errors="replace") if file else None
        client.username_pw_set(broker.username, password and password.rstrip("\r\n"))
    if broker.tls:
        client.tls_set_context(_tls_context(broker))
    return client


class _TlsSocket(ssl.SSLSocket):
    def do_handshake(self, block: bool = False) -> None:
        """Closes the socket after a failure, which paho leaves to the garbage collector."""
        try:
            super().do_handshake(block)
        except OSError:
            self.close()
            raise


def _tls_context(broker: BrokerSection) -> ssl.SSLContext:
    file = broker.ca_file
    try:
        context = ssl.create_default_context(cafile=file)
        context.sslsocket_class = _TlsSocket
        if (file := broker.certificate) is not None:
            context.load_cert_chain(file, broker.key, password="")  # never prompts
            # A broker may close the connection without saying that this is why.
            until = x509.load_pem_x509_certificate(file.read_bytes()).not_valid_after_utc
            if until < datetime.now(UTC):
                detail = f"the connector's certificate {file} expired on {until:%Y-%m-%d}"
                raise LedgerError(Code.BROKER_TLS_FAILED, detail)
    except (OSError, ValueError) as error:
        files = f"{file} or {broker.key}" if broker.key and file == broker.certificate else file
        raise LedgerError(Code.CONFIG_INVALID, f"{files}: {error}") from error
    return context


def _properties(packet_type: int, **values: int) -> Properties:
    properties = Properties(packet_type)  # type: ignore[no-untyped-call]
    for name, value in values.items():
        setattr(properties, name, value)
    return properties
