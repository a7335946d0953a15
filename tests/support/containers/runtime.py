"""Runs processes as a container engine does, in a network that only the test can reach."""

import os
import shlex
import signal
import subprocess
from collections.abc import Iterator, Mapping, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from itertools import count
from pathlib import Path
from typing import Final, NamedTuple, Self

import psutil

from tests.support.cli.user import until
from tests.support.containers.image import Image, output_of

WITHIN_S: Final = 300.0
_SUBNET: Final = "10.47.0"


class Mount(NamedTuple):
    source: Path
    target: str
    read_only: bool = False


@dataclass(frozen=True)
class Container:
    """A process's configuration. `host` names its network namespace, and `user` is UID:GID."""

    host: str
    root: Path
    command: Sequence[str]
    environment: Mapping[str, str]
    user: str
    mounts: Sequence[Mount] = ()
    folder: str = "/"
    read_only: bool = False

    @classmethod
    def of(cls, image: Image, host: str) -> Self:
        """Returns a container with the image's own settings."""
        config = image.config
        command = [*config["Entrypoint"], *config["Cmd"]]
        user, folder = config["User"], config["WorkingDir"]
        return cls(host, image.root, command, image.environment, user, folder=folder)

    def script(self, hosts: Path) -> str:
        """Returns shell commands that make its mounts and then become its process."""
        root = str(self.root)
        steps = [["mount", "--bind", root, root]]
        for source, target, read_only in (*self.mounts, Mount(hosts, "/etc/hosts", True)):
            point = self.root / target.lstrip("/")
            (point if source.is_dir() else point.parent).mkdir(parents=True, exist_ok=True)
            if not point.exists():
                point.touch()
            steps.append(["mount", "-o", "bind,ro" if read_only else "bind", source, point])
        steps.append(["mount", "-t", "proc", "proc", f"{root}/proc"])
        steps.append(["mount", "--rbind", "/dev", f"{root}/dev"])
        steps.append(["mount", "-t", "tmpfs", "shm", f"{root}/dev/shm"])
        if self.read_only:
            steps.append(["mount", "-o", "remount,bind,ro", root])
        uid, gid = self.user.split(":")
        setpriv = ["setpriv", f"--reuid={uid}", f"--regid={gid}", "--clear-groups"]
        setpriv += ["--no-new-privs", "--bounding-set=-all", "--pdeathsig=KILL"]
        variables = [f"{name}={value}" for name, value in self.environment.items()]
        env = ["env", "--ignore-environment", f"--chdir={self.folder}", *variables]
        steps.append(["exec", "chroot", root, *setpriv, *env, *self.command])
        return "\n".join(shlex.join(map(str, step)) for step in steps)


class Process:
    """Process 1 of a container."""

    def __init__(self, command: Sequence[str], log: Path) -> None:
        self._log = log
        with log.open("wb") as file:
            self._unshare = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=file, stderr=file
            )

    @property
    def log(self) -> str:
        return self._log.read_text()

    @property
    def is_running(self) -> bool:
        return self._unshare.poll() is None

    def signal(self, number: int) -> None:
        """Signals process 1, or for SIGSTOP all the container's processes."""
        parent = psutil.Process(self._unshare.pid)
        until(lambda: not self.is_running or parent.children(), "the container's start")
        for each in parent.children(recursive=number is signal.SIGSTOP):
            with suppress(psutil.NoSuchProcess):  # it has just ended
                each.send_signal(number)

    def wait(self, seconds: float = WITHIN_S) -> int:
        return self._unshare.wait(seconds)

    def output(self) -> str:
        """Waits until it has ended, which it must do successfully."""
        assert self.wait() == 0, self.log
        return self.log

    def stop(self, grace_seconds: float) -> int:
        """Sends SIGTERM, and returns its exit code. It must end within the grace period."""
        self.signal(signal.SIGTERM)
        return self.wait(grace_seconds)

    def kill(self) -> None:
        if self.is_running:
            self.signal(signal.SIGKILL)
        self.wait()


class Machine(ExitStack):
    """Hosts on one bridge that resolve each other's names. Leaving `with` ends all processes."""

    def __init__(self, folder: Path) -> None:
        super().__init__()
        self.folder = folder
        self._numbers = count(1)
        self._hosts_file = folder / "hosts"
        self._hosts_file.write_text("127.0.0.1 localhost\n")
        self._hosts: dict[str, tuple[int, str]] = {}
        self._bridge = self._namespace()
        _ip(self._bridge, "link add name br0 up type bridge", f"addr add {_SUBNET}.254/24 dev br0")

    def _namespace(self) -> int:
        """Returns a process that holds a new network namespace until its input is closed."""
        holder = subprocess.Popen(["unshare", "--net", "cat"], stdin=subprocess.PIPE)
        self.enter_context(holder)
        own, other = Path("/proc/self/ns/net"), Path(f"/proc/{holder.pid}/ns/net")
        until(lambda: own.readlink() != other.readlink(), "a network namespace")
        return holder.pid

    def host(self, name: str, *aliases: str) -> str:
        """Returns a host's address; adds the host if it is new."""
        if name not in self._hosts:
            pid, number = self._namespace(), len(self._hosts) + 1
            address, link = f"{_SUBNET}.{number}", f"v{number}"
            pair = f"link add {link} type veth peer name eth0 netns {pid}"
            _ip(self._bridge, pair, f"link set {link} master br0 up")
            _ip(pid, f"addr add {address}/24 dev eth0", "link set eth0 up", "link set lo up")
            with self._hosts_file.open("a") as file:
                print(address, name, *aliases, file=file)
            self._hosts[name] = pid, address
        return self._hosts[name][1]

    @contextmanager
    def unresolved(self, alias: str) -> Iterator[None]:
        """Takes a host's other name away for a while."""
        hosts = self._hosts_file.read_text()
        self._hosts_file.write_text(hosts.replace(f" {alias}", ""))
        yield
        self._hosts_file.write_text(hosts)

    def volume(self, name: str, user: str = "0:0", mode: int = 0o1777) -> Path:
        """Returns a folder that outlasts containers; makes it if it is new."""
        path = self.folder / name
        if not path.exists():
            path.mkdir()
            os.chown(path, *map(int, user.split(":")))
            path.chmod(mode)
        return path

    def start(self, container: Container) -> Process:
        self.host(container.host)
        network = _within(self._hosts[container.host][0])
        unshare = ["unshare", "--mount", "--ipc", "--pid", "--fork", "--kill-child"]
        command = [*network, *unshare, "sh", "-euc", container.script(self._hosts_file)]
        process = Process(command, self.folder / f"{next(self._numbers)}-{container.host}.log")
        self.callback(process.kill)
        return process

    def execute(self, container: Container, *command: str) -> Process:
        """Starts another command with a container's user, environment, volumes and network."""
        return self.start(replace(container, command=command))

    def get(self, url: str, *options: object) -> tuple[int, str]:
        """Calls a host from the bridge. The status is 0 if there is no answer."""
        curl = ["curl", "--silent", "--noproxy", "*", "--write-out", "%{http_code}"]
        command = [*_within(self._bridge), *curl, *map(str, options), url]
        answer = subprocess.run(command, capture_output=True, text=True, check=False).stdout
        return int(answer[-3:]), answer[:-3]


def _within(pid: int) -> list[str]:
    return ["nsenter", f"--net=/proc/{pid}/ns/net"]


def _ip(pid: int, *commands: str) -> None:
    output_of(*_within(pid), "ip", "-batch", "-", text="\n".join(commands) + "\n")
