"""A world of real node processes, driven by the commands that operators would type.

`python -m tests.support.walks.real SEED` prints the shortest failing part of a seed's walk.

Every step is executed with the documented commands, and returns them as text. They are meant to be
typed in the folder that holds the devnet `D`. Only three things have no twinledger command: killing
a node, freezing a machine, and setting a clock, which `tests/support/nodes/shifted_clock.py` reads
from a file in the node's folder.

PYTEST_DONT_REWRITE: the messages of its asserts are reports, which tests match.
"""

import os
import shlex
import shutil
import signal
import sys
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, replace
from enum import Enum, auto
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final
from unittest.mock import patch

from tests.support.cli.commands import answer
from tests.support.nodes import shifted_clock
from tests.support.nodes.single_node import free_address
from tests.support.walks.real_checks import Users, wait_until_out
from tests.support.walks.walk import Kind, Step, draw, shortest, walk
from twinledger.core.consortium.rules import default_quorum
from twinledger.devnet.creation import create
from twinledger.devnet.layout import NodeEntry, profile_path
from twinledger.devnet.process import NodeProcess

MEMBERS: Final = 4
MEMBERS_MAX: Final = 6
BEGIN: Final = f"twinledger devnet up --nodes {MEMBERS} --dir D --detach"
"""The command to type before the steps of a walk."""
SETTINGS: Final = {"consensus": {"tick_ms": 60}}
"""Slow ticks: a node must catch up within an election timeout to vote, even on a busy machine."""
STOPPED_WITHIN_S: Final = 120

HOUR_S: Final = 3_600
DAY_S: Final = 24 * HOUR_S
SILENCES_S: Final = (HOUR_S, DAY_S, 40 * DAY_S, 800 * DAY_S)
"""The lengths of pauses. The last exceeds the validity of transport certificates."""
WRONG_BY_S: Final = (60, -60, HOUR_S, -HOUR_S, DAY_S, -DAY_S, 365 * DAY_S, -365 * DAY_S)
RULES: Final = {
    "admit_member_percent": 50,
    "proposal_lifetime_us": 86_400_000_000,
    "max_lifetime_us": 600_000_000,
}
"""A base value for each rule. The step's number is added, so that every vote changes something."""


class State(Enum):
    """The state of a node's machine."""

    UP = auto()
    STILL = auto()
    """Frozen: its process is stopped, but its connections stay open."""
    OFF = auto()


@dataclass(slots=True)
class Machine:
    """The machine that a node runs on.

    Attributes:
        entry: Its node.
        state: Whether it runs.
        ahead_s: How far its clock is ahead.
        signs: Whether its folder has the right to sign heads; a restored one does not.
    """

    entry: NodeEntry
    state: State = State.OFF
    ahead_s: int = 0
    signs: bool = True

    @property
    def certifies(self) -> bool:
        """Whether the others can count on its signature."""
        return self.signs and self.state is State.UP


@contextmanager
def real_world(path: Path) -> Iterator["RealWorld"]:
    """Runs a consortium in a new folder, and keeps this process's clock in step with it."""
    right_ns = time.time_ns
    world = RealWorld(path)

    def later_ns() -> int:
        return right_ns() + world.passed_s * 1_000_000_000

    with (
        patch.object(time, "time_ns", later_ns),
        patch.object(time, "time", lambda: later_ns() / 1e9),
    ):
        try:
            world.begin()
            yield world
        finally:
            world.end()


class RealWorld:
    """The `World` of real processes.

    Except for a recovery, it never leaves too few nodes to certify. It never sets the clocks of
    half of the running nodes wrong.
    """

    def __init__(self, path: Path) -> None:
        """Creates a devnet in a folder."""
        self._path = path
        self._layout = create(path / "D", MEMBERS, settings=SETTINGS)
        self._machines = [Machine(entry) for entry in self._layout.nodes]
        self.passed_s = 0
        """How far the time of this world is ahead of real time."""
        self._typed: list[str] = []
        self._number = 0
        self._users = Users(path)
        self._steps: dict[Kind, Callable[[int, int], None]] = {
            Kind.JOIN: self._join,
            Kind.REMOVE: self._remove,
            Kind.REPLACE: self._replace,
            Kind.ROTATE: self._rotate,
            Kind.VOTE: self._vote,
            Kind.KILL: self._crash,
            Kind.START: self._bring_back,
            Kind.RESTORE: self._restore,
            Kind.RECOVER: self._recover,
            Kind.PAUSE: self._pause,
            Kind.CLOCK: self._set_clock,
        }

    def begin(self) -> None:
        """Starts all nodes."""
        for machine in self._machines:
            self._start(machine)

    def end(self) -> None:
        """Kills every process of this world, whether or not its node is still on the ledger."""
        processes = [NodeProcess(file.parent) for file in self._layout.path.rglob("node.pid")]
        for process in processes:
            if (pid := process.pid) is not None:
                os.kill(pid, signal.SIGKILL)
        for process in processes:
            process.end(time.monotonic() + STOPPED_WITHIN_S)

    def do(self, step: Step) -> str:
        """Executes a step and returns its commands, or "" if it is not possible now."""
        self._typed.clear()
        self._number += 1
        try:
            self._steps[step.kind](step.which, step.amount)
        except AssertionError as error:
            raise AssertionError("\n".join([*self._typed, str(error)])) from error
        return "\n".join(self._typed)

    def check(self) -> None:
        """Raises AssertionError unless everything works as users expect."""
        up = self._of(State.UP)
        layout = replace(self._layout, nodes=tuple(machine.entry for machine in up))
        wrong = [machine.entry.name for machine in up if machine.ahead_s]
        self._users.check(layout, self._layout.nodes, wrong)

    # Members and their nodes.

    def _join(self, _which: int, _amount: int) -> None:
        members = len(self._machines)
        if members == MEMBERS_MAX or self._certifying() + 1 < default_quorum(members + 1):
            return
        member = f"plant{self._number}"
        machine = Machine(_new_entry(member, f"{member}-1"))
        folder = self._join_init(machine.entry)
        self._move(folder / f"{member}.admin.key", self._layout.key_file(f"{member}/admin"))
        self._decide("admit", folder / "join.json")
        self._refresh()
        self._init(machine)
        self._add(machine)

    def _remove(self, which: int, _amount: int) -> None:
        candidates = [each for each in self._machines if self._can_do_without(each, removed=True)]
        if not candidates:
            return
        gone = candidates[which % len(candidates)]
        self._decide("remove", gone.entry.member, but=gone.entry.member)
        self._forget(gone)
        self._refresh()
        self._end_when_out(gone)

    def _replace(self, which: int, amount: int) -> None:
        """Replaces a node, preferably one that does not certify: only this mends a lost disk."""
        away = [each for each in self._machines if not each.certifies]
        old = _pick(away or self._machines, which)
        if amount % 2 and old.state is State.UP and self._can_do_without(old):
            self._kill(old)
        if old.state is not State.UP:
            self._lose_disk(old)
        new = self._register_successor(old)
        self._init(new)
        self._add(new)
        self._end_when_out(old)

    def _restore(self, which: int, _amount: int) -> None:
        """Replaces a member's node with one restored from a backup of another member's node."""
        candidates = [
            each for each in self._machines if not each.certifies or self._can_do_without(each)
        ]
        if not candidates:
            return
        old = _pick(candidates, which)
        sender = _pick([each for each in self._of(State.UP) if each is not old], which)
        backup = self._path / f"backup-{self._number}"
        key = self._layout.key_file(f"{sender.entry.member}/admin")
        called = ("--profile", profile_path(self._layout.path), "--key", key)
        self._type("node", "backup", "--node", sender.entry.name, *called, backup)
        self._lose_disk(old)
        new = self._register_successor(old)
        new.signs = False
        data = self._init(new) / "data"
        self._shell("rm", "-r", data)
        shutil.rmtree(data)
        self._type("node", "restore", backup, "--id", new.entry.name, "--dir", data)
        self._type("node", "audit", data)
        self._add(new)

    def _register_successor(self, old: Machine) -> Machine:
        """Registers a successor for a node, as its member's admin. Does not create the node yet."""
        member = old.entry.member
        new = Machine(_new_entry(member, f"{member}-after{self._number}"))
        join_file = self._join_init(new.entry, member) / "join.json"
        self._by(member, "consortium", "replace-node", old.entry.name, join_file)
        self._forget(old)
        self._refresh()
        return new

    def _recover(self, which: int, _amount: int) -> None:
        """Destroys all nodes but one, and recovers the consortium with fresh nodes."""
        survivor = _pick(self._of(State.UP), which)
        for machine in self._machines:
            if machine is not survivor and machine.state is not State.OFF:
                self._kill(machine)
        self._stop(survivor)
        for machine in self._machines:
            if machine is not survivor:
                self._lose_disk(machine)
        old = self._layout.node_folder(survivor.entry)
        statement = self._path / f"{self._number}.statement"
        recovery = self._path / f"recovery-{self._number}.json"
        config = ("--config", old / "node.toml")
        self._recovery("statement", *config, "--out", statement)
        successors, joins = [], list[object]()
        for machine in self._machines:
            member = machine.entry.member
            successors.append(Machine(_new_entry(member, f"{member}-after{self._number}")))
            joins += ["--join", self._join_init(successors[-1].entry, member) / "join.json"]
        self._recovery("draft", recovery, *config, "--statement", statement, *joins)
        for machine in successors[: default_quorum(len(successors))]:
            key = self._layout.key_file(f"{machine.entry.member}/admin")
            self._recovery("sign", recovery, "--key", key)
        for machine in successors:
            folder = ("--dir", self._layout.node_folder(machine.entry))
            is_survivor = machine.entry.member == survivor.entry.member
            data = ("--data", old / "data") if is_survivor else ("--no-content",)
            self._recovery("apply", recovery, *folder, "--genesis", self._layout.genesis, *data)
        profile = profile_path(self._layout.path)
        self._shell("rm", profile)
        profile.unlink()
        self._recovery("profile", recovery, "--out", profile)
        self._machines = []
        for machine in successors:
            self._add(machine)

    def _recovery(self, *words: object) -> None:
        self._type("consortium", "recover", *words)

    # Keys and rules.

    def _rotate(self, which: int, amount: int) -> None:
        machine = _pick(self._of(State.UP), which)
        member = machine.entry.member
        kinds = ((), ("--drop-old",), ("--renew",), ("--witness",), ("--log",), None)
        words = kinds[amount % len(kinds)]
        if words is None:
            name, new = f"{member}/admin", self._path / f"{member}.new.key"
            self._by(member, "identity", "rotate", name, "--out", new)
            self._move(new, self._layout.key_file(name))
            return
        config = self._layout.node_folder(machine.entry) / "node.toml"
        self._by(member, "node", "rotate-key", "--config", config, *words)
        self._refresh()

    def _vote(self, _which: int, amount: int) -> None:
        name, least = list(RULES.items())[amount % len(RULES)]
        self._decide("rules", f"{name}={least + self._number}")

    def _decide(self, *change: object, but: str = "") -> None:
        """Proposes a change and has the members vote for it until it passes."""
        first, *others = (m for m in self._layout.members if m != but)
        proposed = self._by(first, "consortium", "propose", *change)
        (event, *more) = proposed["events"]
        for member in others:
            if any(each["kind"] == "PROPOSAL_PASSED" for each in more):
                return
            voted = self._by(member, "consortium", "vote", event["subject"], "--approve")
            more = voted["events"]
        assert any(each["kind"] == "PROPOSAL_PASSED" for each in more), f"not passed: {more}"

    # Machines.

    def _crash(self, which: int, _amount: int) -> None:
        self._lose_for_a_while(which, State.OFF)

    def _lose_for_a_while(self, which: int, state: State) -> None:
        candidates = [each for each in self._of(State.UP) if self._can_do_without(each)]
        if not candidates:
            return
        machine = _pick(candidates, which)
        if state is State.OFF:
            self._kill(machine)
        else:
            self._signal(machine, signal.SIGSTOP)
            machine.state = state

    def _bring_back(self, which: int, _amount: int) -> None:
        """Starts or resumes a node that is not up; if all are up, restarts one."""
        away = [each for each in self._machines if each.state is not State.UP]
        machine = _pick(away or self._machines, which)
        if machine.state is State.STILL:
            self._signal(machine, signal.SIGCONT)
            machine.state = State.UP
            return
        if machine.state is State.UP:
            self._stop(machine)
        self._start(machine)

    def _pause(self, which: int, amount: int) -> None:
        """Freezes one machine, or suspends or switches off all of them for a long time."""
        kind, length = amount % 3, SILENCES_S[amount // 3 % len(SILENCES_S)]
        up = self._of(State.UP)
        if kind == 0:
            self._lose_for_a_while(which, State.STILL)
        elif kind == 1:
            for machine in up:
                self._signal(machine, signal.SIGSTOP)
            self._pass(length)
            for machine in up:
                self._signal(machine, signal.SIGCONT)
        else:
            for machine in up:
                self._stop(machine)
            self._pass(length)
            for machine in up:
                self._start(machine)

    def _set_clock(self, which: int, amount: int) -> None:
        """Sets the clock of one running machine wrong, or corrects it."""
        up = self._of(State.UP)
        wrong = [each for each in up if each.ahead_s]
        candidates = up if 2 * (len(wrong) + 1) < len(up) else wrong
        if not candidates:
            return
        machine = _pick(candidates, which)
        machine.ahead_s = 0 if machine.ahead_s else WRONG_BY_S[amount % len(WRONG_BY_S)]
        self._write_clock(machine)
        self._typed.append(f"echo {machine.ahead_s} > {self._named(machine)}/clock_ahead_s")

    def _pass(self, seconds: int) -> None:
        self._typed.append(f"sleep {seconds}")
        self.passed_s += seconds
        for machine in self._machines:
            self._write_clock(machine)

    def _write_clock(self, machine: Machine) -> None:
        folder = self._layout.node_folder(machine.entry)
        shifted_clock.sleep(folder, self.passed_s)
        shifted_clock.shift(folder, machine.ahead_s)

    # Processes.

    def _add(self, machine: Machine) -> None:
        config = self._layout.node_folder(machine.entry) / "node.toml"
        with config.open("a", encoding="utf-8") as file:
            file.write("\n[consensus]\ntick_ms = 60\n")
        self._machines.append(machine)
        self._lay_out()
        self._write_clock(machine)
        self._start(machine)

    def _forget(self, machine: Machine) -> None:
        self._machines.remove(machine)
        self._lay_out()

    def _lay_out(self) -> None:
        nodes = tuple(machine.entry for machine in self._machines)
        self._layout = replace(self._layout, nodes=nodes)

    def _start(self, machine: Machine) -> None:
        peers = ("--peers", str(profile_path(self._layout.path)))
        self._process(machine.entry).start((*shifted_clock.PROGRAM, *peers))
        folder = self._named(machine)
        self._typed.append(
            f"python tests/support/nodes/shifted_clock.py --peers D/profile.toml"
            f" --config {folder}/node.toml 2>> {folder}/node.log &"
        )
        machine.state = State.UP

    def _stop(self, machine: Machine) -> None:
        self._signal(machine, signal.SIGTERM)
        killed = self._process(machine.entry).end(time.monotonic() + STOPPED_WITHIN_S)
        assert not killed, f"{machine.entry.name} does not stop when it is asked to"
        machine.state = State.OFF

    def _kill(self, machine: Machine) -> None:
        self._signal(machine, signal.SIGKILL)
        self._process(machine.entry).end(time.monotonic() + STOPPED_WITHIN_S)
        machine.state = State.OFF

    def _end_when_out(self, gone: Machine) -> None:
        """Kills a removed node once the others order without it."""
        if gone.state is State.UP:
            up = [machine.entry for machine in self._of(State.UP)]
            wait_until_out(replace(self._layout, nodes=tuple(up)))
        if gone.state is not State.OFF:
            self._kill(gone)

    def _lose_disk(self, machine: Machine) -> None:
        if machine.state is not State.OFF:
            self._kill(machine)
        folder = self._layout.node_folder(machine.entry)
        self._shell("rm", "-r", folder / "data", folder / "keys")
        shutil.rmtree(folder / "data")
        shutil.rmtree(folder / "keys")

    def _signal(self, machine: Machine, number: signal.Signals) -> None:
        pid = self._process(machine.entry).pid
        assert pid is not None, f"{machine.entry.name} has ended by itself"
        os.kill(pid, number)
        name = number.name.removeprefix("SIG")
        self._typed.append(f"pkill -{name} -f {self._named(machine)}/node.toml")

    def _process(self, entry: NodeEntry) -> NodeProcess:
        return NodeProcess(self._layout.node_folder(entry))

    # Which nodes are needed.

    def _of(self, state: State) -> list[Machine]:
        return [machine for machine in self._machines if machine.state is state]

    def _certifying(self) -> int:
        return sum(machine.certifies for machine in self._machines)

    def _can_do_without(self, machine: Machine, *, removed: bool = False) -> bool:
        """Returns whether the others can certify without it, and most of their clocks are right."""
        members = len(self._machines)
        others = [each for each in self._machines if each is not machine]
        up = [each for each in others if each.state is State.UP]
        enough = sum(each.certifies for each in others) >= default_quorum(members)
        right = 2 * sum(each.ahead_s != 0 for each in up) < len(up)
        return enough and right and not (removed and members == MEMBERS - 1)

    # Commands.

    def _join_init(self, entry: NodeEntry, member: str = "") -> Path:
        """Creates a new node's keys and join file, for a new member unless `member` is given."""
        folder = self._layout.node_folder(entry)
        identity = ("--key", self._layout.key_file(f"{member}/admin")) if member else ()
        addresses = (
            *("--peer-address", entry.peer_address),
            *("--client-address", entry.client_address),
        )
        of = ("--member", entry.member, "--node", entry.name)
        self._type("consortium", "join", "init", folder, *of, *identity, *addresses)
        return folder

    def _init(self, machine: Machine) -> Path:
        """Creates and returns the folder of a node that its member has registered."""
        folder = self._layout.node_folder(machine.entry)
        options = ("--id", machine.entry.name, "--genesis", self._layout.genesis)
        self._type("node", "init", *options, "--dir", folder, "--join", folder / "join.json")
        return folder

    def _refresh(self) -> None:
        """Updates the devnet's profile."""
        self._by(
            self._layout.members[0],
            "consortium",
            "profile",
            "--out",
            profile_path(self._layout.path),
        )

    def _by(self, member: str, *words: object) -> Any:
        """Runs a command as a member's admin."""
        where = ("--devnet", self._layout.path, "--as", f"{member}/admin", "--timeout", 180)
        return self._type(*words, *where)

    def _type(self, *words: object) -> Any:
        self._shell("twinledger", *words)
        return answer(*words)

    def _move(self, source: Path, target: Path) -> None:
        self._shell("mv", source, target)
        source.replace(target)

    def _shell(self, *words: object) -> None:
        texts = (str(word).replace(f"{self._path}/", "") for word in words)
        self._typed.append(shlex.join(texts))

    def _named(self, machine: Machine) -> str:
        return f"D/nodes/{machine.entry.name}"


def _pick(among: Sequence[Machine], which: int) -> Machine:
    return among[which % len(among)]


def _new_entry(member: str, name: str) -> NodeEntry:
    return NodeEntry(name, member, free_address(), free_address())


@contextmanager
def temporary_world() -> Iterator[RealWorld]:
    """Runs a consortium in a folder that is deleted afterwards."""
    with TemporaryDirectory() as folder, real_world(Path(folder)) as world:
        yield world


if __name__ == "__main__":
    print(BEGIN, shortest(temporary_world, walk(temporary_world, draw(int(sys.argv[1])))))
