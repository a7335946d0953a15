"""Hangs up on strangers who would take the last connections of a port, or all of gRPC's threads.

gRPC closes what comes when a port holds as many connections as it may, and does not ask whose they
are: whoever came first would keep everybody else out, without a key and without a word. So while a
port is nearly full, this node ends connections over which no call was let in: those of the address
with the most of them first, the oldest first. That makes room for whoever comes now, and whoever
proves who it is stays.

A thread of gRPC reads one connection for as long as anything comes, and there are only as many as
cores, or four. Nothing bounds frames that belong to no call (PING, SETTINGS, ...). Four connections
full of them would keep the messages of other nodes waiting until these elect another leader. So
whoever sends much more than its calls explain is hung up on at once, and its address is barred
(`barring`): it would be back within milliseconds. Bytes are counted for each address, or it would
take a new connection before one has brought too much.

gRPC does not show its connections, so they are looked up among the process's open files. Each is
duplicated for that moment: gRPC bears it, as it bears processes that are forked.
"""

import asyncio
import ctypes
import errno
import ipaddress
import logging
import os
import socket
import stat
import sys
import time
from collections import Counter
from collections.abc import Callable, Collection, Container, Iterable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, suppress
from dataclasses import dataclass, field
from pathlib import Path
from typing import Final, Self, TypeAlias
from urllib.parse import unquote

from twinledger.ledger.errors import Code, LedgerError
from twinledger.node.listening.barring import Address, Barring, keep_out
from twinledger.node.listening.channelz import certificates_of

_FILES: Final = Path("/proc/self/fd")
_LOOK_EVERY_S: Final = 0.05
_LOOK_SOON_S: Final = 0.01
"""While anybody sends too much: whoever is hung up on may be back at once."""
_PAUSE_FOR_LOOK: Final = 9
"""At most a tenth of the time is spent looking, however many there are."""
_REPORT_EVERY_S: Final = 60.0
_KEEP_OUT_EVERY_S: Final = 1.0
_FLOODERS_NAMED: Final = 10
_IPV6_NETWORK_BYTES: Final = 8

EXTRA_BYTES: Final = 8 << 20
"""What an address may bring beside calls that were let in. While the event loop is busy, some of
each call comes before anybody looks at it: 64 KiB from a client, 4 MiB from a node. gRPC reads so
much of a flood in a tenth of a second of processor time."""
_EXTRA_BYTES_PER_S: Final = 2 << 20
"""And as time goes by, for a fortieth of a core. A gateway whose rights are gone may go on sending,
and those that share its address must not be barred for it."""
_FRAMING: Final = 2
"""What comes for a call is at most so many times its messages: TLS and HTTP/2 wrap them."""
_CONTROL: Final = 16
"""For so many bytes that are sent to a client, one that allows more of them may come."""
_TCP_INFO_SENT: Final = 120
"""Of a connection: the bytes that the other end acknowledged; after them, those that came."""
_ANY_ADDRESS: Final = bytes(16)
"""A sockaddr of AF_UNSPEC."""
_LIBC: Final = ctypes.CDLL(None)

logger = logging.getLogger(__name__)

Host: TypeAlias = ipaddress.IPv4Address | ipaddress.IPv6Address


@dataclass(frozen=True, slots=True)
class Port:
    """A port and how many connections it may hold.

    Attributes:
        hosts: Where it listens; an unspecified one stands for all.
        of_address: The most connections of one address while the port is nearly full.
        for_nodes: Whether everybody who connects shows a certificate.
    """

    name: str
    hosts: frozenset[Host]
    number: int
    most: int
    of_address: int
    for_nodes: bool = False

    @classmethod
    def at(
        cls, name: str, address: str, most: int, address_percent: int, *, for_nodes: bool = False
    ) -> Self:
        """The port at an address, host:port, of the settings.

        Raises:
            LedgerError: CONFIG_INVALID when the host has no address.
        """
        host, _, number = address.rpartition(":")
        try:
            found = socket.getaddrinfo(host.strip("[]"), int(number), type=socket.SOCK_STREAM)
        except (OSError, UnicodeError) as error:
            raise LedgerError(Code.CONFIG_INVALID, f"{address}: {error}") from error
        hosts = frozenset(_host(str(each[4][0])) for each in found)
        of_address = max(1, most * address_percent // 100)
        return cls(name, hosts, int(number), most, of_address, for_nodes)

    @property
    def most_at_host(self) -> int:
        """The limit given to gRPC, which counts for each of the port's hosts."""
        return max(1, self.most // len(self.hosts))

    @property
    def calm(self) -> int:
        """Up to this number none is closed; the rest is for those that come between two checks."""
        return self.most * 3 // 4

    @property
    def for_strangers(self) -> int:
        """The connections kept for strangers: everybody is one until its first call."""
        return self.most // 8

    def takes(self, host: Host, number: int) -> bool:
        """Whether a connection to this end of it is one to this port."""
        everywhere = any(each.is_unspecified for each in self.hosts)
        return number == self.number and (everywhere or host in self.hosts)


@dataclass(frozen=True, slots=True)
class Connection:
    """A connection to one of this node's ports.

    Attributes:
        file: Its number among the open files.
        inode: What tells it from a later one of the same number.
        port: The name of the port.
        peer: The other end, as gRPC writes it.
        network: What counts as one address: of IPv6 a /64, which anybody has.
    """

    file: int
    inode: int
    port: str
    peer: str
    network: bytes

    @property
    def host(self) -> str:
        """The other end without its port."""
        return unquote(self.peer.partition(":")[2].rpartition(":")[0])

    @property
    def address(self) -> Address:
        """Who has it, as far as that is known without a call."""
        return self.port, self.network

    def traffic(self) -> tuple[int, int]:
        """Return how many bytes were sent and received; none when it is closed."""
        try:
            # Not a duplicate, which would take twice as long. If the number is another's by now, so
            # is the result, but `end` will notice.
            held = socket.socket(socket.AF_INET, socket.SOCK_STREAM, 0, fileno=self.file)
        except OSError:
            return 0, 0
        try:
            info = held.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _TCP_INFO_SENT + 16)
        except OSError:
            return 0, 0
        finally:
            held.detach()
        received = _TCP_INFO_SENT + 8
        return (
            int.from_bytes(info[_TCP_INFO_SENT:received], sys.byteorder),
            int.from_bytes(info[received:], sys.byteorder),
        )

    def beside(self, of_calls: int) -> int:
        """Return how many bytes have come beside so many of calls."""
        sent, received = self.traffic()
        return max(0, received - sent // _CONTROL - _FRAMING * of_calls)

    def end(self) -> None:
        """Hang up, and drop what has come and was not read. gRPC notices, and closes the file."""
        # The number may be another's by now, but not that of a duplicate.
        with suppress(OSError), socket.socket(fileno=os.dup(self.file)) as held:
            if os.fstat(held.fileno()).st_ino == self.inode:
                # After a shutdown gRPC would go on reading what has come.
                _LIBC.connect(held.fileno(), _ANY_ADDRESS, len(_ANY_ADDRESS))


def surplus(
    connections: Sequence[Connection], known: Container[str], port: Port
) -> list[Connection]:
    """Return which of all connections of a port to end; they are given in the order they came.

    `known` are the peers of whom a call was let in. Of their connections only such are ended as an
    address has beyond its part, the newest of them, and only if they alone nearly fill the port.
    """
    strangers = [each for each in connections if each.peer not in known]
    trusted = [each for each in connections if each.peer in known]
    room = max(port.calm - len(trusted), port.for_strangers)
    oldest_last = sorted(_numbered(reversed(strangers)), key=lambda each: each[0])
    ended = [each for _, each in oldest_last[room:]]
    beyond = [each for number, each in _numbered(trusted) if number >= port.of_address]
    over = min(len(beyond), max(0, len(trusted) - port.calm))
    return ended + beyond[len(beyond) - over :]


def _numbered(connections: Iterable[Connection]) -> Iterable[tuple[int, Connection]]:
    """Number the connections of each address from 0."""
    counts = Counter[bytes]()
    for each in connections:
        yield counts[each.network], each
        counts[each.network] += 1


@dataclass(slots=True)
class Floods:
    """Counts what addresses bring beside their calls, over one connection after another."""

    _of: Mapping[Connection, int] = field(default_factory=dict)
    """What each open connection has brought."""
    _sums: Mapping[Address, int] = field(default_factory=dict)
    """What each address has, less what it may as time goes by."""
    _counted_s: float = 0.0

    def count(self, extra: Mapping[Connection, int], now_s: float) -> set[Connection]:
        """Take what open connections have brought so far; return those by which somebody floods.

        It may be less than the last time: the calls that explain it have been looked at.
        """
        drained = int(_EXTRA_BYTES_PER_S * (now_s - self._counted_s))
        sums: Counter[Address] = Counter(
            {address: left for address, sum_ in self._sums.items() if (left := sum_ - drained) > 0}
        )
        grown = {each: count - self._of.get(each, 0) for each, count in extra.items()}
        for each, more in grown.items():
            sums[each.address] += more
        self._of, self._sums, self._counted_s = extra, sums, now_s
        return {
            each for each, more in grown.items() if more > 0 and sums[each.address] > EXTRA_BYTES
        }


class OpenConnections:
    """The connections of this process to some ports. Used by one thread at a time."""

    def __init__(self, ports: Sequence[Port]) -> None:
        """Nothing is looked up yet."""
        self._ports = ports
        self.took_s = 0.0
        """Processor time of the last look."""
        self._found: dict[tuple[int, int], Connection | None] = {}

    def look(self) -> list[Connection]:
        """Return what is open now, in the order it came.

        Raises:
            OSError: not one more file can be opened, which looking takes.
        """
        began_s = time.thread_time()
        now = dict.fromkeys(_open_sockets())
        kept = {key: found for key, found in self._found.items() if key in now}
        fresh = {key: self._read(*key) for key in now if key not in kept}
        self._found = kept | fresh
        self.took_s = time.thread_time() - began_s
        return [each for each in self._found.values() if each is not None]

    def beside_calls(
        self, connections: Iterable[Connection], of_calls: Mapping[str, int]
    ) -> dict[Connection, int]:
        """Return how many bytes have come over connections beside those of their peers' calls."""
        began_s = time.thread_time()
        extra = {each: each.beside(of_calls.get(each.peer, 0)) for each in connections}
        self.took_s += time.thread_time() - began_s
        return extra

    def _read(self, file: int, inode: int) -> Connection | None:
        """Look at a socket; None when it is no connection to one of the ports."""
        held = _duplicate(file)
        if held is None:
            return None
        with suppress(OSError), held:
            # Raises when it listens, or when the other end has gone.
            here, there = held.getsockname(), held.getpeername()
            host, peer = _host(here[0]), _host(there[0])
            for port in self._ports:
                if port.takes(host, here[1]):
                    written = _as_grpc(peer, there[1])
                    return Connection(file, inode, port.name, written, _network(peer))
        return None


def listening_sockets(port: Port) -> list[socket.socket]:
    """Return duplicates of the sockets by which this process listens at a port.

    Raises:
        OSError: not one more file can be opened.
    """
    listening = dict[int, socket.socket]()
    with ExitStack() as duplicates:  # all are closed if not all can be had
        for file, _ in list(_open_sockets()):
            held = _duplicate(file)
            if held is None:
                continue
            inode = os.fstat(held.fileno()).st_ino
            # While connections are looked at in another thread, a socket has a second number.
            if inode not in listening and _listens_at(port, held):
                listening[inode] = duplicates.enter_context(held)
            else:
                held.close()
        duplicates.pop_all()
    return list(listening.values())


def _listens_at(port: Port, held: socket.socket) -> bool:
    if not held.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
        return False
    host, number = held.getsockname()[:2]
    return port.takes(_host(host), number)


def _duplicate(file: int) -> socket.socket | None:
    """Duplicate an open socket; None when it is closed by now, or none of TCP.

    Raises:
        OSError: not one more file can be opened.
    """
    try:
        copy = os.dup(file)
    except OSError as error:
        if error.errno != errno.EBADF:
            raise
        return None
    try:
        held = socket.socket(fileno=copy)
    except OSError:  # the number is another file's by now
        os.close(copy)
        return None
    if held.family in (socket.AF_INET, socket.AF_INET6):
        return held
    held.close()
    return None


def _open_sockets() -> Iterable[tuple[int, int]]:
    with os.scandir(_FILES) as files:
        for each in files:
            file = int(each.name)
            try:
                status = os.fstat(file)
            except OSError:  # closed since it was listed
                continue
            if stat.S_ISSOCK(status.st_mode):
                yield file, status.st_ino


def _host(text: str) -> Host:
    """The host of a socket's address; gRPC listens to IPv4 by sockets of IPv6."""
    host = ipaddress.ip_address(text.partition("%")[0])
    return (isinstance(host, ipaddress.IPv6Address) and host.ipv4_mapped) or host


def _as_grpc(host: Host, port: int) -> str:
    is_ipv4 = isinstance(host, ipaddress.IPv4Address)
    return f"ipv4:{host}:{port}" if is_ipv4 else f"ipv6:%5B{host}%5D:{port}"


def _network(host: Host) -> bytes:
    return host.packed[:_IPV6_NETWORK_BYTES]


@dataclass(slots=True)
class ConnectionWatch:
    """Keeps room on the ports, and gRPC's threads free. Used by the event loop."""

    ports: Sequence[Port]
    note_flood: Callable[[bytes], str]
    """Called with the certificate of a node that floods; returns its name."""
    _open: dict[str, int] = field(default_factory=dict)
    """How many connections each port holds, by its name."""
    _known: dict[str, int] = field(default_factory=dict)
    """The peers of whom a call was let in, with the bytes that may have come for their calls."""
    _ended: Counter[str] = field(default_factory=Counter)
    """Since the last report, by its reason."""
    _report_at_s: dict[str, float] = field(default_factory=dict)
    _blind: bool = False
    _floods: Floods = field(default_factory=Floods)
    _barring: Barring = field(default_factory=Barring)
    _kept_out: dict[str, frozenset[bytes]] = field(default_factory=dict)
    """Whom the kernel keeps out of each port."""
    _kept_out_s: float = 0.0
    """When it was last told."""
    _untold: bool = False
    """Whether it did not take that: then it may keep out whom it should let in by now."""
    _flooders: dict[Address, str] = field(default_factory=dict)
    """Who floods from each address, in words."""

    def expect_bytes(self, peer: str, count: int) -> None:
        """Note that so many more bytes may come from a peer, for a call that was let in.

        Fewer when `count` is negative.
        """
        if count > 0 or peer in self._known:
            self._known[peer] = self._known.get(peer, 0) + count

    def warnings(self) -> list[str]:
        """Name who floods, and the ports that are more than half full, for the operator."""
        lately = self._barring.lately(time.monotonic())[-_FLOODERS_NAMED:]
        return [
            f"The port of {address[0]} is flooded by {self._flooders[address]}."
            for address in lately
        ] + [
            f"The port of {port.name} holds {count} of at most {port.most} connections."
            for port in self.ports
            if (count := self._open.get(port.name, 0)) > port.most // 2
        ]

    async def run(self) -> None:
        """Look for ever, often enough that nobody can fill a port in between."""
        connections, loop = OpenConnections(self.ports), asyncio.get_running_loop()
        suspects = set[Address]()
        # A thread of its own: it must not wait for what clients ask for.
        with ThreadPoolExecutor(1, "connections") as thread:
            while True:
                pause_s = _LOOK_SOON_S if suspects else _LOOK_EVERY_S
                await asyncio.sleep(max(pause_s, _PAUSE_FOR_LOOK * connections.took_s))
                before = frozenset(self._known)
                try:
                    found = await loop.run_in_executor(thread, connections.look)
                except OSError as error:
                    self._note_blind(error)
                    continue
                self._blind = False
                # What became known meanwhile may not have been open when they were listed.
                for gone in before - {each.peer for each in found}:
                    del self._known[gone]
                extra = await loop.run_in_executor(
                    thread, connections.beside_calls, found, dict(self._known)
                )
                flooding = self._floods.count(extra, time.monotonic())
                # Not the first time: calls may have come without being looked at yet.
                again = {each for each in flooding if each.address in suspects}
                suspects = {each.address for each in flooding}
                if again:
                    # Before they are ended, and nothing is known of them any more.
                    certificates = await loop.run_in_executor(thread, self._certificates, again)
                    self._bar(again, certificates)
                await loop.run_in_executor(thread, self._keep_out)
                await loop.run_in_executor(thread, _end_all, again | self._under_way(found))
                for port in self.ports:
                    ended = self._surplus(port, found)
                    await loop.run_in_executor(thread, _end_all, ended)

    def _certificates(self, flooding: Iterable[Connection]) -> Mapping[str, bytes]:
        """Return the certificates of nodes that flood. It is slow: only if they are barred anew."""
        for_nodes = {port.name for port in self.ports if port.for_nodes}
        fresh = [each for each in flooding if each.network not in self._kept_out.get(each.port, ())]
        peers = {each.peer for each in fresh if each.port in for_nodes}
        return certificates_of(peers) if peers else {}

    def _bar(self, flooding: Collection[Connection], certificates: Mapping[str, bytes]) -> None:
        """Bar the addresses of those who flood, and name them as far as they are known."""
        now_s = time.monotonic()
        for each in flooding:
            self._barring.bar(each.address, now_s)
            shown = certificates.get(each.peer)
            if shown is not None:
                self._flooders[each.address] = f"{self.note_flood(shown)} from {each.host}"
            else:
                self._flooders.setdefault(each.address, each.host)
        self._flooders = {each: self._flooders[each] for each in self._barring.lately(now_s)}
        self._report("a port is flooded: whoever does it is hung up on", list(flooding))

    def _under_way(self, found: Iterable[Connection]) -> set[Connection]:
        """Return what barred addresses have beside connections over which a call was let in."""
        strangers = [each for each in found if each.peer not in self._known]
        return {each for each in strangers if each.network in self._kept_out.get(each.port, ())}

    def _keep_out(self) -> None:
        """Have the kernel take no connections from addresses that are barred now.

        Once a second, because a port may have a new server.
        """
        now_s = time.monotonic()
        every = {port.name: self._barring.barred(port.name, now_s) for port in self.ports}
        barred = {name: networks for name, networks in every.items() if networks}
        soon = now_s < self._kept_out_s + _KEEP_OUT_EVERY_S
        if barred == self._kept_out and (soon or not (barred or self._untold)):
            return
        self._kept_out, self._kept_out_s, self._untold = barred, now_s, True
        # Where the kernel cannot do this, whoever comes is hung up on.
        with suppress(OSError):
            for port in self.ports:
                for each in listening_sockets(port):
                    with each:
                        keep_out(each, every[port.name])
            self._untold = False

    def _surplus(self, port: Port, found: Iterable[Connection]) -> list[Connection]:
        of_port = [each for each in found if each.port == port.name]
        self._open[port.name] = len(of_port)
        ended = surplus(of_port, self._known, port)
        if ended:
            self._report("a port is nearly full: strangers are hung up on", ended)
        return ended

    def _note_blind(self, error: OSError) -> None:
        if not self._blind:
            logger.warning("connections cannot be looked at", extra={"reason": str(error)})
        self._blind = True

    def _report(self, reason: str, ended: Sequence[Connection]) -> None:
        self._ended[reason] += len(ended)
        now_s = time.monotonic()
        if now_s >= self._report_at_s.get(reason, now_s):
            one = ended[0]
            fields = {"port": one.port, "ended": self._ended.pop(reason), "one": one.peer}
            if one.address in self._flooders:
                fields["by"] = self._flooders[one.address]
            logger.warning(reason, extra=fields)
            self._report_at_s[reason] = now_s + _REPORT_EVERY_S


def _end_all(connections: Iterable[Connection]) -> None:
    for each in connections:
        each.end()
