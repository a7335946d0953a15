"""Bars addresses from opening connections for a while.

Disconnecting a flooder is not enough: it reconnects at once, and gRPC's threads spend their time on
its handshakes and frames instead of on other callers. So the kernel drops the packets that would
open new connections from its address, before this process sees them. Open connections are not
affected.

Others may share the address, behind NAT or a proxy. So a bar is short at first, and grows each time
the flood resumes.
"""

import ctypes
import socket
import struct
from collections.abc import Iterable
from dataclasses import dataclass, field
from typing import Final

FIRST_S: Final = 2.0
"""How long an address is barred the first time."""
LAST_S: Final = 64.0
"""The longest bar. After this long without a flood, an address starts again at FIRST_S."""
_LONGER: Final = 4
_ADDRESSES_MAX: Final = 60
"""The most addresses that one filter program can hold, because its jumps are short."""

_SO_ATTACH_FILTER: Final = 26
"""A constant of Linux that Python does not define."""
_LOAD_BYTE, _LOAD_WORD, _AND, _IF_EQUAL, _RETURN = 0x30, 0x20, 0x54, 0x15, 0x06
"""Instructions of classic BPF (linux/filter.h)."""
_FLAGS: Final = 13
"""The offset of the flags in the TCP header, where a listening socket's filter starts."""
_SYN, _SYN_OR_ACK = 0x02, 0x12
_IP_HEADER: Final = 0xFFF00000
"""SKF_NET_OFF."""
_IPV4_SOURCE, _IPV6_SOURCE = _IP_HEADER + 12, _IP_HEADER + 8
_WHOLE: Final = 0xFFFFFFFF
_DROP: Final = (_RETURN, 0, 0, 0)
_PASS: Final = (_RETURN, 0, 0, _WHOLE)

Address = tuple[str, bytes]
"""The name of a port, and the network from which a caller connects to it."""
Instruction = tuple[int, int, int, int]
"""The opcode, the instructions to skip if the comparison is true and if false, and the operand."""


@dataclass(slots=True)
class _Ban:
    until_s: float
    lasts_s: float


@dataclass(slots=True)
class BanList:
    """The addresses that are barred now or were barred recently."""

    _bars: dict[Address, _Ban] = field(default_factory=dict)

    def bar(self, address: Address, now_s: float) -> None:
        """Bars an address, for longer than the last time."""
        self._bars = {key: self._bars[key] for key in self.lately(now_s)}
        bar = self._bars.pop(address, None)
        if bar is None:
            bar = _Ban(now_s + FIRST_S, FIRST_S)
        elif bar.until_s <= now_s:
            lasts_s = min(LAST_S, _LONGER * bar.lasts_s)
            bar = _Ban(now_s + lasts_s, lasts_s)
        self._bars[address] = bar

    def barred(self, port: str, now_s: float) -> frozenset[bytes]:
        """Returns the networks that are barred from a port now; only the newest if too many."""
        now = [
            network
            for (name, network), bar in self._bars.items()
            if name == port and now_s < bar.until_s
        ]
        return frozenset(now[-_ADDRESSES_MAX:])

    def lately(self, now_s: float) -> list[Address]:
        """Returns the addresses that are barred now, or whose next bar would be longer."""
        return [key for key, bar in self._bars.items() if now_s < bar.until_s + LAST_S]


def keep_out(listening: socket.socket, networks: Iterable[bytes]) -> None:
    """Makes a listening socket refuse new connections from exactly these networks.

    Raises:
        OSError: the kernel cannot do this.
    """
    program = _program(networks)
    written = b"".join(struct.pack("=HBBI", *instruction) for instruction in program)
    buffer = ctypes.create_string_buffer(written, len(written))
    # struct sock_fprog: how many instructions, and where they are.
    value = struct.pack("HP", len(program), ctypes.addressof(buffer))
    listening.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, value)


def _program(networks: Iterable[bytes]) -> list[Instruction]:
    """Returns the packet filter. It passes packets of open connections, which inherit it."""
    ipv4 = list[Instruction]()
    ipv6 = list[Instruction]()
    for network in networks:
        first, *rest = (word for (word,) in struct.iter_unpack("!I", network))
        if not rest:
            ipv4 += [(_IF_EQUAL, 0, 1, first), _DROP]
        else:
            ipv6 += [
                (_LOAD_WORD, 0, 0, _IPV6_SOURCE),
                (_IF_EQUAL, 0, 3, first),
                (_LOAD_WORD, 0, 0, _IPV6_SOURCE + 4),
                (_IF_EQUAL, 0, 1, rest[0]),
                _DROP,
            ]
    ipv4 = [(_LOAD_WORD, 0, 0, _IPV4_SOURCE), *ipv4, _PASS]
    return [
        (_LOAD_BYTE, 0, 0, _FLAGS),
        (_AND, 0, 0, _SYN_OR_ACK),
        (_IF_EQUAL, 1, 0, _SYN),
        _PASS,
        (_LOAD_BYTE, 0, 0, _IP_HEADER),
        (_AND, 0, 0, 0xF0),
        (_IF_EQUAL, 0, len(ipv4), 0x40),
        *ipv4,
        *ipv6,
        _PASS,
    ]
