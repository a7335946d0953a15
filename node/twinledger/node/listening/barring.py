"""Keeps addresses from opening connections for a while.

Hanging up on whoever floods a port ends nothing: it is back at once, and each time gRPC's threads
spend on its handshake and its frames what they should spend on others. So the kernel drops the
packets that would open new connections from its address, before anything here has work with them.
Connections that are open stay, whoever has them.

Others may share the address, behind NAT or a proxy, so it is let in again soon; but for longer each
time while it goes on.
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
"""And at most. Only after as long without a flood it counts as the first time again."""
_LONGER: Final = 4
_ADDRESSES_MAX: Final = 60
"""What one program can hold: its jumps are short."""

_SO_ATTACH_FILTER: Final = 26
"""Of Linux; Python does not name it."""
_LOAD_BYTE, _LOAD_WORD, _AND, _IF_EQUAL, _RETURN = 0x30, 0x20, 0x54, 0x15, 0x06
"""Instructions of classic BPF (linux/filter.h)."""
_FLAGS: Final = 13
"""Where they are in a TCP header, at which the filter of a listening socket begins."""
_SYN, _SYN_OR_ACK = 0x02, 0x12
_IP_HEADER: Final = 0xFFF00000
"""SKF_NET_OFF."""
_IPV4_SOURCE, _IPV6_SOURCE = _IP_HEADER + 12, _IP_HEADER + 8
_WHOLE: Final = 0xFFFFFFFF
_DROP: Final = (_RETURN, 0, 0, 0)
_PASS: Final = (_RETURN, 0, 0, _WHOLE)

Address = tuple[str, bytes]
"""The name of a port, and the network from which somebody connects to it."""
Instruction = tuple[int, int, int, int]
"""Its code, how many instructions to skip if the comparison holds and if not, and its operand."""


@dataclass(slots=True)
class _Bar:
    until_s: float
    lasts_s: float


@dataclass(slots=True)
class Barring:
    """Which addresses are barred, and which were until lately."""

    _bars: dict[Address, _Bar] = field(default_factory=dict)

    def bar(self, address: Address, now_s: float) -> None:
        """Bar an address, for longer than the last time."""
        self._bars = {each: self._bars[each] for each in self.lately(now_s)}
        bar = self._bars.pop(address, None)
        if bar is None:
            bar = _Bar(now_s + FIRST_S, FIRST_S)
        elif bar.until_s <= now_s:
            lasts_s = min(LAST_S, _LONGER * bar.lasts_s)
            bar = _Bar(now_s + lasts_s, lasts_s)
        self._bars[address] = bar

    def barred(self, port: str, now_s: float) -> frozenset[bytes]:
        """Return the networks that are barred from a port now; of very many only the newest."""
        now = [
            network
            for (at, network), bar in self._bars.items()
            if at == port and now_s < bar.until_s
        ]
        return frozenset(now[-_ADDRESSES_MAX:])

    def lately(self, now_s: float) -> list[Address]:
        """Return the addresses that are barred, or would be for longer the next time."""
        return [each for each, bar in self._bars.items() if now_s < bar.until_s + LAST_S]


def keep_out(listening: socket.socket, networks: Iterable[bytes]) -> None:
    """Have a listening socket take no new connections from these networks, and from all others.

    Raises:
        OSError: the kernel cannot do this.
    """
    program = _program(networks)
    written = b"".join(struct.pack("=HBBI", *each) for each in program)
    held = ctypes.create_string_buffer(written, len(written))
    # struct sock_fprog: how many instructions, and where they are.
    value = struct.pack("HP", len(program), ctypes.addressof(held))
    listening.setsockopt(socket.SOL_SOCKET, _SO_ATTACH_FILTER, value)


def _program(networks: Iterable[bytes]) -> list[Instruction]:
    """Return a filter for packets. Those of open connections pass: these inherit it."""
    ipv4, ipv6 = list[Instruction](), list[Instruction]()
    for network in networks:
        first, *rest = (each for (each,) in struct.iter_unpack("!I", network))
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
