"""One connection to the broker, with paho on the event loop.

Every connection has a client of its own. So an acknowledgement can never reach a later connection,
in which its packet id might belong to another message.
"""

import asyncio
import ssl
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, closing, suppress
from dataclasses import dataclass
from typing import Any, Final

from paho.mqtt import client as paho
from paho.mqtt.packettypes import PacketTypes
from paho.mqtt.subscribeoptions import SubscribeOptions

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import host_and_port
from twinledger.plugins.mqtt.origins import Origins
from twinledger.plugins.mqtt.paho_client import new_client, properties_of
from twinledger.plugins.mqtt.settings import BrokerSection

WINDOW: Final = 512
"""The most messages that are read and not yet stored. MQTT 5 tells the broker so."""

_INBOX_BYTES_MAX: Final = 8 << 20
_KEEPALIVE_SECONDS: Final = 30
_ANSWER_SECONDS: Final = 30.0
_SESSION_FOR_EVER: Final = 0xFFFFFFFF
_HEADER_BYTES_MAX: Final = 15
"""The most that a PUBLISH of the connector has besides its topic and its payload."""
_TICK_SECONDS: Final = 0.1
_CALM_MESSAGES: Final = 10
_CALM_TICKS: Final = 20
_BUSY_TICKS: Final = 300


@dataclass(frozen=True, slots=True)
class Message:
    """A message from the broker.

    Attributes:
        topic: Its topic.
        payload: Its payload.
        packet_id: The number by which it is acknowledged; 0 if it came with QoS 0.
        redelivered: Whether the broker may have sent it before (the flag DUP).
        retained: Whether it is an old message, sent because of a subscription.
        copy: Whether it has also come for another subscription.
    """

    topic: str
    payload: bytes
    packet_id: int = 0
    redelivered: bool = False
    retained: bool = False
    copy: bool = False


@dataclass(frozen=True, slots=True)
class Limits:
    """What a broker takes, by its CONNACK (MQTT 5, section 3.2.2.3) and by the settings."""

    retain: bool = True
    qos: int = 1
    packet_bytes: int = 2**28
    subscription_ids: bool = False


@asynccontextmanager
async def open_session(
    broker: BrokerSection, *, trial: bool = False, origins: Origins | None = None
) -> AsyncIterator["Session"]:
    """Connects. A trial has another client id, acknowledges nothing, and ends no session.

    A broker may replace the client id by the username, and so give a trial the connector's own
    session. The trial is then `resumed`, and must not subscribe. Any other leaves nothing behind.

    Raises:
        LedgerError: BROKER_UNREACHABLE, BROKER_REFUSED, BROKER_TLS_FAILED or CONFIG_INVALID.
    """
    with closing(Session(broker, origins or Origins(), trial=trial)) as session:
        await session.connect()
        if session.resumed or not trial:
            yield session
            return
    with closing(Session(broker, Origins(), trial=True, clean=True)) as session:
        await session.connect()
        yield session


class Session:
    """A connection. After it is lost, every call that waits raises the reason.

    Attributes:
        resumed: Whether the broker still had the subscriptions and messages of this client id.
        limits: What the broker takes. `publish` obeys them.
        origins: The judge of its messages.
        received: The number of messages that have arrived.
        ended_on: The topic of the message that the broker left unanswered when the connection
            ended, if any. That is how many brokers refuse a message.
    """

    def __init__(
        self, broker: BrokerSection, origins: Origins, *, trial: bool, clean: bool = False
    ) -> None:
        self.resumed = False
        self.limits = Limits()
        self.origins = origins
        self.received = 0
        self.ended_on: str | None = None
        self._broker = broker
        self._trial = trial
        self._clean = clean
        self._loop = asyncio.get_running_loop()
        client_id = f"{broker.client_id}-check" if trial else broker.client_id
        self._client = new_client(broker, client_id, clean=clean)
        self._acknowledged = self._pongs = 0
        self._peak = 0
        """The most messages that were unacknowledged at once, in this tick of `until_caught_up`."""
        self._subscription_id = 0
        """The subscription identifier of the latest SUBSCRIBE; 0 if it had none."""
        self._publishing = asyncio.Lock()
        """One at a time: that suits every Receive Maximum, and shows which one is refused."""
        self._inbox: list[Message] = []
        self._inbox_bytes = 0
        self._fillings = 0
        """How often the inbox has become full."""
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
        """Whether the queue of waiting messages is full, so that no more are read."""
        return len(self._inbox) >= WINDOW or self._inbox_bytes >= _INBOX_BYTES_MAX

    @property
    def replays_retained(self) -> bool:
        """Whether subscribing brings the retained messages. Only MQTT 5 can decline them."""
        return self._broker.version != "5"

    async def connect(self) -> None:
        """Connects and logs in."""
        client, address = self._client, self._broker.address
        options: dict[str, Any] = {}
        if self._broker.version == "5":
            expiry = 0 if self._clean else _SESSION_FOR_EVER
            # No MaximumPacketSize: the broker would drop a larger message, and tell nobody.
            properties = properties_of(
                PacketTypes.CONNECT, SessionExpiryInterval=expiry, ReceiveMaximum=WINDOW
            )
            options = {"clean_start": self._clean, "properties": properties}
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
        """Subscribes with QoS 1; BROKER_REFUSED if the broker grants less than it could."""
        self._subscription_id = number = self.origins.subscription_ids.get(topic_filter, 0)
        if self.replays_retained:
            self.origins.expect_replay()
            _, packet_id = self._client.subscribe(topic_filter, qos=1)
        else:
            options = SubscribeOptions(qos=1, retainHandling=SubscribeOptions.RETAIN_DO_NOT_SEND)
            properties = None
            if number and self.limits.subscription_ids:
                properties = properties_of(PacketTypes.SUBSCRIBE, SubscriptionIdentifier=number)
            _, packet_id = self._client.subscribe(topic_filter, 0, options, properties)
        action = f"subscribing to {topic_filter}"
        if (await self._reply(packet_id, action)) == 0 and self.limits.qos:
            raise LedgerError(Code.BROKER_REFUSED, f"{action}: it grants only QoS 0")

    async def unsubscribe(self, topic_filter: str) -> None:
        """Ends a subscription."""
        _, packet_id = self._client.unsubscribe(topic_filter)
        await self._reply(packet_id, f"unsubscribing from {topic_filter}")

    async def publish(self, topic: str, payload: str, *, expiry_seconds: int | None = None) -> None:
        """Returns when the broker has a message. One that does not expire is retained.

        Raises:
            LedgerError: PUBLISH_REFUSED if it is too large; BROKER_REFUSED; or why the connection
                has ended, in which case `ended_on` says whether this message may be the cause.
        """
        limits = self.limits
        data = payload.encode()
        properties = None
        if (size := _HEADER_BYTES_MAX + len(topic.encode()) + len(data)) > limits.packet_bytes:
            detail = f"{size:,} bytes for {topic}, and it takes {limits.packet_bytes:,}"
            raise LedgerError(Code.PUBLISH_REFUSED, detail)
        if expiry_seconds is not None and self._broker.version == "5":
            properties = properties_of(PacketTypes.PUBLISH, MessageExpiryInterval=expiry_seconds)
        retain = limits.retain and expiry_seconds is None
        action = f"publishing to {topic}"
        async with self._publishing:
            self._require_open()
            sent = self._client.publish(topic, data, limits.qos, retain, properties)
            try:
                await (self._reply(sent.mid, action) if limits.qos else self.round_trip())
            except LedgerError as error:
                if error.code is not Code.BROKER_REFUSED and not self.is_full:
                    self.ended_on = topic
                    self.abandon(error)
                raise

    async def round_trip(self) -> None:
        """Returns when the broker has read everything that was sent before."""
        self._require_open()
        self._client.ping()
        pings = self._client.pings
        await self._answer(lambda: self._pongs >= pings, "a ping")

    async def until_caught_up(self) -> None:
        """Returns when the messages that waited at the broker are read and acknowledged.

        MQTT has no sign for that. But a broker with a backlog sends as many at once as it may, so
        it has none after two seconds in all with only a few at a time. Where devices leave no such
        calm, half a minute of keeping up must do.
        """
        calm_ticks = busy_ticks = 0
        while calm_ticks < _CALM_TICKS and busy_ticks < _BUSY_TICKS:
            self._peak = self.received - self._acknowledged
            await asyncio.sleep(_TICK_SECONDS)
            self._require_open()
            calm_ticks += self._peak < _CALM_MESSAGES
            busy_ticks += self._peak < WINDOW // 2

    async def receive(self) -> list[Message]:
        """Returns the messages that have arrived, at least one, in order."""
        await self._until(lambda: bool(self._inbox))
        messages = self._inbox
        self._inbox = []
        self._inbox_bytes = 0
        self._loop.call_soon(self._read)  # TLS may hold bytes that the socket no longer announces
        return messages

    def acknowledge(self, messages: Sequence[Message]) -> None:
        """Lets the broker forget messages. If the connection is lost, it sends them again."""
        self._acknowledged += len(messages)
        for message in messages:
            if message.packet_id and self._descriptor is not None:
                self._client.ack(message.packet_id, 1)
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
        client.on_pong = self._on_pong
        client.on_subscribe = self._on_subscribed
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

    def _on_connect(self, _client: Any, _user: Any, flags: Any, code: Any, offer: Any) -> None:
        self.resumed, broker = flags.session_present, self._broker
        self.limits = Limits(
            broker.retain_available and bool(getattr(offer, "RetainAvailable", True)),
            min(broker.max_qos, getattr(offer, "MaximumQoS", 1)),
            getattr(offer, "MaximumPacketSize", self.limits.packet_bytes),
            bool(getattr(offer, "SubscriptionIdentifierAvailable", broker.version == "5")),
        )
        self._on_reply(0, [code])

    def _on_subscribed(self, _client: Any, _user: Any, number: int, codes: Any, _more: Any) -> None:
        self.origins.note_subscribed(self._subscription_id)
        self._on_reply(number, codes)

    def _on_pong(self) -> None:
        self._pongs += 1
        self._changed.set()

    def _on_message(self, _client: Any, _user: Any, message: paho.MQTTMessage) -> None:
        if self._trial:
            return
        try:
            topic = message.topic
        except UnicodeDecodeError:
            topic = ""  # brokers must refuse it; it matches no mapping of a named topic
        payload = bytes(message.payload)
        dup = bool(message.dup)
        packet_id = message.mid if message.qos else 0
        is_replayed = self.origins.is_replayed(retain=bool(message.retain), dup=dup)
        is_copy = self.origins.is_copy(topic, payload, self._client.subscription_ids)
        self._inbox.append(Message(topic, payload, packet_id, dup, is_replayed, is_copy))
        self._inbox_bytes += len(topic) + len(payload)
        self.received += 1
        self._fillings += self.is_full
        self._peak = max(self._peak, self.received - self._acknowledged)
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
        await self._answer(lambda: self._replies[packet_id] is not None, action)
        code = next(iter(self._replies.pop(packet_id) or ()), None)
        if code is not None and code.is_failure:
            raise LedgerError(Code.BROKER_REFUSED, f"{action}: {code}")
        return 0 if code is None else int(code.value)

    async def _answer(self, has_come: Callable[[], bool], action: str) -> None:
        self._watch_socket()
        while not has_come():
            fillings, was_full = self._fillings, self.is_full
            with suppress(TimeoutError):
                async with asyncio.timeout(_ANSWER_SECONDS):
                    await self._until(has_come)
            # Behind a backlog the answer is late because of the connector, not the broker.
            if not (has_come() or was_full or self._fillings > fillings):
                detail = f"{self._broker.address}: no answer to {action}"
                raise LedgerError(Code.BROKER_UNREACHABLE, detail)

    async def _until(self, condition: Callable[[], bool]) -> None:
        while not condition():
            self._require_open()
            self._changed.clear()
            await self._changed.wait()

    def _require_open(self) -> None:
        if self._failure is not None:
            raise LedgerError(self._failure.code, self._failure.detail)
