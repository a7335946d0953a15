"""Machines of a test's own: network namespaces on one bridge, each with its own user and names.

The namespaces have no names: each lasts as long as its processes, of which the first is its holder.
No file of this machine is changed.
"""

import os
import shutil
import signal
import subprocess
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.support.cli.user import until

_PROGRAMS = {"ip": "iproute2", "nft": "nftables", "nsenter": "util-linux", "setpriv": "util-linux"}
_FIRST_USER = 61_000


@dataclass(frozen=True)
class Host:
    """A machine `NAME.example` with one user, who is called NAME too."""

    name: str
    address: str
    user: int
    home: Path
    holder: int

    @property
    def as_root(self) -> list[str]:
        """The words that run a program on this machine."""
        return ["nsenter", f"--target={self.holder}", "--net", "--mount", f"--wd={self.home}"]

    @property
    def as_user(self) -> list[str]:
        """The words that run a program on this machine as its user."""
        ids = [f"--reuid={self.user}", f"--regid={self.user}", "--clear-groups"]
        return [*self.as_root, "setpriv", *ids, "env", "-u", "XDG_STATE_HOME", f"HOME={self.home}"]

    def administer(self, *words: object, text: str | None = None) -> None:
        subprocess.run([*self.as_root, *map(str, words)], input=text, text=True, check=True)

    def receive(self, name: str, content: bytes) -> None:
        """Saves a file in the user's home, as from a mail."""
        path = self.home / name
        path.parent.mkdir(exist_ok=True)
        path.write_bytes(content)
        for each in (path.parent, path):
            os.chown(each, self.user, self.user)

    def drop_incoming(self, packets: str) -> None:
        """Drops the packets from other machines that match, in the words of nft."""
        chain = f'type filter hook input priority 0; iifname "eth0" {packets} drop;'
        self.administer("nft", "-f", "-", text=f"table inet wall {{ chain c {{ {chain} }}; }}")

    def accept_incoming(self) -> None:
        self.administer("nft", "delete", "table", "inet", "wall")


@contextmanager
def hosts_named(names: Sequence[str], users: dict[str, str] | None = None) -> Iterator[list[Host]]:
    """Yields the machines. As on Debian, each resolves its own name to loopback.

    `users` gives other names to the users of some machines.
    """
    _require_namespaces()
    addresses = {name: f"192.0.2.{number}" for number, name in enumerate(names, 1)}
    with ExitStack() as stack:
        top = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="twinledger-hosts-")))
        top.chmod(0o755)
        switch = Host("switch", "", 0, top, _holder(stack))
        switch.administer("ip", "link", "add", "lan", "up", "type", "bridge")
        hosts = []
        for number, name in enumerate(names):
            host = Host(name, addresses[name], _FIRST_USER + number, top / name, _holder(stack))
            host.home.mkdir(mode=0o700)
            os.chown(host.home, host.user, host.user)
            _plug(host, switch, f"port{number}")
            _name(host, (users or {}).get(name, name), addresses)
            hosts.append(host)
        if subprocess.run(
            [*hosts[0].as_user, sys.executable, "-c", "import twinledger.cli"], check=False
        ).returncode:
            pytest.skip("other users cannot read this checkout or its Python")
        yield hosts


def _require_namespaces() -> None:
    if missing := {package for name, package in _PROGRAMS.items() if not shutil.which(name)}:
        pytest.skip(f"programs are missing: sudo apt-get install {' '.join(sorted(missing))}")
    trial = subprocess.run(["unshare", "--net", "--mount", "true"], check=False)
    if os.geteuid() or trial.returncode:
        pytest.skip("making network namespaces needs root")


def _holder(stack: ExitStack) -> int:
    command = ["unshare", "--net", "--mount", "sh", "-c", "echo; exec cat"]
    holder = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    stack.enter_context(holder)
    assert holder.stdout.readline(), "the namespaces were not made"
    stack.callback(_switch_off, Path(f"/proc/{holder.pid}/ns/net").readlink())
    return holder.pid


def _switch_off(namespace: Path) -> None:
    """Ends what the test started on a machine, so that nothing writes to its files any more."""

    def kill_all() -> int:
        count = 0
        for link in (each / "ns/net" for each in Path("/proc").glob("[0-9]*")):
            with suppress(OSError):  # it has ended
                if link.readlink() == namespace:
                    os.kill(int(link.parts[2]), signal.SIGKILL)
                    count += 1
        return count

    until(lambda: not kill_all(), "a machine's processes to end")


def _plug(host: Host, switch: Host, port: str) -> None:
    cable = f"link add {port} up master lan type veth peer name eth0 netns {host.holder}"
    switch.administer("ip", *cable.split())
    setup = f"link set lo up\naddress add {host.address}/24 dev eth0\nlink set eth0 up\n"
    host.administer("ip", "-batch", "-", text=setup)


def _name(host: Host, user: str, addresses: dict[str, str]) -> None:
    known = {**addresses, host.name: "127.0.1.1"}
    names = "".join(f"{address} {name}.example\n" for name, address in known.items())
    account = f"{user}:*:{host.user}:{host.user}::{host.home}:/bin/sh\n"
    files = {
        "hosts": f"127.0.0.1 localhost\n{names}",
        "passwd": Path("/etc/passwd").read_text() + account,
    }
    for name, text in files.items():
        own = host.home.with_name(f"{host.name}.{name}")
        own.write_text(text)
        own.chmod(0o644)
        host.administer("mount", "--bind", own, f"/etc/{name}")
