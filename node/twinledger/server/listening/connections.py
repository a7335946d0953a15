"""Closes connections that would use up a port, or occupy all of gRPC's threads.

When a port is full, gRPC closes new connections regardless of whose they are. The first caller
could thus lock out all others, without a key and without sending anything. So while a port is
nearly full, this node closes unauthenticated connections, those over which no call was admitted. It
starts with the address that has the most, oldest first. That makes room for new callers, and
authenticated ones stay.

A gRPC thread reads one connection for as long as data arrives, and there are only as many threads
as cores, or four. Nothing limits frames that belong to no call (PING, SETTINGS, ...). Four
connections full of them would delay the messages of other nodes until those elect another leader.
So a caller that sends much more than its calls explain is disconnected at once. Its address is
barred too (`ban_list`). Otherwise it would be back within milliseconds. Bytes are counted per
address, so that it cannot switch connections before any one has carried too much.

gRPC does not expose its connections, so they are looked up among the process's open files. Each is
duplicated briefly, which gRPC tolerates as it tolerates forked processes.

All of this needs Linux. Elsewhere a node serves only its own machine, and gRPC's limits must do.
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
from collections.abc import Set as AbstractSet
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, suppress
from dataclasses import dataclass, field
from operator import itemgetter
from typing import Final, Self, TypeAlias
from urllib.parse import unquote

from twinledger.core.ledger.errors import Code, LedgerError
from twinledger.core.ledger.names import host_and_port
from twinledger.server.listening.activity import (
    FILES,
    GLANCE_EVERY_S,
    GLANCES_MAX,
    Activity,
    count_files,
)
from twinledger.server.listening.ban_list import Address, BanList, keep_out
from twinledger.server.listening.channelz import certificates_of
from twinledger.system.files import platform

_LOOK_SOON_S: Final = 0.01
"""The interval while someone sends too much: a disconnected flooder may be back at once."""
_PAUSE_FOR_LOOK: Final = 9
"""At most a tenth of the time is spent on checks, however many connections there are."""
_REPORT_EVERY_S: Final = 60.0
_KEEP_OUT_EVERY_S: Final = 1.0
_FLOODERS_NAMED: Final = 10
_IPV6_NETWORK_BYTES: Final = 8

EXTRA_BYTES: Final = 8 << 20
"""The bytes that an address may send beyond its admitted calls.

While the event loop is busy, part of each call arrives before it is admitted: 64 KiB from a client,
4 MiB from a node. gRPC reads this much of a flood in a tenth of a second of CPU time.
"""
_EXTRA_BYTES_PER_S: Final = 2 << 20
"""The further allowance per second, which costs a fortieth of a core.

A gateway that has lost its rights may keep sending, and others at its address must not be barred
for that.
"""
_FRAMING: Final = 2
"""The most that TLS and HTTP/2 multiply the size of a call's messages by."""
_CONTROL: Final = 16
"""A client may send one byte of flow control for each `_CONTROL` bytes sent to it."""
TCP_INFO: Final = 11
"""An option of Linux, which Python does not define elsewhere."""
_TCP_INFO_SENT: Final = 120
"""The offset in TCP_INFO of the acknowledged bytes. The received bytes follow."""
_ANY_ADDRESS: Final = bytes(16)
"""A sockaddr of AF_UNSPEC."""
_LIBC: Final = ctypes.CDLL(None)

logger = logging.getLogger(__name__)

Host: TypeAlias = ipaddress.IPv4Address | ipaddress.IPv6Address


def can_inspect_sockets() -> bool:
    """Returns whether this process can find gRPC's sockets and ask the kernel about them."""
    return platform.has_proc() and hasattr(socket, "TCP_INFO")


@dataclass(frozen=True, slots=True)
class Port:
    """A port and how many connections it may hold.

    Attributes:
        hosts: The hosts at which it listens; an unspecified address means all.
        of_address: The most connections from one address while the port is nearly full.
        for_nodes: Whether every caller presents a certificate.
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
        """Returns the port at an address from the settings, written as host:port.

        Raises:
            LedgerError: CONFIG_INVALID when the host has no address.
        """
        host, number = host_and_port(address)
        try:
            resolved = socket.getaddrinfo(host, number, type=socket.SOCK_STREAM)
        except (OSError, UnicodeError) as error:
            raise LedgerError(Code.CONFIG_INVALID, f"{address}: {error}") from error
        hosts = frozenset(_host(str(socket_address[0])) for *_, socket_address in resolved)
        of_address = max(1, most * address_percent // 100)
        return cls(name, hosts, number, most, of_address, for_nodes)

    @property
    def addresses(self) -> list[str]:
        """Its hosts with its number."""
        hosts = sorted(f"[{host}]" if ":" in str(host) else str(host) for host in self.hosts)
        return [f"{host}:{self.number}" for host in hosts]

    @property
    def most_at_host(self) -> int:
        """The limit given to gRPC, which counts for each of the port's hosts."""
        return max(1, self.most // len(self.hosts))

    @property
    def calm(self) -> int:
        """The count up to which no connection is closed; the rest is for new arrivals."""
        return self.most * 3 // 4

    @property
    def for_unauthenticated(self) -> int:
        """The connections reserved for new callers, which have not made a call yet."""
        return self.most // 8

    def takes(self, host: Host, number: int) -> bool:
        """Returns whether a connection with this local host and port belongs to this port."""
        everywhere = any(host.is_unspecified for host in self.hosts)
        return number == self.number and (everywhere or host in self.hosts)


@dataclass(frozen=True, slots=True)
class Connection:
    """A connection to one of this node's ports.

    Attributes:
        file: Its file descriptor.
        inode: Distinguishes it from a later connection with the same descriptor.
        port: The name of the port.
        peer: The remote end, in gRPC's notation.
        network: The unit that counts as one address. For IPv6 a /64, since everyone has one.
    """

    file: int
    inode: int
    port: str
    peer: str
    network: bytes

    @property
    def host(self) -> str:
        """The remote end without its port."""
        return unquote(self.peer.partition(":")[2].rpartition(":")[0])

    @property
    def address(self) -> Address:
        """The caller, as far as it is known without a call."""
        return self.port, self.network

    def traffic(self) -> tuple[int, int]:
        """Returns how many bytes were sent and received; zeros if it is closed."""
        try:
            # A duplicate would take twice as long. If the descriptor has been reused, the result is
            # another connection's, but `end` notices that.
            sock = socket.socket(socket.AF_INET, socket.SOCK_STREAM, 0, fileno=self.file)
        except OSError:
            return 0, 0
        try:
            info = sock.getsockopt(socket.IPPROTO_TCP, TCP_INFO, _TCP_INFO_SENT + 16)
        except OSError:
            return 0, 0
        finally:
            sock.detach()
        received = _TCP_INFO_SENT + 8
        return (
            int.from_bytes(info[_TCP_INFO_SENT:received], sys.byteorder),
            int.from_bytes(info[received:], sys.byteorder),
        )

    def beside(self, of_calls: int) -> int:
        """Returns how many received bytes are not explained by `of_calls` bytes of calls."""
        sent, received = self.traffic()
        return max(0, received - sent // _CONTROL - _FRAMING * of_calls)

    def end(self) -> None:
        """Disconnects and drops unread data. gRPC notices, and closes the file."""
        # The descriptor may have been reused, so check the inode on a duplicate.
        with suppress(OSError), socket.socket(fileno=os.dup(self.file)) as sock:
            if os.fstat(sock.fileno()).st_ino == self.inode:
                # After a mere shutdown gRPC would go on reading the data that has arrived.
                _LIBC.connect(sock.fileno(), _ANY_ADDRESS, len(_ANY_ADDRESS))


def surplus(
    connections: Sequence[Connection], known: Container[str], port: Port
) -> list[Connection]:
    """Returns the connections of a port to close. `connections` are all of them, oldest first.

    `known` are the peers with an admitted call. Their connections are closed only if they alone
    nearly fill the port, and then only the newest ones beyond their address's share.
    """
    unauthenticated = [connection for connection in connections if connection.peer not in known]
    trusted = [connection for connection in connections if connection.peer in known]
    room = max(port.calm - len(trusted), port.for_unauthenticated)
    oldest_last = sorted(_numbered(reversed(unauthenticated)), key=itemgetter(0))
    ended = [connection for _, connection in oldest_last[room:]]
    beyond = [connection for number, connection in _numbered(trusted) if number >= port.of_address]
    over = min(len(beyond), max(0, len(trusted) - port.calm))
    return ended + beyond[len(beyond) - over :]


def _numbered(connections: Iterable[Connection]) -> Iterable[tuple[int, Connection]]:
    """Numbers the connections of each address from 0."""
    counts = Counter[bytes]()
    for connection in connections:
        yield counts[connection.network], connection
        counts[connection.network] += 1


@dataclass(slots=True)
class Floods:
    """Counts the bytes that each address sends beyond its calls, across its connections."""

    _of: Mapping[Connection, int] = field(default_factory=dict)
    """The extra bytes of each open connection."""
    _sums: Mapping[Address, int] = field(default_factory=dict)
    """The extra bytes of each address, less its allowance for the time that has passed."""
    _counted_s: float = 0.0

    def count(self, extra: Mapping[Connection, int], now_s: float) -> set[Connection]:
        """Records the open connections' extra bytes so far, and returns those that flood.

        A count may be lower than last time, if the calls that explain it have been admitted since.
        """
        drained = int(_EXTRA_BYTES_PER_S * (now_s - self._counted_s))
        sums: Counter[Address] = Counter(
            {address: left for address, sum_ in self._sums.items() if (left := sum_ - drained) > 0}
        )
        grown = {
            connection: count - self._of.get(connection, 0) for connection, count in extra.items()
        }
        for connection, more in grown.items():
            sums[connection.address] += more
        self._of = extra
        self._sums = sums
        self._counted_s = now_s
        return {
            connection
            for connection, more in grown.items()
            if more > 0 and sums[connection.address] > EXTRA_BYTES
        }


class OpenConnections:
    """The connections of this process to the given ports. Used by one thread at a time."""

    def __init__(self, ports: Sequence[Port]) -> None:
        """Looks nothing up yet."""
        self._ports = ports
        self.took_s = 0.0
        """The CPU time of the last lookup."""
        self._connections: dict[tuple[int, int], Connection | None] = {}
        self._files = 0
        self._unlisted = 0
        """The lookups since the files were listed, which takes a system call for each."""

    def look(self, expected: AbstractSet[str] = frozenset()) -> list[Connection]:
        """Returns the open connections, oldest first. No `expected` peer's is ever missed.

        Raises:
            OSError: no more files can be opened, and the lookup needs one.
        """
        began_s = time.thread_time()
        files = count_files()
        known = self._connections
        self._unlisted += 1
        # With as many files and the same sockets, a new one must have replaced an ordinary file.
        if (
            files != self._files
            or self._unlisted >= GLANCES_MAX
            or not expected
            <= {connection.peer for connection in known.values() if connection is not None}
            or not all(map(_is_open, known))
        ):
            now = dict.fromkeys(_open_sockets())
            remaining = {key: connection for key, connection in known.items() if key in now}
            fresh = {key: self._read(*key) for key in now if key not in remaining}
            self._connections = remaining | fresh
            self._files = files
            self._unlisted = 0
        self.took_s = time.thread_time() - began_s
        return [connection for connection in self._connections.values() if connection is not None]

    def beside_calls(
        self, connections: Iterable[Connection], of_calls: Mapping[str, int]
    ) -> dict[Connection, int]:
        """Returns for each connection the received bytes that its peer's calls do not explain."""
        began_s = time.thread_time()
        extra = {
            connection: connection.beside(of_calls.get(connection.peer, 0))
            for connection in connections
        }
        self.took_s += time.thread_time() - began_s
        return extra

    def _read(self, file: int, inode: int) -> Connection | None:
        """Inspects a socket. Returns None if it is not a connection to one of the ports."""
        sock = _duplicate(file)
        if sock is None:
            return None
        with suppress(OSError), sock:
            # Raises when it listens, or when the other end has gone.
            here = sock.getsockname()
            there = sock.getpeername()
            host = _host(here[0])
            peer = _host(there[0])
            for port in self._ports:
                if port.takes(host, here[1]):
                    written = _as_grpc(peer, there[1])
                    return Connection(file, inode, port.name, written, _network(peer))
        return None


def listening_sockets(port: Port) -> list[socket.socket]:
    """Returns duplicates of the sockets with which this process listens at a port.

    Raises:
        OSError: not one more file can be opened.
    """
    listening = dict[int, socket.socket]()
    with ExitStack() as duplicates:  # closes all of them if one fails
        for file, _ in list(_open_sockets()):
            sock = _duplicate(file)
            if sock is None:
                continue
            inode = os.fstat(sock.fileno()).st_ino
            # While another thread inspects connections, a socket has a second descriptor.
            if inode not in listening and _listens_at(port, sock):
                listening[inode] = duplicates.enter_context(sock)
            else:
                sock.close()
        duplicates.pop_all()
    return list(listening.values())


def _listens_at(port: Port, sock: socket.socket) -> bool:
    if not sock.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
        return False
    host, number = sock.getsockname()[:2]
    return port.takes(_host(host), number)


def _duplicate(file: int) -> socket.socket | None:
    """Duplicates an open socket. Returns None if it has been closed, or is not TCP.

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
        sock = socket.socket(fileno=copy)
    except OSError:  # the descriptor has been reused for another file
        os.close(copy)
        return None
    if sock.family in (socket.AF_INET, socket.AF_INET6):
        return sock
    sock.close()
    return None


def _is_open(known: tuple[int, int]) -> bool:
    file, inode = known
    try:
        return os.fstat(file).st_ino == inode
    except OSError:
        return False


def _open_sockets() -> Iterable[tuple[int, int]]:
    with os.scandir(FILES) as files:
        for entry in files:
            file = int(entry.name)
            try:
                status = os.fstat(file)
            except OSError:  # closed since it was listed
                continue
            if stat.S_ISSOCK(status.st_mode):
                yield file, status.st_ino


def _host(text: str) -> Host:
    """Returns the host of a socket's address. gRPC listens to IPv4 with IPv6 sockets."""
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
    activity: Activity = field(default_factory=Activity)
    _watches: bool = field(default_factory=can_inspect_sockets)
    _open: dict[str, int] = field(default_factory=dict)
    """The number of connections of each port, by its name."""
    _known: dict[str, int] = field(default_factory=dict)
    """The peers with an admitted call, and how many bytes their calls explain."""
    _ended: Counter[str] = field(default_factory=Counter)
    """The connections closed since the last report, by reason."""
    _report_at_s: dict[str, float] = field(default_factory=dict)
    _blind: bool = False
    _floods: Floods = field(default_factory=Floods)
    _ban_list: BanList = field(default_factory=BanList)
    _kept_out: dict[str, frozenset[bytes]] = field(default_factory=dict)
    """The networks that the kernel filters on each port."""
    _kept_out_s: float = 0.0
    """When the filters were last set."""
    _filter_failed: bool = False
    """Whether setting them failed, so that expired bars may still be in force."""
    _flooders: dict[Address, str] = field(default_factory=dict)
    """A description of the flooder at each address."""

    def expect_bytes(self, peer: str, count: int) -> None:
        """Notes that a peer may send `count` more bytes for an admitted call; fewer if negative."""
        if self._watches and (count > 0 or peer in self._known):
            self._known[peer] = self._known.get(peer, 0) + count

    def warnings(self) -> list[str]:
        """Returns warnings that name flooders, and ports that are more than half full."""
        lately = self._ban_list.lately(time.monotonic())[-_FLOODERS_NAMED:]
        return [
            f"The port of {address[0]} is flooded by {self._flooders[address]}."
            for address in lately
        ] + [
            f"The port of {port.name} holds {count} of at most {port.most} connections."
            for port in self.ports
            if (count := self._open.get(port.name, 0)) > port.most // 2
        ]

    async def run(self) -> None:
        """Checks the connections for ever, so often that nobody can fill a port in between."""
        if not self._watches:
            level = logging.WARNING if platform.is_linux() else logging.INFO
            logger.log(level, "the ports are not defended against floods: that needs Linux's /proc")
            return
        connections = OpenConnections(self.ports)
        loop = asyncio.get_running_loop()
        suspects = set[Address]()
        # Use a separate thread, which never waits behind the requests of clients.
        with ThreadPoolExecutor(1, "connections") as thread, closing(self.activity):
            while True:
                try:
                    is_calm = await self._pause(connections.took_s, has_suspects=bool(suspects))
                    gone, extra = await loop.run_in_executor(
                        thread, self._inspect, connections, is_calm
                    )
                except OSError as error:
                    self._note_blind(error)
                    continue
                self._blind, current = False, list(extra)
                for peer in gone:
                    del self._known[peer]
                flooding = self._floods.count(extra, time.monotonic())
                # Act only the second time: calls may have arrived that are not admitted yet.
                again = {connection for connection in flooding if connection.address in suspects}
                suspects = {connection.address for connection in flooding}
                if again:
                    # Look this up first: nothing is known of a connection once it is closed.
                    certificates = await loop.run_in_executor(thread, self._certificates, again)
                    self._bar(again, certificates)
                if again or self._kept_out or self._filter_failed:
                    await loop.run_in_executor(thread, self._keep_out)
                ended = again | self._left_of_barred(current)
                ended.update(
                    connection for port in self.ports for connection in self._surplus(port, current)
                )
                if ended:
                    await loop.run_in_executor(thread, _end_all, ended)

    async def _pause(self, took_s: float, *, has_suspects: bool) -> bool:
        """Waits a fixed time while there is trouble. Else returns True: activity is awaited."""
        least_s = _PAUSE_FOR_LOOK * took_s
        if has_suspects or self._kept_out or self._filter_failed or self._blind:
            await asyncio.sleep(max(least_s, _LOOK_SOON_S if has_suspects else GLANCE_EVERY_S))
            return False
        if least_s > GLANCE_EVERY_S:
            await asyncio.sleep(least_s - GLANCE_EVERY_S)
        return True

    def _inspect(
        self, connections: OpenConnections, awaits_activity: bool
    ) -> tuple[set[str], dict[Connection, int]]:
        """Returns the known peers that are gone, and the extra bytes of each open connection.

        It runs in the thread, as one job, because a hand-over costs more than any of its steps.
        """
        if awaits_activity:
            self.activity.wait()
        # Peers admitted during the lookup may not have been connected when it began.
        previous = set(self._known)
        current = connections.look(previous)
        extra = connections.beside_calls(current, self._known.copy())
        return previous - {connection.peer for connection in current}, extra

    def _certificates(self, flooding: Iterable[Connection]) -> Mapping[str, bytes]:
        """Returns the certificates of flooding nodes. It is slow, so it skips barred addresses."""
        for_nodes = {port.name for port in self.ports if port.for_nodes}
        fresh = [
            connection
            for connection in flooding
            if connection.network not in self._kept_out.get(connection.port, ())
        ]
        peers = {connection.peer for connection in fresh if connection.port in for_nodes}
        return certificates_of(peers) if peers else {}

    def _bar(self, flooding: Collection[Connection], certificates: Mapping[str, bytes]) -> None:
        """Bars the addresses of flooders, and names the flooders where possible."""
        now_s = time.monotonic()
        for flooder in flooding:
            self._ban_list.bar(flooder.address, now_s)
            certificate = certificates.get(flooder.peer)
            if certificate is not None:
                self._flooders[flooder.address] = (
                    f"{self.note_flood(certificate)} from {flooder.host}"
                )
            else:
                self._flooders.setdefault(flooder.address, flooder.host)
        self._flooders = {
            address: self._flooders[address] for address in self._ban_list.lately(now_s)
        }
        self._report("a port is flooded: disconnected the flooder", list(flooding))

    def _left_of_barred(self, connections: Iterable[Connection]) -> set[Connection]:
        """Returns the unauthenticated connections that barred addresses still have."""
        unauthenticated = [
            connection for connection in connections if connection.peer not in self._known
        ]
        return {
            connection
            for connection in unauthenticated
            if connection.network in self._kept_out.get(connection.port, ())
        }

    def _keep_out(self) -> None:
        """Makes the kernel refuse connections from the addresses that are barred now.

        It repeats this once a second, because a port may have a new server.
        """
        now_s = time.monotonic()
        barred_by_port = {port.name: self._ban_list.barred(port.name, now_s) for port in self.ports}
        barred = {name: networks for name, networks in barred_by_port.items() if networks}
        soon = now_s < self._kept_out_s + _KEEP_OUT_EVERY_S
        if barred == self._kept_out and (soon or not (barred or self._filter_failed)):
            return
        self._kept_out = barred
        self._kept_out_s = now_s
        self._filter_failed = True
        # If the kernel cannot filter, new connections of flooders are closed instead.
        with suppress(OSError):
            for port in self.ports:
                for listening_socket in listening_sockets(port):
                    with listening_socket:
                        keep_out(listening_socket, barred_by_port[port.name])
            self._filter_failed = False

    def _surplus(self, port: Port, connections: Iterable[Connection]) -> list[Connection]:
        of_port = [connection for connection in connections if connection.port == port.name]
        self._open[port.name] = len(of_port)
        ended = surplus(of_port, self._known, port)
        if ended:
            self._report("a port is nearly full: disconnected unauthenticated callers", ended)
        return ended

    def _note_blind(self, error: OSError) -> None:
        if not self._blind:
            logger.warning("cannot list open connections", extra={"reason": str(error)})
        self._blind = True

    def _report(self, reason: str, ended: Sequence[Connection]) -> None:
        self._ended[reason] += len(ended)
        now_s = time.monotonic()
        if now_s >= self._report_at_s.get(reason, now_s):
            first = ended[0]
            fields = {"port": first.port, "ended": self._ended.pop(reason), "one": first.peer}
            if first.address in self._flooders:
                fields["by"] = self._flooders[first.address]
            logger.warning(reason, extra=fields)
            self._report_at_s[reason] = now_s + _REPORT_EVERY_S


def _end_all(connections: Iterable[Connection]) -> None:
    for connection in connections:
        connection.end()
