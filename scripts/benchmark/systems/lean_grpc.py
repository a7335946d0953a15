"""Just enough HTTP/2 to call one unary gRPC method in plaintext, at a few microseconds a call.

A call through grpc.aio costs the client about as much as a put costs an etcd node, and all share
the same cores. This client shows what etcd reaches without that burden. It decodes no headers: a
call succeeded if it got a message, because gRPC sends none with an error. See RFC 9113 and 7541.
"""

import asyncio
import struct
from collections.abc import AsyncIterator, Iterator, Mapping
from contextlib import asynccontextmanager, closing
from typing import Final, Self

_PREFACE: Final = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
_DATA, _HEADERS, _RESET, _SETTINGS, _PING, _GO_AWAY, _WINDOW_UPDATE = 0, 1, 3, 4, 6, 7, 8
_END_STREAM, _ACK, _END_HEADERS = 1, 1, 4
_FRAME_HEAD: Final = struct.Struct(">LBL")
"""The length and the kind in one number, the flags, and the stream."""
_FIRST_WINDOW: Final = 65_535
_KNOWN_HEADERS: Final = b"\x83\x86\xc1\xc0\xbf\xbe"
"""POST, http, and the four headers that the first call added to the server's table."""


def _frame(kind: int, flags: int, stream: int, payload: bytes = b"") -> bytes:
    return _FRAME_HEAD.pack(len(payload) << 8 | kind, flags, stream) + payload


def _first_headers(address: str, method: str) -> bytes:
    def text(value: str) -> bytes:
        return bytes([len(value)]) + value.encode()

    named = b"\x44" + text(method) + b"\x41" + text(address) + b"\x5f" + text("application/grpc")
    return b"\x83\x86" + named + b"\x40" + text("te") + text("trailers")


class LeanConnection:
    """One connection. `receive` must be running while `send` is, to learn of room for more."""

    def __init__(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, headers: bytes
    ) -> None:
        self._reader, self._writer, self._headers = reader, writer, headers
        self._stream = 1
        self._numbers: dict[int, int] = {}
        self._window = _FIRST_WINDOW
        self._window_grew = asyncio.Event()
        self._unread = b""

    @classmethod
    @asynccontextmanager
    async def open(cls, address: str, method: str) -> AsyncIterator[Self]:
        """Connects, for calls of one method with small requests and 2 GB of responses in all."""
        host, _, port = address.rpartition(":")
        reader, writer = await asyncio.open_connection(host, int(port))
        with closing(writer):
            room = _frame(_WINDOW_UPDATE, 0, 0, (2**31 - 1 - _FIRST_WINDOW).to_bytes(4))
            writer.write(_PREFACE + _frame(_SETTINGS, 0, 0) + room)
            yield cls(reader, writer, _first_headers(address, method))

    async def send(self, requests: Mapping[int, bytes]) -> None:
        """Starts one call for each serialized request, under the caller's number for it."""
        frames: list[bytes] = []
        for number, request in requests.items():
            message = b"\0" + len(request).to_bytes(4) + request
            while self._window < len(message):
                self._writer.write(b"".join(frames))
                frames.clear()
                self._window_grew.clear()
                await self._window_grew.wait()
            frames.append(_frame(_HEADERS, _END_HEADERS, self._stream, self._headers))
            frames.append(_frame(_DATA, _END_STREAM, self._stream, message))
            self._numbers[self._stream] = number
            self._window -= len(message)
            self._headers, self._stream = _KNOWN_HEADERS, self._stream + 2
        self._writer.write(b"".join(frames))

    async def receive(self) -> list[int]:
        """Reads what has arrived, and returns the numbers of the calls that it answers.

        Raises:
            ConnectionError: a call failed, or the server closed the connection.
        """
        arrived = await self._reader.read(1 << 20)
        if not arrived:
            raise ConnectionError("the server closed the connection")
        answered = []
        for kind, flags, stream, payload in self._frames(self._unread + arrived):
            ends = kind == _RESET or (kind == _HEADERS and flags & _END_STREAM)
            if kind == _GO_AWAY or (ends and stream in self._numbers):
                raise ConnectionError(f"a call failed: {payload!r}")
            if kind == _DATA and stream in self._numbers:
                answered.append(self._numbers.pop(stream))
            elif kind == _WINDOW_UPDATE and stream == 0:
                self._window += int.from_bytes(payload)
                self._window_grew.set()
            elif kind in (_SETTINGS, _PING) and not flags & _ACK:
                self._writer.write(_frame(kind, _ACK, 0, payload if kind == _PING else b""))
        return answered

    def _frames(self, data: bytes) -> Iterator[tuple[int, int, int, bytes]]:
        """Yields the complete frames, and keeps the rest for the next time."""
        position = 0
        while (start := position + _FRAME_HEAD.size) <= len(data):
            length_and_kind, flags, stream = _FRAME_HEAD.unpack_from(data, position)
            end = start + (length_and_kind >> 8)
            if end > len(data):
                break
            yield length_and_kind & 0xFF, flags, stream, data[start:end]
            position = end
        self._unread = data[position:]
