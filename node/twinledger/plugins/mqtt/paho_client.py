"""Makes paho's client for a broker: its login, its TLS, and what paho does not offer."""

import ssl
from collections.abc import Callable, Iterator
from datetime import UTC, datetime
from typing import Final

from cryptography import x509
from paho.mqtt import client as paho
from paho.mqtt.enums import CallbackAPIVersion, MQTTErrorCode
from paho.mqtt.properties import Properties, VariableByteIntegers

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.plugins.mqtt.settings import BrokerSection
from twinledger.system.files.text import as_utf8
from twinledger.system.files.user_files import read_file

# The properties of a PUBLISH, by their identifiers (MQTT 5, section 3.3.2.3).
_SUBSCRIPTION_ID: Final = 0x0B
_PROPERTY_BYTES: Final = {0x01: 1, 0x02: 4, 0x23: 2}
_PROPERTY_STRINGS: Final = {0x03: 1, 0x08: 1, 0x09: 1, 0x26: 2}


class Client(paho.Client):
    """paho's client, with pings that can be awaited.

    Attributes:
        pings: How many have been sent, also to keep the connection alive.
        on_pong: Is called for the answer to each.
        subscription_ids: The subscription ids of the message that is being handed to `on_message`.
    """

    pings = 0
    on_pong: Callable[[], None]
    subscription_ids: tuple[int, ...] = ()

    def ping(self) -> None:
        """Sends a PINGREQ."""
        self._send_pingreq()

    def _send_pingreq(self) -> MQTTErrorCode:
        self.pings += 1
        return super()._send_pingreq()

    def _handle_pingresp(self) -> MQTTErrorCode:
        self.on_pong()
        return super()._handle_pingresp()

    def _handle_publish(self) -> MQTTErrorCode:
        """Removes a message's MQTT 5 properties before paho reads them.

        Brokers pass on some that paho refuses by disconnecting. The message would come first in
        every later connection too, so any publisher could stop all readings for good.
        """
        packet = self._in_packet["packet"]
        qos = self._in_packet["command"] >> 1 & 3
        if qos > 1:  # more than was subscribed to; paho would keep such messages in memory
            return MQTTErrorCode.MQTT_ERR_PROTOCOL
        if self.protocol == paho.MQTTv5:
            start = 2 + int.from_bytes(packet[:2]) + 2 * qos  # after the topic and the packet id
            length, width = VariableByteIntegers.decode(packet[start : start + 4])  # type: ignore[no-untyped-call]
            properties = bytes(packet[start + width : start + width + length])
            self.subscription_ids = tuple(_subscription_ids(properties))
            packet[start : start + width + length] = b"\0"
        return super()._handle_publish()


def _subscription_ids(properties: bytes) -> Iterator[int]:
    """Steps over the other properties without judging them."""
    position = 0
    while position < len(properties):
        kind = properties[position]
        position = position + 1
        if kind == _SUBSCRIPTION_ID:
            number, width = VariableByteIntegers.decode(properties[position : position + 4])  # type: ignore[no-untyped-call]
            position += width
            yield number
        elif kind in _PROPERTY_BYTES:
            position += _PROPERTY_BYTES[kind]
        elif kind in _PROPERTY_STRINGS:
            for _ in range(_PROPERTY_STRINGS[kind]):
                position += 2 + int.from_bytes(properties[position : position + 2])
        else:
            return


def new_client(broker: BrokerSection, client_id: str, *, clean: bool) -> Client:
    """Reads the files anew, so that a renewed certificate or password needs no restart."""
    is_5 = broker.version == "5"
    client = Client(
        CallbackAPIVersion.VERSION2,
        client_id,
        clean_session=None if is_5 else clean,
        protocol=paho.MQTTv5 if is_5 else paho.MQTTv311,
        reconnect_on_failure=False,
        manual_ack=True,
    )
    if broker.username:
        file = broker.password_file
        password = as_utf8(read_file(file, Code.CONFIG_INVALID)) if file else None
        text = None if password is None else password.decode(errors="replace").rstrip("\r\n")
        client.username_pw_set(broker.username, text)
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
        # Python 3.13 turns both on. Strictness refuses the authority that mosquitto-tls(7) makes.
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        context.verify_flags |= ssl.VERIFY_X509_PARTIAL_CHAIN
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


def properties_of(packet_type: int, **values: int) -> Properties:
    """Returns the MQTT 5 properties of a packet."""
    properties = Properties(packet_type)  # type: ignore[no-untyped-call]
    for name, value in values.items():
        setattr(properties, name, value)
    return properties
